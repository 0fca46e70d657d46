/** Which lines of a document changed: found from the top down, by the nodes that are other ones than before. */
import type { Node } from "prosemirror-model";

import { unlike } from "./difference.js";
import { widthOf } from "./places.js";
import { aroundOf, childrenOf, isLeaf, linesOf } from "./write.js";
import type { Around, Line } from "./write.js";

/** Two documents where they differ. */
export interface Unlike {
  /** Where in the text the lines begin. */
  readonly offset: number;
  readonly old: readonly Line[];
  readonly now: readonly Line[];
}

/** The lines that changed, and perhaps some beside them. O(siblings) for what is typed, however deep it is. */
export function changedLines(before: Node, after: Node): Unlike {
  const isSame = (x: Node, y: Node): boolean => x === y;
  let [a, b, offset, shared] = [childrenOf(before), childrenOf(after), 0, 0];
  const around: Around[] = [];
  let [start, endA, endB] = unlike(a, b, isSame);
  for (;;) {
    for (let i = 0; i < start; i += 1) offset += widthOf(a[i]!);
    if (start > 0) shared = around.length;
    const [old, now] = [a[start], b[start]];
    if (endA !== start + 1 || endB !== start + 1 || isLeaf(old!) || isLeaf(now!) || !old!.sameMarkup(now!)) break;
    const [inOld, inNow] = [childrenOf(old!), childrenOf(now!)];
    const inside = unlike(inOld, inNow, isSame);
    // What comes after would be the first in it, or was, and says so.
    if (inside[0] === 0 && Math.min(inside[1], inside[2]) === 0) break;
    around.push(aroundOf(old!));
    [a, b] = [inOld, inNow];
    [start, endA, endB] = inside;
  }
  return { offset, old: linesOf(a.slice(start, endA), around, shared), now: linesOf(b.slice(start, endB), around, shared) };
}
