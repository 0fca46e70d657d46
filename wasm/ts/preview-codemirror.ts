/** `driftwood-sync/preview/codemirror`: typing into a preview. Like `driftwood-sync/preview`, it needs no WebAssembly. */
export { hasEarlyEdits, previewEditor } from "./codemirror/early-edits.js";
