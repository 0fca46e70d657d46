/**
 * Binds a text to a Monaco editor. It imports nothing from Monaco, so it works with `monaco-editor`, with `monaco-editor-core`, and
 * with a copy that a loader fetches.
 *
 * @module
 */
import type { EditorOptions } from "./editors/options.js";
import { DriftwoodError } from "./error.js";
import { EditorBinding } from "./monaco/editor.js";
import { ModelBinding } from "./monaco/model.js";
import type { MonacoEditor } from "./monaco/types.js";
import type { Doc, DocText, Unsubscribe } from "./types.js";

export type { EditorOptions, MonacoEditor };

/**
 * Shows a text in the editor's current model and stores the user's edits, with remote cursors and an undo of local changes only.
 * Returns a function that ends the binding. Disposing of the editor or the model ends it too.
 *
 * ```js
 * doc.presence.set({ name: "Ada", colour: "#3a6fc4" });
 * const unbind = driftwood(doc, doc.text("code"), monaco.editor.create(element, { language: "javascript" }));
 * ```
 *
 * A model shows one text, so binding it to another text ends its earlier bindings.
 */
export function driftwood<S, P>(
  doc: Doc<S, P>,
  text: DocText,
  editor: MonacoEditor,
  options: EditorOptions = {},
): Unsubscribe {
  if (text?.kind !== "text")
    throw new DriftwoodError("INVALID_ARGUMENT", 'the second argument must be a text, such as doc.text("code")');
  if (typeof editor?.onDidChangeCursorSelection !== "function")
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "the third argument must be an editor from monaco.editor.create(); for a diff editor, pass its getModifiedEditor()",
    );
  const model = editor.getModel();
  if (!model) throw new DriftwoodError("INVALID_ARGUMENT", "the editor has no model; call editor.setModel() first");
  const binding = new EditorBinding(doc as unknown as Doc, text, editor, model, options);
  return () => binding.end();
}

/** Undoes the last local change of the text that this editor shows, even if another editor has the focus. Returns `false` if there is none. */
export function undo(editor: MonacoEditor): boolean {
  return step(editor, "undo");
}

/** Redoes the last undone change of the text that this editor shows. Returns `false` if there is none. */
export function redo(editor: MonacoEditor): boolean {
  return step(editor, "redo");
}

function step(editor: MonacoEditor, direction: "undo" | "redo"): boolean {
  return !editor.getRawOptions().readOnly && (ModelBinding.viewOf(editor)?.step(direction) ?? false);
}
