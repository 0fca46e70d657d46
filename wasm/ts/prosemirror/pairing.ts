/** Pairs the tokens of two versions of a page or text. Unlike a `StepMap`, a pairing can describe content that has moved. */
import type { StepMap } from "prosemirror-transform";

import { bisect } from "./blocks.js";

/** The `length` tokens at `a` in the first version are at `b` in the second. */
export interface Pair {
  readonly a: number;
  readonly b: number;
  readonly length: number;
}

/** Sorted by `a`, with adjacent pairs merged. */
export type Pairing = readonly Pair[];

/** Larger than any position. */
export const END = 2 ** 31;

export function pairing(pairs: readonly Pair[]): Pairing {
  const merged: Pair[] = [];
  for (const pair of pairs.filter(({ length }) => length > 0).sort((x, y) => x.a - y.a)) {
    const last = merged.at(-1);
    if (last && last.a + last.length === pair.a && last.b + last.length === pair.b)
      merged[merged.length - 1] = { ...last, length: last.length + pair.length };
    else merged.push(pair);
  }
  return merged;
}

export const invert = (pairs: Pairing): Pairing => pairing(pairs.map(({ a, b, length }) => ({ a: b, b: a, length })));

/** The part of a pairing that lies within `from..to` of the first version. */
export function within(pairs: Pairing, from: number, to: number): Pair[] {
  return pairs
    .slice(
      bisect(pairs, ({ a, length }) => a + length > from),
      bisect(pairs, ({ a }) => a >= to),
    )
    .map(({ a, b, length }) => {
      const start = Math.max(a, from);
      return { a: start, b: b + start - a, length: Math.min(a + length, to) - start };
    });
}

/** Where the `length` tokens at `from` are, if all remain and nothing has come between them. */
export function find(pairs: Pairing, from: number, length = 1): number | undefined {
  const [first] = within(pairs, from, from + length);
  return first?.length === length ? first.b : undefined;
}

export function compose(first: Pairing, second: Pairing): Pairing {
  return pairing(
    first.flatMap(({ a, b, length }) => within(second, b, b + length).map((part) => ({ ...part, a: a + part.a - b }))),
  );
}

/** The tokens that a map does not replace. */
export function keptBy(map: StepMap): Pairing {
  const pairs: Pair[] = [];
  let [a, b] = [0, 0];
  map.forEach((oldFrom, oldTo, _, newTo) => {
    pairs.push({ a, b, length: oldFrom - a });
    [a, b] = [oldTo, newTo];
  });
  return pairing([...pairs, { a, b, length: END }]);
}
