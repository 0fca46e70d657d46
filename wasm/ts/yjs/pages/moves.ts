/** Lets Driftwood's typing follow text that Yjs has moved to another cell or block, and reports the edits that cannot follow. */
import { carry, type GlyphSlot, PARTIAL_MIN } from "../copies.js";
import { isRestyled, type Run } from "../run.js";
import { type Anchor, insertAfter, type Slot } from "../sequence.js";
import type { YjsPath } from "../types.js";
import { type CellMove, groupBy, movedCells } from "./cell-moves.js";
import { isBaseline } from "./elements.js";
import type { Grid } from "./grid.js";
import { type Branch, descendants, newBranch, type Outline } from "./outline.js";
import { type Letter, lettersAfter, lettersBefore, linesIn, spelled } from "./versions.js";

const isSameText = (before: readonly Letter[], after: readonly Letter[]): boolean =>
  before.length === after.length && before.every(({ text }, i) => text === undefined || text === after[i]!.text);

/** Copies a block that Driftwood has added behind `anchor`. The caller removes the original. */
export function carryBlock(run: Run, { value }: Slot<Branch>, anchor: Anchor<Branch>): Slot<Branch> {
  const branch = newBranch(value.markup);
  run.hasAdapted = true;
  carry(run, value.glyphs.slots(), branch.glyphs);
  value.blocks.slots().reduce<Anchor<Branch>>((last, child) => carryBlock(run, child, last), branch.blocks);
  return insertAfter(anchor, undefined, branch);
}

/** The constructor takes the typing out of its lines, and `finish` inserts it. The search for copies runs in between, on uninterrupted text. */
export class Moves {
  /** For each moved line, the line that now has its text. */
  readonly targets = new Map<Branch, Branch>();
  readonly #pending: (() => void)[] = [];
  readonly #handled = new Set<Branch>();

  constructor(
    private readonly run: Run,
    private readonly outline: Outline,
    grids: ReadonlyMap<Branch, Grid>,
    path: YjsPath,
  ) {
    for (const [table, grid] of grids)
      for (const move of movedCells(run, grid)) this.#moveCell(move, table.path ?? path);
    if (outline.root.block && run.added.size > 0 && run.removed.size > 0) this.#moveLines(path);
  }

  finish(): void {
    for (const step of this.#pending) step();
  }

  #report(path: YjsPath): void {
    this.run.report(
      path,
      "CONFLICT",
      "Yjs moved or merged content that was also changed in Driftwood; check that each change is in the right cell or block",
    );
  }

  #isOwn({ id }: Slot<unknown>): boolean {
    return !this.run.source.known.has(id);
  }

  /** Whether Driftwood has deleted, moved or formatted text of a line, and that was not repeated on a copy. */
  #hasOtherEdits(line: Branch): boolean {
    const { run, outline } = this;
    return lettersBefore(run, outline, line).some(({ id }) => {
      const glyph = outline.glyphs.get(id);
      return (
        !run.matched.has(id) &&
        (glyph?.chain !== line.glyphs || isRestyled(run.ledger, id, glyph.value.storedMarks ?? glyph.value.marks))
      );
    });
  }

  #losesMarkup({ id, value: { block } }: Slot<Branch>, to: Branch | undefined): boolean {
    return block !== undefined && !isBaseline(this.run, id, block.node) && !to?.markup.sameMarkup(block.node);
  }

  #moveCell({ from, to, isGuess }: CellMove, path: YjsPath): void {
    const { run, outline } = this;
    const blocks = [from, ...descendants(from.value)].filter(({ value }) => value.block);
    const ownGlyphs = (slot: Slot<Branch>): boolean[] =>
      linesIn(slot.value).flatMap(({ glyphs }) => glyphs.slots().map((glyph) => this.#isOwn(glyph)));
    // Text that a move or an undo in Driftwood has given new dots cannot be told from typing.
    const isRewritten = ({ id, value }: Slot<Branch>): boolean =>
      (value.wasMoved === true || run.erased.has(id ?? -1)) &&
      value.glyphs.slots().some((glyph) => glyph.id === undefined);
    if (!to || blocks.some(isRewritten)) return this.#report(path);
    if (this.#losesMarkup(from, to) || (isGuess && ownGlyphs(from).includes(true))) this.#report(path);
    if (to === from.value) return;
    const added = from.value.blocks
      .slots()
      .slice(1)
      .filter(
        (slot) =>
          [slot, ...descendants(slot.value)].every((part) => this.#isOwn(part)) && !ownGlyphs(slot).includes(false),
      );
    const carried = new Set(added.flatMap((slot) => [slot, ...descendants(slot.value)]));
    const lines = to.path ? linesIn(to).filter(({ units }) => units) : linesIn(to).slice(0, 1);
    const free = new Set(lines);
    let last: Branch | undefined;
    for (const slot of blocks) {
      if (added.includes(slot)) this.#moveBlock(slot, to, last);
      else if (carried.has(slot) || this.#handled.has(slot.value)) continue;
      else if (slot.value.markup.inlineContent) {
        const before = lettersBefore(run, outline, slot.value);
        const same = [...free].find((line) => isSameText(before, lettersAfter(line)));
        // A merge drops an empty paragraph, so the typing in it needs a new one.
        if (!same && before.length === 0 && run.removed.has(slot.id) && slot.value.glyphs.next) {
          this.#moveBlock(slot, to, last);
          continue;
        }
        last = same ?? [...free][0] ?? lines.at(-1);
        if (last) free.delete(last);
        this.#moveLine(slot, last, path);
      } else if (slot !== from && this.#losesMarkup(slot, undefined)) this.#report(path);
    }
  }

  #moveBlock(slot: Slot<Branch>, cell: Branch, after: Branch | undefined): void {
    // Blocks with the same predecessor are inserted last to first.
    this.#pending.unshift(() => {
      const siblings = cell.blocks.slots();
      carryBlock(
        this.run,
        slot,
        siblings.find(({ value }) => linesIn(value).some((line) => line === after)) ?? siblings.at(-1) ?? cell.blocks,
      );
      (slot.chain.slots().find(({ next }) => next === slot) ?? slot.chain).next = slot.next;
    });
  }

  /** Finds the lines that Yjs has rewritten with one another's text. */
  #moveLines(path: YjsPath): void {
    const changed = descendants(this.outline.root)
      .filter(
        ({ value }) =>
          value.markup.inlineContent &&
          (value.units?.some(({ id, content }) => content === undefined || this.run.added.has(id)) ?? true),
      )
      .map((slot) => ({
        slot,
        before: spelled(lettersBefore(this.run, this.outline, slot.value)),
        after: spelled(lettersAfter(slot.value)),
      }))
      .filter(({ before, after }) => before !== after);
    const [sources, targets] = [groupBy(changed, ({ before }) => before), groupBy(changed, ({ after }) => after)];
    const texts = new Set(
      [...sources.keys()].filter((text) => text && sources.get(text)!.length === 1 && targets.get(text)?.length === 1),
    );
    // A move only permutes texts. In a renumbered list, lines also take their neighbours' texts, but the first or last text has no partner.
    const pending = [...changed];
    for (const { before, after } of pending) {
      if (before === "" || after === "" || (texts.has(before) && texts.has(after))) continue;
      for (const text of [before, after])
        if (texts.delete(text)) pending.push(...sources.get(text)!, ...targets.get(text)!);
    }
    for (const { slot, before, after } of changed) {
      const target = targets.get(before)?.[0]!.slot.value;
      if (after && texts.has(before) && !this.#handled.has(slot.value))
        this.#moveLine(slot, target, target?.path ?? path);
    }
  }

  #moveLine(from: Slot<Branch>, to: Branch | undefined, path: YjsPath): void {
    const [{ run }, line] = [this, from.value];
    this.#handled.add(line);
    if (!to) return this.#report(path);
    const [before, after] = [lettersBefore(run, this.outline, line), lettersAfter(to)];
    const [isSame, counts] = [
      isSameText(before, after),
      new Map<unknown, number>(before.map(({ id }, i) => [id, i + 1])),
    ];
    // The typing, by the number of letters before it in the target.
    const typing = new Map<number, GlyphSlot[]>();
    let count = isSame ? 0 : after.length;
    for (const glyph of line.glyphs.slots()) {
      if (isSame) count = counts.get(glyph.id) ?? count;
      // The search for copies places typing better in a long text that Yjs has copied and changed.
      if (!this.#isOwn(glyph) || (!line.units && !isSame && before.length >= PARTIAL_MIN)) continue;
      glyph.value.isDropped = true;
      if (!typing.get(count)?.push(glyph)) typing.set(count, [glyph]);
    }
    this.targets.set(line, to);
    this.#pending.push(() => {
      const glyphs = new Map(to.glyphs.slots().map((glyph) => [glyph.id, glyph]));
      for (const [length, typed] of typing)
        carry(
          run,
          typed,
          after
            .slice(0, length)
            .reduce<Anchor<GlyphSlot["value"]>>((last, { id }) => glyphs.get(id) ?? last, to.glyphs),
        );
      run.hasAdapted ||= typing.size > 0;
      if ((typing.size > 0 && !isSame) || this.#hasOtherEdits(line) || this.#losesMarkup(from, to)) this.#report(path);
    });
  }
}
