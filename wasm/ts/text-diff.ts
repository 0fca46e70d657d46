/**
 * Compares two strings: first by lines, then by words within the changed lines, and finally trims each change to the characters that differ.
 *
 * The search is Myers' algorithm (from the `diff` package) with a fixed budget of comparisons. Once the budget is spent, each remaining
 * region becomes one replacement. The budget counts steps rather than time, so equal inputs always give equal results.
 */
import { diffArrays } from "diff";

/** Replaces `fromA..toA` of the first string with `fromB..toB` of the second. */
export interface Hunk {
  fromA: number;
  toA: number;
  fromB: number;
  toB: number;
}

interface Budget {
  left: number;
}

const LINES = /[^\n]*\n|[^\n]+/g;
/** Scripts that are written without spaces (`\p{Lo}`) are compared character by character. */
const WORDS = /[\p{Lu}\p{Ll}\p{N}\p{M}]+|\r\n|[^]/gu;
const CHARACTERS = /[^]/gu;

/** Comparisons allowed in addition to one per code unit. */
const COMPARISONS_MAX = 1_000_000;
/** Shorter regions are always tokenized whole. */
const LONG = 4_096;
/** The length of the sample by which a common run is found. */
const PROBE = 128;
const EXHAUSTED = Symbol();

/** The changes from `a` to `b`, in order. No hunk splits a surrogate pair. `withinWords` also finds several changes in one word. */
export function diffText(a: string, b: string, withinWords = false): Hunk[] {
  if (a === b) return [];
  const budget = { left: COMPARISONS_MAX + a.length };
  let hunks: Hunk[] = [{ fromA: 0, toA: a.length, fromB: 0, toB: b.length }];
  for (const token of withinWords ? [LINES, WORDS, CHARACTERS] : [LINES, WORDS]) {
    if (token === LINES && !a.includes("\n") && !b.includes("\n")) continue;
    hunks = hunks
      .flatMap((hunk) => skipLongRuns(a, b, hunk, token === LINES))
      .flatMap((hunk) => refine(a, b, hunk, token, budget));
  }
  return hunks.map((hunk) => trim(a, b, hunk)).filter(({ fromA, toA, fromB, toB }) => fromA < toA || fromB < toB);
}

/** Like {@link diffText}, but each hunk consists of whole matches of `token`, which must match every character. */
export function diffTokens(a: string, b: string, token: RegExp): Hunk[] {
  const budget = { left: COMPARISONS_MAX + a.length };
  return refine(a, b, { fromA: 0, toA: a.length, fromB: 0, toB: b.length }, LINES, budget).flatMap((hunk) =>
    refine(a, b, hunk, token, budget),
  );
}

/**
 * Splits a long hunk at common runs that cover at least a quarter of it, so that these need not be tokenized. With `byLines`, a run must be
 * unambiguous and consist of whole lines.
 */
function skipLongRuns(a: string, b: string, hunk: Hunk, byLines: boolean): Hunk[] {
  const [x, y] = [a.slice(hunk.fromA, hunk.toA), b.slice(hunk.fromB, hunk.toB)];
  if (Math.min(x.length, y.length) < LONG || x === y) return x === y ? [] : [hunk];
  for (const share of [0.5, 0.25, 0.75]) {
    const at = Math.floor(x.length * share);
    const probe = x.slice(at, at + PROBE);
    const found = [y.lastIndexOf(probe, at), y.indexOf(probe, at)]
      .filter((index) => index >= 0)
      .sort((i, j) => Math.abs(i - at) - Math.abs(j - at))[0];
    if (found === undefined || (byLines && [x, y].some((text) => text.includes(probe, text.indexOf(probe) + 1))))
      continue;
    const shift = found - at;
    const agrees = (start: number): boolean =>
      Math.min(start, start + shift) >= 0 &&
      start + PROBE <= x.length &&
      y.startsWith(x.slice(start, start + PROBE), start + shift);
    let [from, to] = [at, at];
    while (agrees(from - PROBE)) from -= PROBE;
    while (agrees(to)) to += PROBE;
    if (byLines) [from, to] = [x.indexOf("\n", from) + 1 || to, x.lastIndexOf("\n", to - 1) + 1];
    else [from, to] = [from + Number(isLowSurrogate(x, from)), to - Number(isLowSurrogate(x, to))];
    if (to - from < x.length / 4) continue;
    const before = { ...hunk, toA: hunk.fromA + from, toB: hunk.fromB + from + shift };
    const after = { ...hunk, fromA: hunk.fromA + to, fromB: hunk.fromB + to + shift };
    return [before, after].flatMap((part) => skipLongRuns(a, b, part, byLines));
  }
  return [hunk];
}

const isLowSurrogate = (text: string, index: number): boolean => (text.charCodeAt(index) & 0xfc00) === 0xdc00;

/** Splits a hunk at the tokens that both sides share. */
function refine(a: string, b: string, hunk: Hunk, token: RegExp, budget: Budget): Hunk[] {
  if (hunk.fromA === hunk.toA || hunk.fromB === hunk.toB || budget.left <= 0) return [hunk];
  const tokensA = a.slice(hunk.fromA, hunk.toA).match(token)!;
  const tokensB = b.slice(hunk.fromB, hunk.toB).match(token)!;
  const hunks: Hunk[] = [];
  let [i, j, toA, toB] = [0, 0, hunk.fromA, hunk.fromB];
  const match = (nextA: number, nextB: number): void => {
    const fromA = toA;
    const fromB = toB;
    while (i < nextA) toA += tokensA[i++]!.length;
    while (j < nextB) toB += tokensB[j++]!.length;
    if (fromA < toA || fromB < toB) hunks.push({ fromA, toA, fromB, toB });
    toA += tokensA[i++]?.length ?? 0;
    toB += tokensB[j++]?.length ?? 0;
  };
  commonTokens(tokensA, tokensB, budget, match);
  match(tokensA.length, tokensB.length);
  return hunks;
}

/** Calls `match` with the index pairs of a common subsequence. */
function commonTokens(
  a: readonly string[],
  b: readonly string[],
  budget: Budget,
  match: (i: number, j: number) => void,
): void {
  let [start, endA, endB] = [0, a.length, b.length];
  for (; start < endA && start < endB && a[start] === b[start]; start += 1) match(start, start);
  for (; endA > start && endB > start && a[endA - 1] === b[endB - 1]; endB -= 1) endA -= 1;

  // A token that only one side has cannot match, and leaving it out keeps a search-and-replace linear.
  // Spaces are left out too: two unrelated sentences would otherwise be interleaved word by word.
  const candidates = (own: readonly string[], end: number, others: readonly string[]): number[] => {
    const known = new Set(others);
    const indices: number[] = [];
    for (let i = start; i < end; i += 1) if (own[i] !== " " && known.has(own[i]!)) indices.push(i);
    return indices;
  };
  const [inA, inB] = [candidates(a, endA, b.slice(start, endB)), candidates(b, endB, a.slice(start, endA))];
  const comparator = (i: number, j: number): boolean => {
    if ((budget.left -= 1) < 0) throw EXHAUSTED;
    return a[i] === b[j];
  };
  try {
    let [i, j] = [0, 0];
    for (const { added, removed, count } of inA.length > 0 ? diffArrays(inA, inB, { comparator }) : []) {
      if (added) j += count;
      else if (removed) i += count;
      else for (let n = 0; n < count; n += 1) match(inA[i++]!, inB[j++]!);
    }
  } catch (error) {
    if (error !== EXHAUSTED) throw error;
  }
  while (endA < a.length) match(endA++, endB++);
}

function trim(a: string, b: string, { fromA, toA, fromB, toB }: Hunk): Hunk {
  const end = toA;
  for (; fromA < toA && fromB < toB && a.codePointAt(fromA) === b.codePointAt(fromB); fromB += 1) fromA += 1;
  for (; fromA < toA && fromB < toB && a[toA - 1] === b[toB - 1]; toB -= 1) toA -= 1;
  // Two different characters may share their low surrogate.
  const split = toA < end && isLowSurrogate(a, toA) ? 1 : 0;
  return { fromA, toA: toA + split, fromB, toB: toB + split };
}
