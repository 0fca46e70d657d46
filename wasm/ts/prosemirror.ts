/** `driftwood-sync/prosemirror`: a text in a ProseMirror editor, with all that its schema has, for as many people as there are. */
import type { Node, Schema } from "prosemirror-model";
import type { Plugin } from "prosemirror-state";

import type { EditorOptions } from "./editors/options.js";
import { binding } from "./prosemirror/binding.js";
import { sharedCursors } from "./prosemirror/cursors.js";
import { mending } from "./prosemirror/mending.js";
import { read } from "./prosemirror/read.js";
import { sharedUndo } from "./prosemirror/undo.js";
import type { Doc, DocText } from "./types.js";

export { isFromText } from "./prosemirror/binding.js";
export { redo, undo } from "./prosemirror/undo.js";
export type { EditorOptions };

/**
 * The plugins that make an editor one of a shared text: what is written in it is written to the text, and what others write appears.
 *
 * ```js
 * doc.presence.set({ name: "Ada", colour: "#3a6fc4" });
 * const text = doc.text("body");
 * const state = EditorState.create({ doc: nodeOf(schema, text), plugins: [...driftwood(doc, text), keymap(baseKeymap)] });
 * ```
 *
 * Destroy the editor before you close the document.
 */
export function driftwood(doc: Doc<any, any>, text: DocText, options: EditorOptions = {}): Plugin[] {
  const { undo = true, cursors = true, onRefused } = options;
  return [
    // Before the binding, so that a step is told to begin before it is written.
    ...(undo === false ? [] : [sharedUndo(doc, text, undo === true ? undefined : undo)]),
    binding(doc, text, onRefused),
    mending(text),
    ...(cursors ? [sharedCursors(doc, text)] : []),
  ];
}

/** What a text says, as a document of a schema: to begin with in an editor, or to be rendered without one. */
export function nodeOf(schema: Schema, text: DocText): Node {
  return read(schema, text.toDelta()).doc;
}
