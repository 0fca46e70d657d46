/** Recognises an edit that merges table cells. Editors express it as deleted cells, and a wider or higher cell with copies of their content. */
import type { Block, Blocks } from "./blocks.js";
import { place, roleOf, spanOf } from "./tables.js";

/** The rows and columns that a cell covers. */
interface Area {
  readonly cell: Block;
  readonly left: number;
  readonly right: number;
  readonly top: number;
  readonly bottom: number;
}

const contains = (outer: Area, inner: Area): boolean =>
  outer.left <= inner.left && inner.right <= outer.right && outer.top <= inner.top && inner.bottom <= outer.bottom;
const hasAllChildren = ({ children, node }: Block): boolean => children.length === node.childCount;
const cellCount = ({ children }: Block): number => children.reduce((count, row) => count + row.children.length, 0);

function gridOf(table: Block): { areas: Area[]; width: number } {
  const { columns, width } = place<Block>(
    table.children.filter(({ node }) => roleOf(node.type) === "row"),
    ({ node }, name) => node.attrs[name],
  );
  const areas = [...columns].map(([cell, [left, right]]) => ({
    cell,
    left,
    right,
    top: cell.parent!.index,
    bottom: cell.parent!.index + spanOf(cell.node.attrs["rowspan"]),
  }));
  return { areas, width };
}

/** For each old cell that was merged with others, the new cell that covers it. `old` gives the old block of a new one. */
export function mergedCells(after: Blocks, old: ReadonlyMap<Block, Block>): Map<Block, Block> {
  const merged = new Map<Block, Block>();
  for (const table of after.all) {
    const before = roleOf(table.node.type) === "table" ? old.get(table) : undefined;
    if (
      before?.children.length !== table.children.length ||
      ![table, ...table.children].every(hasAllChildren) ||
      cellCount(table) >= cellCount(before)
    )
      continue;
    const [was, is] = [gridOf(before), gridOf(table)];
    if (was.width !== is.width) continue;
    for (const area of is.areas) {
      const parts =
        area.right - area.left > 1 || area.bottom - area.top > 1
          ? was.areas.filter((part) => contains(area, part))
          : [];
      if (parts.length > 1) for (const { cell } of parts) merged.set(cell, area.cell);
    }
  }
  return merged;
}
