/** Repeats Driftwood's changes of blocks on the copies that y-prosemirror has made of them, and reports those that it cannot repeat. */
import { Fragment, type Node } from "prosemirror-model";

import { roleOf } from "../../prosemirror/tables.js";
import { followCopies, type GlyphSlot, mayHaveCopies } from "../copies.js";
import { idsOf } from "../ids.js";
import type { Run } from "../run.js";
import { type Anchor, insertAfter, type Slot } from "../sequence.js";
import type { YjsPath } from "../types.js";
import { isBaseline, markupSums } from "./elements.js";
import { carryBlock, type Moves } from "./moves.js";
import { type Branch, descendants, newBranch, type Outline, type PageGlyph } from "./outline.js";

type BlockSlot = Slot<Branch>;

const glyphsIn = (block: BlockSlot): GlyphSlot[] =>
  [block, ...descendants(block.value)].flatMap(({ value }) => value.glyphs.slots());

const plainMarkup = ({ type, attrs }: Node): object => ({ type: type.name, attrs: { ...attrs } });

export function followBlocks(run: Run, outline: Outline, moves: Moves, path: YjsPath): void {
  if (mayHaveCopies(run)) new BlockFollower(run, outline, path).follow(moves);
  else moves.finish();
}

class BlockFollower {
  readonly #blocks: BlockSlot[];
  readonly #new: BlockSlot[];
  /** Unlike that of the outline, this includes the new blocks. */
  readonly #owners = new Map<object | undefined, BlockSlot>();
  readonly #copies = new Map<BlockSlot | undefined, BlockSlot>();
  /** The blocks that a repeated split accounts for. */
  readonly #split = new Set<BlockSlot>();

  constructor(
    private readonly run: Run,
    private readonly outline: Outline,
    private readonly path: YjsPath,
  ) {
    this.#blocks = descendants(outline.root);
    this.#new = this.#blocks.filter(({ isNew }) => isNew);
    for (const slot of this.#blocks) this.#owners.set(slot.value.blocks, slot).set(slot.value.glyphs, slot);
  }

  follow(moves: Moves): void {
    const { run, outline, path } = this;
    const successors = new Map(
      this.#blocks.flatMap(({ value }) => {
        const copies = value.successor ? descendants(value.successor) : [];
        const originals = value.successor ? descendants(value).filter(({ id }) => id !== undefined) : [];
        return originals.map((original, i) => [original.value, copies[i]?.value.glyphs] as const);
      }),
    );
    const lines = [...this.#blocks, { id: undefined, value: outline.root }].map(({ id, value }) => ({
      glyphs: value.glyphs,
      path: value.path ?? path,
      successor: moves.targets.get(value)?.glyphs ?? successors.get(value),
      isRewritten: run.removed.has(id) && value.glyphs.slots().every((glyph) => glyph.id === undefined),
    }));
    const origins = followCopies(run, lines, (id) => outline.glyphs.has(id) || outline.blocks.has(id));
    moves.finish();
    if (this.#new.length + origins.size === 0) return;
    for (const block of this.#new) this.#pairLine(block, origins);
    for (const block of this.#blocks) {
      if (run.removed.has(block.id)) {
        if (!this.#split.has(block))
          this.#repeatMarkup(block, this.#copies.get(block) ?? this.#copyOfLeaf(block), block);
        if (this.#copies.has(block) && block.value.wasMoved) this.#report(block, "a move");
        this.#moveOwnChildren(block);
      } else if (
        block.id === undefined &&
        !this.#split.has(block) &&
        glyphsIn(block).some(({ id }) => run.removed.has(id))
      )
        this.#report(block, "a split or wrap");
    }
    const lost = new Set(
      idsOf(run.removed.ranges)
        .filter((id) => !outline.blocks.has(id))
        .flatMap((id) => run.ledger.baselineOf(id)),
    );
    for (const { value } of this.#new) {
      if (value.blocks.next && lost.has(markupSums(value.markup)[0]!))
        run.report(
          value.path ?? path,
          "CONFLICT",
          `this "${value.markup.type.name}" may be a copy of one that was removed in Driftwood; check it`,
        );
    }
  }

  #report(block: BlockSlot, what: string): void {
    const [{ markup, block: stored }, path] = [block.value, this.#copies.get(block)?.value.path ?? this.path];
    this.run.report(
      path,
      "CONFLICT",
      `Yjs replaced the "${markup.type.name}" at position ${stored?.pos}, and ${what} from Driftwood could not be repeated; check the new block`,
    );
  }

  /** Finds the blocks whose text a new block holds. If they are the parts of one that Driftwood has split, it splits the new one too. */
  #pairLine(copy: BlockSlot, origins: ReadonlyMap<GlyphSlot, GlyphSlot>): void {
    const starts = new Map<GlyphSlot, BlockSlot>();
    const parts: BlockSlot[] = [];
    for (const glyph of copy.value.glyphs.slots()) {
      const part = this.#owners.get(origins.get(glyph)?.chain);
      if (!part || part === parts.at(-1)) continue;
      if (parts.push(part) > 1) starts.set(glyph, part);
      if (this.#followsJoin(origins.get(glyph)!)) this.#report(part, "a join");
      this.#pair(part, copy);
    }
    const [element, other] = parts.filter(({ id }) => id !== undefined);
    const isSplit = starts.size > 0 && !other && parts.every((part, i) => i === 0 || parts[i - 1]!.next === part);
    if (
      !element ||
      !isSplit ||
      !this.#fits(
        copy,
        parts.map(() => copy),
      )
    )
      return;
    const glyphs = copy.value.glyphs.slots();
    let anchor: Anchor<PageGlyph> = copy.value.glyphs;
    anchor.next = undefined;
    for (const glyph of glyphs) {
      if (starts.has(glyph)) {
        copy = insertAfter(copy, undefined, newBranch(copy.value.markup, copy.value.path));
        this.#copies.set(starts.get(glyph), copy);
        anchor = copy.value.glyphs;
      }
      anchor = insertAfter(anchor, glyph.id, glyph.value, glyph.isNew);
    }
    this.run.hasAdapted = true;
    for (const part of parts) {
      this.#split.add(part);
      this.#repeatMarkup(part, this.#copies.get(part), element);
    }
  }

  /** Whether a character began a block when it was imported, and Driftwood has deleted the end of the previous one. */
  #followsJoin(glyph: GlyphSlot): boolean {
    const [{ ledger, erased, matched }, { replica, seq }] = [this.run, glyph.value.stored!];
    const previous = ledger.idAt({ replica, seq: seq - 1 });
    return glyph.chain.next !== glyph && previous !== undefined && !matched.has(previous) && erased.has(previous);
  }

  #pair(block: BlockSlot | undefined, copy: BlockSlot | undefined): void {
    if (!block || !copy?.isNew || this.#copies.has(block)) return;
    this.#copies.set(block, copy);
    this.#pair(this.#owners.get(block.chain), this.#owners.get(copy.chain));
  }

  /** Whether the schema allows `replacements` in the place of a block. */
  #fits(block: BlockSlot, replacements: readonly BlockSlot[]): boolean {
    const { markup } = this.#owners.get(block.chain)?.value ?? this.outline.root;
    const siblings = block.chain
      .slots()
      .filter(({ id }) => !this.run.removed.has(id))
      .flatMap((slot) => (slot === block ? replacements : slot));
    return markup.type.contentMatch.matchFragment(Fragment.from(siblings.map(({ value }) => value.markup))) !== null;
  }

  /** A changed block without text is recognised by its imported attributes, if no other has them. */
  #copyOfLeaf({ id, value: { markup } }: BlockSlot): BlockSlot | undefined {
    const { run } = this;
    if (!markup.isLeaf || isBaseline(run, id, markup)) return undefined;
    const [copy, other] = this.#new.filter(({ value }) => isBaseline(run, id, value.markup));
    return !copy ||
      other ||
      this.#blocks.some(
        (slot) => slot.id !== id && run.removed.has(slot.id) && isBaseline(run, slot.id, copy.value.markup),
      )
      ? undefined
      : copy;
  }

  /** `element` is the imported block, of which `block` may be a part. */
  #repeatMarkup(block: BlockSlot, copy: BlockSlot | undefined, element: BlockSlot): void {
    const [{ run }, { markup }] = [this, block.value];
    if (isBaseline(run, element.id, markup) || copy?.value.markup.sameMarkup(markup)) return;
    if (!copy || copy.value.markup.type.spec.content !== markup.type.spec.content || !this.#fits(copy, [block]))
      return this.#report(block, "a new type or attribute");
    const late = copy.value.markup;
    if (!isBaseline(run, element.id, late))
      run.decline(copy.value.path ?? this.path, undefined, plainMarkup(late), plainMarkup(markup));
    copy.value.markup = markup;
    run.hasAdapted = true;
  }

  /** Moves the blocks that Driftwood has added to a container into its copy. */
  #moveOwnChildren(parent: BlockSlot): void {
    const target = this.#copies.get(parent)?.value;
    if (!target) return;
    const canMove =
      !roleOf(target.markup.type) && target.markup.type.spec.content === parent.value.markup.type.spec.content;
    let [previous, anchor]: [Anchor<Branch>, Anchor<Branch> | undefined] = [parent.value.blocks, target.blocks];
    for (const child of parent.value.blocks.slots()) {
      const isOwn = [child, ...descendants(child.value), ...glyphsIn(child)].every(
        ({ id, isNew }) => id === undefined && !isNew,
      );
      if (isOwn && canMove && anchor?.chain === target.blocks) {
        anchor = carryBlock(this.run, child, anchor);
        previous.next = child.next;
        continue;
      }
      if (isOwn) this.#report(parent, "the insertion of a block");
      [previous, anchor] = [child, this.#copies.get(child)];
    }
  }
}
