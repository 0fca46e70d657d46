/** Finds the new items that can be a copy of erased content. A document does not tell which of its deletions were erasures. */
import { isSameStored } from "../same-value.js";
import { type Id, type IdRange, IdSet } from "./ids.js";
import type { Run } from "./run.js";
import { eachShared, isLeaf, lettersOf, partsOf, type Piece, plainValue, rangeOf, rangesIn } from "./source.js";
import type { Outgoing } from "./spared.js";

/** The live and deleted items of the types that Yjs still has. Yjs forgets what was in a deleted type. */
type Places = Record<"keys" | "elements" | "blocks" | "characters", IdSet>;

/** New text repeats a missing passage if it has this many of its characters in a row, or all of a shorter one. */
const REPEAT_MIN = 6;

const overlaps = (a: IdSet, b: IdSet): boolean => a.intersection(b).size > 0;

export function placesIn({ source }: Run, outgoing: Outgoing | undefined): Places {
  const [keys, elements, blocks, characters]: [IdRange[], IdRange[], IdRange[], IdRange[]] = [[], [], [], []];
  eachShared(source, ({ kind, pieces, entries }, path) => {
    for (const { earlier, live } of kind === "xml" ? [] : entries.values())
      for (const range of live ? [...earlier, rangeOf(live)] : earlier) keys.push(range);
    const root = path.length === 1 ? outgoing?.roots.get(String(path[0]))?.kind : undefined;
    // Whether a Y.Doc knows the kind of an emptied root depends on the process, so it must not affect what is left out.
    const isEmptied = outgoing && path.length === 1 && pieces.every(({ type }) => type === "deleted");
    for (const range of pieces.map(rangeOf)) {
      if (isEmptied ? root !== "text" : kind === "list") elements.push(range);
      if (isEmptied ? root !== "list" : kind === "xml" || (kind === "list" && root === "text")) blocks.push(range);
      else if (kind === "text") characters.push(range);
    }
  });
  return {
    keys: new IdSet(keys),
    elements: new IdSet(elements),
    blocks: new IdSet(blocks),
    characters: new IdSet(characters),
  };
}

/** A copy has the kind of its original. `open` has the items of `missing` that Yjs has deleted too, and whose copy was not recognised. */
export function findDoubt(run: Run, places: Places, open: IdSet, missing: IdSet): Record<"text" | "values", IdSet> {
  const [{ source, ledger, added }, { keys, elements, blocks, characters }] = [run, places];
  const [data, placed] = [IdSet.union([keys, elements]), IdSet.union(Object.values(places))];
  const hasLost = (place: IdSet): boolean => overlaps(place.intersection(ledger.written), source.deleted);
  const gone = IdSet.union([open, missing.intersection(source.deleted)]).difference(findStrays(run, missing));
  const wasInType = gone.difference(placed).size > 0;
  // A missing item that this state lacks can be a copy of one that it has deleted, and the new text a second copy of that one.
  const hasOriginal = ledger.deleted.intersection(source.deleted).difference(data).size > 0;
  const mayBeText =
    overlaps(gone, IdSet.union([characters, blocks])) ||
    (wasInType && hasLost(blocks)) ||
    (hasOriginal && missing.difference(source.known).size > 0);
  const mayBeValue = overlaps(open, data) || (open.difference(placed).size > 0 && hasLost(elements));
  // The copy of a type is a new type, and that of a key's type is under a key.
  const [types, wasInList, wasUnderKey] = [[] as IdRange[], wasInType && hasLost(elements), wasInType && hasLost(keys)];
  eachShared(source, (shared) => {
    if (shared.kind === "map" ? wasInList || wasUnderKey : shared.kind === "list" && wasInList)
      for (const [, piece] of partsOf(shared))
        if (piece.type === "shared" && added.has(piece.id)) for (const range of rangesIn(piece)) types.push(range);
  });
  return {
    text: mayBeText ? added : new IdSet([...types, ...findRepeats(run, missing)]),
    values: mayBeValue ? added : new IdSet(types),
  };
}

/** The new texts and leaves that repeat missing content which Yjs still shows. */
function findRepeats({ source, added }: Run, missing: IdSet): IdRange[] {
  const [samples, leaves, repeats] = [new Set<string>(), [] as unknown[], [] as IdRange[]];
  eachShared(source, ({ pieces }) => {
    if (!pieces.some((piece) => missing.within(rangeOf(piece)).length > 0)) return;
    for (const piece of pieces) if (missing.has(piece.id) && isLeaf(piece)) leaves.push(plainValue(piece));
    const letters = pieces.flatMap(lettersOf).map(({ id, text }) => (missing.has(id) ? text : "\n"));
    // A single character occurs in any text.
    for (const passage of letters.join("").match(/.{2,}/gu) ?? [])
      for (let at = 0; at === 0 || at + REPEAT_MIN <= passage.length; at += 1)
        samples.add(passage.slice(at, at + REPEAT_MIN));
  });
  if (samples.size + leaves.length === 0) return repeats;
  eachShared(source, ({ pieces }) => {
    const news = pieces.filter((piece) => added.within(rangeOf(piece)).length > 0);
    const text = news
      .flatMap(lettersOf)
      .map(({ id, text }) => (added.has(id) ? text : ""))
      .join("");
    let isRepeat = false;
    for (let at = 0; at < text.length && !isRepeat; at += 1)
      for (let length = 2; length <= REPEAT_MIN; length += 1) isRepeat ||= samples.has(text.slice(at, at + length));
    for (const piece of news)
      if (isLeaf(piece) ? leaves.some((leaf) => isSameStored(leaf, plainValue(piece))) : isRepeat)
        repeats.push(rangeOf(piece));
  });
  return repeats;
}

/** The single characters that Yjs has deleted inside a missing passage, without inserting anything in their place. */
function findStrays({ source }: Run, missing: IdSet): IdSet {
  const strays: IdRange[] = [];
  eachShared(source, ({ pieces }) => {
    const idsIn = (piece: Piece): Id[] => missing.idsIn(rangeOf(piece));
    const parts = pieces.filter((piece) =>
      piece.type === "deleted" ? idsIn(piece).length > 0 : piece.type !== "format",
    );
    for (let i = 1; i + 1 < parts.length; i += 1) {
      const [id, other] = parts[i]!.type === "deleted" ? idsIn(parts[i]!) : [];
      if (id === undefined || other !== undefined) continue;
      const neighbours = [lettersOf(parts[i - 1]!).at(-1), lettersOf(parts[i + 1]!)[0]];
      if (neighbours.every((letter) => missing.has(letter?.id))) strays.push([id, id + 1]);
    }
  });
  return new IdSet(strays);
}
