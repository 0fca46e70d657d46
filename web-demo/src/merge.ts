/** Brings together what two people made of one short text, such as a title. */
import type { TextPatch as Patch } from "driftwood-sync";

/** Shorter pieces are the same by chance, unless nothing else was there. */
const KEPT_LENGTH_MIN = 3;
/** Longer texts are compared by their start and end alone. */
const COMPARED_MAX = 1_000_000;

/**
 * What to change in `mine`, one after the other, so that it also has what made `theirs` of `base`. The letters that
 * either side typed stay, also where both replaced the same ones; at one and the same place theirs come after mine.
 */
export function takeIn(base: string, mine: string, theirs: string): readonly Patch[] {
  if (mine === theirs) return [];
  const places = placesIn(base, changesOf(base, mine));
  const patches: Patch[] = [];
  // From the end, so that what is before stays where it is.
  for (const { at, deleted, inserted } of changesOf(base, theirs).reverse()) {
    const end = places.slice(at + deleted).find((place) => place !== null) ?? mine.length;
    const left = places.slice(at, at + deleted).filter((place) => place !== null);
    if (left.length === deleted && end - (left[0] ?? end) === deleted) {
      patches.push({ at: end - deleted, deleted, inserted });
    } else {
      patches.push({ at: end, deleted: 0, inserted });
      for (const place of left.reverse()) patches.push({ at: place, deleted: 1, inserted: "" });
    }
  }
  return patches;
}

/** Whether two people gave texts of their own, rather than adding to one: no letter tells where theirs belongs in mine. */
export function areRivals(base: string, mine: string, theirs: string): boolean {
  const others = changesOf(base, theirs);
  const meet = (a: Patch, b: Patch): boolean => a.at < b.at + b.deleted && b.at < a.at + a.deleted;
  return base === "" || changesOf(base, mine).some((own) => others.some((other) => meet(own, other)));
}

/** The candidate that takes the fewest changed characters to become `text`. The last one wins a tie. */
export function closest(candidates: readonly string[], text: string): string {
  const distances = candidates.map((base) => changesOf(base, text).reduce((sum, { deleted, inserted }) => sum + deleted + inserted.length, 0));
  return candidates[distances.lastIndexOf(Math.min(...distances))]!;
}

/** Where an offset is after a patch: beside the character that it was beside. */
export function carry(offset: number, { at, deleted, inserted }: Patch): number {
  if (offset <= at) return offset;
  return Math.max(offset - deleted, at) + inserted.length;
}

/** Where each character of `base` is after the changes, or null where it is gone. */
function placesIn(base: string, changes: readonly Patch[]): (number | null)[] {
  const places: (number | null)[] = [];
  let shift = 0;
  for (const { at, deleted, inserted } of changes) {
    while (places.length < at) places.push(places.length + shift);
    while (places.length < at + deleted) places.push(null);
    shift += inserted.length - deleted;
  }
  while (places.length < base.length) places.push(places.length + shift);
  return places;
}

/** What lies between the pieces that both texts have; all offsets are those of `before`, which begins at `offset`. */
function changesOf(before: string, after: string, offset = 0): Patch[] {
  const most = Math.min(before.length, after.length);
  let start = 0;
  while (start < most && before[start] === after[start]) start += 1;
  if (splitsCharacter(before, start) || splitsCharacter(after, start)) start -= 1;
  let end = 0;
  while (end < most - start && before[before.length - 1 - end] === after[after.length - 1 - end]) end += 1;
  if (splitsCharacter(before, before.length - end) || splitsCharacter(after, after.length - end)) end -= 1;

  const [gone, come] = [before.slice(start, before.length - end), after.slice(start, after.length - end)];
  const at = offset + start;
  if (gone === "" && come === "") return [];
  const kept = longestShared(gone, come);
  if (kept.length === 0 || kept.length < Math.min(KEPT_LENGTH_MIN, gone.length, come.length)) {
    return [{ at, deleted: gone.length, inserted: come }];
  }
  const [goneEnd, comeEnd] = [kept.inGone + kept.length, kept.inCome + kept.length];
  return [
    ...changesOf(gone.slice(0, kept.inGone), come.slice(0, kept.inCome), at),
    ...changesOf(gone.slice(goneEnd), come.slice(comeEnd), at + goneEnd),
  ];
}

function longestShared(gone: string, come: string): { inGone: number; inCome: number; length: number } {
  let longest = { inGone: 0, inCome: 0, length: 0 };
  if (gone.length * come.length > COMPARED_MAX) return longest;
  /** How long the piece is that ends before each character of `come` and before the present one of `gone`. */
  let lengths = new Uint32Array(come.length + 1);
  for (let i = 1; i <= gone.length; i += 1) {
    const next = new Uint32Array(come.length + 1);
    for (let j = 1; j <= come.length; j += 1) {
      if (gone[i - 1] !== come[j - 1]) continue;
      const length = (next[j] = lengths[j - 1]! + 1);
      const [inGone, inCome] = [i - length, j - length];
      if (length <= longest.length) continue;
      if (splitsCharacter(gone, i) || splitsCharacter(come, j)) continue;
      if (splitsCharacter(gone, inGone) || splitsCharacter(come, inCome)) continue;
      longest = { inGone, inCome, length };
    }
    lengths = next;
  }
  return longest;
}

/** Whether an offset lies between the two halves of one character, an emoji say. */
function splitsCharacter(text: string, at: number): boolean {
  return at > 0 && (text.codePointAt(at - 1) ?? 0) > 0xffff;
}
