/**
 * Tables, which several people change at once.
 *
 * That a row begins is said by its first cell alone, and two who put a column before that, or delete it and the next, say it twice or not at
 * all. So each table and each row has a random name, and the mark `block:table` of a line's end has those that it is in.
 */
import type { Node } from "prosemirror-model";
import type { Transaction } from "prosemirror-state";

import type { Attributes, DeltaOp, DocText, Range, Value } from "../types.js";
import { offsetAt, positionAt, widthOf } from "./places.js";
import { TABLE, isLeaf, isNamed, isSame } from "./write.js";

/** What marks a transaction that fills up short rows, as `tableEditing` has it. */
export const FILLING = "fix-tables$";

/** A table or a row. */
interface Named {
  name?: string;
  /** How many of its lines have which name for it. */
  readonly said: Map<string, number>;
}

/** A line in a table. */
interface Cell {
  /** The offset of its end. */
  readonly end: number;
  readonly around: readonly Named[];
  readonly said: Value | undefined;
}

/** Sees to it that the lines of the tables in a range of the text, which a transaction wrote, say in which they are. O(cells). */
export function nameTables(text: DocText, { doc, mapping }: Transaction, { start, end }: Range): void {
  let cells: Cell[] = [];
  doc.nodesBetween(positionAt(doc, start), positionAt(doc, end), (node, position) => {
    if (!isNamed(node.type) || isLeaf(node)) return !node.inlineContent;
    const own = cellsOf(text, node, offsetAt(doc, position));
    // One that another program wrote stays without: two who named it at the same time would cut it in pieces.
    if (own.some(({ said }) => said) || mapping.invert().mapResult(position + 1).deleted) cells = cells.concat(own);
    return false;
  });
  choose(new Set(cells.flatMap(({ around }) => around)));
  const ops: DeltaOp[] = [];
  let done = 0;
  for (const { end, around, said } of cells) {
    const names = around.map(({ name }) => name!);
    if (isSame(names, said)) continue;
    ops.push({ retain: end - done }, { retain: 1, attributes: { [TABLE]: names } });
    done = end + 1;
  }
  if (ops.length > 0) text.applyDelta(ops);
}

/** The marks of the line ends in so much of a text, by how far behind its start each line is over. */
export function endsOf(text: DocText, start: number, width: number): Map<number, Attributes> {
  const ends = new Map<number, Attributes>();
  let offset = 0;
  for (const { insert, attributes = {} } of text.toDelta(Math.min(start, text.length), Math.min(start + width, text.length))) {
    const piece = typeof insert === "string" ? insert : " ";
    for (const { index } of piece.matchAll(/\n/g)) ends.set(offset + index + 1, attributes);
    offset += piece.length;
  }
  return ends;
}

/** The lines of a table that begins at an offset. */
function cellsOf(text: DocText, table: Node, start: number): Cell[] {
  const ends = endsOf(text, start, widthOf(table));
  const cells: Cell[] = [];
  let offset = 0;
  const add = (node: Node, around: readonly Named[]): void => {
    if (!isLeaf(node)) {
      const inside = isNamed(node.type) ? [...around, { said: new Map() }] : around;
      return node.forEach((child) => add(child, inside));
    }
    offset += widthOf(node);
    const said = ends.get(offset)?.[TABLE];
    cells.push({ end: start + offset - 1, around, said });
    if (!Array.isArray(said) || said.length !== around.length) return;
    around.forEach((named, i) => typeof said[i] === "string" && named.said.set(said[i], (named.said.get(said[i]) ?? 0) + 1));
  };
  add(table, []);
  return cells;
}

/** A name stays where most of its lines are: of empty cells it is not known which are the new ones. */
function choose(all: ReadonlySet<Named>): void {
  const claims = [...all].flatMap((named) => [...named.said].map(([name, count]) => ({ named, name, count })));
  const taken = new Set<string>();
  for (const { named, name } of claims.sort((a, b) => b.count - a.count)) {
    if (named.name === undefined && !taken.has(name)) taken.add((named.name = name));
  }
  for (const named of all) named.name ??= Math.random().toString(36).slice(2, 10);
}
