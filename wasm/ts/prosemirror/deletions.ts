/**
 * Writes deletion marks, which tell readers what concurrent text was typed in deleted lines.
 *
 * The engine drops a mark that covers nothing, so each includes live characters: the two before the lines, as a concurrent join deletes
 * the first of them, or else the one after them.
 */
import type { DeltaInsert, DocText, Value } from "../types.js";
import { formatRuns, lineageOf, markThrough, runsIn } from "./dots.js";
import type { Dot } from "./dots.js";
import { DELETED, ROOT, deletionsIn } from "./format.js";
import type { Deletion } from "./format.js";
import { linksIn } from "./links.js";
import { keyOf } from "./values.js";

/** How many deletions are remembered at one place. A character shows a limited number of marks. */
const DELETIONS_MAX = 8;
/** How many links a mark takes over from the marks that it replaces. */
const INHERITED_LINKS_MAX = 16;
/** The most that the links of one mark may take as JSON. */
const LINKS_LENGTH_MAX = 200_000;

/** Moves an offset out of a surrogate pair. */
function boundary(text: DocText, offset: number, direction: 1 | -1): number {
  return (text.toString().charCodeAt(offset) & 0xfc00) === 0xdc00 ? offset + direction : offset;
}

/** The names that a new mark on a range can have, best first. A random one makes it unlikely that a concurrent deletion hides it. */
function freeNames(text: DocText, from: number, to: number, random: () => number): string[] {
  const used = text.toDelta(from, to).flatMap(({ attributes = {} }) => Object.keys(attributes));
  const free = Array.from({ length: DELETIONS_MAX }, (_, i) => DELETED + i).filter((name) => !used.includes(name));
  const [name = `${DELETED}0`] = free.splice(Math.floor(random() * free.length), 1);
  return [name, ...free];
}

/** The fields that let text follow the characters that are deleted under a mark. `from..to` are the live characters that it covers. */
function followed(text: DocText, from: number, to: number, links: readonly Value[]): Pick<Deletion, "keeps" | "links"> {
  let length = 0;
  const fitting = links.filter((link) => (length += keyOf(link).length) <= LINKS_LENGTH_MAX);
  return { keeps: formatRuns(runsIn(text, from, to)), ...(fitting.length > 0 && { links: fitting }) };
}

const hasDeletionMark = ({ attributes = {} }: DeltaInsert): boolean =>
  Object.keys(attributes).some((name) => name.startsWith(DELETED));

/** Deletes lines under a mark. `gap` is a second mark, which covers only what others insert just before them. */
export function deleteLines(
  text: DocText,
  at: number,
  length: number,
  [deletion, gap]: readonly [Deletion, Deletion | undefined],
  random: () => number,
): void {
  const delta = text.toDelta(at, at + length);
  // An earlier mark is about to lose its live characters. A placeholder lands behind its range and extends the new mark over it.
  if (delta.some(hasDeletionMark)) text.insert(at + length++, " ");
  const end = at + length;
  const [from, to] =
    at > 0 ? [boundary(text, Math.max(0, at - 2), -1), end] : [0, boundary(text, Math.min(end + 1, text.length), 1)];
  const [name, second] = freeNames(text, from, to, random);
  if (
    deletion.isMove ||
    delta.some(({ attributes }) => deletionsIn(attributes).some(({ keeps }) => keeps !== undefined))
  ) {
    const [own, inherited] = linksIn(delta);
    const fields = followed(text, at > 0 ? from : end, at > 0 ? at : to, [
      ...own,
      ...inherited.slice(0, INHERITED_LINKS_MAX),
    ]);
    text.mark(from, to, name!, { ...deletion, ...fields }, { expand: at > 0 ? "none" : "before" });
    // Any deletion drops an empty mark that is anchored to the text's start. Only an adjacent one drops this duplicate, which keeps the links.
    if (at === 0 && own.length > 0) {
      // The engine skips a mark that repeats the visible one.
      text.mark(from, to, name!, true, { expand: "none" });
      text.mark(from, to, name!, { ...deletion, ...fields }, { expand: "none" });
    }
  } else text.mark(from, to, name!, deletion);
  if (gap && second) text.mark(from, boundary(text, at + 1, 1), second, gap);
  text.delete(at, length);
}

/**
 * Marks the tombstones that an undo has left, from the offset `at` up to `last`. The mark covers the live characters from `at` to `end` only
 * in order to exist. `links` are those of the tombstones.
 */
export function coverTombstones(
  text: DocText,
  [at, end]: readonly [number, number],
  last: Dot,
  links: readonly Value[],
  random: () => number,
): void {
  const to = lineageOf(text, last)?.offset;
  if (to === undefined || to < end || (to === text.length && at === 0 && end === 0)) return;
  const deletion = { ids: [], parent: ROOT };
  if (end > 0) {
    const from = boundary(text, Math.max(0, at - 2), -1);
    markThrough(text, from, last, freeNames(text, from, to, random)[0]!, {
      ...deletion,
      ...followed(text, from, end, links),
    });
  } else {
    const next = boundary(text, to + 1, 1);
    text.mark(
      0,
      next,
      freeNames(text, 0, next, random)[0]!,
      { ...deletion, ...followed(text, to, next, links) },
      { expand: "before" },
    );
  }
}
