/**
 * Matches the blocks of a replaced range by their `id` attributes before their text is compared.
 *
 * A diff alone would turn a sorted list into changed words, and leave concurrent edits with the wrong items. Blocks without an ID are
 * matched by their text if it is unique, but only where blocks have changed their order.
 */
import { Fragment, Slice } from "prosemirror-model";
import type { Node } from "prosemirror-model";

import type { Hunk } from "../text-diff.js";
import { narrow } from "./align.js";
import { bisect } from "./blocks.js";
import { longestAscending } from "./table-moves.js";
import type { Part } from "./table-moves.js";
import { roleOf } from "./tables.js";

interface Match {
  readonly a: Part;
  readonly b: Part;
  readonly hasId: boolean;
}

const endOf = ({ pos, node }: Part): number => pos + node.nodeSize;

/** The blocks that lie wholly in a range, by key. A repeated key has no block. */
function keyedBlocks(doc: Node, from: number, to: number): Map<string, Part | undefined> {
  const blocks = new Map<string, Part | undefined>();
  doc.nodesBetween(from, to, (node, pos) => {
    if (pos >= from && pos + node.nodeSize <= to) {
      const id: unknown = node.attrs["id"];
      const text = typeof id === "string" ? "" : node.textContent;
      const key = typeof id === "string" ? `#${id}` : text && `${node.type.name} ${text}`;
      if (key) blocks.set(key, blocks.has(key) ? undefined : { node, pos });
    }
    return !node.inlineContent && !roleOf(node.type);
  });
  return blocks;
}

/** The blocks that keep their order, and the outermost of those that do not. Both are in the order of the new document. */
function matchBlocks(
  before: Node,
  after: Node,
  { fromA, toA, fromB, toB }: Hunk,
): { all: Match[]; staying: Match[]; moved: Match[] } {
  const old = fromA < toA && fromB < toB ? keyedBlocks(before, fromA, toA) : undefined;
  const all = [...(old?.size ? keyedBlocks(after, fromB, toB) : [])].flatMap(([key, b]) =>
    b && old!.get(key) ? { a: old!.get(key)!, b, hasId: key[0] === "#" } : [],
  );
  const indices = longestAscending(all.map(({ a }) => a.pos));
  const staying = all.filter((_, i) => indices.has(i));
  const holdsStaying = (match: Match, side: "a" | "b"): boolean =>
    (staying[bisect(staying, (one) => one[side].pos >= match[side].pos)]?.[side].pos ?? Infinity) < endOf(match[side]);
  const outermost = (matches: Match[], side: "a" | "b"): Match[] => {
    let end = 0;
    return matches
      .sort((x, y) => x[side].pos - y[side].pos)
      .filter((match) => match[side].pos >= end && (end = endOf(match[side])));
  };
  return {
    all,
    staying,
    moved: outermost(
      outermost(
        all.filter((match) => !holdsStaying(match, "a") && !holdsStaying(match, "b")),
        "a",
      ),
      "b",
    ),
  };
}

/** Narrows a replaced range to what differs. A block that has changed its place is deleted and inserted whole, which makes it a move. */
export function narrowByBlocks(before: Node, after: Node, range: Hunk): Hunk[] {
  const { staying, moved } = matchBlocks(before, after, range);
  const edges = staying
    .flatMap(({ a, b, hasId }): [number, number][] => {
      if (!hasId && moved.length === 0) return [];
      // The end of a changed block is no certain match, because the block may have been split or joined.
      return moved.length > 0 || a.node.eq(b.node)
        ? [
            [a.pos, b.pos],
            [endOf(a), endOf(b)],
          ]
        : [[a.pos, b.pos]];
    })
    .sort((x, y) => x[0] - y[0] || x[1] - y[1]);
  const ordered = longestAscending(edges.map(([, b]) => b));
  const [deleted, inserted] = [moved.map(({ a }) => a).sort((x, y) => x.pos - y.pos), moved.map(({ b }) => b)];
  const hunks: Hunk[][] = [];
  const diff = (fromA: number, toA: number, fromB: number, toB: number): void => {
    if (fromA < toA || fromB < toB) hunks.push(narrow(before, after, [{ fromA, toA, fromB, toB }]));
  };
  let { fromA, fromB } = range;
  for (const [toA, toB] of [...edges.filter((_, i) => ordered.has(i)), [range.toA, range.toB] as const]) {
    let [inA, inB] = [spanOf(deleted, fromA, toA), spanOf(inserted, fromB, toB)];
    if (inA || inB) {
      inA ??= gapAt(before, fromA + inB![0] - fromB, toA);
      inB ??= gapAt(after, fromB + inA[0] - fromA, toB);
      diff(fromA, inA[0], fromB, inB[0]);
      hunks.push([{ fromA: inA[0], toA: inA[1], fromB: inB[0], toB: inB[1] }]);
      [fromA, fromB] = [inA[1], inB[1]];
    }
    diff(fromA, toA, fromB, toB);
    [fromA, fromB] = [toA, toB];
  }
  return hunks.flat();
}

/** The range from the first to the last of the sorted `parts` that lie in `from..to`. */
function spanOf(parts: readonly Part[], from: number, to: number): [number, number] | undefined {
  const [first, next] = [bisect(parts, ({ pos }) => pos >= from), bisect(parts, (part) => endOf(part) > to)];
  return first < next ? [parts[first]!.pos, endOf(parts[next - 1]!)] : undefined;
}

/** An empty range at a position, or after the textblock around it, but not beyond `end`. */
function gapAt(doc: Node, position: number, end: number): [number, number] {
  const $pos = doc.resolve(Math.min(position, end));
  const at = $pos.depth > 0 && $pos.parent.inlineContent ? Math.min($pos.after(), end) : $pos.pos;
  return [at, at];
}

/** Only an unchanged block can move. If `after` has blocks that are moved and changed, returns it with these blocks only moved. */
export function movingStage(before: Node, after: Node, range: Hunk): Node | undefined {
  const { all, moved } = matchBlocks(before, after, range);
  const isInside = (part: Part, outer: Part): boolean => part.pos >= outer.pos && part.pos < endOf(outer);
  const fits = ({ a, b }: Match): boolean => {
    if (a.node.type === b.node.type) return true;
    const $pos = after.resolve(b.pos);
    return (
      a.node.isTextblock &&
      b.node.isTextblock &&
      $pos.parent.canReplaceWith($pos.index(), $pos.index() + 1, a.node.type, a.node.marks)
    );
  };
  const changed = moved
    .filter(fits)
    .filter(({ a, b }) => !a.node.eq(b.node) && all.every((other) => isInside(other.a, a) === isInside(other.b, b)));
  return changed.length > 0
    ? changed.reduceRight(
        (doc, { a, b }) => doc.replace(b.pos, endOf(b), new Slice(Fragment.from(a.node), 0, 0)),
        after,
      )
    : undefined;
}
