/**
 * Keeps an undone move from taking back the indents, wraps and joins that others have since made in the moved blocks.
 *
 * The undo restores the lines as the move found them. Text and attributes follow by their links, but nesting cannot, because a concurrent
 * move decides where a line is. So the blocks get their latest structure by an edit of its own.
 */
import { Slice } from "prosemirror-model";
import type { Fragment, Node } from "prosemirror-model";

import type { Value } from "../types.js";
import { narrow } from "./align.js";
import { pathOf, tokenOf } from "./blocks.js";
import type { Block } from "./blocks.js";
import { gapMarksIn } from "./dots.js";
import { BLOCK } from "./format.js";
import type { Page } from "./page.js";
import { roleOf } from "./tables.js";
import { isSame } from "./values.js";
import { write } from "./write.js";

/** A line before the undo. The page changes its blocks in place. */
interface FormerLine {
  readonly id: string;
  readonly token: string | undefined;
  readonly descriptor: Value | undefined;
  readonly from: number;
  readonly to: number;
}

const describe = (line: Block): FormerLine => ({
  id: line.id,
  token: tokenOf(line),
  descriptor: line.extent?.end?.terminator?.[BLOCK],
  from: line.pos,
  to: line.pos + line.node.nodeSize,
});

/**
 * Call it before an undo or a redo, its result directly after the step, and the result of that when the page is tidy.
 * The last call must run outside undo.
 */
export function traceGrouping(page: Page): () => () => void {
  const [doc, former] = [page.doc, page.blocks.lines.map(describe)];
  return () => {
    // An undo removes the marks that its step wrote. The descriptors that stay on the tombstones are later ones.
    const later = gapMarksIn(page.text, 0, page.text.length).filter(({ name }) => name === BLOCK);
    return () => {
      const moved = former.filter(({ id, token }) => page.byId.has(id) && tokenOf(page.byId.get(id)!) !== token);
      if (moved.some(({ descriptor }) => later.some(({ value }) => isSame(value, descriptor))))
        regroup(page, doc, moved, new Set(former.map(({ id }) => id)));
    };
  };
}

function regroup(page: Page, formerDoc: Node, moved: readonly FormerLine[], formerIds: ReadonlySet<string>): void {
  const { doc, blocks } = page;
  const [first, last] = [page.byId.get(moved[0]!.id)!, page.byId.get(moved.at(-1)!.id)!];
  if (first.pos > last.pos || [first, last].flatMap(pathOf).some(({ node }) => roleOf(node.type))) return;
  const isRestored = (line: Block | undefined): boolean => line !== undefined && !formerIds.has(line.id);
  // The undo has also restored the lines that were joined to their neighbours.
  let end = blocks.lines.indexOf(last);
  while (isRestored(blocks.lines[end + 1])) end += 1;
  const wanted = widen(formerDoc, moved[0]!.from, moved.at(-1)!.to);
  const current = widen(doc, first.pos, describe(blocks.lines[end]!).to);
  if (!wanted || !current || wanted.content.eq(current.content) || textOf(wanted.content) !== textOf(current.content))
    return;
  const [$from, $to] = [doc.resolve(current.from), doc.resolve(current.to)];
  if (!$from.parent.canReplace($from.index(), $to.index(), wanted.content)) return;
  const regrouped = doc.replace(current.from, current.to, new Slice(wanted.content, 0, 0));
  const hunk = { fromA: current.from, toA: current.to, fromB: current.from, toB: current.from + wanted.content.size };
  write(page, regrouped, narrow(doc, regrouped, [hunk]));
}

/** The outermost siblings that hold the lines `from..to` and no others. */
function widen(doc: Node, from: number, to: number): { from: number; to: number; content: Fragment } | undefined {
  let [$from, $to] = [doc.resolve(from), doc.resolve(to)];
  for (;;) {
    const isAtStart = $from.depth > 0 && $from.depth >= $to.depth && $from.parentOffset === 0;
    const isAtEnd = $to.depth > 0 && $to.depth >= $from.depth && $to.pos === $to.end();
    const isWhole = $from.sameParent($to);
    if (isWhole && !(isAtStart && isAtEnd))
      return { from: $from.pos, to: $to.pos, content: $from.parent.content.cut($from.parentOffset, $to.parentOffset) };
    if (!isAtStart && !isAtEnd) return undefined;
    if (isAtStart) $from = doc.resolve($from.before());
    if (isAtEnd) $to = doc.resolve($to.after());
  }
}

const textOf = (content: Fragment): string => content.textBetween(0, content.size, "", "\ufffc");
