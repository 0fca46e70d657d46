/** Finds which positions of two ProseMirror documents correspond, from the steps between them or by comparing their content. */
import type { Node, ResolvedPos } from "prosemirror-model";
import { Selection } from "prosemirror-state";
import { StepMap } from "prosemirror-transform";

import { diffText } from "../text-diff.js";
import type { Hunk } from "../text-diff.js";
import { bisect } from "./blocks.js";
import { asValue, keyOf } from "./values.js";

/** The range outside of which two documents are equal. It covers whole children of one node. */
export function changedRange(a: Node, b: Node, from = 0, same = (x: Node, y: Node): boolean => x.eq(y)): Hunk {
  const [inA, inB] = [a.children, b.children];
  let [start, endA, endB, toA, toB] = [0, inA.length, inB.length, from + a.content.size, from + b.content.size];
  while (start < endA && start < endB && same(inA[start]!, inB[start]!)) from += inA[start++]!.nodeSize;
  while (endA > start && endB > start && same(inA[endA - 1]!, inB[endB - 1]!)) {
    toA -= inA[--endA]!.nodeSize;
    toB -= inB[--endB]!.nodeSize;
  }
  const [x, y] = [inA[start]!, inB[start]!];
  if (endA === start + 1 && endB === start + 1 && x.isBlock && !x.isLeaf && x.sameMarkup(y))
    return changedRange(x, y, from + 1, same);
  return { fromA: from, toA, fromB: from, toB };
}

const diffWords = (a: string, b: string): Hunk[] => wholeWords(a, b, diffText(a, b), true);
const diffCharacters = (a: string, b: string): Hunk[] => keystroke(a, b) ?? diffText(a, b, true);

/** Narrows replaced ranges to what differs. Nodes are paired by type and attributes first, and the rest by type alone. */
export function narrow(a: Node, b: Node, hunks: readonly Hunk[], diff = diffWords): Hunk[] {
  // Nodes are spelled with private-use characters. A collision only makes the pairing worse, because its users check each pair.
  const symbols = new Map<string, string>();
  const symbol = (key: string): string => {
    if (!symbols.has(key)) symbols.set(key, String.fromCharCode(0xe000 + (symbols.size % 0x1900)));
    return symbols.get(key)!;
  };
  const by =
    (key: (node: Node) => string) =>
    (hunk: Hunk): Hunk[] => {
      const { fromA, toA, fromB, toB } = hunk;
      if (fromA === toA || fromB === toB) return [hunk];
      const open = (node: Node): string => symbol(key(node));
      const [x, y] = [spell(a, fromA, toA, open), spell(b, fromB, toB, open)];
      return diff(x, y).map((part) => ({
        fromA: fromA + part.fromA,
        toA: fromA + part.toA,
        fromB: fromB + part.fromB,
        toB: fromB + part.toB,
      }));
    };
  return hunks.flatMap(by(({ type, attrs }) => type.name + attrsKey(attrs))).flatMap(by(({ type }) => type.name));
}

/** The fast path for typing: the difference between two strings, if it is one inserted or deleted code unit. */
function keystroke(a: string, b: string): Hunk[] | undefined {
  if (Math.abs(a.length - b.length) !== 1) return undefined;
  // Bisecting leaves the comparison of a long code block to the JavaScript engine.
  let [from, to] = [0, Math.min(a.length, b.length)];
  while (from < to) {
    const middle = (from + to + 1) >> 1;
    if (a.slice(from, middle) === b.slice(from, middle)) from = middle;
    else to = middle - 1;
  }
  const [toA, toB] = a.length > b.length ? [from + 1, from] : [from, from + 1];
  return a.slice(toA) === b.slice(toB) ? [{ fromA: from, toA, fromB: from, toB }] : undefined;
}

const WORD = /[\p{Lu}\p{Ll}\p{N}]/u;
const LETTERS = /^[\p{Lu}\p{Ll}\p{N}]+$/u;

/**
 * Widens each change that replaces letters with letters to whole words. Two concurrent replacements then do not mix their letters.
 * With `isStrict`, so is a change that only adds letters to a word or removes some.
 */
export function wholeWords(a: string, b: string, hunks: readonly Hunk[], isStrict = false): Hunk[] {
  let end = 0;
  return hunks.map((hunk, i) => {
    const [removed, added] = [a.slice(hunk.fromA, hunk.toA), b.slice(hunk.fromB, hunk.toB)];
    const isInWord = (WORD.test(removed) && WORD.test(added)) || (isStrict && LETTERS.test(removed + added));
    const whole = isInWord ? widen(a, b, hunk, end, hunks[i + 1]?.fromA) : hunk;
    end = whole.toA;
    return whole;
  });
}

/** Moves both ends of a hunk out of words, but not beyond `start..end` of `a`. */
function widen(a: string, b: string, { fromA, toA, fromB, toB }: Hunk, start: number, end = a.length): Hunk {
  const isWord = (inA: number, inB: number): boolean => WORD.test(a.charAt(inA) + b.charAt(inB));
  for (; fromA > start && isWord(fromA, fromB) && isWord(fromA - 1, fromB - 1); fromB -= 1) fromA -= 1;
  for (; toA < end && isWord(toA - 1, toB - 1) && isWord(toA, toB); toB += 1) toA += 1;
  return { fromA, toA, fromB, toB };
}

/** A shorter word is too likely to begin or end an unrelated one. */
const LONG_WORDS = /[\p{Lu}\p{Ll}\p{N}]{3,}/gu;
/** The search for extended words is quadratic, so a longer change is taken as it is. */
const SEARCHED_MAX = 1_000;

/** The ranges of `b` that `a` lacks. If `b` only adds letters at one end of a word, the range holds just these letters. */
export function addedRanges(a: string, b: string): [from: number, to: number][] {
  let end = 0;
  return wholeWords(a, b, diffText(a, b)).flatMap((hunk, i, hunks): [number, number][] => {
    const whole = widen(a, b, hunk, end, hunks[i + 1]?.fromA);
    end = whole.toA;
    const ranges: [number, number][] = [];
    let from = whole.fromB;
    for (const word of (whole.toB - from <= SEARCHED_MAX && a.slice(whole.fromA, end).match(LONG_WORDS)) || []) {
      const added = b.slice(from, whole.toB);
      const isInside = (at: number): boolean =>
        WORD.test(added.charAt(at - 1)) && WORD.test(added.charAt(at + word.length));
      let found = added.indexOf(word);
      while (found >= 0 && isInside(found)) found = added.indexOf(word, found + 1);
      if (found < 0) continue;
      ranges.push([from, from + found]);
      from += found + word.length;
    }
    return ranges.length > 0 ? [...ranges, [from, whole.toB]] : [[hunk.fromB, hunk.toB]];
  });
}

function attrsKey(attrs: Node["attrs"]): string {
  try {
    return keyOf(asValue(attrs));
  } catch {
    // An attribute that cannot be stored, which sanitize.ts reports.
    return "";
  }
}

/** A range of a document as a string with one code unit for each position. */
export function spell(parent: Node, from: number, to: number, open: (node: Node) => string): string {
  let text = "";
  parent.nodesBetween(Math.max(from, 0), Math.min(to, parent.content.size), (node, pos) => {
    if (node.isText) text += node.text!.slice(Math.max(0, from - pos), to - pos);
    else if (pos >= from) text += open(node);
    if (!node.isLeaf)
      text +=
        spell(node, from - pos - 1, to - pos - 1, open) +
        (pos + node.nodeSize > to ? "" : node.isTextblock ? "\n" : "\0");
    return false;
  });
  return text;
}

/** The old position of the token that follows a new position, unless that token was inserted. */
export function oldPosition(hunks: readonly Hunk[], position: number): number | undefined {
  const hunk = hunks[bisect(hunks, ({ fromB }) => fromB > position) - 1];
  if (!hunk) return position;
  return position < hunk.toB ? undefined : position - hunk.toB + hunk.toA;
}

/** Maps the positions of one document to another by comparing their content. */
export function mapBetween(a: Node, b: Node, range = changedRange(a, b)): StepMap {
  return (
    mapPlaceholder(a, b) ??
    new StepMap(
      narrow(a, b, [range], diffCharacters).flatMap(({ fromA, toA, fromB, toB }) => [fromA, toA - fromA, toB - fromB]),
    )
  );
}

/** The only paragraph of a new editor stands for the start of the page, not for whichever block resembles it most. */
function mapPlaceholder(a: Node, b: Node): StepMap | undefined {
  if (a.childCount !== 1) return undefined;
  const [inA, inB] = [a, b].map((doc) => Selection.findFrom(doc.resolve(0), 1, true)?.$from);
  const isAlone = ({ doc, depth, parent }: ResolvedPos): boolean =>
    doc.content.size === parent.content.size + 2 * depth;
  if (!inA || !inB || !isAlone(inA) || isAlone(inB)) return undefined;
  const { content } = inA.parent;
  if ((content.findDiffStart(inB.parent.content) ?? Infinity) < content.size) return undefined;
  return new StepMap([0, inA.pos, inB.pos, inA.end(), inA.depth, b.content.size - inB.pos - content.size]);
}
