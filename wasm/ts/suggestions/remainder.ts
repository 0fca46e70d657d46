/**
 * Finds what an author added to a suggestion while an earlier revision was being accepted.
 *
 * It needs no page, because the accepted characters have invented originals that every replica can derive.
 */
import { formatDot } from "../prosemirror/dots.js";
import { isSame } from "../prosemirror/values.js";
import { ANY_EDGE, countNames, hasId, packNames, unpackNames } from "./anchors.js";
import { originalOf } from "./proposal.js";
import type { Part, Proposal } from "./proposal.js";
import { sliceOf } from "./tokens.js";
import type { Token } from "./tokens.js";

/** Longer ranges are not compared. Their parts stay as they are, and are outdated. */
const NAMES_MAX = 100_000;

/** A token of the page. An accepted one has its number and its content. */
interface Item {
  readonly name: string;
  readonly number?: number;
  readonly token?: Token;
}

const itemsOf = (packed: readonly string[]): Item[] => Array.from(unpackNames(packed), (name) => ({ name }));
const countOf = ({ parts }: Proposal): number =>
  countNames(parts.flatMap(({ left, covers, right }) => [...left, ...covers, ...right]));

/** The parts that turn a page with the `accepted` revision into one with the `current` revision. */
export function remainderOf(origin: string, accepted: Proposal, current: Proposal): Part[] {
  const isCheap =
    (countOf(accepted) + countOf(current)) * Math.min(accepted.parts.length, current.parts.length) <= NAMES_MAX;
  if (!isCheap) return [...current.parts];
  return current.parts.flatMap((part) => {
    if (part.marks) return accepted.parts.some((other) => isSameFormatting(other, part)) ? [] : part;
    const [left, right] = [itemsOf(part.left), itemsOf(part.right)];
    let items = [...left, ...itemsOf(part.covers), ...right];
    for (const other of accepted.parts) {
      const index = other.marks ? -1 : indexOf(other, items);
      const end = index + countNames(other.covers);
      if (index < left.length || end > items.length - right.length) continue;
      const inserted = other.tokens.map((token, i) => {
        const number = other.numbers[i]!;
        return { name: token.node.isBlock ? ANY_EDGE : formatDot(originalOf(origin, number)), number, token };
      });
      items = [...items.slice(0, index), ...inserted, ...items.slice(end)];
    }
    return trimmed(part, items, left.length, items.length - right.length);
  });
}

const isSameFormatting = (a: Part, b: Part): boolean =>
  a.marks !== undefined && isSame(a.covers, b.covers) && JSON.stringify(a.marks) === JSON.stringify(b.marks);

/** Where the range of a part starts among some items, or -1. */
function indexOf({ left, covers, right }: Part, items: readonly Item[]): number {
  const find = (packed: readonly string[]): number => {
    const names = [...unpackNames(packed)];
    const first = names.findIndex(hasId);
    const start = first < 0 ? -1 : items.findIndex(({ name }) => name === names[first]) - first;
    return start >= 0 && names.every((name, i) => items[start + i]?.name === name) ? start : NaN;
  };
  const starts = covers.some(hasId)
    ? [find(covers)]
    : [find([...left, ...covers]) + countNames(left), find([...covers, ...right])];
  return starts.find((start) => start >= 0) ?? -1;
}

/** The part that replaces `from..to` of the items, without the accepted tokens at its two ends. */
function trimmed(part: Part, items: readonly Item[], from: number, to: number): Part[] {
  let [first, last] = [0, part.tokens.length];
  const isAccepted = ({ number, token }: Item, index: number): boolean => {
    const { node, kind } = part.tokens[index]!;
    return number === part.numbers[index] && (kind === "close" || token!.node.sameMarkup(node));
  };
  for (; from < to && first < last && isAccepted(items[from]!, first); first += 1) from += 1;
  for (; from < to && first < last && isAccepted(items[to - 1]!, last - 1); last -= 1) to -= 1;
  if (from === to && first === last) return [];
  const names = items.map(({ name }) => name);
  let [start, end] = [from, to];
  while (start > 0 && !hasId(names[(start -= 1)]!));
  while (end < names.length && !hasId(names[end++]!));
  const tokens = part.tokens.slice(first, last);
  return [
    {
      left: packNames(names.slice(start, from)),
      covers: packNames(names.slice(from, to)),
      right: packNames(names.slice(to, end)),
      slice: sliceOf(tokens),
      tokens,
      numbers: part.numbers.slice(first, last),
    },
  ];
}
