/**
 * A board is two movable lists of maps: "columns" of `{ id, text }` and "cards" of `{ text, column }`.
 *
 * All cards share one list, so a move never deletes and reinserts a card. Two users who move the same card therefore
 * end up with one card, and an edit that is concurrent with a move survives.
 */
import type { Doc, DocList, DocMap } from "driftwood-sync";
import { asString } from "../content";
import { isMap } from "../note";

export interface Item {
  /** Identifies the list element in this tab. */
  readonly key: string;
  readonly index: number;
  readonly text: string;
  readonly fields: DocMap;
}

export interface Column extends Item {
  readonly id: string;
  readonly cards: Item[];
}

/** A place for a card: in a column, before the card with a key or else at the end. */
export interface Slot {
  readonly column: string;
  readonly before: string | undefined;
}

const keys = new WeakMap<DocMap, string>();

/** Cards whose column was deleted concurrently show in the first column. */
export function columnsOf(doc: Doc): Column[] {
  const columns = itemsOf(doc.list("columns")).map((item): Column => ({
    ...item,
    id: asString(item.fields.toJSON()["id"]),
    cards: [],
  }));
  for (const card of itemsOf(doc.list("cards"))) {
    (columns.find(({ id }) => id === card.fields.toJSON()["column"]) ?? columns[0])?.cards.push(card);
  }
  return columns;
}

export function addDefaultColumns(doc: Doc): void {
  for (const text of ["To do", "Doing", "Done"]) addColumn(doc, text);
}

export function addColumn(doc: Doc, text: string): void {
  append(doc, "columns", { id: randomId(), text });
}

export function addCard(doc: Doc, column: string, text: string): void {
  append(doc, "cards", { text, column });
}

export function moveCard(doc: Doc, key: string, { column, before }: Slot): void {
  const list = doc.list("cards");
  const cards = itemsOf(list);
  const card = cards.find((item) => item.key === key);
  if (!card) return;
  const gap = cards.find((item) => item.key === before)?.index ?? list.length;
  doc.transact(() => {
    card.fields.set("column", column);
    list.move(card.index, gap > card.index ? gap - 1 : gap);
  });
}

export function removeItem(list: DocList, key: string): void {
  const item = itemsOf(list).find((other) => other.key === key);
  if (item) list.delete(item.index);
}

function append(doc: Doc, name: string, fields: Record<string, string>): void {
  const list = doc.list(name);
  doc.transact(() => {
    const item = list.insertMap(list.length);
    for (const [key, value] of Object.entries(fields)) item.set(key, value);
  });
}

/** Skips the elements of another shape, which another program may have written. */
function itemsOf(list: DocList): Item[] {
  return list.toJSON().flatMap((_, index) => {
    const fields = list.get(index);
    if (!isMap(fields)) return [];
    const { text } = fields.toJSON();
    if (!keys.has(fields)) keys.set(fields, randomId());
    return typeof text === "string" ? [{ key: keys.get(fields)!, index, text, fields }] : [];
  });
}

function randomId(): string {
  return crypto.getRandomValues(new BigUint64Array(1))[0]!.toString(36);
}
