/**
 * Recognises an edit that reorders the rows or columns of a table.
 *
 * prosemirror-tables and BlockNote replace the whole table for that. A diff would rewrite the words of cells that stay in place, so
 * concurrent edits would end up in the wrong cells.
 */
import type { Node } from "prosemirror-model";

import type { Hunk } from "../text-diff.js";
import { narrow } from "./align.js";
import { bisect } from "./blocks.js";
import { place, roleOf } from "./tables.js";
import { keyOf } from "./values.js";

/** A hunk that inserts a moved row or cell has its old position as `origin`. */
export type Change = Hunk & { readonly origin?: number };

export interface Part {
  readonly node: Node;
  readonly pos: number;
}

/** The changes within `range`, or `undefined` unless it has a table whose rows or columns were only reordered. */
export function reorderings(before: Node, after: Node, range: Hunk): Change[] | undefined {
  const [old, now] = [tablesIn(before, range.fromA, range.toA), tablesIn(after, range.fromB, range.toB)];
  if (old.length !== now.length) return undefined;
  const changes: Change[][] = [];
  let { fromA, fromB } = range;
  const diffUpTo = (toA: number, toB: number): Hunk[] =>
    fromA <= toA && fromB <= toB && (fromA < toA || fromB < toB)
      ? narrow(before, after, [{ fromA, toA, fromB, toB }])
      : [];
  old.forEach((a, i) => {
    const b = now[i]!;
    const { nodeSize } = a.node;
    if (nodeSize !== b.node.nodeSize || a.node === b.node || (changes.length > 0 && a.pos < fromA)) return;
    // A table that extends beyond the range must be the same table on both sides.
    const [lead, tail] = [
      [a.pos - fromA, b.pos - fromB],
      [range.toA - a.pos - nodeSize, range.toB - b.pos - nodeSize],
    ];
    if ([lead, tail].some(([x, y]) => x !== y && Math.min(x!, y!) < 0)) return;
    const moves = movesBetween(a, b);
    if (!moves) return;
    changes.push(diffUpTo(a.pos, b.pos), moves);
    [fromA, fromB] = [a.pos + nodeSize, b.pos + nodeSize];
  });
  return changes.length > 0 ? [...changes.flat(), ...diffUpTo(range.toA, range.toB)] : undefined;
}

export function tablesIn(doc: Node, from: number, to: number): Part[] {
  const tables: Part[] = [];
  doc.nodesBetween(from, to, (node, pos) => {
    if (roleOf(node.type) === "table") tables.push({ node, pos });
    return !node.inlineContent;
  });
  return tables;
}

function childrenOf({ node, pos }: Part): Part[] {
  const children: Part[] = [];
  node.forEach((child, offset) => children.push({ node: child, pos: pos + 1 + offset }));
  return children;
}

/** The rows of a table, and the cells that start in each of its columns. */
function axesOf(table: Part): Part[][][] {
  const rows = childrenOf(table).filter(({ node }) => roleOf(node.type) === "row");
  const { columns, width } = place<Part>(
    rows.map((row) => ({ children: childrenOf(row) })),
    ({ node }, name) => node.attrs[name],
  );
  const cells = Array.from({ length: width }, (): Part[] => []);
  for (const [cell, [from]] of columns) cells[from]!.push(cell);
  return [rows.map((row) => [row]), cells];
}

/** Leaves out a cell's type and attributes, because editors keep headers and column widths in place. */
const contentKey = (node: Node): unknown =>
  roleOf(node.type) === "row"
    ? node.children.map(contentKey)
    : [node.attrs["colspan"], node.attrs["rowspan"], node.content.toJSON()];

/** The moves that turn one table into another of the same size, if moves of rows alone or of columns alone do. */
export function movesBetween(a: Part, b: Part): Change[] | undefined {
  const [old, now] = [axesOf(a), axesOf(b)];
  // A caption or another child that is no row would have to be compared too.
  if (
    old[0]!.length !== a.node.childCount ||
    now[0]!.length !== b.node.childCount ||
    a.node.childCount !== b.node.childCount
  )
    return undefined;
  for (const axis of [0, 1]) {
    const keysOf = (table: Part, groups: Part[][]): string[] =>
      groups.map((parts) =>
        keyOf(
          parts.map(({ node, pos }) => [
            axis === 1 && table.node.resolve(pos - table.pos - 1).index(0),
            contentKey(node),
          ]),
        ),
      );
    const order = permutation(keysOf(a, old[axis]!), keysOf(b, now[axis]!));
    if (!order) continue;
    const staying = longestAscending(order);
    const moves = order.flatMap((from, to) =>
      staying.has(to) ? [] : now[axis]![to]!.map((part, i) => [old[axis]![from]![i]!, part] as const),
    );
    return moves.length > 0 ? changesFor(moves, b.pos - a.pos) : undefined;
  }
  return undefined;
}

/** For each of the keys `now`, its index in `old`, if both hold the same keys. Equal keys keep their order. */
function permutation(old: readonly string[], now: readonly string[]): number[] | undefined {
  const indices = new Map<string, number[]>();
  old.forEach((key, i) => indices.get(key)?.push(i) ?? indices.set(key, [i]));
  const order = now.map((key) => indices.get(key)?.shift() ?? -1);
  return old.length === now.length && !order.includes(-1) ? order : undefined;
}

/** The indices of a longest ascending subsequence. */
export function longestAscending(values: readonly number[]): Set<number> {
  const ends: number[] = [];
  const previous = values.map((value, i) => {
    const length = bisect(ends, (end) => values[end]! > value);
    ends[length] = i;
    return ends[length - 1];
  });
  const indices = new Set<number>();
  for (let i = ends.at(-1); i !== undefined; i = previous[i]) indices.add(i);
  return indices;
}

/** A deletion and an insertion for each move, in document order. `shift` is how far the table itself has shifted. */
function changesFor(moves: readonly (readonly [from: Part, to: Part])[], shift: number): Change[] {
  const deleted = moves.map(([from]) => from).sort((x, y) => y.pos - x.pos);
  const inserted = [...moves].sort(([, x], [, y]) => y.pos - x.pos);
  const changes: Change[] = [];
  while (deleted.length + inserted.length > 0) {
    if ((deleted.at(-1)?.pos ?? Infinity) + shift <= (inserted.at(-1)?.[1].pos ?? Infinity)) {
      const { pos, node } = deleted.pop()!;
      changes.push({ fromA: pos, toA: pos + node.nodeSize, fromB: pos + shift, toB: pos + shift });
      shift -= node.nodeSize;
    } else {
      const [from, { pos, node }] = inserted.pop()!;
      changes.push({ fromA: pos - shift, toA: pos - shift, fromB: pos, toB: pos + node.nodeSize, origin: from.pos });
      shift += node.nodeSize;
    }
  }
  return changes;
}
