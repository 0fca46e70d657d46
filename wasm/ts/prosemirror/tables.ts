/**
 * Tables, as prosemirror-tables defines them through `tableRole`.
 *
 * Every row and column has a unique key that also orders it (fractional indexing). The `slot` property of a row holds its key, and that of a
 * cell holds the keys of the columns that it spans. The layout follows from the keys, whatever the order of the cells in the text.
 *
 * A move gives a row or column a new key that ends in its first one. All keys with the same first key name the same row or column.
 */
import type { NodeType } from "prosemirror-model";

import type { Block } from "./blocks.js";
import { moveOf } from "./format.js";
import type { Extent, Leaf, Leaves } from "./leaves.js";
import type { StoredNode, TreeNode } from "./tree.js";
import { digest, isStrings } from "./values.js";

/** A larger span counts as 1, as table layout takes memory for each column. */
const SPAN_MAX = 1_000;
/** Bounds the empty cells that are added to one row. */
const FILL_MAX = 64;

export function roleOf(type: NodeType | undefined): string | undefined {
  const role = type?.spec["tableRole"] as string | undefined;
  return role === "header_cell" ? "cell" : role;
}

export function slotOf(node: Pick<TreeNode, "props"> | undefined): string[] | undefined {
  const slot = node?.props["slot"];
  return isStrings(slot) && slot.length > 0 && slot.every((key) => /^[0-9a-z]*[1-9a-z]$/.test(key)) ? slot : undefined;
}

/** The key of a moved row or column: its position, the number of its moves, and its first key. */
const MOVED_KEY = /^.+?moved(\d+)x(.+)$/;

/** The key that a row or column had before any move. */
export const firstKey = (key: string): string => MOVED_KEY.exec(key)?.[2] ?? key;
const moveCount = (key: string): number => Number(MOVED_KEY.exec(key)?.[1] ?? 0);

export const spanOf = (span: unknown): number => (typeof span === "number" && span >= 1 && span <= SPAN_MAX ? Math.floor(span) : 1);

/** Whether a leaf with this path was written concurrently with the deletion of its row or column. */
export function isDeletedCell(path: readonly StoredNode[], leaf: Leaf, deleted: ReadonlyMap<string, unknown>): boolean {
  if (deleted.size === 0) return false;
  if (leaf.parent !== undefined && ["table", "row"].includes(roleOf(path.at(-2)?.type)!)) return true;
  return hasDeletedSlot(path, deleted);
}

/** Whether a path leads through a deleted row or column. */
export const hasDeletedSlot = (path: readonly Pick<TreeNode, "props">[], deleted: ReadonlyMap<string, unknown>): boolean =>
  path.some((node) => slotOf(node)?.every((key) => deleted.has(firstKey(key))));

/** The columns of each cell when cells are placed in order, as in HTML. */
export function place<Cell>(rows: readonly { children: readonly Cell[] }[], span: (cell: Cell, name: string) => unknown): { columns: Map<Cell, [from: number, to: number]>; width: number } {
  const columns = new Map<Cell, [number, number]>();
  const freeFrom: number[] = [];
  rows.forEach(({ children }, row) => {
    let column = 0;
    for (const cell of children) {
      while (freeFrom[column]! > row) column += 1;
      const end = column + spanOf(span(cell, "colspan"));
      columns.set(cell, [column, end]);
      while (column < end) freeFrom[column++] = row + spanOf(span(cell, "rowspan"));
    }
  });
  return { columns, width: freeFrom.length };
}

/** `count` ascending keys between `low` and `high`, made unique by `salt`. */
function keysBetween(low: string, high: string | undefined, count: number, salt: string): string[] {
  let prefix = "";
  for (let i = 0, hasRoom = false; !hasRoom; i += 1) {
    const [from, to] = [parseInt(low[i] ?? "0", 36), high === undefined ? 36 : parseInt(high[i]!, 36)];
    hasRoom = to - from > 1;
    // Appending is the most common case, so it takes the smallest step.
    prefix += (!hasRoom ? from : high === undefined ? from + 1 : (from + to) >> 1).toString(36);
    if (from < to) high = undefined;
  }
  const digits = count.toString(36).length;
  return Array.from({ length: count }, (_, i) => `${prefix}${salt}${i.toString(36).padStart(digits, "0")}i`);
}

/** Keeps the keys that are in ascending order, and generates the others. */
function completeKeys(known: readonly (string | undefined)[], newId: () => string): string[] {
  const keys: string[] = [];
  for (let i = 0; i <= known.length; i += 1) {
    const [low, key] = [keys.at(-1) ?? "", known[i]];
    if (i < known.length && (key === undefined || key <= low)) continue;
    if (keys.length < i) for (const fresh of keysBetween(low, key, i - keys.length, newId())) keys.push(fresh);
    if (key !== undefined) keys.push(key);
  }
  return keys;
}

/** Like {@link completeKeys}, but gives each of the `moved` keys a successor at its new position. */
function reorderKeys(known: readonly (string | undefined)[], moved: ReadonlySet<string | undefined>, newId: () => string): string[] {
  const keys = completeKeys(known.map((key) => (moved.has(key) ? undefined : key)), newId);
  return known.map((key, i) => (key !== undefined && moved.has(key) ? `${keys[i]}moved${moveCount(key) + 1}x${firstKey(key)}` : keys[i]!));
}

/** Computes the slots of an edited table's rows and cells. `oldSlot` gives a block's slot before the edit, and `isMoved` whether it left its place in its parent. */
export function assignSlots(table: Block, oldSlot: (block: Block) => string[] | undefined, isMoved: (block: Block) => boolean, newId: () => string): Map<Block, string[]> {
  const rows = table.children.filter(({ node }) => roleOf(node.type) === "row");
  const { columns, width } = place<Block>(rows, ({ node }, name) => node.attrs[name]);
  const known = Array<string | undefined>(width).fill(undefined);
  const taken = new Set<string>();
  // A row in which every cell has a slot has not been shifted by a new cell.
  const isShifted = new Map<Block | undefined, number>(rows.map((row) => [row, Number(!row.children.every(oldSlot))]));
  const cells = [...columns].sort(([a], [b]) => isShifted.get(a.parent)! - isShifted.get(b.parent)!);
  // A cell that kept its width is the better witness of its columns.
  for (const mustKeepWidth of [true, false]) {
    for (const [cell, [from, to]] of cells) {
      const slot = oldSlot(cell) ?? [];
      if (mustKeepWidth && slot.length !== to - from) continue;
      slot.slice(0, to - from).forEach((key, i) => taken.has(key) || taken.add((known[from + i] ??= key)));
    }
  }
  const movedKeys = (parts: readonly Block[]): Set<string> => new Set(parts.filter(isMoved).flatMap((part) => oldSlot(part) ?? []));
  const rowKeys = reorderKeys(rows.map((row) => oldSlot(row)?.[0]), movedKeys(rows), newId);
  const columnKeys = reorderKeys(known, movedKeys([...columns.keys()]), newId);
  const slots = new Map(rows.map((row, i) => [row, [rowKeys[i]!]]));
  for (const [cell, range] of columns) slots.set(cell, columnKeys.slice(...range));
  return slots;
}

/** Keys a table by position if any part of it has no slot. Every replica derives the same keys. */
function deriveSlots(rows: readonly TreeNode[], deleted: Leaves["deleted"]): void {
  const unkeyed = rows.flatMap((row) => [row, ...row.children]).find((node) => !slotOf(node));
  if (!unkeyed) return;
  let salt = digest(unkeyed.id).toString(36);
  // The table may have been keyed before, and a deleted key must not return.
  while ([...deleted.keys()].some((key) => key.endsWith(`${salt}i`))) salt += "x";
  const key = (axis: string, index: number): string => `${axis}${index.toString(36).padStart(4, "0")}${salt}i`;
  rows.forEach((row, i) => (row.props = { ...row.props, slot: [key("r", i)] }));
  for (const [cell, [from, to]] of place<TreeNode>(rows, ({ props }, name) => props[`@${name}`]).columns) {
    cell.props = { ...cell.props, slot: Array.from({ length: to - from }, (_, i) => key("c", from + i)) };
  }
}

/**
 * Gives all cells of a column the same key. The latest move wins. A key that no moved cell has is from a move that was undone, or from
 * before a move, so it counts only if there is no other.
 */
function unifyColumns(cells: readonly TreeNode[]): void {
  if (!cells.some((cell) => slotOf(cell)!.some(moveCount))) return;
  const winners = new Map<string, { key: string; rank: number }>();
  for (const cell of cells) {
    for (const key of slotOf(cell)!) {
      const [best, rank] = [winners.get(firstKey(key)), moveOf(cell.props) ? moveCount(key) : -1 - moveCount(key)];
      if (!best || rank > best.rank || (rank === best.rank && key < best.key)) winners.set(firstKey(key), { key, rank });
    }
  }
  for (const cell of cells) cell.props = { ...cell.props, slot: slotOf(cell)!.map((key) => winners.get(firstKey(key))!.key).sort() };
}

/** Makes a table rectangular: sorts rows and cells, shortens overlapping spans and fills gaps with empty cells that are not stored. */
export function layOut(table: TreeNode, { hidden, deleted }: Pick<Leaves, "hidden" | "deleted">): void {
  const has = (role: string) => ({ stored }: TreeNode): boolean => roleOf(stored?.type) === role;
  const rows = table.children.filter(has("row"));
  if (!rows.every(({ children, leaf }) => children.every(has("cell")) && !leaf?.segments.some(({ length }) => length > 0))) return;
  if (table.children.every((child) => has("row")(child) && child.leaf)) {
    // Concurrent deletions have left no cell.
    for (const row of table.children.splice(0)) hidden.push(row.leaf!);
    return;
  }
  deriveSlots(rows, deleted);
  unifyColumns(rows.flatMap(({ children }) => children));
  const keys = (node: TreeNode): string[] => (node.props["slot"] as string[]).filter((key) => !deleted.has(firstKey(key)));
  rows.sort((a, b) => Number(keys(a)[0]! > keys(b)[0]!) - Number(keys(a)[0]! < keys(b)[0]!));
  let next = 0;
  table.children = table.children.map((child) => (has("row")(child) ? rows[next++]! : child));

  const columns = [...new Set(rows.flatMap(({ children }) => children.flatMap(keys)))].sort();
  const starts = rows.map(({ children }) => {
    const cells = new Map<string, TreeNode>();
    for (const cell of children) {
      const twin = cells.get(keys(cell)[0]!);
      if (twin && !twin.leaf) twin.children = twin.children.concat(cell.leaf ? cell : cell.children);
      else if (twin) cells.set(keys(cell)[0]!, joinLines(twin, cell, hidden));
      else cells.set(keys(cell)[0]!, cell);
    }
    return cells;
  });
  const freeFrom = columns.map(() => 0);
  rows.forEach((row, y) => {
    const type = (row.children.at(-1)?.stored?.type ?? row.stored!.type!.contentMatch.defaultType)?.name ?? "";
    row.children = [];
    let fillers = 0;
    columns.forEach((key, x) => {
      const cell = starts[y]!.get(key);
      if (!cell) {
        if (freeFrom[x]! <= y && fillers++ < FILL_MAX) row.children.push({ id: `${row.id}.${digest(key).toString(36)}`, props: { type, slot: [key] }, children: [] });
        return;
      }
      let [right, bottom] = [x + 1, y + 1];
      while (columns[right]! <= keys(cell).at(-1)! && freeFrom[right]! <= y && !starts[y]!.has(columns[right]!)) right += 1;
      const slot = columns.slice(x, right);
      const limit = Math.min(rows.length, y + spanOf(cell.props["@rowspan"]));
      while (bottom < limit && !slot.some((column) => starts[bottom]!.has(column))) bottom += 1;
      freeFrom.fill(bottom, x, right);
      cell.props = { ...cell.props, slot, "@colspan": right - x, "@rowspan": bottom - y };
      row.children.push(cell);
    });
    if (row.leaf && row.children.length > 0) {
      hidden.push(row.leaf);
      row.leaf = undefined;
    }
  });
}

/** Merges two cells with inline content that claim the same place. */
function joinLines(first: TreeNode, second: TreeNode, hidden: Extent[]): TreeNode {
  if (!second.leaf) return { ...second, children: [first, ...second.children] };
  hidden.push({ segments: [], end: first.leaf!.end });
  return { ...first, leaf: { ...second.leaf, segments: [...first.leaf!.segments, ...second.leaf.segments] } };
}
