/**
 * Merges the characters and marks of a Yjs text into existing ones. Texts and the blocks of pages share this module.
 *
 * Yjs stores marks as format items between the characters. Reading a text once with the formats that earlier imports saw, and once
 * with the current ones, gives the marks that a late edit changed. Only these are written, so Driftwood's marks stay.
 */
import { changedKeys, isSame } from "../prosemirror/values.js";
import { diffText } from "../text-diff.js";
import type { Attributes, Value } from "../types.js";
import type { Id } from "./ids.js";
import { checksum, type Run } from "./run.js";
import { type Anchor, type Chain, place, type Slot } from "./sequence.js";
import { type Piece, rangeOf, type Shared } from "./source.js";
import { type Character, NO_MARKS, widthOf } from "./target.js";
import type { YjsPath } from "./types.js";

export type StoredMark = readonly [name: string, value: Value];

/** The marks of a stretch of Yjs text, and how they differ from the imported ones. */
interface Style {
  readonly marks: Attributes;
  /** The checksums of `marks`. */
  readonly sums: readonly number[];
  readonly added: readonly StoredMark[];
  /** Checksums. */
  readonly removed: readonly number[];
}

/** Characters or another item of a Yjs text. One that was deleted since the last import has no content. */
export interface Unit {
  readonly id: Id;
  readonly content: string | Piece | undefined;
  readonly style: Style;
}

/** Characters, or an object of type `O`, in the merged text. */
export interface Glyph<O> {
  insert: string | O;
  marks: Attributes;
  /** Set if the document already has it. */
  readonly stored?: Character;
  isDropped?: true;
}

export const PLAIN: Style = { marks: NO_MARKS, sums: [], added: [], removed: [] };
/** A shorter match between two texts may be chance. */
const COPY_MIN = 4;

/** `convert` turns a format into a stored mark, or throws. `joins` says whether a code point may share a unit with the previous one. */
export function unitsOf(
  run: Run,
  text: Shared,
  path: YjsPath,
  convert: (key: string, value: unknown) => StoredMark,
  joins?: (id: Id) => boolean,
): Unit[] {
  const units: Unit[] = [];
  const [before, now] = [new Map<number, number>(), new Map<string, { mark: StoredMark; sum: number }>()];
  let style: Style | undefined = PLAIN;
  const add = (id: Id, content: Unit["content"]): void =>
    void units.push({ id, content, style: (style ??= styleOf([...before.values()], [...now.values()])) });
  const setBefore = ([key, sum]: readonly number[]): void => {
    if (sum) before.set(key!, sum);
    else before.delete(key!);
    style = undefined;
  };
  for (const piece of text.pieces) {
    if (piece.type === "string") {
      let [start, end] = [0, 0];
      for (const { length } of piece.text) {
        end += length;
        if (end < piece.length && joins?.(piece.id + end)) continue;
        add(piece.id + start, piece.text.slice(start, end));
        start = end;
      }
    } else if (piece.type === "deleted") {
      for (const id of run.removed.idsIn(rangeOf(piece))) {
        if (run.ledger.checksums.has(id)) setBefore(run.ledger.checksums.get(id)!);
        else if (!joins?.(id)) add(id, undefined);
      }
    } else if (piece.type === "format") {
      const { id, key, value } = piece;
      const mark = value == null ? null : run.attempt(path, id, () => convert(key, value));
      const sums = [checksum(key), mark ? checksum(mark) : 0] as const;
      if (mark) now.set(key, { mark, sum: sums[1] });
      else now.delete(key);
      if (!run.added.has(id)) setBefore(sums);
      else if (mark !== undefined) run.remember(id, sums);
      style = undefined;
    } else add(piece.id, piece);
  }
  for (const [key, { live }] of text.entries)
    if (live) run.report([...path, key], "UNSUPPORTED", "a text has no attributes; store this one in a map");
  return units;
}

function styleOf(before: readonly number[], now: readonly { mark: StoredMark; sum: number }[]): Style {
  return {
    marks: Object.fromEntries(now.map(({ mark }) => mark)),
    sums: now.map(({ sum }) => sum),
    added: now.filter(({ sum }) => !before.includes(sum)).map(({ mark }) => mark),
    removed: before.filter((old) => !now.some(({ sum }) => sum === old)),
  };
}

/** A move, undo or restore writes characters anew. This finds such copies in `chain` by their text, and adds them to `located`. */
export function locateCopies<G extends Glyph<unknown>>(
  run: Run,
  units: readonly Unit[],
  chain: Chain<G>,
  located: Map<Id, Slot<G>>,
): void {
  // A copy lies between the same neighbours as its original. Equal text elsewhere is chance.
  const gaps = new Map<Anchor<G>, Unit[]>([[chain, []]]);
  let missing = gaps.get(chain)!;
  for (const unit of units) {
    const slot = located.get(unit.id);
    if (slot?.chain === chain) gaps.set(slot, (missing = []));
    else if (!slot && unit.content !== undefined && run.ledger.written.has(unit.id)) missing.push(unit);
  }
  for (const [anchor, originals] of gaps) {
    if (originals.length === 0) continue;
    const foreign: Slot<G>[] = [];
    for (let slot = anchor.next; slot && !gaps.has(slot); slot = slot.next)
      if (slot.id === undefined) foreign.push(slot);
    pairByText(originals, foreign, located);
  }
}

/** Whether Driftwood has text of its own in the place of text that both sides have deleted, and enough to be a copy of it. */
export function skipsDeletion<G>(
  { erased }: Run,
  units: readonly Unit[],
  chain: Chain<G>,
  located: ReadonlyMap<Id, Slot<G>>,
): boolean {
  const gaps = new Map<Anchor<G>, number>();
  let anchor: Anchor<G> = chain;
  for (const { id } of erased.size > 0 ? units : []) {
    const slot = located.get(id);
    if (slot?.chain === chain) anchor = slot;
    else if (!slot && erased.has(id)) gaps.set(anchor, (gaps.get(anchor) ?? 0) + 1);
  }
  return [...gaps].some(([start, deleted]) => {
    let own = 0;
    for (let slot = start.next; slot && slot.id === undefined; slot = slot.next) own += 1;
    return own >= deleted;
  });
}

function pairByText<G extends Glyph<unknown>>(
  missing: readonly Unit[],
  foreign: readonly Slot<G>[],
  located: Map<Id, Slot<G>>,
): void {
  if (foreign.length === 0) return;
  const spell = (part: unknown): string => (typeof part === "string" && part.length === 1 ? part : "\ufffc");
  const [a, b] = [
    missing.map(({ content }) => spell(content)).join(""),
    foreign.map(({ value }) => spell(value.insert)).join(""),
  ];
  let [i, j] = [0, 0];
  for (const { fromA, toA, toB } of [...diffText(a, b), { fromA: a.length, toA: 0, toB: 0 }]) {
    if (fromA - i >= COPY_MIN || a === b)
      for (; i < fromA; i += 1, j += 1) located.set((foreign[j]!.id = missing[i]!.id), foreign[j]!);
    [i, j] = [toA, toB];
  }
}

/** Inserts the new units, and changes the marks of the others. `createObject` converts a unit that is no character. */
export function mergeUnits<O>(
  run: Run,
  units: readonly Unit[],
  path: YjsPath,
  located: ReadonlyMap<Id, Slot<Glyph<O>>>,
  start: () => Anchor<Glyph<O>>,
  createObject: (piece: Piece, index: number) => O | undefined,
): void {
  for (const { id, content, style } of units) {
    const mayDiffer = run.isExact || style.added.length + style.removed.length > 0;
    const glyph = content !== undefined && mayDiffer ? located.get(id)?.value : undefined;
    if (glyph) glyph.marks = run.isExact ? style.marks : restyled(run, path, glyph.marks, style);
    if (glyph || run.added.has(id)) run.baseline(id, widthOf(content), style.sums);
  }
  let [end, inherited] = [0, NO_MARKS];
  place(run, "text", units, located, start, ({ id, content, style }, index) => {
    if (content === undefined || !run.added.has(id)) return undefined;
    if (index >= end) {
      for (end = index; run.added.has(units[end]?.id);) end += 1;
      inherited = changedAround(units[index - 1], units[end], located);
    }
    const insert = typeof content === "string" ? content : createObject(content, index);
    if (insert === undefined) return undefined;
    return {
      insert,
      marks: inherited === NO_MARKS ? style.marks : inherit(style.marks, units[end]!.style.marks, inherited),
    };
  });
}

function restyled(run: Run, path: YjsPath, marks: Attributes, { added, removed }: Style): Attributes {
  const kept = new Map(Object.entries(marks).filter((mark) => !removed.includes(checksum(mark))));
  for (const [name, value] of added) {
    if (!kept.has(name)) kept.set(name, value);
    else if (!isSame(kept.get(name), value)) run.decline([...path, name], undefined, value, kept.get(name));
  }
  return Object.fromEntries(kept);
}

/** The marks that the document has changed alike on both neighbours of an insertion. `null` stands for a removed one. */
function changedAround(
  left: Unit | undefined,
  right: Unit | undefined,
  located: ReadonlyMap<Id, Slot<Glyph<unknown>>>,
): Attributes {
  const [a, b] = [left, right].map((unit) => unit?.content && located.get(unit.id)?.value.marks);
  if (!a || !b) return NO_MARKS;
  const names = changedKeys(left!.style.marks, a).filter(
    (name) => isSame(a[name], b[name]) && isSame(left!.style.marks[name], right!.style.marks[name]),
  );
  return names.length > 0 ? Object.fromEntries(names.map((name) => [name, a[name] ?? null])) : NO_MARKS;
}

/** Applies `changes` to the marks that an insertion shares with its `neighbour` in Yjs. */
function inherit(own: Attributes, neighbour: Attributes, changes: Attributes): Attributes {
  const shared = Object.entries(changes).filter(([name]) => isSame(own[name], neighbour[name]));
  return Object.fromEntries(
    Object.entries({ ...own, ...Object.fromEntries(shared) }).filter(([, value]) => value !== null),
  );
}
