/** Finds the cells whose content is in another element after the late edits. y-prosemirror moves a row or column by rewriting the text of its cells. */
import type { Run } from "../run.js";
import type { Slot } from "../sequence.js";
import { type Area, type Axis, type Grid, inverse, Votes } from "./grid.js";
import type { Branch } from "./outline.js";

export interface CellMove {
  readonly from: Slot<Branch>;
  /** Absent if the page has no cell for the content. */
  readonly to: Branch | undefined;
  /** Whether the row or column was recognised by only a part of its cells. */
  readonly isGuess: boolean;
}

/** A text that more cells of a row or column have identifies none of them. */
const REPEATS_MAX = 32;

export function groupBy<T, K>(items: readonly T[], keyOf: (item: T) => K): Map<K, T[]> {
  const groups = new Map<K, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    if (!groups.get(key)?.push(item)) groups.set(key, [item]);
  }
  return groups;
}

/** Maps each stored row or column to the one that has its text in Yjs. */
function pairByText(grid: Grid, axis: Axis, across: Axis): { pairs: Map<number, number>; guesses: Set<number> } {
  const [stored, yjs, elements] = [
    grid.stored.filter(({ text }) => text),
    grid.yjs.filter(({ text }) => text),
    grid[axis],
  ];
  const [before, after] = [groupBy(stored, ({ text }) => text), groupBy(yjs, ({ text }) => text)];
  const aligned = groupBy(yjs, (cell) => `${cell[across][0]} ${cell.text}`);
  const [votes, unique, sizes] = [new Votes(), new Votes(), new Map<number, number>()];
  // Half a vote lets the same elements win a tie.
  for (const [from, to] of elements) votes.add(from, to, 0.5);
  for (const cell of stored) {
    const [from, crossing] = [cell[axis][0]!, grid[across].get(cell[across][0]!)];
    const isUnique = before.get(cell.text)!.length === 1 && after.get(cell.text)?.length === 1;
    const matches = (isUnique ? after.get(cell.text) : aligned.get(`${crossing} ${cell.text}`)) ?? [];
    if (matches.length > REPEATS_MAX || (!isUnique && crossing === undefined)) continue;
    sizes.set(from, (sizes.get(from) ?? 0) + 1);
    for (const match of matches) {
      const to = match[axis].find((index) => index === elements.get(from)) ?? match[axis][0]!;
      votes.add(from, to, 1);
      if (isUnique) unique.add(from, to, 1);
    }
  }
  const isCertain = (from: number, to: number): boolean =>
    elements.get(from) === to || votes.of(from, to) === sizes.get(from);
  const pairs = votes.winners((from, to) => isCertain(from, to) || unique.of(from, to) > 0);
  const guesses = new Set([...pairs].filter(([from, to]) => !isCertain(from, to)).map(([from]) => from));
  // An unrecognised row or column whose elements hold another's text takes the place that became free.
  const sources = inverse(pairs);
  let hasLostText = false;
  for (const [from, own] of elements) {
    if (pairs.has(from)) continue;
    hasLostText ||= sizes.has(from);
    let to: number | undefined = own;
    while (to !== undefined && sources.has(to)) to = elements.get(sources.get(to)!);
    if (to !== undefined) pairs.set(from, to);
    if (to === undefined || sizes.has(from) || Math.abs(to - own) > 1) guesses.add(from);
  }
  // Renumbered rows look like moved ones, except that the text of one is gone.
  if (hasLostText) for (const [from, to] of pairs) if (elements.get(from) !== to) guesses.add(from);
  return { pairs, guesses };
}

const byPosition = <Cell extends Area>(cells: readonly Cell[]): Map<string, Cell> =>
  new Map(
    cells.flatMap((cell) =>
      cell.rows.flatMap((row) => cell.columns.map((column) => [`${row} ${column}`, cell] as const)),
    ),
  );

export function movedCells({ source }: Run, grid: Grid): CellMove[] {
  const texts = { rows: pairByText(grid, "rows", "columns"), columns: pairByText(grid, "columns", "rows") };
  const storedIndexes = { rows: inverse(grid.rows), columns: inverse(grid.columns) };
  const [stored, yjs, axes] = [byPosition(grid.stored), byPosition(grid.yjs), ["rows", "columns"] as const];
  return grid.stored.flatMap((cell): CellMove | [] => {
    const from = cell.slot;
    const hasMoved = (axis: Axis): boolean =>
      cell[axis].some((index) => texts[axis].pairs.get(index) !== grid[axis].get(index));
    const isMoved = axes.some(hasMoved);
    const isGuess = axes.some((axis) => texts[axis].guesses.has(cell[axis][0]!));
    const position = axes.map((axis) =>
      cell[axis].map((index) => texts[axis].pairs.get(index)).find((index) => index !== undefined),
    );
    if (!source.known.has(from.id)) {
      const target = stored.get(
        axes.map((axis, i) => (hasMoved(axis) ? storedIndexes[axis].get(position[i] ?? -1) : cell[axis][0])).join(" "),
      );
      return target === cell ? [] : { from, to: target?.slot.value, isGuess };
    }
    const target = yjs.get(position.join(" "));
    if (target === cell.twin || !(isMoved || grid.isReshaped)) return [];
    // The cell's column was deleted. If its element now stands for a neighbour, Driftwood's edits in it are misplaced.
    if (!target) return { from, to: from.value, isGuess: true };
    return { from, to: target.branch, isGuess };
  });
}
