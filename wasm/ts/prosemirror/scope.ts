/** Narrows a structural write to the blocks that an edit touches. */
import type { Node } from "prosemirror-model";

import type { Hunk } from "../text-diff.js";
import { changedRange } from "./align.js";
import { bisect, indexBlocks } from "./blocks.js";
import type { Block, Blocks } from "./blocks.js";
import type { Page } from "./page.js";
import { roleOf, slotOf } from "./tables.js";
import { isSame } from "./values.js";

/** The blocks that changed, one unchanged line on each side, and the ancestors of these. */
export interface Scope {
  readonly before: Blocks;
  /** An ancestor lists only the children that are in scope. */
  readonly after: Blocks;
  /** The range of the new document in which every block has all its children. */
  readonly from: number;
  readonly to: number;
}

const endOf = ({ pos, node }: Block): number => pos + node.nodeSize;

export const wholePage = (page: Page, doc: Node): Scope => ({
  before: page.blocks,
  after: indexBlocks(doc),
  from: 0,
  to: doc.content.size,
});

export function scopeOf(page: Page, doc: Node, hunks: readonly Hunk[]): Scope {
  // What a merge has left untidy is repaired by the next structural edit, wherever that is.
  if (!page.isTidy || doc.inlineContent) return wholePage(page, doc);
  const { root, all, lines } = page.blocks;
  const { fromA, toA } = changedRange(page.doc, doc, 0, Object.is);
  const [from, to] = wholeBlocks(
    root,
    Math.min(fromA, hunks[0]?.fromA ?? fromA),
    Math.max(toA, hunks.at(-1)?.toA ?? toA),
  );
  const [first, last] = [bisect(lines, ({ pos }) => pos >= from) - 1, bisect(lines, ({ pos }) => pos >= to)];
  const [previous, next] = [lines[first], lines[last]];
  if ([previous, next].some((line) => line && !line.extent?.end)) return wholePage(page, doc);
  const [start, end] = [previous?.pos ?? 0, next ? endOf(next) : page.doc.content.size];
  const growth = doc.content.size - page.doc.content.size;
  const before = {
    root,
    all: all.filter((block) => block.pos < end && endOf(block) > start),
    lines: lines.slice(Math.max(0, first), last + 1),
  };
  return { before, after: indexBlocks(doc, undefined, start, end + growth), from, to: to + growth };
}

/** Widens a range to whole children of one container. It includes a whole table, unless it is inside one cell. */
function wholeBlocks(parent: Block, from: number, to: number): [from: number, to: number] {
  const childAround = ({ children }: Block, start: number, end: number): Block | undefined => {
    const child = children[bisect(children, ({ pos }) => pos >= start) - 1];
    return child && end < endOf(child) ? child : undefined;
  };
  let inner = childAround(parent, from, to);
  if (inner && roleOf(inner.node.type) === "table") {
    const row = childAround(inner, from, to);
    const cell = row && childAround(row, from, to);
    const slot = slotOf(cell?.source?.stored);
    inner = slot && isSame(slot, slotOf(cell!.source)) ? cell : undefined;
  }
  if (inner && inner.children.length > 0) return wholeBlocks(inner, from, to);
  const last = childAround(parent, to, to);
  return [childAround(parent, from, from)?.pos ?? from, last ? endOf(last) : to];
}
