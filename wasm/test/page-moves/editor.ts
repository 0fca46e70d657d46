/** An editor without a DOM, and edits that find their place by its words. */
import { splitBlock } from "prosemirror-commands";
import type { Node } from "prosemirror-model";
import { EditorState, TextSelection, type Transaction } from "prosemirror-state";
import type { EditorView } from "prosemirror-view";

import type { Doc, DocText } from "driftwood-sync";
import * as binding from "driftwood-sync/prosemirror";
import { closeAfter, meet } from "../editors.js";
import { headlessView } from "../headless.js";
import { node, schema } from "../intent/commands.js";
import { openPage } from "../pages.js";

export interface Editor {
  readonly doc: Doc;
  readonly text: DocText;
  readonly view: EditorView;
  readonly errors: string[];
}
export type Edit = (editor: Pick<Editor, "doc" | "text" | "view">) => unknown;

export async function editor(opened?: Doc): Promise<Editor> {
  const doc = opened ?? (await openPage());
  const [text, errors] = [doc.text("page"), [] as string[]];
  const plugins = binding.driftwood(doc, text, { cursors: false, onRefused: (error) => errors.push(String(error)) });
  return closeAfter({
    doc,
    text,
    errors,
    view: headlessView(EditorState.create({ doc: binding.nodeOf(schema, text), plugins })),
  });
}

/** Editors of one page, whose content is outside their undo history. */
export async function editors(blocks: readonly Node[], count = 2): Promise<[Editor, Editor, ...Editor[]]> {
  const all: Editor[] = [];
  while (all.length < count) all.push(await editor());
  const { view } = all[0]!;
  view.dispatch(
    view.state.tr
      .replaceWith(0, view.state.doc.content.size, node("doc", ...blocks).content)
      .setMeta("addToHistory", false),
  );
  meet(...all);
  return all as [Editor, Editor];
}

/** Syncs until nobody writes any more. */
export async function sync(...all: { readonly doc: Doc }[]): Promise<void> {
  for (let round = 0; ; round += 1) {
    await Promise.resolve();
    if (new Set(all.map(({ doc }) => doc.version().join())).size === 1) return;
    if (round > 6) throw new Error("the replicas keep writing");
    meet(...all);
  }
}

export function positionOf(doc: Node, words: string): number {
  let found: number | undefined;
  doc.descendants((block, pos) => {
    const index = block.isTextblock ? block.textContent.indexOf(words) : -1;
    if (index >= 0) found ??= pos + 1 + index;
  });
  if (found === undefined) throw new Error(`there is no "${words}" in ${doc.toString()}`);
  return found;
}

/** Each edit is an undo step of its own. */
export const edit =
  (words: string, change: (tr: Transaction, from: number, to: number) => Transaction): Edit =>
  ({ view }) => {
    const from = positionOf(view.state.doc, words);
    for (const pos of [from + words.length, from])
      view.dispatch(view.state.tr.setSelection(TextSelection.create(view.state.doc, pos)));
    view.dispatch(change(view.state.tr, from, from + words.length));
  };

export const replace = (words: string, typed: string): Edit =>
  edit(words, (tr, from, to) => tr.insertText(typed, from, to));
export const remove = (words: string): Edit => edit(words, (tr, from, to) => tr.delete(from, to));
export const typeBefore = (words: string, typed: string): Edit => edit(words, (tr, from) => tr.insertText(typed, from));
export const typeAfter = (words: string, typed: string): Edit => edit(words, (tr, _, to) => tr.insertText(typed, to));
export const format = (words: string): Edit =>
  edit(words, (tr, from, to) => tr.addMark(from, to, schema.mark("style")));
export const tick = (words: string): Edit =>
  edit(words, (tr, from) => tr.setNodeAttribute(tr.doc.resolve(from).before(-1), "done", true));
export const removeBlock = (words: string): Edit =>
  edit(words, (tr, from) => tr.delete(tr.doc.resolve(from).before(1), tr.doc.resolve(from).after(1)));
export const join = (words: string): Edit => edit(words, (tr, from) => tr.join(from - 1));
export const undo: Edit = ({ view }) => binding.undo(view.state, view.dispatch, view);
export const redo: Edit = ({ view }) => binding.redo(view.state, view.dispatch, view);
export const all =
  (...edits: Edit[]): Edit =>
  (one) =>
    edits.forEach((step) => step(one));
export const split = (words: string): Edit =>
  all(
    edit(words, (tr) => tr),
    ({ view }) => splitBlock(view.state, view.dispatch),
  );

/** Moves the top-level block with some words to the gap before a child of the page, or to its end. */
export const move = (words: string, index = Infinity): Edit =>
  edit(words, (tr, from) => {
    const [$from, target] = [tr.doc.resolve(from), tr.doc.resolve(0).posAtIndex(Math.min(index, tr.doc.childCount))];
    return tr.delete($from.before(1), $from.after(1)).insert(tr.mapping.map(target), $from.node(1));
  });

export const linesOf = (doc: Node): string => doc.textBetween(0, doc.content.size, "|");
