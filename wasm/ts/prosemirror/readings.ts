/**
 * Remembers which blocks and characters a page consisted of when the app read it, and finds them in the current page.
 *
 * Content alone cannot do that, because two blocks may hold the same words. Blocks are found by their stored IDs, and characters through
 * the changes to the text.
 */
import type { Node } from "prosemirror-model";
import { StepMap } from "prosemirror-transform";

import { diffText } from "../text-diff.js";
import type { TextNode } from "../text.js";
import type { DocText } from "../types.js";
import { spell } from "./align.js";
import { tokenOf } from "./blocks.js";
import type { Block } from "./blocks.js";
import { startOf } from "./lines.js";
import type { Page } from "./page.js";
import { END, compose, find, invert, keptBy, pairing, within } from "./pairing.js";
import type { Pair, Pairing } from "./pairing.js";

/** How many changes to a text are kept. An older reading is compared with the page block by block. */
const CHANGES_MAX = 10_000;

interface Reading {
  readonly doc: Node;
  readonly blocks: readonly ReadBlock[];
  /** The number of changes that the text had by then. */
  readonly time: number;
}

interface ReadBlock {
  readonly id: string;
  readonly token: string | undefined;
  readonly pos: number;
  readonly node: Node;
  /** Pairs the positions of its characters with their offsets in the text. Absent unless they correspond one to one. */
  readonly characters: readonly Pair[] | undefined;
}

interface History {
  readonly readings: WeakMap<Node, Reading>;
  latest?: Reading;
  readonly changes: [at: number, deleted: number, inserted: number][];
  /** The number of changes before the first of `changes`. */
  forgotten: number;
}

const histories = new WeakMap<DocText, History>();

function historyOf(text: DocText): History {
  const known = histories.get(text);
  if (known) return known;
  const history: History = { readings: new WeakMap(), changes: [], forgotten: 0 };
  const { changes } = history;
  (text as TextNode).watchPatches((patches) => {
    if (!patches) history.forgotten += changes.splice(0).length + 1;
    else
      for (const { at, deleted, inserted } of patches)
        if (deleted > 0 || inserted.length > 0) changes.push([at, deleted, inserted.length]);
    if (changes.length > CHANGES_MAX) history.forgotten += changes.splice(0, changes.length - CHANGES_MAX / 2).length;
  });
  histories.set(text, history);
  return history;
}

/** A block that only the schema requires has no ID until it is stored, and then gets this one. */
const idOf = ({ id, parent, index }: Block): string => id || (parent ? `${idOf(parent)}.${index}` : id);

function blocksOf({ blocks: { root, all }, arrangement }: Page): ReadBlock[] {
  const stored = arrangement?.pairs;
  return [root, ...all].map((block) => {
    const { pos, node, extent } = block;
    let end = pos + 1;
    const shown = extent?.segments.map((segment) => ({
      a: (end += segment.length) - segment.length,
      b: startOf(segment),
      length: segment.length,
    }));
    const characters = shown && stored ? compose(shown, stored) : shown;
    return {
      id: idOf(block),
      token: tokenOf(block),
      pos,
      node,
      characters: end === pos + 1 + node.content.size ? characters : undefined,
    };
  });
}

/** Returns the page's document, from which the app may begin a transform. An `equal` node is remembered with it. */
export function remember(page: Page, equal = page.doc): Node {
  const history = historyOf(page.text);
  history.latest = { doc: page.doc, blocks: blocksOf(page), time: history.forgotten + history.changes.length };
  history.readings.set(page.doc, history.latest).set(equal, history.latest);
  return page.doc;
}

/** Pairs the tokens of `doc`, an earlier state of the page, with those of the page. A token that is in doubt stays unpaired. */
export function pairWithPage(doc: Node, page: Page): Pairing {
  const { readings, latest, changes, forgotten } = historyOf(page.text);
  const reading = readings.get(doc) ?? (latest?.doc.eq(doc) ? latest : undefined);
  if (!reading) return pairUniqueBlocks(doc, page.doc);
  const blocks = blocksOf(page);
  const offsets = (all: readonly ReadBlock[]): Pairing => pairing(all.flatMap(({ characters }) => characters ?? []));
  const isTraced = reading.time >= forgotten;
  const traced = isTraced
    ? compose(
        compose(offsets(reading.blocks), keptByAll(changes.slice(reading.time - forgotten))),
        invert(offsets(blocks)),
      )
    : [];
  const byId = new Map(blocks.map((block) => [block.id, block]));
  const pairs = [...traced];
  for (const { id, token, pos, node, characters } of reading.blocks) {
    const now = byId.get(id);
    if (!now || now.node.isLeaf !== node.isLeaf) continue;
    pairs.push({ a: pos, b: now.pos, length: 1 });
    if (!node.isLeaf) pairs.push({ a: pos + node.nodeSize - 1, b: now.pos + now.node.nodeSize - 1, length: 1 });
    // A move copies the characters, so they cannot be traced.
    const isUntraceable = !isTraced || token !== now.token || !characters || !now.characters;
    if (!isUntraceable || !node.inlineContent || !now.node.inlineContent) continue;
    const words = pairing(
      pairWords(node, now.node).map(({ a, b, length }) => ({ a: pos + 1 + a, b: now.pos + 1 + b, length })),
    );
    // Text that has followed the move is traced. The comparison counts only if it agrees.
    const known = within(traced, pos + 1, pos + node.nodeSize);
    if (!known.every(({ a, b, length }) => find(words, a, length) === b)) continue;
    let from = pos;
    for (const { a, length } of [...known, { a: END, length: 0 }]) {
      for (const pair of within(words, from, a)) pairs.push(pair);
      from = a + length;
    }
  }
  return pairing(pairs);
}

function keptByAll(changes: History["changes"]): Pairing {
  if (changes.length <= 1) return keptBy(new StepMap(changes[0] ?? []));
  const half = changes.length >> 1;
  return compose(keptByAll(changes.slice(0, half)), keptByAll(changes.slice(half)));
}

/** Pairs the content of two textblocks wherever a diff from the start and a diff from the end agree. Repeated words make them differ. */
function pairWords(before: Node, after: Node): Pair[] {
  const [x, y] = [before, after].map((node) => spell(node, 0, END, () => "\ufffc")) as [string, string];
  const diff = (a: string, b: string): Pair[] =>
    within(
      keptBy(new StepMap(diffText(a, b).flatMap(({ fromA, toA, fromB, toB }) => [fromA, toA - fromA, toB - fromB]))),
      0,
      a.length,
    );
  if (x === y) return diff(x, y);
  const reversed = (text: string): string => Array.from(text).reverse().join("");
  const backward = pairing(
    diff(reversed(x), reversed(y)).map(({ a, b, length }) => ({
      a: x.length - a - length,
      b: y.length - b - length,
      length,
    })),
  );
  return diff(x, y).flatMap(({ a, b, length }) =>
    within(backward, a, a + length).filter((part) => part.b - part.a === b - a),
  );
}

/** For a document of unknown origin: pairs the top-level blocks that are unchanged and occur once in each document. */
function pairUniqueBlocks(before: Node, after: Node): Pairing {
  const [old, now] = [before, after].map((doc) => {
    const unique = new Map<string, { pos: number; length: number } | undefined>();
    doc.forEach((node, pos) => {
      const key = JSON.stringify(node);
      unique.set(key, unique.has(key) ? undefined : { pos, length: node.nodeSize });
    });
    return unique;
  });
  const blocks = [...old!].flatMap(([key, block]) =>
    block && now!.get(key) ? { a: block.pos, b: now!.get(key)!.pos, length: block.length } : [],
  );
  return pairing([
    { a: -1, b: -1, length: 1 },
    ...blocks,
    { a: before.content.size, b: after.content.size, length: 1 },
  ]);
}
