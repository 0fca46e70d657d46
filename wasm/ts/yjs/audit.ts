/** Finds new content that may be a copy of what Driftwood has deleted. */
import type { Session } from "../session.js";
import { PARTIAL_MIN } from "./copies.js";
import { type Id, type IdRange, IdSet, idsOf, rangesOf } from "./ids.js";
import type { Run } from "./run.js";
import { eachShared, partsOf, type Piece, plainValue, rangeOf, type Shared } from "./source.js";
import { type Letter, type Outgoing, spareLetters, spareValues } from "./spared.js";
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
  readonly ranges: readonly IdRange[];
}

const rangesIn = (piece: Piece): IdRange[] =>
  piece.type === "deleted"
    ? []
    : [
        rangeOf(piece),
        ...(piece.type === "shared" ? [...partsOf(piece.shared)].flatMap(([, part]) => rangesIn(part)) : []),
      ];

/**
 * Neither side has the content of an erased item. Unless its copy was recognised, any new content can therefore be that copy.
 * `missing` has the items that must never return. For them, a recognised copy does not rule out another one.
 * `outgoing` is given if the result will be left out.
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
  const values: IdRange[] = [];
  eachShared(run.source, ({ kind, pieces, entries }) => {
    for (const { earlier } of entries.values()) for (const range of earlier) values.push(range);
    for (const { live } of entries.values()) if (live) values.push(rangeOf(live));
    if (kind === "list") for (const piece of pieces) values.push(rangeOf(piece));
  });
  const hasText = (items: IdSet): boolean => items.difference(new IdSet(values)).size > 0;
  // A missing item can itself be a copy of any item that Yjs deleted earlier, and the new text a second copy of that one.
  const originals = IdSet.union([missing, run.ledger.deleted]).intersection(run.source.deleted);
  const isTextOpen = hasText(open);
  const mayBeText = isTextOpen || (hasText(missing) && hasText(originals));
  const isNew = (id: Id): boolean =>
    run.added.has(id) && !run.matched.has(id) && !run.ledger.failed.has(id) && !run.ledger.declined.has(id);
  const isOpen = (range: IdRange): boolean => open.within(range).length > 0;
  const mayBeValue = outgoing !== undefined && mayHoldValue(run, open, outgoing);
  const [texts, newValues] = [new Map<Shared, Letter[]>(), [] as { id: Id; value: unknown }[]];
  eachShared(run.source, (shared) => {
    const letters = mayBeText ? shared.pieces.flatMap(lettersOf).filter(({ id }) => isNew(id)) : [];
    if (letters.length > 0) texts.set(shared, letters);
    if (mayBeValue && holdsData(shared))
      for (const [, piece] of partsOf(shared)) if (piece.type === "value" && isNew(piece.id)) newValues.push(piece);
  });
  const sparedLetters = outgoing ? spareLetters(run, outgoing, [...texts.values()]) : [];
  const sparedValues = outgoing ? spareValues(outgoing, newValues) : [];
  const spared = new IdSet(rangesOf([...sparedLetters.map(({ id }) => id), ...sparedValues]));
  const doubtfulValues = new IdSet(rangesOf(newValues.map(({ id }) => id)));
  const holdsAny = (piece: Piece, items: IdSet): boolean =>
    rangesIn(piece).some((range) => items.within(range).length > 0);
  // The new value of a key that the document shows is an edit. Leaving it out would delete the key.
  const outgoingValues = new IdSet(rangesOf(outgoing?.values.keys() ?? []));
  const leftOut = new Set<Id>();
  eachShared(run.source, (shared, path) => {
    const letters = (texts.get(shared) ?? []).filter(({ id }) => !spared.has(id) && !leftOut.has(id));
    if (letters.length > 0) {
      const value = letters.map(({ text }) => text).join("");
      found.push({ path, value, ranges: letters.map(({ id, text }) => [id, id + text.length]) });
    }
    const hasErasedElement = shared.kind === "list" && shared.pieces.map(rangeOf).some(isOpen);
    for (const [step, piece] of partsOf(shared)) {
      if (!isNew(piece.id) || leftOut.has(piece.id)) continue;
      // The parts of a type with spared content are judged one by one.
      if (mayBeValue && holdsAny(piece, spared)) continue;
      const isLeaf =
        piece.type === "shared" &&
        piece.shared.kind === "xml" &&
        piece.shared.pieces.length === 0 &&
        piece.shared.entries.size > 0;
      const earlier = shared.kind === "map" ? (shared.entries.get(String(step))?.earlier ?? []) : [];
      const replacesType = piece.type === "shared" && earlier.length > 0;
      const isEdit = earlier.some((range) => outgoingValues.within(range).length > 0);
      if (
        hasErasedElement ||
        (mayBeValue && !isEdit && holdsAny(piece, doubtfulValues) && run.hasWritten(piece.id)) ||
        (mayBeText && (isLeaf || piece.type === "embed")) ||
        (isTextOpen && replacesType) ||
        (earlier.some(isOpen) && run.hasWritten(piece.id))
      ) {
        found.push({ path: [...path, step], value: plainValue(piece), ranges: rangesIn(piece) });
        if (outgoing) for (const id of idsOf(rangesIn(piece))) leftOut.add(id);
      }
    }
  });
  return found;
}

const holdsData = ({ kind }: Shared): boolean => kind === "map" || kind === "list";

/** Whether a deleted item can have been a value. Yjs forgets what was in a deleted type, so that can be any item in one. */
function mayHoldValue({ source, ledger }: Run, items: IdSet, { roots }: Outgoing): boolean {
  const [data, other]: [IdRange[], IdRange[]] = [[], []];
  eachShared(source, (shared, path) => {
    // Whether a Y.Doc knows the kind of an emptied root depends on the process, so it must not affect the result.
    const isEmptied = path.length === 1 && shared.pieces.every(({ type }) => type === "deleted");
    const isData = isEmptied ? roots.get(String(path[0]))?.kind !== "text" : holdsData(shared);
    const ranges = [...shared.pieces.map(rangeOf), ...[...shared.entries.values()].flatMap(({ earlier }) => earlier)];
    for (const range of ranges) (isData ? data : other).push(range);
  });
  const hasLostData = new IdSet(data).intersection(source.deleted).intersection(ledger.written).size > 0;
  return hasLostData && items.difference(new IdSet(other)).size > 0;
}

function lettersOf(piece: Piece): Letter[] {
  if (piece.type !== "string") return [];
  return Array.from(piece.text.matchAll(/./gsu), ({ 0: text, index }) => ({ id: piece.id + index, text }));
}
