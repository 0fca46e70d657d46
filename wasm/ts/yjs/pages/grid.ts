/** Pairs the rows and columns of a stored table with those in Yjs, which knows a cell only by its index in a row. */
import type { Block } from "../../prosemirror/blocks.js";
import { place, spanOf } from "../../prosemirror/tables.js";
import type { Id } from "../ids.js";
import type { Run } from "../run.js";
import type { Slot } from "../sequence.js";
import { plainValue, type Shared } from "../source.js";
import type { Branch, Outline } from "./outline.js";
import { lettersBefore, linesIn, spelled, textOf } from "./versions.js";

export type Axis = "rows" | "columns";

/** The indexes that a cell covers, and its text without Driftwood's edits. */
export interface Area extends Readonly<Record<Axis, readonly number[]>> {
  readonly text: string | undefined;
}

export interface YjsCell extends Area {
  readonly id: Id;
  /** Absent if Driftwood has deleted the cell, or merged it into another. */
  readonly branch: Branch | undefined;
}

export interface StoredCell extends Area {
  readonly slot: Slot<Branch>;
  /** Its element, or the one that has replaced it. */
  readonly twin: YjsCell | undefined;
}

/** For each axis, maps a stored index to the index of the same elements in Yjs. */
export interface Grid extends Readonly<Record<Axis, ReadonlyMap<number, number>>> {
  readonly stored: readonly StoredCell[];
  readonly yjs: readonly YjsCell[];
  /** Whether Yjs has added, deleted or resized a cell in a row that both sides have. */
  readonly isReshaped: boolean;
}

export const indexes = (from: number, count: number): number[] => Array.from({ length: count }, (_, i) => from + i);
export const inverse = <K, V>(map: ReadonlyMap<K, V>): Map<V, K> =>
  new Map([...map].map(([key, value]) => [value, key]));

type Element = { readonly id: Id; readonly shared: Shared };
const elementsIn = ({ pieces }: Shared): Element[] => pieces.filter((piece) => piece.type === "shared");

/** Collects evidence that a stored index and one in Yjs belong together. */
export class Votes {
  readonly #pairs = new Map<string, { from: number; to: number; weight: number }>();

  add(from: number, to: number, weight: number): void {
    this.#pairs.set(`${from} ${to}`, { from, to, weight: this.of(from, to) + weight });
  }

  of(from: number, to: number): number {
    return this.#pairs.get(`${from} ${to}`)?.weight ?? 0;
  }

  /** Pairs each index at most once, starting with the highest weight. */
  winners(accepts: (from: number, to: number) => boolean = () => true): Map<number, number> {
    const [pairs, taken] = [new Map<number, number>(), new Set<number>()];
    for (const { from, to } of [...this.#pairs.values()].sort((a, b) => b.weight - a.weight)) {
      if (pairs.has(from) || taken.has(to) || !accepts(from, to)) continue;
      pairs.set(from, to);
      taken.add(to);
    }
    return pairs;
  }
}

function areasOf<Cell>(
  rows: readonly { children: readonly Cell[] }[],
  span: (cell: Cell, name: string) => unknown,
): Map<Cell, Record<Axis, number[]>> {
  const { columns } = place(rows, span);
  return new Map(
    rows.flatMap(({ children }, row) =>
      children.map((cell) => {
        const [from, to] = columns.get(cell)!;
        return [
          cell,
          {
            rows: indexes(row, Math.min(spanOf(span(cell, "rowspan")), rows.length - row)),
            columns: indexes(from, to - from),
          },
        ] as const;
      }),
    ),
  );
}

/** `table` is a stored table into which `element` has been merged. */
export function readGrid(run: Run, outline: Outline, table: Branch, element: Shared): Grid {
  const slots = table.blocks.slots().flatMap(({ value }) => value.blocks.slots());
  const branches = new Map(slots.map(({ id, value }) => [id, value]));
  const yjsRows = elementsIn(element).map(({ id, shared }) => ({ id, children: elementsIn(shared) }));
  const yjsAreas = areasOf<Element>(yjsRows, ({ shared }, name) => {
    const live = shared.entries.get(name)?.live;
    return live && plainValue(live);
  });
  const yjs = [...yjsAreas].map(([{ id, shared }, area]): YjsCell => ({
    ...area,
    id,
    branch: branches.get(id),
    text: textOf(shared),
  }));
  const twins = new Map(yjs.map((cell) => [cell.branch, cell]));
  const storedAreas = areasOf<Block>(table.block!.children, ({ node }, name) => node.attrs[name]);
  const stored = slots
    .filter(({ value }) => value.block)
    .map((slot): StoredCell => ({
      ...storedAreas.get(slot.value.block!)!,
      slot,
      twin: twins.get(slot.value.successor ?? slot.value),
      text: spelled(linesIn(slot.value).flatMap((line) => lettersBefore(run, outline, line))),
    }));
  const rowIndexes = new Map<Id | undefined, number>(yjsRows.map(({ id }, index) => [id, index]));
  const rows = new Map(
    table.blocks
      .slots()
      .flatMap(({ id, value: { block } }) =>
        block && rowIndexes.has(id) ? [[block.index, rowIndexes.get(id)!] as const] : [],
      ),
  );
  const sharedRows = inverse(rows);
  const [ours, theirs] = [
    stored.filter((cell) => rows.has(cell.rows[0]!)),
    yjs.filter((cell) => sharedRows.has(cell.rows[0]!)),
  ];
  const isResized = ({ markup, block }: Branch): boolean =>
    ["colspan", "rowspan"].some((name) => markup.attrs[name] !== block!.node.attrs[name]);
  const isReshaped =
    theirs.some(({ id }) => run.added.has(id)) ||
    ours.some(({ slot }) => run.removed.has(slot.id) || isResized(slot.value));
  const columns = pairColumns(ours);
  // A column in which no cell of a shared row starts has no votes. It follows its left neighbour.
  const starts = (cells: readonly Area[], column: number): boolean => cells.some((cell) => cell.columns[0] === column);
  for (const from of indexes(0, widthOf(stored))) {
    const to = from === 0 ? 0 : (columns.get(from - 1) ?? Infinity) + 1;
    if (
      !columns.has(from) &&
      to < widthOf(yjs) &&
      !inverse(columns).has(to) &&
      !(starts(ours, from) && starts(theirs, to))
    )
      columns.set(from, to);
  }
  return { stored, yjs, rows, columns, isReshaped };
}

export const widthOf = (cells: readonly Area[]): number =>
  cells.reduce((width, { columns }) => Math.max(width, columns.at(-1)! + 1), 0);

/** y-prosemirror confuses equal neighbours, such as empty cells, so a cell with distinct, unchanged text outvotes all of those. */
function pairColumns(cells: readonly StoredCell[]): Map<number, number> {
  const votes = new Votes();
  cells.forEach(({ columns, text, twin }, i) => {
    if (!twin) return;
    const isDistinct = text && text === twin.text && text !== cells[i - 1]?.text && text !== cells[i + 1]?.text;
    const weight = columns.length + twin.columns.length > 2 ? 1 / cells.length : isDistinct ? cells.length : 1;
    votes.add(columns[0]!, twin.columns[0]!, weight);
  });
  return votes.winners();
}
