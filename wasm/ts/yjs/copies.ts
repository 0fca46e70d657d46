/**
 * Repeats Driftwood's edits on text that Yjs has copied.
 *
 * y-prosemirror splits, joins, wraps, moves or retypes a block by deleting its text and inserting a copy, and so does an undo in Yjs.
 * That copy lacks what was typed in Driftwood, and has what was deleted there. This module finds a copy by its text.
 * A deleted character matches any, because only its ID is left.
 */
import { isSame } from "../prosemirror/values.js";
import type { Id } from "./ids.js";
import type { Glyph } from "./inline.js";
import { checksum, isRestyled, type Run } from "./run.js";
import { type Anchor, type Chain, insertAfter, type Slot } from "./sequence.js";
import { widthOf } from "./target.js";
import type { YjsPath } from "./types.js";

type AnyGlyph = Glyph<object>;
export type GlyphSlot = Slot<AnyGlyph>;

/** A plain text, or the text of a block. */
export interface Line {
  readonly glyphs: Chain<AnyGlyph>;
  readonly path: YjsPath;
  /** Whether Yjs has deleted the block, after an undo or a move in Driftwood gave all of its text new dots. */
  readonly isRewritten?: boolean;
  /** The new text that has taken this one's place in a table. A copy there is recognised at any length. */
  readonly successor?: Chain<AnyGlyph> | undefined;
}

/** A character that Yjs has deleted, with the concurrent insertions beside it. It has no slot if Driftwood has deleted it too. */
interface Original {
  readonly id: Id | undefined;
  readonly slot?: GlyphSlot;
  readonly before: GlyphSlot[];
  readonly after: GlyphSlot[];
}

/** A new character and its predecessor in the line. */
interface Addition {
  readonly slot: GlyphSlot;
  readonly previous: Anchor<AnyGlyph>;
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
export const PARTIAL_MIN = 12;

const spell = (slot: GlyphSlot | undefined): string | undefined =>
  typeof slot?.value.insert === "object" ? "\ufffc" : slot?.value.insert;

function sampleAt(items: readonly ({ readonly slot?: GlyphSlot } | undefined)[], index: number): string | undefined {
  const parts = Array.from({ length: SAMPLE }, (_, i) => spell(items[index + i]?.slot));
  return parts.includes(undefined) ? undefined : parts.join("");
}

/** Lets the edits of a Yjs client that still has an original find its copy. */
export function locateOriginals<S>({ ledger, source }: Run, located: Map<Id, S>): void {
  for (const id of ledger.copies.keys()) {
    const slot = located.get(id!);
    if (slot)
      for (const original of ledger.originalsOf(id))
        if (!source.deleted.has(original) && !located.has(original)) located.set(original, slot);
  }
}

export const mayHaveCopies = ({ added, removed, ledger, isExact }: Run): boolean =>
  !isExact && added.ranges.length > 0 && removed.ranges.length + ledger.copies.size > 0;

/** Returns the original of each character that has replaced one. `isPresent` says whether the document has an item. */
export function followCopies(
  run: Run,
  lines: readonly Line[],
  isPresent: (id: Id) => boolean,
): Map<GlyphSlot, GlyphSlot> {
  return new CopyFinder(run, lines, isPresent).follow();
}

class CopyFinder {
  /** `undefined` separates the runs of new text, and replaces what has been matched. */
  readonly #additions: (Addition | undefined)[] = [];
  readonly #deletions: Original[][] = [];
  readonly #samples = new Map<string | undefined, number[]>();
  readonly #successors = new Map<object | undefined, object | undefined>();
  /** For each text that begins with an addition, the index of that addition. */
  readonly #starts = new Map<object | undefined, number>();
  readonly #origins = new Map<GlyphSlot, GlyphSlot>();

  constructor(
    private readonly run: Run,
    private readonly lines: readonly Line[],
    private readonly isPresent: (id: Id) => boolean,
  ) {
    for (const { glyphs, successor } of lines) if (successor) this.#successors.set(glyphs, successor);
    for (const line of lines) this.#collectAdditions(line);
    for (const line of lines) this.#collectDeletions(line, (id) => run.removed.has(id));
    for (const { glyphs, isRewritten } of lines)
      if (isRewritten)
        this.#deletions.push(
          glyphs
            .slots()
            .filter(({ value }) => !value.isDropped)
            .map((slot) => ({ id: undefined, slot, before: [], after: [] })),
        );
    if (run.ledger.copies.size > 0) for (const line of lines) this.#collectDeletions(line, (id) => this.#isTwin(id));
    this.#additions.forEach((_, index) => {
      const sample = sampleAt(this.#additions, index);
      if (sample !== undefined && !this.#samples.get(sample)?.push(index)) this.#samples.set(sample, [index]);
    });
  }

  follow(): Map<GlyphSlot, GlyphSlot> {
    for (const originals of this.#deletions.filter((deletion) => !this.#followSuccessor(deletion))) {
      for (let [index, start] = [0, 0]; index < originals.length; index += 1) {
        const candidates = this.#samples.get(sampleAt(originals, index)) ?? [];
        while (candidates.length > 0 && !this.#additions[candidates[0]!]) candidates.shift();
        const matches = candidates
          .slice(0, CANDIDATES_MAX)
          .flatMap((at) => this.#extend(originals, start, index, at - index) ?? []);
        const [best] = matches.sort((a, b) => b.to - b.from - (a.to - a.from));
        if (!best) continue;
        this.#repeatEdits(originals, best);
        [index, start] = [best.to - 1, best.to];
      }
    }
    const { run } = this;
    const losesMarks = ({ id, value }: GlyphSlot): boolean =>
      run.removed.has(id) && !run.matched.has(id) && isRestyled(run.ledger, id, value.marks);
    if (!this.#additions.some(Boolean)) return this.#origins;
    for (const { glyphs, path } of this.lines) {
      if (glyphs.slots().some(losesMarks))
        run.report(
          path,
          "CONFLICT",
          "Yjs replaced text whose marks were changed in Driftwood; check the marks of the new text",
        );
    }
    return this.#origins;
  }

  /** Returns whether the successor of a text begins with a copy of the whole deletion. */
  #followSuccessor(originals: readonly Original[]): boolean {
    const index = originals.findIndex(({ slot }) => slot);
    const slot = originals[index]?.slot;
    const shift = this.#starts.get(this.#successors.get(slot?.chain));
    const match =
      shift !== undefined &&
      spell(slot) === spell(this.#additions[index + shift]?.slot) &&
      this.#extend(originals, 0, index, shift);
    if (!match || match.to - match.from < originals.length) return false;
    this.#repeatEdits(originals, match);
    return true;
  }

  /** Whether a character is an earlier import's copy of one that this state may have copied too. */
  #isTwin(id: Id | undefined): boolean {
    const {
      ledger,
      source: { deleted },
    } = this.run;
    return (
      ledger.copies.has(id) && !deleted.has(id) && ledger.originalsOf(id).some((original) => deleted.has(original))
    );
  }

  #collectAdditions({ glyphs, path }: Line): void {
    glyphs.slots().forEach((slot, index, slots) => {
      if (!slot.isNew) return;
      if (index === 0) this.#starts.set(glyphs, this.#additions.length);
      this.#additions.push({ slot, previous: slots[index - 1] ?? glyphs, path });
      if (!slot.next?.isNew) this.#additions.push(undefined);
    });
  }

  #collectDeletions({ glyphs }: Line, isOriginal: (id: Id | undefined) => boolean): void {
    let originals: Original[] | undefined;
    let insertions: GlyphSlot[] = [];
    glyphs.slots().forEach((slot, index) => {
      if (slot.isNew || slot.value.isDropped) return;
      if (isOriginal(slot.id)) {
        const original: Original = {
          id: slot.id,
          slot,
          before: !originals && insertions.length === index ? insertions : [],
          after: [],
        };
        if (!originals) this.#deletions.push((originals = this.#deletedBeside(slot, -1, isOriginal).reverse()));
        for (const part of [original, ...this.#deletedBeside(slot, 1, isOriginal)]) originals.push(part);
        insertions = original.after;
      } else if (this.run.source.known.has(slot.id)) [originals, insertions] = [undefined, []];
      else insertions.push(slot);
    });
  }

  /** The neighbours of a character that both sides have deleted. They have consecutive dots, unless an import left them out of a copy. */
  #deletedBeside({ id: own, value: { stored } }: GlyphSlot, step: 1 | -1, isOriginal: (id: Id) => boolean): Original[] {
    const { ledger } = this.run;
    const [place, found] = [ledger.copies.get(own), [] as Original[]];
    for (let distance = step; ; distance += step) {
      const id = place
        ? place.copy.ids[place.index + distance]
        : ledger.idAt({ replica: stored!.replica, seq: stored!.seq + distance });
      if (id === undefined || !isOriginal(id) || this.isPresent(id)) return found;
      found.push({ id, before: [], after: [] });
    }
  }

  /** Grows a match in both directions from `index`, but not below `start`. */
  #extend(originals: readonly Original[], start: number, index: number, shift: number): Match | undefined {
    const additions = this.#additions;
    const reach = (step: 1 | -1, limit: number): number => {
      let last = index;
      for (let i = index + step; i !== limit && additions[i + shift]; i += step) {
        const [{ slot }, copy] = [originals[i]!, additions[i + shift]!.slot];
        if (slot ? spell(slot) !== spell(copy) : !this.#areOneInsertion(additions[i + shift - step]!.slot, copy, step))
          break;
        if (slot || i + step === limit || !additions[i + shift + step]) last = i;
      }
      return last;
    };
    if (!additions[index + shift]) return undefined;
    const [from, to] = [reach(-1, start - 1), reach(1, originals.length) + 1];
    const { id } = originals[index]!;
    const isWhole =
      !(this.#isTwin(id) && this.run.source.known.has(id)) &&
      to - from === originals.length &&
      !(additions[from + shift - 1] && additions[to + shift]);
    return isWhole || originals.slice(from, to).filter(({ slot }) => slot).length >= PARTIAL_MIN
      ? { from, to, shift }
      : undefined;
  }

  /** A copy has ascending clocks. Text that was typed into it later does not continue them. */
  #areOneInsertion(from: GlyphSlot, to: GlyphSlot, step: 1 | -1): boolean {
    const [low, high] = step > 0 ? [from.id!, to.id!] : [to.id!, from.id!];
    const [range] = low < high ? this.run.added.within([low, high]) : [];
    return range?.[0] === low && range[1] === high;
  }

  #repeatEdits(all: readonly Original[], { from, to, shift }: Match): void {
    const [{ run }, originals, additions] = [
      this,
      all.slice(from, to),
      this.#additions.slice(from + shift, to + shift) as Addition[],
    ];
    const [{ id: first }, { path }] = [originals[0]!, additions[0]!];
    const isTwin = this.#isTwin(first);
    this.#additions.fill(undefined, from + shift, to + shift);
    if (first !== undefined)
      run.copies.push({
        originals: originals.map(({ id }) => (isTwin ? run.ledger.originalsOf(id)[0]! : id!)),
        ids: additions.map(({ slot }) => slot.id!),
      });
    if (isTwin && !run.source.known.has(first))
      run.report(
        path,
        "DUPLICATE",
        "two Yjs clients each wrote this text anew, so it appears twice, as in Yjs; delete one copy",
      );
    originals.forEach(({ id, slot, before, after }, index) => {
      const { slot: copy, previous } = additions[index]!;
      for (const item of [id, copy.id, ...run.ledger.originalsOf(id)]) run.matched.add(item);
      run.hasAdapted ||= !slot || before.length + after.length > 0;
      if (!slot) {
        copy.value.isDropped = true;
        return run.wrote(copy.id!, widthOf(copy.value.insert));
      }
      this.#repeatMarks(slot, copy.value, path);
      if (isTwin) return;
      if (JSON.stringify(slot.value.insert) !== JSON.stringify(copy.value.insert))
        run.report(
          path,
          "CONFLICT",
          "Yjs wrote this text anew, with an embed that differs from Driftwood's; check the embed",
        );
      slot.value.isDropped = true;
      this.#origins.set(copy, slot);
      for (const moved of [...carry(run, before, previous), ...carry(run, after, copy)]) this.#origins.set(moved, slot);
    });
    if (originals.every(({ slot }) => slot)) return;
    const dropped = additions[0]!.slot.chain.slots().filter(({ isNew, value }) => isNew && value.isDropped);
    run.report(
      path,
      "CONFLICT",
      "Yjs wrote this text anew, with a part that was deleted in Driftwood; that part stays deleted",
      dropped.map(spell).join(""),
    );
  }

  #repeatMarks({ id, value: { marks } }: GlyphSlot, copy: AnyGlyph, path: YjsPath): void {
    const { run } = this;
    if (id === undefined && Object.keys(copy.marks).some((name) => !(name in marks)))
      run.report(path, "CONFLICT", "Yjs wrote this text anew, with marks that it lacks in Driftwood; check them");
    if (!isRestyled(run.ledger, id, marks)) return;
    const isImported = (mark: unknown): boolean => run.ledger.baselineOf(id).includes(checksum(mark));
    const kept = new Map(
      Object.entries(copy.marks).filter((mark) => !isImported(mark) || isSame(marks[mark[0]], mark[1])),
    );
    for (const [name, value] of Object.entries(marks).filter((mark) => !isImported(mark))) {
      if (kept.has(name) && !isSame(kept.get(name), value))
        run.decline([...path, name], undefined, kept.get(name), value);
      kept.set(name, value);
    }
    copy.marks = Object.fromEntries(kept);
    run.hasAdapted = true;
  }
}

/** Moves stored characters behind `anchor`, and returns their new slots. */
export function carry({ source }: Run, slots: readonly GlyphSlot[], anchor: Anchor<AnyGlyph>): GlyphSlot[] {
  return slots.map(({ id, value }) => {
    value.isDropped = true;
    return (anchor = insertAfter(
      anchor,
      id ?? source.clients.carried(value.stored!),
      { insert: value.insert, marks: value.marks },
      false,
    ));
  });
}
