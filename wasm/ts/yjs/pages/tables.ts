/** Keeps cells in their columns when one side has changed a table's rows and the other its columns. Yjs knows a cell only by its index. */
import { roleOf } from "../../prosemirror/tables.js";
import { filler, hasContent, type Shape } from "./tree.js";

/** A column's index in the Yjs table, or a name for one that Yjs lacks. */
type Column = number | string;

const isCell = ({ markup }: Shape): boolean => roleOf(markup.type) === "cell";
const cellsOf = ({ children }: Shape): Shape[] => children.filter(isCell);
const stays = (cell: Shape): boolean => !cell.isRemoved || hasContent(cell);
const yjsIndex = ({ path }: Shape): number | undefined => path?.at(-1) as number | undefined;
const isMerged = ({ markup: { attrs } }: Shape): boolean => attrs["colspan"] > 1 || attrs["rowspan"] > 1;

export function alignColumns(table: Shape): void {
  const rows = table.children.filter(({ markup }) => roleOf(markup.type) === "row");
  const cells = rows.flatMap(cellsOf);
  const reference = rows.find(({ block, path }) => block && path);
  const width = reference && cellsOf(reference).filter(stays).length;
  const isAsInYjs = rows.every((row) => cellsOf(row).filter(stays).every((cell, index, { length }) => yjsIndex(cell) === index && length === width));
  if (!reference || isAsInYjs || cells.some(isMerged) || cells.every(({ block, isRemoved }) => block && !isRemoved)) {
    for (const row of rows) row.children = row.children.filter(stays);
    return;
  }
  const columns = cellsOf(reference).map((cell): Column => yjsIndex(cell) ?? `stored ${cell.block?.index}`);
  const byStoredIndex = new Map(cellsOf(reference).map(({ block }, i) => [block?.index, columns[i]!]));
  const kept = new Set(columns.filter((_, i) => !cellsOf(reference)[i]!.isRemoved));
  const grid = rows.map((row) => {
    const placed = new Map<Column, Shape>();
    for (const cell of cellsOf(row).filter(stays)) {
      let column = yjsIndex(cell) ?? byStoredIndex.get(cell.block?.index) ?? "extra";
      while (placed.has(column)) column = `${column}+`;
      placed.set(column, cell);
      if (!columns.includes(column)) columns.push(column);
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
