/** Finds new content that may be a copy of what Driftwood has deleted. */
import type { Session } from "../session.js";
import { PARTIAL_MIN } from "./copies.js";
import { type Id, type IdRange, IdSet, idsOf, rangesOf } from "./ids.js";
import type { Run } from "./run.js";
import { eachShared, partsOf, type Piece, plainValue, rangeOf } from "./source.js";
import { allDots } from "./target.js";
import type { YjsPath } from "./types.js";

/**
 * Finds the items that Driftwood has deleted, and that this Yjs state may have copied, because it has deleted them too. Call it before the merge.
 * It adds those that Yjs has just deleted to `run.erased`, and returns the earlier ones.
 */
export function findErased(run: Run, session: Session): Id[] {
  const { ledger, source, removed } = run;
  if (removed.size === 0 && (run.added.size === 0 || ledger.copies.size + ledger.erased.size === 0)) return [];
  const [present, copies] = [
    new Set(allDots(session).map((dot) => ledger.idAt(dot))),
    [...ledger.copies.keys()] as Id[],
  ];
  const links = [...ledger.records.values()].flatMap((record) =>
    record.links.map(({ id, length }): IdRange => [id, id + length]),
  );
  for (const id of idsOf(new IdSet([...links, ...rangesOf(copies)]).intersection(removed).ranges))
    if (!present.has(id)) run.erased.add(id);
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

/** Neither side has the content of an erased item. Unless its copy was recognised, any new content can therefore be that copy. */
export function findPossibleCopies(run: Run, earlier: readonly Id[]): PossibleCopy[] {
  const erased = [...run.erased, ...earlier];
  const [open, found] = [new IdSet(rangesOf(erased.filter((id) => !run.matched.has(id)))), [] as PossibleCopy[]];
  if (open.size === 0) return found;
  const values: IdRange[] = [];
  eachShared(run.source, ({ kind, pieces, entries }) => {
    for (const { earlier } of entries.values()) for (const range of earlier) values.push(range);
    if (kind === "list") for (const piece of pieces) values.push(rangeOf(piece));
  });
  const mayBeText = open.difference(new IdSet(values)).size > 0;
  const isNew = (id: Id): boolean =>
    run.added.has(id) && !run.matched.has(id) && !run.ledger.failed.has(id) && !run.ledger.declined.has(id);
  const isOpen = (range: IdRange): boolean => open.within(range).length > 0;
  eachShared(run.source, (shared, path) => {
    const letters = mayBeText ? shared.pieces.flatMap(lettersOf).filter(({ id }) => isNew(id)) : [];
    if (letters.length > 0) {
      const value = letters.map(({ text }) => text).join("");
      found.push({ path, value, ranges: letters.map(({ id, text }) => [id, id + text.length]) });
    }
    const hasErasedElement = shared.kind === "list" && shared.pieces.map(rangeOf).some(isOpen);
    for (const [step, piece] of partsOf(shared)) {
      if (!isNew(piece.id)) continue;
      const isLeaf =
        piece.type === "shared" &&
        piece.shared.kind === "xml" &&
        piece.shared.pieces.length === 0 &&
        piece.shared.entries.size > 0;
      const earlier = shared.kind === "map" ? (shared.entries.get(String(step))?.earlier ?? []) : [];
      const replacesType = piece.type === "shared" && earlier.length > 0;
      if (
        hasErasedElement ||
        (mayBeText && (isLeaf || replacesType || piece.type === "embed")) ||
        (earlier.some(isOpen) && run.hasWritten(piece.id))
      )
        found.push({ path: [...path, step], value: plainValue(piece), ranges: rangesIn(piece) });
    }
  });
  return found;
}

function lettersOf(piece: Piece): { id: Id; text: string }[] {
  if (piece.type !== "string") return [];
  return Array.from(piece.text.matchAll(/./gsu), ({ 0: text, index }) => ({ id: piece.id + index, text }));
}
