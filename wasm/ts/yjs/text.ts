/** Merges a `Y.Text` into a text. */
import { isEmbed } from "../check.js";
import { changedKeys, isSame } from "../prosemirror/values.js";
import type { Attributes, DocText } from "../types.js";
import { followCopies, locateOriginals, mayHaveCopies } from "./copies.js";
import { type Id, type IdRange, IdSet } from "./ids.js";
import { type Glyph, locateCopies, mergeUnits, skipsDeletion, type Unit, unitsOf } from "./inline.js";
import { checkKey, type Run, storable, unsupported } from "./run.js";
import { Chain, indexInOrder, indexSlots, type Slot } from "./sequence.js";
import { type Piece, rangeOf, type Shared } from "./source.js";
import { type Character, charactersOf, NO_MARKS, widthOf } from "./target.js";
import type { YjsPath } from "./types.js";

type TextGlyph = Glyph<Attributes>;

interface Operation {
  insert?: string | Attributes;
  retain?: number;
  delete?: number;
  readonly attributes?: Attributes;
}

export function mergeText(run: Run, source: Shared, text: DocText, path: YjsPath): void {
  const has = (set: IdSet): boolean => source.pieces.some((piece) => set.within(rangeOf(piece)).length > 0);
  const seeksCopies =
    mayHaveCopies(run) && has(run.added) && has(run.ledger.copies.size > 0 ? run.source.deleted : run.removed);
  const { spans, joins } = divide(
    run,
    source,
    text,
    (id) => run.ledger.copies.has(id) || (seeksCopies && (run.added.has(id) || run.removed.has(id))),
  );
  const units = unitsOf(
    run,
    source,
    path,
    (key, value) => {
      checkKey(key);
      return [key, storable(value)];
    },
    joins,
  );
  const chain = Chain.of<TextGlyph>(
    spans.map((stored) => ({ insert: stored.insert, marks: stored.marks, stored })),
    ({ stored }) => run.ledger.idAt(stored!),
  );
  const embedAt = (piece: Piece, index: number): Attributes | undefined =>
    run.attempt([...path, index], piece.id, () => embedOf(run, piece, [...path, index]));
  const holds = (unit: Unit, { insert }: TextGlyph): boolean =>
    isSame(insert, typeof unit.content === "object" ? embedAt(unit.content, units.indexOf(unit)) : unit.content);
  const located = run.isExact ? indexInOrder(chain, units, holds) : indexSlots(chain);
  if (run.isExact) for (const slot of chain.slots()) if (located.get(slot.id!) !== slot) slot.value.isDropped = true;
  locateOriginals(run, located);
  locateCopies(run, units, chain, located);
  if (skipsDeletion(run, units, chain, located)) run.reportSkippedDeletion(path);
  mergeUnits(run, units, path, located, () => chain, embedAt);
  if (seeksCopies) followCopies(run, [{ glyphs: chain, path }], (id) => located.has(id));

  const slots = chain.slots().filter(({ id, value }) => value.stored ?? !(value.isDropped ?? run.withheld.has(id)));
  const operations = operationsOf(run, slots);
  if (operations.every(({ retain, attributes }) => retain && attributes === NO_MARKS)) return;
  text.applyDelta(operations);
  run.hasChanged = true;
  const wanted = slots.filter(({ id, value }) => !run.removed.has(id) && !value.isDropped);
  if (!readBack(run, wanted, text))
    run.reportMismatch(
      path,
      wanted.map(({ value }) => ({ insert: value.insert, attributes: value.marks })),
      text.toDelta(),
    );
}

/**
 * Divides both texts at the same IDs, into spans that are treated alike, so that a long text needs no object for each character.
 * What only one side has left stays in code points, which {@link locateCopies} compares. So does what `isSingle` selects.
 */
function divide(
  { ledger, added, removed, withheld }: Run,
  source: Shared,
  text: DocText,
  isSingle: (id: Id) => boolean,
): { spans: Character[]; joins: (id: Id) => boolean } {
  const cuts = new Set(
    source.pieces
      .map(rangeOf)
      .flatMap((range) => [range, ...added.within(range), ...withheld.within(range)])
      .flat(),
  );
  const spans = charactersOf(text, (dot) => {
    const id = ledger.idAt(dot);
    return (
      id !== undefined &&
      !cuts.has(id) &&
      !isSingle(id) &&
      !isSingle(id - 1) &&
      ledger.idAt({ replica: dot.replica, seq: dot.seq - 1 }) === id - 1 &&
      removed.has(id) === removed.has(id - 1)
    );
  });
  const ranges = spans.flatMap((span): IdRange[] => {
    const id = ledger.idAt(span);
    return id === undefined ? [] : [[id, id + widthOf(span.insert)]];
  });
  for (const id of ranges.flat()) cuts.add(id);
  const present = new IdSet(ranges);
  return {
    spans,
    joins: (id) => !cuts.has(id) && !(added.has(id) && isSingle(id)) && (added.has(id) || present.has(id)),
  };
}

/** Links the new characters to their dots. Returns whether the text is as `wanted`. */
function readBack(run: Run, wanted: readonly Slot<TextGlyph>[], text: DocText): boolean {
  const spans = charactersOf(text, () => true);
  let [isEqual, index, used, count] = [true, 0, 0, 0];
  for (const {
    id,
    isNew,
    value: { insert, marks, stored },
  } of wanted) {
    if (isNew) run.wrote(id!, widthOf(insert));
    let passed = 0;
    for (const part of typeof insert === "string" ? insert : [insert]) {
      const span = spans[index];
      if (!span) return false;
      if (passed === 0 || used === 0) isEqual &&= isSame(marks, span.marks);
      isEqual &&=
        typeof span.insert === "string" && typeof part === "string"
          ? span.insert.startsWith(part, used)
          : isSame(span.insert, part);
      if (!stored) run.link(id! + passed, { replica: span.replica, seq: span.seq + count });
      passed += widthOf(part);
      used += widthOf(part);
      count += 1;
      if (used >= widthOf(span.insert)) [index, used, count] = [index + 1, 0, 0];
    }
  }
  return isEqual && index === spans.length;
}

function embedOf(run: Run, piece: Piece, path: YjsPath): Attributes {
  if (piece.type !== "embed" || !isEmbed(piece.value))
    unsupported("a text can embed only plain objects; store a shared type in a map, and embed its key");
  return storable(run.withAttachments(path, piece.value)) as Attributes;
}

function operationsOf(run: Run, slots: readonly Slot<TextGlyph>[]): Operation[] {
  const operations: Operation[] = [];
  for (const {
    id,
    value: { insert, marks, stored, isDropped },
  } of slots) {
    const last = operations.at(-1);
    if (!stored) {
      if (typeof last?.insert === "string" && typeof insert === "string" && isSame(last.attributes, marks))
        last.insert += insert;
      else operations.push({ insert, attributes: marks });
    } else if (isDropped || run.removed.has(id)) {
      if (last?.delete) last.delete += widthOf(insert);
      else operations.push({ delete: widthOf(insert) });
    } else {
      const names = marks === stored.marks ? [] : changedKeys(stored.marks, marks);
      const attributes =
        names.length > 0 ? Object.fromEntries(names.map((name) => [name, marks[name] ?? null])) : NO_MARKS;
      if (last?.retain && isSame(last.attributes, attributes)) last.retain += widthOf(insert);
      else operations.push({ retain: widthOf(insert), attributes });
    }
  }
  return operations;
}
