/** Finds new content that may be a copy of what Driftwood has deleted. */
import type { Session } from "../session.js";
import { PARTIAL_MIN } from "./copies.js";
import { findDoubt, placesIn } from "./doubt.js";
import { type Id, type IdRange, IdSet, idsOf, rangesOf } from "./ids.js";
import type { Run } from "./run.js";
import {
  eachShared,
  isLeaf,
  type Letter,
  lettersOf,
  partsOf,
  type Piece,
  plainValue,
  rangeOf,
  rangesIn,
  type Shared,
} from "./source.js";
import { type Outgoing, spareLetters, spareValues } from "./spared.js";
import { allDots } from "./target.js";
import type { YjsPath } from "./types.js";

const presentIn = ({ ledger }: Run, session: Session): Set<Id | undefined> =>
  new Set(allDots(session).map((dot) => ledger.idAt(dot)));

/** The items that have had a dot, or that an import dropped from a copy. */
const storedBy = ({ ledger: { records, copies } }: Run): IdSet =>
  new IdSet([
    ...[...records.values()].flatMap(({ links }) => links.map(({ id, length }): IdRange => [id, id + length])),
    ...rangesOf([...copies.keys()] as Id[]),
  ]);

/** The imported items that Driftwood has deleted, whether or not Yjs still has them. Call it before the merge. */
export function findMissing(run: Run, session: Session): IdSet {
  const [{ written, deleted, erased }, present] = [run.ledger, presentIn(run, session)];
  const expected = idsOf(storedBy(run).intersection(written).difference(deleted).ranges);
  return new IdSet([...erased.ranges, ...rangesOf(expected.filter((id) => !present.has(id)))]);
}

/**
 * Finds the items that Driftwood has deleted, and that this Yjs state may have copied, because it has deleted them too. Call it before the merge.
 * It adds those that Yjs has just deleted to `run.erased`, and returns the earlier ones.
 */
export function findErased(run: Run, session: Session): Id[] {
  const { ledger, source, removed } = run;
  if (removed.size === 0 && (run.added.size === 0 || ledger.copies.size + ledger.erased.size === 0)) return [];
  const [present, copies] = [presentIn(run, session), [...ledger.copies.keys()] as Id[]];
  for (const id of idsOf(storedBy(run).intersection(removed).ranges)) if (!present.has(id)) run.erased.add(id);
  const followed = new Set(copies.filter((id) => source.known.has(id)).flatMap((id) => ledger.originalsOf(id)));
  // Another client may have copied the same originals. Its copy goes unrecognised if too little is left of the imported one.
  const faint = new Set(
    [...ledger.records.values()]
      .flatMap((record) => record.copies)
      .filter(({ ids }) => ids.filter((id) => present.has(id)).length < PARTIAL_MIN),
  );
  const gone = copies.filter(
    (id) =>
      !present.has(id) && !ledger.deleted.has(id) && (!source.known.has(id) || faint.has(ledger.copies.get(id)!.copy)),
  );
  const earlier = [
    ...idsOf(ledger.erased.ranges).filter((id) => !followed.has(id)),
    ...gone.flatMap((id) => ledger.originalsOf(id)),
  ];
  return earlier.filter((id) => source.deleted.has(id));
}

export interface PossibleCopy {
  readonly path: YjsPath;
  readonly value: unknown;
  /** Empty if the import writes the content, and only reports it. */
  readonly withheld: readonly IdRange[];
}

const holdsAny = (piece: Piece, items: IdSet): boolean =>
  rangesIn(piece).some((range) => items.within(range).length > 0);

/**
 * Neither side has the content of an erased item. Unless its copy was recognised, any new content can therefore be that copy.
 * `missing` has the items that must never return. For them, a recognised copy does not rule out another one.
 * `outgoing` is given if doubtful content will be left out.
 */
export function findPossibleCopies(
  run: Run,
  earlier: readonly Id[],
  missing: IdSet,
  outgoing?: Outgoing,
): PossibleCopy[] {
  // Each client can have made a copy of its own.
  const writers = new Set(run.added.ranges.map(([id]) => run.source.clients.clientOf(id)));
  const erased = [...run.erased, ...earlier].filter((id) => writers.size > 1 || !run.matched.has(id));
  const [open, found] = [new IdSet(rangesOf(erased)), [] as PossibleCopy[]];
  if (open.size + missing.size === 0) return found;
  const places = placesIn(run, outgoing);
  const isTextOpen = open.difference(IdSet.union([places.keys, places.elements])).size > 0;
  const isNew = (id: Id): boolean =>
    run.added.has(id) && !run.matched.has(id) && !run.ledger.failed.has(id) && !run.ledger.declined.has(id);
  const isOpen = (range: IdRange): boolean => open.within(range).length > 0;
  const doubt = outgoing ? findDoubt(run, places, open, missing) : { text: new IdSet(), values: new IdSet() };
  const [texts, newValues] = [new Map<Shared, Letter[]>(), [] as { id: Id; value: unknown }[]];
  eachShared(run.source, (shared) => {
    const letters = shared.pieces
      .flatMap((piece) => (isTextOpen || doubt.text.size > 0 ? lettersOf(piece) : []))
      .filter(({ id }) => isNew(id) && (isTextOpen || doubt.text.has(id)));
    if (letters.length > 0) texts.set(shared, letters);
    if (shared.kind === "map" || shared.kind === "list")
      for (const [, piece] of partsOf(shared))
        if (piece.type === "value" && isNew(piece.id) && doubt.values.has(piece.id)) newValues.push(piece);
  });
  const sparedLetters = outgoing ? spareLetters(run, outgoing, [...texts.values()]) : [];
  const sparedValues = outgoing ? spareValues(outgoing, newValues) : [];
  const spared = new IdSet(rangesOf([...sparedLetters.map(({ id }) => id), ...sparedValues]));
  const doubtfulValues = new IdSet(rangesOf(newValues.map(({ id }) => id)));
  // The new value of a key that the document shows is an edit. Leaving it out would delete the key.
  const outgoingValues = new IdSet(rangesOf(outgoing?.values.keys() ?? []));
  const leftOut = new Set<Id>();
  eachShared(run.source, (shared, path) => {
    const letters = (texts.get(shared) ?? []).filter(({ id }) => !spared.has(id) && !leftOut.has(id));
    if (letters.length > 0) {
      const value = letters.map(({ text }) => text).join("");
      const ranges = letters.map(({ id, text }): IdRange => [id, id + text.length]);
      found.push({ path, value, withheld: doubt.text.has(letters[0]!.id) ? ranges : [] });
    }
    const hasErasedElement = shared.kind === "list" && shared.pieces.map(rangeOf).some(isOpen);
    for (const [step, piece] of partsOf(shared)) {
      if (!isNew(piece.id) || leftOut.has(piece.id)) continue;
      // The parts of a type with spared content are judged one by one.
      if (doubt.values.has(piece.id) && holdsAny(piece, spared)) continue;
      const earlier = shared.kind === "map" ? (shared.entries.get(String(step))?.earlier ?? []) : [];
      const isEdit = earlier.some((range) => outgoingValues.within(range).length > 0);
      const isDoubtful =
        hasErasedElement ||
        (isLeaf(piece) && doubt.text.has(piece.id)) ||
        ((earlier.some(isOpen) || (!isEdit && holdsAny(piece, doubtfulValues))) && run.hasWritten(piece.id));
      const replacesType = !outgoing && piece.type === "shared" && earlier.length > 0;
      if (!isDoubtful && !(isTextOpen && (isLeaf(piece) || replacesType))) continue;
      const withheld = outgoing && isDoubtful ? rangesIn(piece) : [];
      found.push({ path: [...path, step], value: plainValue(piece), withheld });
      for (const id of idsOf(withheld)) leftOut.add(id);
    }
  });
  return found;
}
