/**
 * Makes typing and changed properties follow a block that someone else moved at the same time.
 *
 * A move copies the block, so concurrent typing is left behind at the old place. The replica that typed it copies it into the moved
 * block. No other replica does, because two copies would both stay.
 *
 * A register's clock tells whether the mover had seen it. Nothing tells that of a deletion or an inline mark, so these do not follow:
 * repeating a deletion could remove words that the mover has typed again.
 */
import type { DocText, TextPatch, Value } from "../types.js";
import { mapOffset } from "./align.js";
import type { Block } from "./blocks.js";
import { storedText } from "./copies.js";
import { Edits } from "./edits.js";
import { ROOT, START, VERBATIM, isStructural, moveOf, parseRegisterName } from "./format.js";
import type { Register } from "./format.js";
import type { Extent } from "./leaves.js";
import { lengthOf, newer, startOf } from "./lines.js";
import type { Page } from "./page.js";
import { isSame } from "./values.js";

/** A block as it was before a change to the text. */
export interface FormerBlock {
  readonly id: string;
  readonly token: string | undefined;
  readonly text: string;
  /** The ranges of the text that held its characters. */
  readonly ranges: readonly (readonly [at: number, length: number])[];
}

/** A register that this replica wrote, and the token that its node had before a change to the text. */
interface FormerRegister {
  readonly name: string;
  readonly register: Register;
  readonly token: string | undefined;
}

/** The content that a move of blocks has replaced. */
export interface LeftBehind {
  readonly former: readonly FormerBlock[];
  readonly registers: readonly FormerRegister[];
  readonly patches: readonly TextPatch[];
}

/** Characters that are at offset `at` of the text, and were at `index` of their block. */
interface Part {
  readonly at: number;
  readonly index: number;
  readonly length: number;
}

/** What identifies the move that put a block where it is. */
export const tokenOf = ({ source }: Block): string | undefined => source && moveOf(source.props)?.[1];

export function formerBlock(line: Block, extent: Extent): FormerBlock {
  return { id: line.id, token: tokenOf(line), text: storedText(extent), ranges: extent.segments.map((segment) => [startOf(segment), segment.length]) };
}

/** The page's own registers that are in effect, apart from those for a node's place, which a move decides. */
export function formerRegisters({ ownRegisters, registers, byId }: Page): FormerRegister[] {
  return [...ownRegisters].flatMap(([name, register]) => {
    const [id, prop] = parseRegisterName(name)!;
    const block = byId.get(id);
    return block && prop !== "parent" && prop !== "slot" && isSame(registers.get(id)?.get(prop), register) ? { name, register, token: tokenOf(block) } : [];
  });
}

/** Repeats a register on the lines of its node, if the node was moved without it and has no newer one. */
function followRegister(page: Page, edits: Edits, { name, register, token }: FormerRegister): void {
  const [id, prop] = parseRegisterName(name)!;
  const block = page.byId.get(id);
  if (!block || tokenOf(block) === token || !isSame(newer(page.registers.get(id)?.get(prop), register), register)) return;
  const visit = ({ children, extent }: Block): void => {
    children.forEach(visit);
    if (!extent?.end || isSame(extent.end.terminator![name], register)) return;
    const marks = { [name]: register as Value };
    for (const segment of extent.segments) if (segment.length > 0) edits.mark(startOf(segment), segment.length, marks);
    edits.mark(extent.end.at + extent.end.length - 1, 1, marks);
  };
  visit(block);
}

/** Moves what `replica` typed or set in the former blocks to where these are now. */
export function followMoves(page: Page, { former, registers, patches }: LeftBehind, replica: string): void {
  const { text } = page;
  const leftovers = page.blocks.lines.filter(({ source }) => source?.leaf?.isLeftover);
  const edits = new Edits(page.schema, text);
  for (const register of registers) followRegister(page, edits, register);
  const deletions: [Omit<Part, "index">, Block][] = [];
  for (const { id, token, text: old, ranges } of former) {
    const target = page.byId.get(id);
    if (!target?.extent || !target.node.inlineContent || tokenOf(target) === token) continue;
    const surviving = survivingParts(ranges, patches);
    const left = leftovers.flatMap((line) => line.extent!.segments.flatMap((segment) => within(surviving, startOf(segment), segment.length).map((part) => [part, line] as const)));
    left.sort(([a], [b]) => a.index - b.index);
    // The block as the mover saw it, apart from edits that the diff accounts for.
    const seen = left.reduceRight((rest, [{ index, length }]) => rest.slice(0, index) + rest.slice(index + length), old);
    let skipped = 0;
    for (const [part, line] of left) {
      const index = mapOffset(seen, storedText(target.extent), part.index - skipped);
      skipped += part.length;
      for (const { start, end, replica: author } of text.blame(part.at, part.at + part.length)) {
        if (author !== replica) continue;
        copy(edits, text, [start, end], offsetIn(target.extent, index), index === 0 ? id : undefined);
        deletions.push([{ at: start, length: end - start }, line]);
      }
    }
  }
  // The hidden rest of a losing copy goes too. Without the carried text, a reader might no longer recognise it as a copy.
  for (const line of new Set(deletions.map(([, line]) => line))) {
    for (const segment of line.source!.leaf!.repeated ?? []) deletions.push([{ at: startOf(segment), length: segment.length }, line]);
  }
  for (const [{ at, length }, line] of deletions.sort(([a], [b]) => a.at - b.at)) {
    // Another replica may be giving the leftover text a terminator. The mark hides the empty line that would remain.
    edits.delete(at, length, line.extent!.end ? undefined : { ids: [line.id], parent: line.source!.stored?.parent ?? ROOT, isCarried: true });
  }
  edits.apply();
}

function copy(edits: Edits, text: DocText, [from, to]: readonly [number, number], at: number, marker: string | undefined): void {
  for (const piece of text.toDelta(from, to)) {
    const marks = Object.entries(piece.attributes ?? {}).filter(([name]) => name === VERBATIM || !isStructural(name) || /^block:(attr|mark|content)/.test(name));
    if (lengthOf(piece) > 0) edits.insert(at, piece.insert, { ...Object.fromEntries(marks), ...(marker !== undefined && { [START]: marker }) });
  }
}

function offsetIn({ segments }: Extent, index: number): number {
  for (const segment of segments) {
    if (index <= segment.length) return startOf(segment) + index;
    index -= segment.length;
  }
  return startOf(segments.at(-1)!) + segments.at(-1)!.length;
}

/** Where the characters of some ranges are after `patches`. */
function survivingParts(ranges: FormerBlock["ranges"], patches: readonly TextPatch[]): Part[] {
  let total = 0;
  let parts = ranges.map(([at, length]): Part => ({ at, length, index: (total += length) - length }));
  for (const { at, deleted, inserted } of patches) {
    const later = within(parts, at + deleted, Infinity).map((part) => ({ ...part, at: part.at - deleted + inserted.length }));
    parts = [...within(parts, 0, at), ...later];
  }
  return parts;
}

function within(parts: readonly Part[], at: number, length: number): Part[] {
  return parts.flatMap((part) => {
    const [from, to] = [Math.max(part.at, at), Math.min(part.at + part.length, at + length)];
    return from < to ? { at: from, index: part.index + from - part.at, length: to - from } : [];
  });
}
