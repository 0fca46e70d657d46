/**
 * Repeats Driftwood's edits on text that y-prosemirror has copied.
 *
 * y-prosemirror splits, joins, wraps, moves or retypes a block by deleting its text and inserting a copy. That copy lacks what was typed in
 * Driftwood, and has what was deleted there. This module finds a copy by its text. A deleted character matches any, because only its ID is left.
 */
import { checksum, type Run } from "../run.js";
import { type Anchor, insertAfter, type Slot } from "../sequence.js";
import { widthOf } from "../target.js";
import type { YjsPath } from "../types.js";
import type { Branch, Outline, PageGlyph } from "./outline.js";

type GlyphSlot = Slot<PageGlyph>;

/** A character that Yjs has deleted, with the concurrent insertions beside it. It has no slot if Driftwood has deleted it too. */
interface Original {
  readonly slot?: GlyphSlot;
  readonly before: GlyphSlot[];
  readonly after: GlyphSlot[];
}

/** A new character and its predecessor in the line. */
interface Addition {
  readonly slot: GlyphSlot;
  readonly previous: Anchor<PageGlyph>;
  readonly path: YjsPath;
}

/** The originals `from..to` correspond to the additions `shift` places further. */
interface Match {
  readonly from: number;
  readonly to: number;
  readonly shift: number;
}

/** The length of the samples by which a copy is looked up. */
const SAMPLE = 3;
const CANDIDATES_MAX = 64;
/** A match with fewer equal characters counts only if it covers a whole deletion. */
const PARTIAL_MIN = 12;

const spell = (slot: GlyphSlot | undefined): string | undefined => (typeof slot?.value.insert === "object" ? `<${slot.value.insert.type.name}>` : slot?.value.insert);

function sampleAt(items: readonly ({ readonly slot?: GlyphSlot } | undefined)[], index: number): string | undefined {
  const parts = Array.from({ length: SAMPLE }, (_, i) => spell(items[index + i]?.slot));
  return parts.includes(undefined) ? undefined : parts.join("");
}

export function followCopies(run: Run, outline: Outline, path: YjsPath): void {
  if (run.removed.ranges.length > 0) new CopyFinder(run, outline, path).follow();
}

class CopyFinder {
  /** `undefined` separates the runs of new text, and replaces what has been matched. */
  readonly #additions: (Addition | undefined)[] = [];
  readonly #deletions: Original[][] = [];
  readonly #samples = new Map<string | undefined, number[]>();
  readonly #importedMarks: ReadonlySet<number | undefined>;

  constructor(
    private readonly run: Run,
    private readonly outline: Outline,
    path: YjsPath,
  ) {
    this.#importedMarks = new Set([...run.ledger.checksums.values()].map(([, mark]) => mark));
    this.#collect(outline.root, path);
    this.#additions.forEach((_, index) => {
      const sample = sampleAt(this.#additions, index);
      if (sample !== undefined && !this.#samples.get(sample)?.push(index)) this.#samples.set(sample, [index]);
    });
  }

  follow(): void {
    for (const originals of this.#deletions) {
      for (let [index, start] = [0, 0]; index < originals.length; index += 1) {
        const candidates = this.#samples.get(sampleAt(originals, index)) ?? [];
        while (candidates.length > 0 && !this.#additions[candidates[0]!]) candidates.shift();
        const matches = candidates.slice(0, CANDIDATES_MAX).flatMap((at) => this.#extend(originals, start, index, at - index) ?? []);
        const [best] = matches.sort((a, b) => b.to - b.from - (a.to - a.from));
        if (!best) continue;
        this.#repeatEdits(originals, best);
        [index, start] = [best.to - 1, best.to];
      }
    }
  }

  #collect(branch: Branch, pagePath: YjsPath): void {
    for (const { value } of branch.blocks.slots()) this.#collect(value, pagePath);
    const slots = branch.glyphs.slots();
    let originals: Original[] | undefined;
    let insertions: GlyphSlot[] = [];
    slots.forEach((slot, index) => {
      if (slot.isNew) {
        this.#additions.push({ slot, previous: slots[index - 1] ?? branch.glyphs, path: branch.path ?? pagePath });
        if (!slot.next?.isNew) this.#additions.push(undefined);
      } else if (this.run.removed.has(slot.id)) {
        const original: Original = { slot, before: !originals && insertions.length === index ? insertions : [], after: [] };
        if (!originals) this.#deletions.push((originals = this.#deletedBeside(slot, -1)));
        for (const part of [original, ...this.#deletedBeside(slot, 1)]) originals.push(part);
        insertions = original.after;
      } else if (this.run.source.known.has(slot.id)) [originals, insertions] = [undefined, []];
      else insertions.push(slot);
    });
  }

  /** The neighbours of a character that both sides have deleted. An import writes consecutive characters under consecutive dots. */
  #deletedBeside({ value: { stored } }: GlyphSlot, step: 1 | -1): Original[] {
    const [run, outline] = [this.run, this.outline];
    const found: Original[] = [];
    for (let seq = stored!.seq + step; ; seq += step) {
      const id = run.ledger.idAt({ replica: stored!.replica, seq });
      if (id === undefined || !run.removed.has(id) || outline.glyphs.has(id) || outline.blocks.has(id)) return found;
      found.push({ before: [], after: [] });
    }
  }

  /** Grows a match in both directions from `index`, but not below `start`. */
  #extend(originals: readonly Original[], start: number, index: number, shift: number): Match | undefined {
    const additions = this.#additions;
    const reach = (step: 1 | -1, limit: number): number => {
      let last = index;
      for (let i = index + step; i !== limit && additions[i + shift]; i += step) {
        const [{ slot }, copy] = [originals[i]!, additions[i + shift]!.slot];
        if (slot ? spell(slot) !== spell(copy) : !this.#areOneInsertion(additions[i + shift - step]!.slot, copy, step)) break;
        if (slot || i + step === limit || !additions[i + shift + step]) last = i;
      }
      return last;
    };
    if (!additions[index + shift]) return undefined;
    const [from, to] = [reach(-1, start - 1), reach(1, originals.length) + 1];
    const isWhole = to - from === originals.length && !(additions[from + shift - 1] && additions[to + shift]);
    return isWhole || originals.slice(from, to).filter(({ slot }) => slot).length >= PARTIAL_MIN ? { from, to, shift } : undefined;
  }

  /** A copy has ascending clocks. Text that was typed into it later does not continue them. */
  #areOneInsertion(from: GlyphSlot, to: GlyphSlot, step: 1 | -1): boolean {
    const [low, high] = step > 0 ? [from.id!, to.id!] : [to.id!, from.id!];
    const [range] = low < high ? this.run.added.within([low, high]) : [];
    return range?.[0] === low && range[1] === high;
  }

  #repeatEdits(originals: readonly Original[], { from, to, shift }: Match): void {
    for (let index = from; index < to; index += 1) {
      const [{ slot, before, after }, { slot: copy, previous, path }] = [originals[index]!, this.#additions[index + shift]!];
      this.#additions[index + shift] = undefined;
      this.run.hasAdapted ||= !slot || before.length + after.length > 0;
      if (!slot) {
        copy.value.isDropped = true;
        this.run.wrote(copy.id!, widthOf(copy.value.insert));
        this.run.report(path, "CONFLICT", "Yjs wrote this block anew, with text that was deleted in Driftwood; that text stays deleted");
        continue;
      }
      const ownMarks = Object.entries(slot.value.marks).filter((mark) => !this.#importedMarks.has(checksum(mark)));
      if (ownMarks.length > 0) copy.value.marks = { ...copy.value.marks, ...Object.fromEntries(ownMarks) };
      carry(before, previous);
      carry(after, copy);
    }
  }
}

function carry(slots: readonly GlyphSlot[], anchor: Anchor<PageGlyph>): void {
  for (const { id, value } of slots) {
    value.isDropped = true;
    anchor = insertAfter(anchor, id, { insert: value.insert, marks: value.marks }, false);
  }
}
