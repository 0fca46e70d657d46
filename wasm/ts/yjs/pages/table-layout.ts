/** Keeps each cell of a merged table in its column, and makes the table rectangular. */
import { place, roleOf, spanOf } from "../../prosemirror/tables.js";
import type { Run } from "../run.js";
import type { YjsPath } from "../types.js";
import { type Grid, indexes, inverse, type StoredCell, widthOf, type YjsCell } from "./grid.js";
import { filler, hasContent, type Shape } from "./tree.js";

/** A column's index in the stored table, or a name for one that only Yjs has. */
type Column = number | string;

/** The rows and columns that a cell covers on either side. */
interface Claim {
  readonly cell: Shape;
  readonly columns: readonly Column[];
  readonly covers: (row: Shape) => boolean;
}

const isCell = ({ markup }: Shape): boolean => roleOf(markup.type) === "cell";
const cellsOf = ({ children }: Shape): Shape[] => children.filter(isCell);
const stays = (cell: Shape): boolean => !cell.isRemoved || hasContent(cell);

/** A table has no `grid` if it is new, deleted or unchanged in Yjs. */
export function alignColumns(run: Run, table: Shape, grid: Grid | undefined, path: YjsPath): void {
  const rows = table.children.filter(({ markup }) => roleOf(markup.type) === "row");
  if (grid && rows.some((row) => !row.children.every(isCell) && hasMergedAway(row, grid))) {
    run.report(
      path,
      "CONFLICT",
      "Yjs added content to a cell that was merged with another in Driftwood, so that content now follows the table",
    );
  }
  const isAsStored =
    !grid?.isReshaped &&
    rows.length === table.block?.children.length &&
    rows.every(({ block, isRemoved }) => block && !isRemoved);
  if (grid && !isAsStored && !isAsInYjs(rows, grid)) new Layout(run, rows, grid, path).apply();
  else for (const row of rows) row.children = row.children.filter(stays);
}

/** Whether the stored table lacks a cell of a row, although it has that cell's column. */
function hasMergedAway({ path }: Shape, grid: Grid): boolean {
  return grid.yjs.some(
    ({ branch, rows, columns }) => !branch && rows[0] === path?.at(-1) && inverse(grid.columns).has(columns[0]!),
  );
}

function isAsInYjs(rows: readonly Shape[], { yjs }: Grid): boolean {
  const { columns } = place<Shape>(
    rows.map((row) => ({ children: cellsOf(row).filter(stays) })),
    ({ markup }, name) => markup.attrs[name],
  );
  return (
    columns.size === yjs.length &&
    [...columns].every(([{ id, markup }, [from, to]], i) => {
      const cell = yjs[i]!;
      return (
        id === cell.id &&
        from === cell.columns[0] &&
        to - from === cell.columns.length &&
        spanOf(markup.attrs["rowspan"]) === cell.rows.length
      );
    })
  );
}

function resized(cell: Shape, colspan: number, rowspan: number): Shape {
  const { type, attrs, content, marks } = cell.markup;
  if ((attrs["colspan"] ?? 1) === colspan && (attrs["rowspan"] ?? 1) === rowspan) return cell;
  const widths: unknown = attrs["colwidth"];
  const colwidth = Array.isArray(widths) ? indexes(0, colspan).map((i): unknown => widths[i] ?? 0) : widths;
  return { ...cell, markup: type.create({ ...attrs, colspan, rowspan, colwidth }, content, marks) };
}

class Layout {
  readonly #stored: Map<unknown, StoredCell>;
  readonly #yjs: Map<unknown, YjsCell>;
  /** By their index in Yjs. */
  readonly #yjsColumns: Column[];

  constructor(
    private readonly run: Run,
    private readonly rows: readonly Shape[],
    private readonly grid: Grid,
    private readonly path: YjsPath,
  ) {
    const storedIndexes = inverse(grid.columns);
    this.#stored = new Map(grid.stored.map((cell) => [cell.slot.value.block, cell]));
    this.#yjs = new Map(grid.yjs.map((cell) => [cell.id, cell]));
    this.#yjsColumns = indexes(0, widthOf(grid.yjs)).map((index) => storedIndexes.get(index) ?? `yjs ${index}`);
  }

  apply(): void {
    const { rows } = this;
    const claims = rows.map((row) => cellsOf(row).map((cell) => this.#claim(cell)));
    const columns = this.#columns(claims.flat());
    const starts = claims.map((row) =>
      row.map((claim) => columns.findIndex((column) => claim.columns.includes(column))),
    );
    const owners = rows.map((): (Shape | undefined)[] => []);
    const placed = rows.map((): Shape[] => []);
    const isFree = (y: number, x: number): boolean =>
      !owners[y]![x] && !claims[y]!.some(({ cell }, i) => starts[y]![i] === x && !cell.isRemoved);
    // A cell that Yjs has deleted only fills a gap.
    for (const isRemoved of [false, true]) {
      claims.forEach((row, y) =>
        row.forEach((claim, i) => {
          const x = starts[y]![i]!;
          if (x < 0 || Boolean(claim.cell.isRemoved) !== isRemoved) return;
          if (owners[y]![x]) return this.#join(owners[y]![x], claim.cell);
          let [width, height] = [1, 1];
          while (claim.columns.includes(columns[x + width]!) && isFree(y, x + width)) width += 1;
          while (
            rows[y + height] &&
            claim.covers(rows[y + height]!) &&
            indexes(x, width).every((column) => isFree(y + height, column))
          )
            height += 1;
          placed[y]![x] = resized(claim.cell, width, height);
          for (const covered of owners.slice(y, y + height))
            for (const column of indexes(x, width)) covered[column] = placed[y]![x];
        }),
      );
    }
    rows.forEach((row, y) => {
      const type = cellsOf(row).at(-1)?.markup.type ?? row.markup.type.contentMatch.defaultType!;
      const cells = columns.flatMap((_, x) => placed[y]![x] ?? (owners[y]![x] ? [] : filler(type.createAndFill()!)));
      row.children = [...cells, ...row.children.filter((child) => !isCell(child))];
    });
  }

  #report(): void {
    this.run.report(
      this.path,
      "CONFLICT",
      "Yjs added or replaced cells of a table that was also changed elsewhere; check that each cell is in its column",
    );
  }

  #join(owner: Shape, cell: Shape): void {
    if (!hasContent(cell)) return;
    owner.children = hasContent(owner) ? [...owner.children, ...cell.children] : cell.children;
    this.#report();
  }

  #claim(cell: Shape): Claim {
    const [stored, yjs] = [this.#stored.get(cell.block), this.#yjs.get(cell.id)];
    const [ours, theirs]: [readonly Column[], Column[]] = [
      stored?.columns ?? [],
      yjs?.columns.map((index) => this.#yjsColumns[index]!) ?? [],
    ];
    const isResized = (name: string): boolean => cell.markup.attrs[name] !== cell.block?.node.attrs[name];
    let columns = [...ours, ...theirs];
    if (stored && !this.grid.isReshaped) columns = [...ours];
    // y-prosemirror has used the element for another cell.
    else if (yjs && !theirs.some((column) => ours.includes(column))) columns = theirs;
    else if (yjs && (isResized("colspan") || ours.length === theirs.length))
      columns = [...theirs, ...ours.filter((column) => !this.#yjsColumns.includes(column))];
    return {
      cell,
      columns,
      covers: ({ block, path }) =>
        Boolean(stored?.rows.includes(block?.index ?? -1) || yjs?.rows.includes(Number(path?.at(-1)))),
    };
  }

  /** The columns of both sides in order. One that a side has deleted stays only for content that has no other. */
  #columns(claims: readonly Claim[]): Column[] {
    const { run, grid } = this;
    const all: Column[] = indexes(0, widthOf(grid.stored));
    this.#yjsColumns.forEach((column, i) => {
      if (typeof column !== "string") return;
      let at = all.indexOf(this.#yjsColumns[i - 1] ?? -1) + 1;
      while (i > 0 && at < all.length && !this.#yjsColumns.includes(all[at]!)) at += 1;
      all.splice(at, 0, column);
    });
    const sharedRows = inverse(grid.rows);
    const deleted = new Set<Column | undefined>([
      ...grid.stored
        .filter(
          ({ slot, columns }) => run.source.known.has(slot.id) && !grid.columns.has(columns[0]!) && grid.isReshaped,
        )
        .map(({ columns }) => columns[0]),
      ...grid.yjs
        .filter(({ branch, rows }) => !branch && sharedRows.has(rows[0]!))
        .map(({ columns }) => `yjs ${columns[0]}`),
    ]);
    const isUnpaired = (row: Shape[]): boolean =>
      row.some(
        ({ id, block }) => !block && typeof this.#yjsColumns[this.#yjs.get(id)?.columns[0] ?? -1] === "string",
      ) && row.some(({ block, isRemoved }) => isRemoved && deleted.has(this.#stored.get(block)?.columns[0]));
    if (this.rows.map(cellsOf).some(isUnpaired)) this.#report();
    for (const { cell, columns } of claims)
      if (hasContent(cell) && columns.every((column) => deleted.has(column))) deleted.delete(columns[0]);
    return all.filter((column) => !deleted.has(column));
  }
}
