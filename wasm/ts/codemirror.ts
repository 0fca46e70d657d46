/** `driftwood-sync/codemirror`: a text in a CodeMirror 6 editor, for as many people as there are. */
import type { Extension } from "@codemirror/state";

import { binding } from "./codemirror/binding.js";
import { sharedCursors } from "./codemirror/sharing.js";
import { sharedUndo } from "./codemirror/undo.js";
import type { EditorOptions } from "./editors/options.js";
import type { Doc, DocText } from "./types.js";

export { redo, undo } from "./codemirror/undo.js";
export type { EditorOptions };

/**
 * The extension that makes an editor one of a shared text: what is typed is written to it, and what others write appears.
 *
 * ```js
 * doc.presence.set({ name: "Ada", colour: "#3a6fc4" });
 * const text = doc.text("body");
 * const view = new EditorView({ parent, doc: text.toString(), extensions: [driftwood(doc, text), keymap.of(defaultKeymap)] });
 * ```
 *
 * Once the document is closed, edits are refused with `CLOSED`.
 */
export function driftwood(doc: Doc<any, any>, text: DocText, options: EditorOptions = {}): Extension {
  const { undo = true, cursors = true, onRefused } = options;
  return [
    // Before the binding, so that a step is told to begin before it is written.
    undo === false ? [] : sharedUndo(doc, text, undo === true ? undefined : undo),
    binding(doc, text, onRefused),
    cursors ? sharedCursors(doc, text) : [],
  ];
}
