/** Importing a page, step 4: writes the merged page as an editor would, reads it back, and records where each Yjs item is. */
import { Fragment, type Node } from "prosemirror-model";

import type { Block } from "../../prosemirror/blocks.js";
import { decodeMarks } from "../../prosemirror/codec.js";
import type { Page } from "../../prosemirror/page.js";
import { roleOf } from "../../prosemirror/tables.js";
import { digest, isSame } from "../../prosemirror/values.js";
import { write } from "../../prosemirror/write.js";
import type { Hunk } from "../../text-diff.js";
import type { Id } from "../ids.js";
import type { Run } from "../run.js";
import type { Slot } from "../sequence.js";
import { type Character, widthOf } from "../target.js";
import type { YjsPath } from "../types.js";
import {
  blockIdOf,
  charactersByOffset,
  elementOf,
  glyphsOf,
  lineEndOf,
  type Outline,
  type PageGlyph,
  type StoredGlyph,
} from "./outline.js";
import type { Shape } from "./tree.js";

export function storePage(run: Run, page: Page, shape: Shape, path: YjsPath): void {
  const builder = new Builder(run, path);
  const doc = builder.build(shape);
  builder.keep(page.doc.content.size);
  if (builder.hunks.length === 0 && doc.eq(page.doc)) return;

  // An import must be deterministic, so the Yjs state takes the place of randomness.
  const { ranges } = run.added.difference(run.ledger.handled);
  const salt = digest(ranges.map(([start, end]) => blockIdOf(run, start) + (end - start)).join() + run.removed.size);
  const before = page.doc;
  let count = 0;
  page.random = () => salt / 2 ** 32;
  page.growsLinks = false;
  write(page, doc, builder.hunks, (block) => {
    const id = block && builder.newElements.get(block.pos);
    if (block) builder.newElements.delete(block.pos);
    return id === undefined ? salt.toString(36) + (count++).toString(36).padStart(3, "0") : blockIdOf(run, id);
  });

  run.hasChanged ||= !page.doc.eq(before);
  verify(run, doc, page.doc, path);
  const characters = charactersByOffset(page);
  linkGlyphs(
    run,
    builder.glyphs,
    page.blocks.lines.flatMap((line) => glyphsOf(line, characters)),
  );
  linkBlocks(run, shape, page.blocks.root, characters);
}

/**
 * Tells each block and character of a new shape where the page has it already.
 *
 * A cell takes over the one that it has `replaced`, as in a merged import. Otherwise the writer could delete the old cell's column,
 * and with it whatever a concurrent import or edit puts there.
 */
export function withStored(shape: Shape, stored: Outline, replaced: ReadonlyMap<Id, Id>): Shape {
  const block = stored.blocks.get(shape.id ?? -1)?.value.block;
  const predecessor = stored.blocks.get(replaced.get(shape.id ?? -1) ?? -1)?.value.block;
  return {
    ...shape,
    block: block?.node.type === shape.markup.type ? block : predecessor,
    children: shape.children.map((child) => withStored(child, stored, replaced)),
    glyphs: shape.glyphs.map((slot) => {
      const [old, { insert }] = [stored.glyphs.get(slot.id!)?.value, slot.value];
      const isHeld = typeof insert === "string" ? old?.insert === insert : typeof old?.insert === "object";
      return isHeld ? { ...slot, value: { ...old, ...slot.value } } : slot;
    }),
  };
}

/** Builds the ProseMirror document, and finds the ranges in which it differs from the page. */
class Builder {
  readonly hunks: Hunk[] = [];
  readonly glyphs: Slot<PageGlyph>[] = [];
  /** By position. */
  readonly newElements = new Map<number, Id>();
  #pos = 0;
  #keptA = 0;
  #keptB = 0;

  constructor(
    private readonly run: Run,
    private readonly path: YjsPath,
  ) {}

  /** Passes `length` positions, which were at `old` in the page. Content that has changed its order is written anew. */
  keep(old: number | undefined, length = 1): void {
    if (old !== undefined && old >= this.#keptA) {
      if (old > this.#keptA || this.#pos > this.#keptB)
        this.hunks.push({ fromA: this.#keptA, toA: old, fromB: this.#keptB, toB: this.#pos });
      [this.#keptA, this.#keptB] = [old + length, this.#pos + length];
    }
    this.#pos += length;
  }

  build(shape: Shape): Node {
    const content = shape.markup.inlineContent
      ? this.#inline(shape)
      : shape.children.map((child) => this.#block(child));
    const node = shape.markup.copy(Fragment.fromArray(content));
    // The writer skips the nodes that it knows by identity.
    return shape.block?.node.eq(node) ? shape.block.node : node;
  }

  #block(shape: Shape): Node {
    const { id, block, markup } = shape;
    if (id !== undefined && !block) this.newElements.set(this.#pos, id);
    this.keep(block?.pos);
    const node = this.build(shape);
    if (!markup.isLeaf) this.keep(block && block.pos + block.node.nodeSize - 1);
    return node;
  }

  #inline({ markup: { type }, glyphs, path = this.path }: Shape): Node[] {
    const parts: PageGlyph[] = [];
    for (const slot of glyphs) {
      const [{ insert, marks, pos }, last] = [slot.value, parts.at(-1)];
      this.glyphs.push(slot);
      this.keep(pos, widthOf(insert));
      if (typeof insert !== "string") this.#pos += insert.nodeSize - 1;
      if (typeof insert === "string" && typeof last?.insert === "string" && isSame(last.marks, marks))
        last.insert += insert;
      else parts.push({ insert, marks });
    }
    return parts.map(({ insert, marks }) => {
      const allowed = type.allowedMarks(decodeMarks(type.schema, marks));
      const lost = Object.keys(marks)
        .map((name) => name.split(":")[0])
        .filter((name) => !allowed.some((mark) => mark.type.name === name));
      for (const name of lost)
        this.run.report(path, "NOT_IN_SCHEMA", `the schema excludes the mark "${name}" here, so it was left out`);
      return typeof insert === "string" ? type.schema.text(insert, allowed) : insert.mark(allowed);
    });
  }
}

/** A page completes a short table row with empty cells, which is no difference. */
function verify(run: Run, wanted: Node, read: Node, path: YjsPath): void {
  if (read.eq(wanted)) return;
  const fits =
    roleOf(read.type) === "row" ? read.childCount >= wanted.childCount : read.childCount === wanted.childCount;
  if (!fits || !read.sameMarkup(wanted) || wanted.inlineContent)
    run.reportMismatch(path, wanted.toJSON(), read.toJSON());
  else wanted.forEach((child, _, index) => verify(run, child, read.child(index), [...path, index]));
}

function linkGlyphs(run: Run, wanted: readonly Slot<PageGlyph>[], read: readonly StoredGlyph[]): void {
  wanted.forEach(({ id, isNew, value }, i) => {
    if (isNew) run.wrote(id!, widthOf(value.insert));
    const dot = wanted.length === read.length ? read[i]!.stored : undefined;
    if (id !== undefined && dot && (dot.replica !== value.stored?.replica || dot.seq !== value.stored.seq))
      run.link(id, dot);
  });
}

function linkBlocks(
  run: Run,
  { id, markup, children, block: old }: Shape,
  block: Block | undefined,
  characters: readonly Character[],
): void {
  if (block?.node.type !== markup.type) return;
  if (id !== undefined && block.id !== "" && elementOf(run, block.id) !== id) run.alias(block.id, id);
  const end = block.extent && lineEndOf(block, characters);
  if (id !== undefined && end && (run.isExact || !old) && run.ledger.idAt(end) !== id) run.link(id, end);
  children.forEach((child, i) => linkBlocks(run, child, block.children[i], characters));
}
