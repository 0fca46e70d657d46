/** Writes a suggestion into its page. The new characters are linked to invented originals, so readers display concurrent accepts once. */
import type { Node } from "prosemirror-model";

import { bisect, startOffset } from "../prosemirror/blocks.js";
import type { Block } from "../prosemirror/blocks.js";
import { DotMap, runsIn } from "../prosemirror/dots.js";
import type { Dot } from "../prosemirror/dots.js";
import { writeLink } from "../prosemirror/links.js";
import type { Page } from "../prosemirror/page.js";
import { write } from "../prosemirror/write.js";
import { randomId } from "../random-id.js";
import type { Hunk } from "../text-diff.js";
import { linksOfPage, terminatorOf, tokensFrom } from "./anchors.js";
import { originalOf } from "./proposal.js";
import type { Part } from "./proposal.js";
import { endsLine, widthOf } from "./tokens.js";
import type { SuggestionPart } from "./types.js";

export type LocatedPart = Part & SuggestionPart;

/** A character that an accept has written. */
export interface Written {
  readonly dot: Dot;
  readonly original: Dot;
  readonly at: number;
  readonly length: number;
  /** The line that it terminates, if it does. */
  readonly line?: Block;
}

/** Stores `edited`, which the sorted `parts` make of the page. The page must have no arrangement. */
export function writeAccepted(
  page: Page,
  edited: Node,
  parts: readonly LocatedPart[],
  origin: string,
  revision: string,
): Written[] {
  let growth = 0;
  const replacements = parts.flatMap((part) => {
    if (part.marks) return [];
    const fromB = part.from + growth;
    growth += part.slice.size - (part.to - part.from);
    return { ...part, fromA: part.from, toA: part.to, fromB, toB: part.to + growth };
  });
  const old = new DotMap(runsIn(page.text, 0, page.text.length), (run) => run);
  const hunks = replacements.map(({ fromA, toA, fromB, toB }) => ({ fromA, toA, fromB, toB }));
  write(page, edited, hunks, blockIds(replacements, origin, revision));
  // Text that the suggestion moves is linked to its real originals already.
  const isNew = (dot: Dot): boolean => old.find(dot).length === 0 && !linksOfPage(page)?.byCopy.find(dot).length;
  const ended = new Set<Block>();
  const written = page.arrangement ? [] : replacements.flatMap((part) => writtenFor(page, part, origin, isNew, ended));
  link(
    page,
    written.sort((a, b) => a.at - b.at),
  );
  page.refresh();
  return written;
}

/** All accepts give a new block the same ID, so that concurrent edits of the block meet. */
function blockIds(parts: readonly (Part & Hunk)[], origin: string, revision: string): (block?: Block) => string {
  const numbers = new Map<number, number>();
  for (const part of parts) {
    part.tokens.reduce((pos, token, i) => {
      if (token.node.isBlock) numbers.set(pos, part.numbers[i]!);
      return pos + widthOf(token);
    }, part.fromB);
  }
  let count = 0;
  return (block) => {
    if (!block) return randomId().slice(0, 9);
    const number = numbers.get(block.pos);
    return number === undefined
      ? `${revision.slice(0, 10)}_${count++}`
      : `${origin.slice(0, 10)}-${number.toString(36)}`;
  };
}

/** `ended` has the lines whose terminators belong to earlier parts. */
function writtenFor(
  page: Page,
  { tokens, numbers, fromB, toB }: Part & Hunk,
  origin: string,
  isNew: (dot: Dot) => boolean,
  ended: Set<Block>,
): Written[] {
  const written: Written[] = [];
  const found = tokensFrom(page, fromB);
  for (const [i, token] of tokens.entries()) {
    const { stored, pos = 0, end = 0 } = found.next().value ?? {};
    if (end - pos !== widthOf(token)) break;
    if (token.node.isInline && stored && isNew(stored.dot))
      written.push({ ...stored, original: originalOf(origin, numbers[i]!), length: token.text?.length ?? 1 });
  }
  // Which of the lines get a new terminator depends on the text around the part, but their order does not.
  const spare = numbers.filter((_, i) => endsLine(tokens[i]!)).reverse();
  const { lines } = page.blocks;
  const first = bisect(lines, ({ pos, node }) => pos + node.nodeSize > fromB);
  for (const line of lines.slice(
    first,
    bisect(lines, ({ pos }) => pos >= toB),
  )) {
    const stored = terminatorOf(page, line);
    if (!stored || spare.length === 0 || !isNew(stored.dot) || ended.has(line)) continue;
    ended.add(line);
    written.push({ ...stored, original: originalOf(origin, spare.pop()!), length: 1, line });
  }
  return written;
}

/** A link covers consecutive characters, and ends with its line. */
function link({ text }: Page, written: readonly Written[]): void {
  const groups: Written[][] = [];
  written.forEach((one, i) => {
    const last = written[i - 1];
    if (last && !last.line && last.at + last.length === one.at) groups.at(-1)!.push(one);
    else groups.push([one]);
  });
  for (const group of groups) {
    const [{ at: from }, { at, length, line }] = [group[0]!, group.at(-1)!];
    writeLink(
      text,
      [[from, at + length]],
      group.map(({ dot }) => ({ ...dot, count: 1 })),
      { originals: group.map(({ original }) => ({ ...original, count: 1 })), clock: 1, revivals: [] },
      line && (startOffset(line.extent!) === from ? line.id : ""),
    );
  }
}
