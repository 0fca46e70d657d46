/**
 * The stored form of one revision of a suggestion. docs/internals/suggestions.md specifies it. Everything decoded here is untrusted.
 *
 * Each token of the replacement has a number, which it keeps in later revisions. All accepts derive the token's original from that number.
 */
import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex } from "@noble/hashes/utils.js";
import { Mark, Slice } from "prosemirror-model";
import type { Schema } from "prosemirror-model";

import { DriftwoodError } from "../error.js";
import { formatRuns, parseRuns } from "../prosemirror/dots.js";
import type { Dot, DotRun } from "../prosemirror/dots.js";
import { asValue, checkSize, isObject, isSame, isStrings, keyOf } from "../prosemirror/values.js";
import type { Value } from "../types.js";
import { countNames } from "./anchors.js";
import type { Anchor } from "./anchors.js";
import { hasSameContent, sliceOf, tokensOf } from "./tokens.js";
import type { Token } from "./tokens.js";
import type { SuggestionPart } from "./types.js";

const FORMAT = 1;
const PARTS_MAX = 1_000;
/** Leaves room for the decision that repeats a proposal. */
const BYTES_MAX = 500 * 1024;
/** Invented originals have sequence numbers from here on. No replica gets that far, so they never name a real character. */
export const FIRST_INVENTED = 2 ** 48;
const NUMBERS_MAX = 2 ** 32;

/** A random ID, and a `+` for each decision that has left a remainder. */
export const isSuggestionId = (id: string): boolean => /^[\w-]{1,64}\+{0,64}$/.test(id);

export interface Part extends Anchor, Pick<SuggestionPart, "slice" | "marks"> {
  readonly tokens: readonly Token[];
  /** The number of each token. */
  readonly numbers: readonly number[];
}

/** What all revisions of a suggestion share, and their two counters. */
export interface Header {
  /** The path of the page's text. */
  readonly path: readonly string[];
  readonly author: string;
  readonly replica: string;
  readonly time: number;
  readonly note: string;
  /** Counts the revisions. */
  readonly serial: number;
  /** Exceeds every number that a revision has used. */
  readonly next: number;
}

export interface Proposal extends Header {
  readonly value: Value;
  readonly revision: string;
  readonly parts: readonly Part[];
}

const encoder = new TextEncoder();
const hash = (text: string): string => bytesToHex(sha256(encoder.encode(text)).subarray(0, 8));

/** The replica ID of a suggestion's invented originals. A remainder shares it. */
export const originOf = (id: string): string => hash(id.replace(/\++$/, ""));

export const originalOf = (origin: string, number: number): Dot => ({ replica: origin, seq: FIRST_INVENTED + number });

/** The originals of all tokens, or of those that pass a test. */
export function originalsOf(origin: string, { parts }: Proposal, test?: (token: Token) => boolean): DotRun[] {
  const numbers = parts.flatMap((part) => part.numbers.filter((_, i) => test?.(part.tokens[i]!) ?? true));
  return parseRuns(formatRuns(numbers.map((number) => ({ ...originalOf(origin, number), count: 1 }))));
}

/** Numbers the tokens of a revision. Those at its start and its end that `previous` has too keep their numbers. */
export function numberParts(
  parts: readonly Omit<Part, "tokens" | "numbers">[],
  previous: Proposal | undefined,
  next: number,
): [parts: Part[], next: number] {
  const [old, numbers] = [
    previous?.parts.flatMap(({ tokens }) => tokens) ?? [],
    previous?.parts.flatMap((part) => part.numbers) ?? [],
  ];
  const lists = parts.map(({ slice }) => tokensOf(slice));
  const all = lists.flat();
  const shorter = Math.min(old.length, all.length);
  let [head, tail, index] = [0, 0, -1];
  while (head < shorter && hasSameContent(old[head]!, all[head]!)) head += 1;
  while (head + tail < shorter && hasSameContent(old.at(-1 - tail)!, all.at(-1 - tail)!)) tail += 1;
  const take = (): number =>
    (index += 1) < head ? numbers[index]! : index >= all.length - tail ? numbers.at(index - all.length)! : next++;
  return [parts.map((part, i) => ({ ...part, tokens: lists[i]!, numbers: lists[i]!.map(take) })), next];
}

/** Throws if the proposal is too large, or has an attribute that a document cannot hold. */
export function encodeProposal(
  { path, author, replica, time, note, serial, next }: Header,
  parts: readonly Part[],
): Value {
  const tooLarge = (): DriftwoodError =>
    new DriftwoodError("LIMIT_VALUE", "the suggestion exceeds 1,000 parts or 500 KiB; propose it in several pieces");
  if (parts.length > PARTS_MAX) throw tooLarge();
  const encode = ({ left, covers, right, slice, marks, numbers }: Part): object => ({
    left,
    covers,
    right,
    ...(marks && { add: marks.add.map((mark) => mark.toJSON()), remove: marks.remove.map((mark) => mark.toJSON()) }),
    ...(numbers.length > 0 && { slice: slice.toJSON(), numbers: packNumbers(numbers) }),
  });
  try {
    const value = asValue({
      format: FORMAT,
      path,
      author,
      replica,
      time,
      note,
      serial,
      next,
      parts: parts.map(encode),
    });
    checkSize(value, BYTES_MAX);
    return value;
  } catch (error) {
    throw (error as DriftwoodError).code === "LIMIT_VALUE" ? tooLarge() : error;
  }
}

/** A flat list of first numbers and counts. */
function packNumbers(numbers: readonly number[]): number[] {
  const packed: number[] = [];
  numbers.forEach((number, i) => {
    if (numbers[i - 1] === number - 1) packed[packed.length - 1]! += 1;
    else packed.push(number, 1);
  });
  return packed;
}

const decoded = new WeakMap<Schema, WeakMap<object, Proposal | undefined>>();

/** Returns `undefined` for a malformed value, and for content that the schema rejects. */
export function decodeProposal(schema: Schema, value: Value | undefined): Proposal | undefined {
  if (!isObject(value)) return undefined;
  const known = decoded.get(schema) ?? new WeakMap<object, Proposal | undefined>();
  decoded.set(schema, known);
  if (!known.has(value)) {
    try {
      known.set(value, decode(schema, value));
    } catch {
      known.set(value, undefined);
    }
  }
  return known.get(value);
}

/** Spares the decoding of `stored`, which the engine has returned for a proposal that was just written. */
export function reuseDecoded(schema: Schema, proposal: Proposal, stored: Value | undefined): void {
  if (isObject(stored) && isSame(stored, proposal.value))
    decoded.get(schema)?.set(stored, { ...proposal, value: stored });
}

function demand(condition: unknown): asserts condition {
  if (!condition) throw new RangeError("malformed proposal");
}

const isCount = (value: unknown): value is number =>
  Number.isInteger(value) && (value as number) >= 0 && (value as number) < NUMBERS_MAX;

/** Whether a value is a time that `Date` can hold. */
export const isTime = (value: unknown): value is number => typeof value === "number" && Math.abs(value) <= 8.64e15;

/** The engine may return the keys of a value in another order than they were written. */
const withSortedKeys = (value: unknown): unknown =>
  Array.isArray(value)
    ? value.map(withSortedKeys)
    : isObject(value)
      ? {
          entries: Object.keys(value)
            .sort()
            .map((key) => [key, withSortedKeys(value[key])]),
        }
      : value;

function decode(schema: Schema, value: { readonly [key: string]: Value }): Proposal {
  const { format, path, author, replica, time, note, serial, next, parts: stored } = value;
  demand(format === FORMAT && isStrings(path) && isTime(time) && isCount(serial) && isCount(next));
  demand(typeof author === "string" && typeof replica === "string" && typeof note === "string");
  demand(Array.isArray(stored) && stored.length > 0 && stored.length <= PARTS_MAX);
  checkSize(asValue(value), BYTES_MAX);
  const parts = (stored as Value[]).map((part) => decodePart(schema, part));
  // Readers would hide a token that repeats the original of another.
  const numbers = parts.flatMap((part) => part.numbers);
  demand(new Set(numbers).size === numbers.length && numbers.every((number) => number < next));
  const revision = hash(keyOf(withSortedKeys(stored)));
  return { value, revision, path, author, replica, time, note, serial, next, parts };
}

function decodePart(schema: Schema, part: Value): Part {
  demand(isObject(part));
  const { left, covers, right, add, remove, slice: json, numbers: packed = [] } = part;
  demand(isStrings(left) && isStrings(covers) && isStrings(right) && countNames([...left, ...covers, ...right]) > 0);
  if (add !== undefined) {
    demand(Array.isArray(add) && Array.isArray(remove) && covers.length > 0);
    const marksOf = (list: readonly Value[]): Mark[] => list.map((mark) => Mark.fromJSON(schema, mark));
    const marks = { add: marksOf(add), remove: marksOf(remove) };
    return { left, covers, right, slice: Slice.empty, marks, tokens: [], numbers: [] };
  }
  const tokens = tokensOf(Slice.fromJSON(schema, json));
  const slice = sliceOf(tokens);
  checkClosedNodes(slice);
  demand(Array.isArray(packed) && packed.every(isCount) && tokens.length + covers.length > 0);
  const numbers: number[] = [];
  for (let i = 0; i < packed.length; i += 2) {
    const [first, count] = [packed[i] as number, packed[i + 1] as number];
    demand(numbers.length + count <= tokens.length);
    for (let n = 0; n < count; n += 1) numbers.push(first + n);
  }
  demand(numbers.length === tokens.length);
  return { left, covers, right, slice, tokens, numbers };
}

/** The content of an open node is checked when a step joins it with the page. */
function checkClosedNodes({ content, openStart, openEnd }: Slice): void {
  content.forEach((node, _, index) => {
    const [start, end] = [index === 0 ? openStart : 0, index === content.childCount - 1 ? openEnd : 0];
    if (start <= 0 && end <= 0) node.check();
    else checkClosedNodes(new Slice(node.content, start - 1, end - 1));
  });
}
