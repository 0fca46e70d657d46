/**
 * Names the tokens of a page, so that a suggestion can find its range again, and can tell whether the range has changed.
 *
 * A name holds IDs and no content. It survives a move, because a character is named by its first original.
 */
import type { Slice } from "prosemirror-model";

import { bisect, endOffset, startOffset } from "../prosemirror/blocks.js";
import type { Block } from "../prosemirror/blocks.js";
import { encodeBlock, isLine } from "../prosemirror/codec.js";
import { formatDot, formatRuns, lineageOf, parseRuns, plus, runsIn } from "../prosemirror/dots.js";
import type { Dot, DotRun } from "../prosemirror/dots.js";
import type { Links } from "../prosemirror/links.js";
import type { Page } from "../prosemirror/page.js";
import { within } from "../prosemirror/pairing.js";
import { storedLength, storedRuns } from "../prosemirror/runs.js";
import { digest, keyOf } from "../prosemirror/values.js";

/** Precedes the digest of a block's markup and its ID. Characters have no prefix. */
const START = "<";
/** Precedes the dot of a line's terminator. */
const TERMINATOR = "/";
/** The end of a block that has no terminator. */
const END = ">";
/** The start or the end of any block. */
export const ANY_EDGE = "?";

/** The names of a range, and on each side those up to the nearest name that has an ID. */
export interface Anchor {
  readonly left: readonly string[];
  readonly covers: readonly string[];
  readonly right: readonly string[];
}

export interface PageToken {
  readonly name: string;
  readonly pos: number;
  readonly end: number;
  /** For a character or a terminator: its own dot, and its offset in the text. */
  readonly stored?: { readonly dot: Dot; readonly at: number };
}

export const hasId = (name: string): boolean => name !== END && name !== ANY_EDGE;
const isCharacter = (name: string): boolean => hasId(name) && name[0] !== START && name[0] !== TERMINATOR;
export const linksOfPage = (page: Page): Links | undefined => page["links"];

function dotOf(name: string): Dot {
  const [replica, seq] = name.slice(Number(name[0] === TERMINATOR)).split(":");
  return { replica: replica!, seq: Number(seq) };
}

/** Joins the names of consecutive characters into lists of runs. */
export function packNames(names: readonly string[]): string[] {
  const packed: (string | DotRun[])[] = [];
  for (const name of names) {
    if (isCharacter(name) && !Array.isArray(packed.at(-1))) packed.push([]);
    if (isCharacter(name)) (packed.at(-1) as DotRun[]).push({ ...dotOf(name), count: 1 });
    else packed.push(name);
  }
  return packed.map((item) => (typeof item === "string" ? item : formatRuns(item)));
}

/** The inverse of {@link packNames}. It is lazy, because a forged run can have any length. */
export function* unpackNames(packed: readonly string[]): Generator<string, undefined> {
  for (const item of packed) {
    if (!isCharacter(item)) yield item;
    else for (const run of parseRuns(item)) for (let i = 0; i < run.count; i += 1) yield formatDot(plus(run, i));
  }
}

/** The number of names in a packed list, or `NaN` if the list is malformed. */
export function countNames(packed: readonly string[]): number {
  const count = (item: string): number => {
    if (isCharacter(item)) return parseRuns(item).reduce((sum, run) => sum + run.count, 0) || NaN;
    return /^([>?]|<\w+ .*|\/[0-9a-f]{16}:[1-9]\d{0,14})$/s.test(item) ? 1 : NaN;
  };
  return packed.reduce((sum, item) => sum + count(item), 0);
}

/** A block that only the schema requires is named by its place. Most of them get this ID when they are stored. */
const idOf = ({ id, parent, index }: Block): string => id || (parent ? `${idOf(parent)}.${index}` : id);

function blockOf(page: Page, id: string): Block | undefined {
  return (
    page.byId.get(id) ?? (id.includes(".") ? page.blocks.all.find((one) => !one.id && idOf(one) === id) : undefined)
  );
}

/** The characters at the offsets `from..to` of the displayed text. A page with an arrangement stores them elsewhere. */
function* storedIn({ text, arrangement }: Page, from: number, to: number): Generator<[dot: Dot, shift: number]> {
  const pairs = arrangement ? within(arrangement.pairs, from, to) : [{ a: from, b: from, length: to - from }];
  for (const { a, b, length } of pairs)
    for (const run of runsIn(text, b, b + length)) for (let i = 0; i < run.count; i += 1) yield [plus(run, i), b - a];
}

const nameOf = (page: Page, dot: Dot): string => formatDot(linksOfPage(page)?.originalOf(dot) ?? dot);

/** The terminator of a line, if it has one. */
export function terminatorOf(page: Page, { extent }: Block): PageToken["stored"] {
  if (!extent?.end) return undefined;
  const end = endOffset(extent);
  const [[dot, shift] = []] = storedIn(page, end - 1, end);
  return dot && { dot, at: end - 1 + shift! };
}

/** The tokens of a page from a position on. */
export function* tokensFrom(page: Page, from: number, block = page.blocks.root): Generator<PageToken, undefined> {
  if (block.node.inlineContent) return yield* inlineTokens(page, from, block);
  const { children } = block;
  for (let i = bisect(children, ({ pos, node }) => pos + node.nodeSize > from); i < children.length; i += 1) {
    const child = children[i]!;
    const { pos, node } = child;
    if (pos >= from)
      yield { name: `${START}${digest(keyOf(encodeBlock(node))).toString(36)} ${idOf(child)}`, pos, end: pos + 1 };
    if (node.isLeaf) continue;
    yield* tokensFrom(page, from, child);
    const [stored, end] = [isLine(node) && terminatorOf(page, child), pos + node.nodeSize];
    yield stored
      ? { name: TERMINATOR + nameOf(page, stored.dot), pos: end - 1, end, stored }
      : { name: END, pos: end - 1, end };
  }
}

function* inlineTokens(page: Page, from: number, line: Block): Generator<PageToken, undefined> {
  for (const run of storedRuns(line)) {
    if (run.pos + (run.text.length || run.node.nodeSize) <= from) continue;
    let index = run.text === "" ? 0 : Math.max(0, from - run.pos);
    for (const [dot, shift] of storedIn(page, run.at + index, run.at + storedLength(run))) {
      const width = run.text === "" ? run.node.nodeSize : run.text.codePointAt(index)! > 0xffff ? 2 : 1;
      const pos = run.pos + index;
      yield { name: nameOf(page, dot), pos, end: pos + width, stored: { dot, at: run.at + index + shift } };
      index += width;
    }
  }
}

/** Names the range `from..to`, whose ends must lie between tokens. The lists of the result are packed. */
export function anchorOf(page: Page, from: number, to: number): Anchor {
  const [left, covers, right]: [string[], string[], string[]] = [[], [], []];
  for (let pos = from; pos > 0 && !left.some(hasId);) {
    const { nodeBefore: node } = page.doc.resolve(pos);
    pos -= node?.isText ? 1 + Number(/[\udc00-\udfff]$/.test(node.text!)) : node?.isInline ? node.nodeSize : 1;
    left.unshift(tokensFrom(page, pos).next().value?.name ?? END);
  }
  for (const { name, pos } of tokensFrom(page, from)) {
    (pos < to ? covers : right).push(name);
    if (right.some(hasId)) break;
  }
  return { left: packNames(left), covers: packNames(covers), right: packNames(right) };
}

/** Finds anchors in one state of a page, and records which parts of the text its answers depend on. */
export class Locator {
  /** Ranges of offsets, as a flat list of starts and ends. An edit elsewhere changes no answer. */
  readonly watched: number[] = [];
  /** Whether a name was unknown. It may still arrive, at any offset. */
  hasUnknown = false;

  constructor(private readonly page: Page) {}

  /** Returns `undefined` if the range has changed. `slice` is its replacement. */
  find({ left, covers, right }: Anchor, slice: Slice): [from: number, to: number] | undefined {
    // Without an ID of its own, a range follows its left neighbour. At the start of a block, it follows that block's content.
    const prefersRight = !left.some(hasId) || left[0]![0] === START || slice.openEnd > slice.openStart;
    const side = covers.some(hasId) ? undefined : prefersRight && right[0] && right[0] !== END ? right : left;
    const names = side === left ? [...left, ...covers] : [...covers, ...(side ?? [])];
    const index = names.findIndex(hasId);
    const first = index < 0 ? undefined : this.positionOf(unpackNames([names[index]!]).next().value!);
    if (first === undefined || first < index) return undefined;

    const [skipped, count] = [side === left ? countNames(left) : 0, countNames(covers)];
    const tokens = tokensFrom(this.page, first - index);
    let [end, done] = [first - index, 0];
    let [from, to] = [end, end];
    for (const name of unpackNames(names)) {
      const token = tokens.next().value;
      if (!token || token.pos !== end || !matches(name, token.name)) {
        this.watch(first - index, end);
        return undefined;
      }
      [end, done] = [token.end, done + 1];
      if (done === skipped) from = end;
      if (done === skipped + count) to = end;
    }
    this.watch(first - index, end);
    return [from, to];
  }

  private watch(from: number, to: number): void {
    const { page } = this;
    const lines = page.blocks.lines;
    const first = bisect(lines, ({ pos, node }) => pos + node.nodeSize >= from);
    const touched = lines.slice(first, bisect(lines, ({ pos }) => pos >= to) + Number(page.lineAt(to)?.pos === to));
    const offsets = touched.flatMap(({ extent }) =>
      extent?.segments.length === 1 ? [startOffset(extent), endOffset(extent)] : NaN,
    );
    const isInOrder = offsets.length > 0 && offsets.every((offset, i) => offset >= (offsets[i - 1] ?? 0));
    if (isInOrder && !page.arrangement) this.watched.push(offsets[0]!, offsets.at(-1)!);
    else this.watched.push(0, Infinity);
  }

  private positionOf(name: string): number | undefined {
    const { page } = this;
    if (name[0] === START) {
      const block = blockOf(page, name.slice(name.indexOf(" ") + 1));
      this.hasUnknown ||= !block;
      return block?.pos;
    }
    const dot = dotOf(name);
    const copies = linksOfPage(page)?.byOriginal.find(dot) ?? [];
    const found = [dot, ...copies.map(([part, index]) => plus(part, index))].map((one) => lineageOf(page.text, one));
    const alive = found.find((lineage) => lineage?.isAlive);
    this.hasUnknown ||= !found.some(Boolean);
    return alive && page.positionAt(alive.offset, "right");
  }
}

function matches(name: string, found: string): boolean {
  if (name === ANY_EDGE) return !isCharacter(found);
  // A block that only the schema required gets a terminator when it is stored.
  return name === found || (name === END && found[0] === TERMINATOR);
}
