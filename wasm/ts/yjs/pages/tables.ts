/** Keeps cells in their columns when one side has changed a table's rows and the other its columns. Yjs knows a cell only by its index. */
import { roleOf } from "../../prosemirror/tables.js";
import type { Id } from "../ids.js";
import type { Run } from "../run.js";
import { rangeOf, type Shared } from "../source.js";
import type { YjsPath } from "../types.js";
import { filler, hasContent, type Shape } from "./tree.js";

/** A column's index in the Yjs table, or a name for one that Yjs lacks. */
type Column = number | string;

const isCell = ({ markup }: Shape): boolean => roleOf(markup.type) === "cell";
const cellsOf = ({ children }: Shape): Shape[] => children.filter(isCell);
const stays = (cell: Shape): boolean => !cell.isRemoved || hasContent(cell);
const yjsIndex = ({ path }: Shape): number | undefined => path?.at(-1) as number | undefined;
const isMerged = ({ markup: { attrs } }: Shape): boolean => attrs["colspan"] > 1 || attrs["rowspan"] > 1;

/** y-prosemirror retypes a cell by replacing it. Maps new cells to deleted ones, where a stretch of the row has equally many of both. */
export function replacedCells({ added, removed }: Run, row: Shared): Map<Id, Id> {
  const stretches: [fresh: Id[], old: Id[]][] = [[[], []]];
  for (const piece of row.pieces) {
    const [fresh, old] = stretches.at(-1)!;
    if (piece.type === "deleted") old.push(...removed.idsIn(rangeOf(piece)));
    else if (added.has(piece.id)) fresh.push(piece.id);
    else stretches.push([[], []]);
  }
  return new Map(stretches.flatMap(([fresh, old]) => (fresh.length === old.length ? fresh.map((id, i) => [id, old[i]!] as const) : [])));
}

/** Gives a new cell the column of the one that it replaces, and what is left of that one's content. */
export function joinCells(run: Run, old: Shape, cell: Shape): Shape {
  if (!hasContent(old)) return { ...cell, block: old.block };
  run.hasAdapted = true;
  if (!hasContent(cell)) return { ...cell, block: old.block, children: old.children };
  run.report(cell.path!, "CONFLICT", "Yjs replaced this cell, so what was added to it in Driftwood is now at its end; check the cell");
  return { ...cell, block: old.block, children: [...cell.children, ...old.children] };
}

export function alignColumns(run: Run, table: Shape, tablePath: YjsPath): void {
  const rows = table.children.filter(({ markup }) => roleOf(markup.type) === "row");
  const cells = rows.flatMap(cellsOf);
  const reference = rows.find(({ block, path }) => block && path);
  const width = reference && cellsOf(reference).filter(stays).length;
  const isAsInYjs = rows.every((row) => cellsOf(row).filter(stays).every((cell, index, { length }) => yjsIndex(cell) === index && length === width));
  if (!reference || isAsInYjs || cells.some(isMerged) || cells.every(({ block, isRemoved }) => block && !isRemoved)) {
    for (const row of rows) row.children = row.children.filter(stays);
    return;
  }
  const isAmbiguous = (row: Shape[]): boolean => row.some(({ block }) => !block) && row.some(({ id, path, isRemoved }) => isRemoved || (id !== undefined && !path));
  if (rows.map(cellsOf).some(isAmbiguous)) run.report(tablePath, "CONFLICT", "Yjs added or replaced cells of a table that was also changed elsewhere; check that each cell is in its column");
  const columns = cellsOf(reference).map((cell): Column => yjsIndex(cell) ?? `stored ${cell.block?.index}`);
  const byStoredIndex = new Map(cellsOf(reference).map(({ block }, i) => [block?.index, columns[i]!]));
  const kept = new Set(columns.filter((_, i) => !cellsOf(reference)[i]!.isRemoved));
  const grid = rows.map((row) => {
    const placed = new Map<Column, Shape>();
    for (const cell of cellsOf(row).filter(stays)) {
      let column = yjsIndex(cell) ?? byStoredIndex.get(cell.block?.index) ?? "extra";
      while (placed.has(column)) column = `${column}+`;
      if (!columns.includes(column)) columns.splice(columns.indexOf([...placed.keys()].at(-1) ?? -1) + 1, 0, column);
      placed.set(column, cell);
      if (hasContent(cell)) kept.add(column);
    }
    return placed;
  });
  rows.forEach((row, i) => {
    const { type } = (cellsOf(row).at(-1) ?? cells[0]!).markup;
    const removed = new Map(cellsOf(row).filter((cell) => !stays(cell)).map((cell) => [byStoredIndex.get(cell.block?.index), cell]));
    const aligned = columns.filter((column) => kept.has(column)).map((column) => grid[i]!.get(column) ?? removed.get(column) ?? filler(type.createAndFill()!));
    row.children = [...aligned, ...row.children.filter((child) => !isCell(child))];
  });
}
