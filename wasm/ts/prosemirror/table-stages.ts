/**
 * Divides an edit that both reorders a table and changes it into stages: the moves of rows, the moves of columns, and the rest.
 *
 * table-moves.ts recognises only a pure reordering. Here a row or column is recognised by the cells whose text occurs once in the table.
 */
import { Fragment, Slice } from "prosemirror-model";
import type { Node } from "prosemirror-model";

import type { Hunk } from "../text-diff.js";
import { longestAscending, movesBetween, tablesIn } from "./table-moves.js";
import type { Part } from "./table-moves.js";
import { roleOf, spanOf } from "./tables.js";

/** The texts of a table's cells, by row or by column. */
type Grid = readonly (readonly string[])[];

/** The documents to store between `before` and `after`. Each only reorders the previous one. `replaced` are the ranges that the edit's steps replaced. */
export function reorderingStages(before: Node, after: Node, replaced: readonly Hunk[]): Node[] {
  if (!replaced.some(({ fromB, toB }) => fromB < toB) || !replaced.some((hunk) => removesCell(before, hunk))) return [];
  const [first, last] = [replaced[0]!, replaced.at(-1)!];
  const [old, now] = [
    outermost(tablesIn(before, first.fromA, last.toA)),
    outermost(tablesIn(after, first.fromB, last.toB)),
  ];
  if (old.length !== now.length) return [];
  const edited = old.flatMap((a, i) => {
    const b = now[i]!;
    if (
      a.node.eq(b.node) ||
      !isPlain(a.node) ||
      !isPlain(b.node) ||
      (a.node.nodeSize === b.node.nodeSize && movesBetween(a, b))
    )
      return [];
    const [was, is] = [gridOf(a.node), gridOf(b.node)];
    return { pos: a.pos, rows: newOrder(was, is), columns: newOrder(transpose(was), transpose(is)) };
  });
  const stages: Node[] = [];
  let doc = before;
  for (const axis of ["rows", "columns"] as const) {
    const start = doc;
    for (const { pos, [axis]: order } of edited) {
      if (!order) continue;
      const table = doc.nodeAt(pos)!;
      const reorder = (node: Node): Node => node.copy(Fragment.from(order.map((index) => node.child(index))));
      const reordered = axis === "rows" ? reorder(table) : table.copy(Fragment.from(table.children.map(reorder)));
      const isValid = [reordered, ...reordered.children].every(({ type, content }) => type.validContent(content));
      if (isValid) doc = doc.replace(pos, pos + table.nodeSize, new Slice(Fragment.from(reordered), 0, 0));
    }
    if (doc !== start) stages.push(doc);
  }
  return stages;
}

function removesCell(doc: Node, { fromA, toA }: Hunk): boolean {
  let isFound = false;
  // Changing the attributes of adjacent nodes replaces two tokens.
  if (toA - fromA <= 2) return false;
  doc.nodesBetween(fromA, toA, (node, pos) => {
    isFound ||= pos >= fromA && roleOf(node.type) === "cell";
    return !isFound && !node.inlineContent;
  });
  return isFound;
}

function outermost(tables: readonly Part[]): Part[] {
  const found: Part[] = [];
  for (const table of tables)
    if (found.length === 0 || table.pos >= found.at(-1)!.pos + found.at(-1)!.node.nodeSize) found.push(table);
  return found;
}

/** Whether a table is a full grid without merged cells. */
function isPlain({ children: rows }: Node): boolean {
  const isSingle = ({ attrs }: Node): boolean => spanOf(attrs["colspan"]) === 1 && spanOf(attrs["rowspan"]) === 1;
  return (
    rows.length > 0 &&
    rows.every(
      (row) => roleOf(row.type) === "row" && row.childCount === rows[0]!.childCount && row.children.every(isSingle),
    )
  );
}

const gridOf = (table: Node): Grid => table.children.map((row) => row.children.map(({ textContent }) => textContent));
const transpose = (grid: Grid): Grid => grid[0]!.map((_, i) => grid.map((texts) => texts[i]!));

/** The row of each text that occurs once. */
function uniqueTexts(grid: Grid): Map<string, number> {
  const [rows, seen] = [new Map<string, number>(), new Set([""])];
  grid.forEach((texts, row) => {
    for (const text of texts) {
      if (seen.has(text)) rows.delete(text);
      else rows.set(text, row);
      seen.add(text);
    }
  });
  return rows;
}

/** For each row of `now`, the row of `old` with which it shares most of its unique texts and at least half of its cells, if there is one. */
function pairRows(old: Grid, now: Grid): (number | undefined)[] {
  const [inOld, inNew] = [uniqueTexts(old), uniqueTexts(now)];
  const witnesses = (texts: readonly string[]): string[] => texts.filter((text) => inOld.has(text) && inNew.has(text));
  return now.map((texts) => {
    const sources = witnesses(texts)
      .map((text) => inOld.get(text)!)
      .sort((a, b) => a - b);
    // A value that fills more than half of a sorted list is its median.
    const source = sources[sources.length >> 1];
    if (source === undefined) return undefined;
    const [votes, known] = [sources.filter((row) => row === source).length, new Set(old[source])];
    const isMajority = votes * 2 > Math.max(sources.length, witnesses(old[source]!).length);
    return isMajority &&
      texts.filter((text) => known.has(text)).length * 2 >= Math.min(texts.length, old[source]!.length)
      ? source
      : undefined;
  });
}

/** Also pairs the rows without a unique text, such as empty ones, if both tables have equally many of their kind. */
function pairEqualRows(old: Grid, now: Grid, sources: readonly (number | undefined)[]): (number | undefined)[] {
  const byTexts = (grid: Grid, isPaired: (row: number) => boolean): Map<string, number[]> => {
    const groups = new Map<string, number[]>();
    grid.forEach((texts, row) => {
      const key = JSON.stringify([...new Set(texts)].sort());
      if (!isPaired(row) && !groups.get(key)?.push(row)) groups.set(key, [row]);
    });
    return groups;
  };
  const [result, taken] = [[...sources], new Set(sources)];
  const candidates = byTexts(old, (row) => taken.has(row));
  for (const [key, rows] of byTexts(now, (row) => sources[row] !== undefined)) {
    if (candidates.get(key)?.length === rows.length) rows.forEach((row, i) => (result[row] = candidates.get(key)![i]));
  }
  return result;
}

/** The rows of `old` in the order of `now`, or `undefined` if none has moved. A row that is not recognised keeps its place among those that stay. */
function newOrder(old: Grid, now: Grid): number[] | undefined {
  const sources = pairEqualRows(old, now, pairRows(old, now));
  const paired = sources.filter((source) => source !== undefined);
  const staying = [...longestAscending(paired)].map((i) => paired[i]!).sort((a, b) => a - b);
  if (staying.length === paired.length) return undefined;
  const isPaired = new Set(paired);
  const unpaired = old.flatMap((_, row) => (isPaired.has(row) ? [] : row));
  const order: number[] = [];
  let [next, used] = [0, 0];
  const isDue = (): boolean => used < unpaired.length && unpaired[used]! < (staying[next] ?? Infinity);
  for (const source of sources) {
    if (source === undefined) {
      if (isDue()) order.push(unpaired[used++]!);
      continue;
    }
    if (source === staying[next]) {
      while (isDue()) order.push(unpaired[used++]!);
      next += 1;
    }
    order.push(source);
  }
  return [...order, ...unpaired.slice(used)];
}
