/** Importing a page, step 2: adds the new elements, characters, marks and attributes of a fragment to the outline. */
import type { Node, Schema } from "prosemirror-model";

import { decodeMarks, plainType } from "../../prosemirror/codec.js";
import { roleOf } from "../../prosemirror/tables.js";
import type { Id } from "../ids.js";
import { locateCopies, mergeUnits, PLAIN, skipsDeletion, type Unit, unitsOf } from "../inline.js";
import { checksum, type Run, storable, unsupported } from "../run.js";
import { type Anchor, insertAfter, skipConcurrent, type Slot } from "../sequence.js";
import { partsOf, type Piece, rangeOf, type Shared } from "../source.js";
import { widthOf } from "../target.js";
import type { YjsPath } from "../types.js";
import { checked, isBaseline, markOf, markupOf, markupSums, mergeAttributes, notInSchema } from "./elements.js";
import { type Branch, newBranch, type Outline, type PageGlyph } from "./outline.js";
import { replacedCells } from "./tables.js";

/** Where the next new child of a block goes. */
interface Insertion {
  anchor: Anchor<Branch>;
  /** Set while the previous element has no block, so that its replacement comes first. */
  follows?: true | undefined;
}

export class PageMerger {
  /** The stored tables that have late edits, with their elements. */
  readonly tables = new Map<Branch, Shared>();
  /** For each new cell that replaces another in Yjs, the old one. */
  readonly replaced = new Map<Id, Id>();
  readonly #schema: Schema;

  constructor(
    private readonly run: Run,
    private readonly outline: Outline,
  ) {
    this.#schema = outline.root.markup.type.schema;
  }

  mergeFragment(fragment: Shared, path: YjsPath): void {
    const [{ run }, { root }] = [this, this.outline];
    const element = { ...fragment, nodeName: root.markup.type.name };
    const exact = run.isExact && run.attempt(path, undefined, () => markupOf(run, this.#schema, element, path));
    root.markup = exact || mergeAttributes(run, element, root.markup, path);
    this.#mergeContent(fragment, root, path);
  }

  #mergeContent(element: Shared, branch: Branch, path: YjsPath): void {
    branch.path = path;
    if (branch.block && roleOf(branch.markup.type) === "table" && this.#hasEdits(element))
      this.tables.set(branch, element);
    if (branch.markup.inlineContent)
      this.#mergeInline((branch.units = this.#unitsOf(element, path)), branch, path, () => branch);
    else this.#mergeBlocks(element, { anchor: branch.blocks }, path, false);
  }

  /** `isOrphaned` says that the page has lost the block of `parent`, so that `insertion` is in one of its ancestors. */
  #mergeBlocks(parent: Shared, insertion: Insertion, parentPath: YjsPath, isOrphaned: boolean): void {
    const { run, outline } = this;
    const type = this.#schema.nodes[parent.nodeName ?? ""];
    const replaced = !isOrphaned && type && roleOf(type) === "row" ? replacedCells(run, parent) : new Map<Id, Id>();
    for (const [cell, old] of replaced) this.replaced.set(cell, old);
    const originals = new Set(replaced.values());
    for (const [index, piece] of partsOf(parent)) {
      if (typeof index === "string") break;
      const [path, slot] = [[...parentPath, index], outline.blocks.get(piece.id)];
      if (piece.type === "deleted") {
        for (const id of run.removed.idsIn(rangeOf(piece)))
          if (!originals.has(id)) this.#advance(insertion, outline.blocks.get(id));
      } else if (piece.type !== "shared")
        run.attempt(path, piece.id, () =>
          unsupported(piece.type === "unsupported" ? piece.reason : "this is not an XML element"),
        );
      else if (slot) {
        const before = slot.value.markup;
        slot.value.markup = mergeAttributes(run, piece.shared, before, path);
        if (slot.value.markup !== before && isBaseline(run, piece.id, before))
          run.baseline(piece.id, 1, markupSums(slot.value.markup));
        this.#mergeContent(piece.shared, slot.value, path);
        this.#advance(insertion, slot);
      } else if (run.added.has(piece.id))
        this.#addBlock(
          piece.id,
          piece.shared,
          insertion,
          path,
          isOrphaned,
          outline.blocks.get(replaced.get(piece.id) ?? -1),
        );
      else this.#mergeLostBlock(piece.id, piece.shared, insertion, path);
    }
  }

  /** Continues after a block, or after the wrapper that it has got in Driftwood. */
  #advance(insertion: Insertion, slot: Slot<Branch> | undefined): void {
    while (slot && slot.chain !== insertion.anchor.chain) slot = this.outline.owners.get(slot.chain);
    if (slot) [insertion.anchor, insertion.follows] = [slot, undefined];
  }

  #insert(insertion: Insertion, element: Id, id: Id | undefined, branch: Branch): Branch {
    // Driftwood's blocks come first, because they may be the second half of the previous one.
    const yields = insertion.anchor !== insertion.anchor.chain;
    const anchor = skipConcurrent(this.run, insertion.anchor, element, yields, insertion.follows);
    this.#advance(insertion, insertAfter(anchor, id, branch));
    return branch;
  }

  #addBlock(
    id: Id,
    element: Shared,
    insertion: Insertion,
    path: YjsPath,
    isOrphaned: boolean,
    replaced: Slot<Branch> | undefined,
  ): void {
    const { run } = this;
    const markup = run.attempt(path, id, () => {
      if (this.#schema.nodes[element.nodeName ?? ""]?.isInline)
        notInSchema(`the schema's node "${element.nodeName}" is inline, but this one is a block`);
      return markupOf(run, this.#schema, element, path);
    });
    if (!markup) return;
    run.wrote(id);
    run.baseline(id, 1, markupSums(markup));
    if (replaced?.chain === insertion.anchor.chain && roleOf(markup.type) === "cell") {
      replaced.value.successor = newBranch(markup);
      insertion.anchor = insertAfter(replaced, id, replaced.value.successor);
      return this.#mergeContent(element, replaced.value.successor, path);
    }
    // Only the content of a new cell outlives its deleted row or table.
    if (isOrphaned && ["row", "cell"].includes(roleOf(markup.type)!)) this.#mergeBlocks(element, insertion, path, true);
    else if (!isOrphaned || !markup.inlineContent || element.pieces.length > 0)
      this.#mergeContent(element, this.#insert(insertion, id, id, newBranch(markup)), path);
  }

  /** The block was deleted, joined or unwrapped. New text goes beside its surviving neighbours, or else into a plain paragraph. */
  #mergeLostBlock(id: Id, element: Shared, insertion: Insertion, path: YjsPath): void {
    const { glyphs, owners } = this.outline;
    this.run.hasAdapted ||= this.#hasEdits(element);
    insertion.follows = true;
    const type = this.#schema.nodes[element.nodeName ?? ""];
    // The blocks of a cell that Driftwood has merged are in another cell, and new ones join them.
    const survivor =
      roleOf(type) === "cell" && element.pieces.map((piece) => this.outline.blocks.get(piece.id)).find(Boolean);
    if (survivor && roleOf(owners.get(survivor.chain)?.value.markup.type) === "cell") {
      this.#advance(insertion, survivor);
      return this.#mergeBlocks(
        element,
        { anchor: survivor.chain.slots().find(({ next }) => next === survivor) ?? survivor.chain },
        path,
        true,
      );
    }
    const reportIfReplaced = (): void => {
      if (this.run.ledger.deleted.has(id))
        this.run.report(
          path,
          "CONFLICT",
          "another Yjs client deleted or replaced this block, so what was added to it now stands alone",
        );
    };
    if (!type?.inlineContent) {
      if (element.pieces.some((piece) => this.run.added.has(piece.id))) reportIfReplaced();
      return this.#mergeBlocks(element, insertion, path, true);
    }
    const units = this.#unitsOf(element, path);
    this.#mergeInline(units, undefined, path, () => {
      reportIfReplaced();
      return this.#insert(insertion, id, undefined, newBranch(plainType(this.#schema).create()));
    });
    const last = units.filter((unit) => glyphs.has(unit.id)).at(-1);
    if (last) this.#advance(insertion, owners.get(glyphs.get(last.id)!.chain));
  }

  #unitsOf(element: Shared, path: YjsPath): Unit[] {
    const { run } = this;
    return element.pieces.flatMap((piece): Unit[] => {
      if (piece.type === "deleted")
        return run.removed.idsIn(rangeOf(piece)).map((id) => ({ id, content: undefined, style: PLAIN }));
      if (piece.type !== "shared" || piece.shared.kind !== "text")
        return [{ id: piece.id, content: piece, style: PLAIN }];
      run.wrote(piece.id);
      return unitsOf(run, piece.shared, path, (key, value) => markOf(run, this.#schema, path, key, value));
    });
  }

  #mergeInline(units: readonly Unit[], branch: Branch | undefined, path: YjsPath, home: () => Branch): void {
    const [{ run }, { glyphs }] = [this, this.outline];
    if (branch) locateCopies(run, units, branch.glyphs, glyphs);
    if (branch && skipsDeletion(run, units, branch.glyphs, glyphs)) run.reportSkippedDeletion(path);
    units.forEach(({ id, content }, index) => {
      const glyph = typeof content === "object" && content.type === "shared" ? glyphs.get(id)?.value : undefined;
      if (typeof glyph?.insert === "object")
        glyph.insert = this.#mergeInlineNode(content as Piece & { shared: Shared }, glyph.insert, [...path, index]);
    });
    const start = (): Anchor<PageGlyph> => {
      const first = branch ? undefined : glyphs.get(units.find(({ id }) => glyphs.has(id))?.id ?? -1);
      return first ? (first.chain.slots().find(({ next }) => next === first) ?? first.chain) : home().glyphs;
    };
    mergeUnits(run, units, path, glyphs, start, (piece, index) => this.#createInlineNode(piece, [...path, index]));
  }

  #createInlineNode(piece: Piece, path: YjsPath): Node | undefined {
    return this.run.attempt(path, piece.id, () => {
      if (piece.type === "unsupported") unsupported(piece.reason);
      if (piece.type !== "shared") return notInSchema("this is neither text nor an element");
      const node = this.#wholeNode(piece.shared, path);
      if (!node.isInline) notInSchema(`the schema's node "${node.type.name}" is a block, but this one is inline`);
      if (!node.isLeaf) this.run.remember(piece.id, [checksum(node.content.toJSON())]);
      return node;
    });
  }

  /** A page stores the content of an inline node, such as a footnote, as one value. */
  #mergeInlineNode({ id, shared }: { id: Id; shared: Shared }, current: Node, path: YjsPath): Node {
    const { run } = this;
    const node = mergeAttributes(run, shared, current, path);
    const content =
      !node.isLeaf &&
      this.#hasEdits(shared) &&
      run.attempt(path, undefined, () => this.#wholeNode(shared, path).content);
    if (!content || content.eq(node.content)) return node;
    if (run.ledger.checksums.get(id)?.[0] !== checksum(node.content.toJSON())) {
      run.decline(path, undefined, content.toJSON(), node.content.toJSON());
      return node;
    }
    run.remember(id, [checksum(content.toJSON())]);
    return node.copy(content);
  }

  #hasEdits({ pieces }: Shared): boolean {
    const { added, removed } = this.run;
    return pieces.some(
      (piece) =>
        [added, removed].some((set) => set.within(rangeOf(piece)).length > 0) ||
        (piece.type === "shared" && this.#hasEdits(piece.shared)),
    );
  }

  #wholeNode(element: Shared, path: YjsPath): Node {
    const { type, attrs } = markupOf(this.run, this.#schema, element, path);
    const units = this.#unitsOf(element, path).filter(({ content }) => content !== undefined);
    const children = units.map(({ content, style }) => {
      if (typeof content === "string") return this.#schema.text(content, decodeMarks(this.#schema, style.marks));
      return content?.type === "shared"
        ? this.#wholeNode(content.shared, path)
        : notInSchema("this node holds an embed");
    });
    const node = checked(`the content of "${type.name}"`, () => type.createChecked(attrs, children));
    storable(node.toJSON());
    for (const { id, content } of units) this.run.wrote(id, widthOf(content));
    return node;
  }
}
