/** `driftwood-sync/prosemirror`: a text in a ProseMirror editor, with all that its schema has, for as many people as there are. */
import type { Node, Schema } from "prosemirror-model";
import type { Plugin } from "prosemirror-state";
import type { Transform } from "prosemirror-transform";

import type { EditorOptions } from "./editors/options.js";
import { binding } from "./prosemirror/binding.js";
import { sharedCursors } from "./prosemirror/cursors.js";
import { applyTransform, cursorIn, map, read, resolveIn, update } from "./prosemirror/headless.js";
import { seed } from "./prosemirror/seed.js";
import { sharedUndo } from "./prosemirror/undo.js";
import type { Doc, DocText, Side } from "./types.js";

export { isFromText, trackPosition } from "./prosemirror/binding.js";
export { pictureRef, pictureSource } from "./prosemirror/picture-source.js";
export { insertPictures, type PictureOptions, pictures } from "./prosemirror/pictures.js";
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
    ...(cursors ? [sharedCursors(doc, text)] : []),
  ];
}

/** What a text says, as a document of a schema: to begin with in an editor, or to be rendered without one. */
export function nodeOf(schema: Schema, text: DocText): Node {
  return read(schema, text);
}

/**
 * Stores a ProseMirror transaction or transform in a page, and returns the page. It needs no editor view and no DOM.
 *
 * ```js
 * applyToPage(doc, text, new Transform(nodeOf(schema, text)).insert(1, schema.text("Draft: ")));
 * ```
 *
 * If the page has changed since the transform began, its steps are rebased. Throws `EDIT_CONFLICT` if a step no longer applies or
 * replaces text that has changed, and `INVALID_ARGUMENT`, `INVALID_VALUE` or a `LIMIT_*` error if the result cannot be stored.
 * Nothing is written then. {@link mapPosition} finds the positions of `transform.doc` in the stored page.
 */
export function applyToPage(doc: Doc<any, any>, text: DocText, transform: Transform): Node {
  return applyTransform(doc, text, transform);
}

/**
 * Finds a position of an earlier document in the current page. `from` is a node that {@link nodeOf}, {@link applyToPage} or
 * {@link updatePage} returned, or the `doc` of a transform that `applyToPage` has stored.
 *
 * ```js
 * const edit = new Transform(page).insert(at, schema.text(words));
 * page = applyToPage(doc, text, edit);
 * at = mapPosition(text, edit.doc, at + words.length);
 * ```
 *
 * The position stays beside the content on its `side`. If the content on both sides was deleted, it goes to the end of what precedes it.
 * Throws `OUT_OF_RANGE` for a position outside `from`.
 */
export function mapPosition(text: DocText, from: Node, position: number, side: Side = "left"): number {
  return map(text, from, position, side);
}

/**
 * Returns a text cursor for a position of the current page. It needs no editor view. The cursor stays beside the character on its `side`,
 * or at the start of a block beside the first one. Throws `OUT_OF_RANGE` for a position outside the page.
 */
export function cursorAt(schema: Schema, text: DocText, position: number, side: Side = "left"): string {
  return cursorIn(schema, text, position, side);
}

/** Returns the position of a text cursor in the current page. Unlike `text.resolve`, it follows a moved block. It needs no editor view. */
export function positionAt(schema: Schema, text: DocText, cursor: string): number {
  return resolveIn(schema, text, cursor);
}

/**
 * Makes a page equal to a ProseMirror document or its JSON, and returns the page. It matches blocks by their `id` attributes, and writes only
 * the words and blocks that differ, so concurrent edits elsewhere are kept. It needs no editor view and no DOM.
 *
 * Edits that arrived after `content` was derived from the page are reverted; use {@link applyToPage} for slow work.
 * Throws `INVALID_ARGUMENT` if the content does not fit the schema.
 */
export function updatePage(doc: Doc<any, any>, text: DocText, schema: Schema, content: Node | object): Node {
  return update(doc, text, schema, content);
}

/**
 * Gives an empty page its initial content, from a ProseMirror document or its JSON. The content appears once, however many devices seed
 * it, and undo does not remove it. Every device must pass the same content; see {@link Doc.seed}.
 *
 * ```js
 * seedPage(doc, doc.text("page"), schema, { type: "doc", content: [{ type: "heading", content: [{ type: "text", text: "Notes" }] }] });
 * ```
 *
 * Throws `INVALID_ARGUMENT` if the content does not fit the schema, or if the text is inside a list or a tree.
 */
export function seedPage(doc: Doc<any, any>, text: DocText, schema: Schema, content: Node | object): void {
  seed(doc, text, schema, content);
}
