/**
 * Keeps tables square. A row comes out short when it is added while somebody adds a column, and commands take the wrong cells then.
 *
 * Every editor fills it up, so it gets too long. Were the other rows filled up then, that would go on for ever.
 * So the cells that fill up say so, and those that are too many are deleted, which all may do at once.
 */
import type { Node } from "prosemirror-model";
import { Plugin } from "prosemirror-state";
import type { Transaction } from "prosemirror-state";
import type { EditorView } from "prosemirror-view";

import type { Attributes, DocText } from "../types.js";
import { isFromText, offsetIn, unasked } from "./binding.js";
import { widthOf } from "./places.js";
import { leavesOf } from "./read.js";
import { FILLING, endsOf } from "./tables.js";
import { BLOCK, FILLER, TABLE, childrenOf, isLeaf } from "./write.js";
import type { Block } from "./write.js";

/** More cells are not added to a row: a peer may say that one of theirs is a million wide. */
const FILL_MAX = 64;
/** A table is cut so often in a row at most: a filter may not let it be. */
const ROUNDS_MAX = 4;

interface Cell {
  readonly node: Node;
  readonly position: number;
  readonly isEmpty: boolean;
  readonly isFiller: boolean;
}

interface Row {
  readonly node: Node;
  readonly position: number;
  readonly name: unknown;
  /** Whether it lacks cells at its start: its first line says that it goes on. */
  readonly lacksStart: boolean;
  readonly cells: readonly Cell[];
  /** In columns, with what reaches into it from above. */
  readonly width: number;
}

/** The plugin. */
export function mending(text: DocText): Plugin {
  let view: EditorView | undefined;
  /** What the text showed last. */
  let shown: Node | undefined;
  /** Nothing is filled up before all is cut. */
  let cutting = false;
  const mend = (): void => {
    for (let round = 0; view?.editable && round < ROUNDS_MAX; round += 1) {
      const { doc, tr } = view.state;
      const tables = tablesIn(view, doc, text);
      for (const rows of tables) cut(tr, rows);
      cutting = tr.docChanged;
      if (!cutting) for (const rows of tables) fill(tr, rows);
      if (tr.docChanged) view.dispatch(unasked(tr.setMeta(FILLING, true)));
      if (!cutting) return;
      cutting = false;
    }
  };
  return new Plugin({
    state: { init: () => undefined, apply: (transaction) => void (shown = isFromText(transaction) ? transaction.doc : shown) },
    filterTransaction(transaction, { doc }) {
      // Those of `tableEditing` say more than `true`.
      const filling: unknown = transaction.getMeta(FILLING);
      if (!view || !filling || filling === true) return true;
      if (cutting || doc !== shown) return !cutting;
      const isSquare = tablesIn(view, doc, text).length === 0;
      if (!isSquare) queueMicrotask(mend);
      return isSquare && view.editable;
    },
    view(own) {
      view = own;
      // It may have come out so while nobody had it open.
      queueMicrotask(mend);
      return { destroy: () => (view = undefined) };
    },
  });
}

/** The rows of each table that is not square. */
function tablesIn(view: EditorView, doc: Node, text: DocText): Row[][] {
  const tables: Row[][] = [];
  doc.descendants((table, position) => {
    const widths = table.type.spec["tableRole"] === "table" ? widthsOf(table) : [];
    if (widths.every((width) => width === widths[0])) return !table.inlineContent;
    const ends = endsOf(text, offsetIn(view, position, doc), widthOf(table));
    const rows: Row[] = [];
    let offset = 0;
    table.forEach((node, inTable, index) => {
      const cells: Cell[] = [];
      const at = position + 1 + inTable;
      const { [TABLE]: names, [BLOCK]: block } = ends.get(offset + widthOf(leavesOf(node)[0]!)) ?? {};
      const lacksStart = Number((block as Block | undefined)?.at) > doc.resolve(at).depth;
      node.forEach((cell, inRow) => {
        const said: Attributes = ends.get((offset += widthOf(cell))) ?? {};
        const isEmpty = widthOf(cell) === 1 && cell.firstChild?.isTextblock === true && span(cell, "col") * span(cell, "row") === 1;
        cells.push({ node: cell, position: at + 1 + inRow, isEmpty, isFiller: isEmpty && said[FILLER] === true });
      });
      if (isLeaf(node)) offset += 1;
      rows.push({ node, position: at, name: Array.isArray(names) ? names.at(-1) : undefined, lacksStart, cells, width: widths[index]! });
    });
    tables.push(rows);
    return false;
  });
  return tables;
}

const span = ({ attrs }: Node, way: "col" | "row"): number => Number(attrs[`${way}span`]) || 1;

function widthsOf(table: Node): number[] {
  const widths = childrenOf(table).map(() => 0);
  table.forEach((row, _, index) => {
    for (const cell of childrenOf(row)) {
      for (let below = index; below < Math.min(index + span(cell, "row"), widths.length); below += 1) widths[below]! += span(cell, "col");
    }
  });
  return widths;
}

/** Deletes what is too much in a table. */
function cut(transaction: Transaction, rows: readonly Row[]): void {
  const remove = ({ node, position }: Cell | Row): void => {
    const from = transaction.mapping.map(position);
    transaction.delete(from, from + node.nodeSize);
  };
  const width = Math.max(...rows.map((row) => row.width - spareIn(row).length));
  for (const row of width > 0 ? rows : []) {
    // Of a row that was taken back only what filled it up is left.
    const isLeftOver = row.cells.length > 0 && row.cells.every(({ isFiller }) => isFiller);
    if (isLeftOver || isTornOff(row, rows)) remove(row);
    else if (row.width > width) spareIn(row).slice(width - row.width).forEach(remove);
  }
}

/** The cells that filled up a row, and have nothing but empty ones between them and one of its ends. */
function spareIn({ cells }: Row): Cell[] {
  const used = cells.flatMap(({ isEmpty }, i) => (isEmpty ? [] : i));
  return cells.filter(({ isFiller }, i) => isFiller && !(i > used[0]! && i < used.at(-1)!));
}

/** Whether a row is some empty cells of another: a new row came between a new cell and the row that it was for. */
function isTornOff(row: Row, rows: readonly Row[]): boolean {
  if (row.name === undefined || !row.cells.every(({ isEmpty }) => isEmpty)) return false;
  const pieces = rows.filter(({ name }) => name === row.name);
  return row !== pieces.reduce((one, other) => (widthOf(other.node) > widthOf(one.node) ? other : one));
}

function fill(transaction: Transaction, rows: readonly Row[]): void {
  const most = Math.max(...rows.map(({ width }) => width));
  for (const { node, position, lacksStart, width } of rows) {
    const cell = (node.lastChild?.type ?? node.type.contentMatch.defaultType)?.createAndFill();
    const count = Math.min(most - width, FILL_MAX);
    const at = transaction.mapping.map(position + (lacksStart ? 1 : node.nodeSize - 1));
    if (cell && count > 0) transaction.insert(at, Array<Node>(count).fill(cell));
  }
}
