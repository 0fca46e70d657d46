/** A text read as a ProseMirror document, kept up to date by rereading only the lines that change. */
import type { Node, Schema } from "prosemirror-model";

import { covering } from "../covering.js";
import { isMarks } from "../delta.js";
import type { DeltaInsert, DocText, Side, TextPatch } from "../types.js";
import { arrange } from "./arrangement.js";
import type { Arrangement } from "./arrangement.js";
import { Atoms, linksOf } from "./atoms.js";
import { bisect, endOffset, indexBlocks, isSimple } from "./blocks.js";
import type { Block, Blocks } from "./blocks.js";
import { decodeBlock, fitInline, needsPlainType } from "./codec.js";
import { edgeOfCursor, lineageOf } from "./dots.js";
import { ROOT, withPrefix } from "./format.js";
import { InPlaceCheck } from "./in-place.js";
import { resolveLeaves } from "./leaves.js";
import type { Hidden, Leaf } from "./leaves.js";
import { characterId, hasMoveMark, joinPieces, looseLength, parseLines, slicePieces, startOf } from "./lines.js";
import type { StoredLine } from "./lines.js";
import { linkKey } from "./links.js";
import type { Links } from "./links.js";
import { Renderer, inlineOf } from "./render.js";
import { Splicer } from "./splice.js";
import { applyRegisters, buildTree, mergeRegisters } from "./tree.js";
import type { Interruption, Registers, TreeNode } from "./tree.js";
import { isSame } from "./values.js";

/** Of a longer line, only the part that changed is read again. */
const LONG_LINE = 1_000;
/** A page that nobody refreshes forgets its changes beyond this number, and is read in full next time. */
const PENDING_MAX = 10_000;

/** The pages behind the results of {@link Page.read}, each with the delta that it was read from. */
const unclaimed = new WeakMap<Node, { readonly page: Page; readonly delta: readonly DeltaInsert[] }>();

export class Page {
  blocks!: Blocks;
  registers!: Registers;
  hidden!: readonly Hidden[];
  byId = new Map<string, Block>();
  /** Whether the text holds a block that lost to a concurrent move. */
  hasCopies = false;
  /** The copies that such blocks have lost to. */
  winners!: ReadonlySet<Leaf | undefined>;
  /** Whether every block has a terminator and nothing is hidden. */
  isTidy = true;
  /** Counts the refreshes that changed more than inline content. */
  revision = 0;
  /** Set while edits that met a move are displayed elsewhere than they are stored. The offsets of all blocks are then those of this arrangement. */
  arrangement: Arrangement | undefined;
  /** The lines of the text itself. */
  storedLines: StoredLine[] = [];
  private links: Links | undefined;
  /** For the line of the last edit. */
  private inPlace: InPlaceCheck | undefined;
  /** Picks the names of deletion marks. A writer that must be deterministic replaces it. */
  random = (): number => Math.random();
  /** Whether links grow as the schema says. A seed or an import must write the same marks in every release, and turns that off. */
  growsLinks = true;
  /** The changes to the text since the last {@link refresh}, or `undefined` if they are unknown. */
  private pending: TextPatch[] | undefined;
  private lines: StoredLine[] = [];
  /** The lines that are exactly one block, displayed with its stored type. */
  simple = new Map<StoredLine | undefined, Block>();
  private splicer: (() => Splicer) | undefined;

  constructor(
    readonly schema: Schema,
    readonly text: DocText,
    /** The page attributes to use where the text stores none. */
    private defaults: Node["attrs"] = {},
  ) {
    this.refresh();
  }

  /** Reads a text in full. An editor that starts with the result takes the page over, instead of reading the text again. */
  static read(schema: Schema, text: DocText): Page {
    const page = new Page(schema, text);
    unclaimed.set(page.doc, { page, delta: text.toDelta() });
    return page;
  }

  /** The page for an editor that starts with `doc`. */
  static forEditor(doc: Node, text: DocText): Page {
    const read = unclaimed.get(doc);
    unclaimed.delete(doc);
    // The text returns the same delta object for as long as it is unchanged.
    if (read?.page.text !== text || read.delta !== text.toDelta()) return new Page(doc.type.schema, text, doc.attrs);
    read.page.defaults = doc.attrs;
    return read.page;
  }

  get doc(): Node {
    return this.blocks.root.node;
  }

  /** Records a change to the text. */
  invalidate(patches: readonly TextPatch[] | undefined): void {
    if (!patches || (this.pending?.length ?? 0) > PENDING_MAX) this.pending = undefined;
    else for (const patch of patches) this.pending?.push(patch);
  }

  /** Catches up with the text. */
  refresh(): void {
    if (this.pending?.length === 0) return;
    const { storedLines: lines, text } = this;
    const pending = this.arrangement ? undefined : this.pending;
    this.pending = [];
    const { length } = text;
    const growth = length - (lines.at(-1)?.at ?? 0) - (lines.at(-1)?.length ?? 0);
    const { start, end } = pending ? covering(pending) : { start: 0, end: length };
    const lineAt = (offset: number): number => Math.max(0, bisect(lines, ({ at }) => at > offset) - 1);
    const [first, next] = [lineAt(start), lineAt(end - growth) + 1];
    const from = lines[first]?.at ?? 0;
    // The text caches its whole delta, which `nodeOf` and a new editor both need.
    const edited = pending && next === first + 1 ? this.readWithin(lines[first], start, end, growth) : undefined;
    const fresh = parseLines(
      edited ?? (pending ? text.toDelta(from, lines[next] ? lines[next].at + growth : length) : text.toDelta()),
      from,
    );
    const shift = (): void => {
      for (let i = next; i < lines.length; i += 1) lines[i]!.at += growth;
    };
    const [old, all] = [
      lines.slice(first, next),
      (): StoredLine[] => lines.slice(0, first).concat(fresh, lines.slice(next)),
    ];
    const isChecked = !pending || this.mayNeedArranging(lines[first - 1], old, fresh, pending);
    if (isChecked) this.readLinks(all());
    const isIncremental = pending && !this.arrangement;
    if (isIncremental && fresh.length === 1 && next === first + 1 && this.updateLine(lines[first], fresh[0]!))
      return shift();
    this.revision += 1;
    const splicer = isIncremental && !this.hasCopies ? this.splicer?.() : undefined;
    shift();
    this.storedLines = this.lines = all();
    if (splicer?.splice({ previous: lines[first - 1], old, fresh, next: lines[next] }, this.lines)) return;
    if (!isChecked) this.readLinks(this.lines);
    if (this.arrangement) this.lines = parseLines(this.arrangement.delta, 0);
    this.rebuild();
  }

  /** The delta of a long line in which only `start..end` has changed. */
  private readWithin(
    line: StoredLine | undefined,
    start: number,
    end: number,
    growth: number,
  ): DeltaInsert[] | undefined {
    if (
      !line?.terminator ||
      line.length < LONG_LINE ||
      line.segments.length > 1 ||
      end - growth >= line.at + line.length
    )
      return undefined;
    const { pieces } = line.segments[0]!;
    const [head, tail] = [
      slicePieces(pieces, 0, start - line.at),
      slicePieces(pieces, end - growth - line.at, Infinity),
    ];
    return [...joinPieces(head, this.text.toDelta(start, end), tail), { insert: "\n", attributes: line.terminator }];
  }

  /** Whether the replacement of some lines may have stranded text or marks, or repeated a copy. */
  private mayNeedArranging(
    previous: StoredLine | undefined,
    old: readonly StoredLine[],
    fresh: readonly StoredLine[],
    patches: readonly TextPatch[],
  ): boolean {
    const isOneLine = old.length === 1 && fresh.length === 1;
    if (!isOneLine || this.inPlace?.line !== old[0]) this.inPlace = undefined;
    if (
      old.some(hasMoveMark) ||
      fresh.some(hasMoveMark) ||
      (previous && hasMoveMark(previous) && patches.some(isMarks))
    ) {
      if (!isOneLine || !this.links) return true;
      this.inPlace ??= new InPlaceCheck(this.text, this.links, old[0]!);
      const hasOnlyInsertions = patches.every((patch) => !isMarks(patch) && patch.deleted === 0);
      if (!this.inPlace.accepts(fresh[0]!, hasOnlyInsertions)) return true;
    }
    if (this.links && fresh.some((line) => looseLength(line) > 0)) return true;
    if (!fresh.some(({ links }) => links)) return false;
    const known = new Set(linksOf(old).map(linkKey));
    return linksOf(fresh).some((link) => !known.has(linkKey(link)));
  }

  /** Reads the links of all lines, and arranges the text by them. */
  private readLinks(lines: readonly StoredLine[]): void {
    const atoms = lines.some((line) => line.links) ? new Atoms(this.text, lines) : undefined;
    [this.links, this.inPlace] = [atoms?.links, undefined];
    this.arrangement = atoms && arrange(this.text, lines, atoms);
  }

  /** The fast path for typing. Returns `false` if more than a block's inline content may have changed. */
  private updateLine(line: StoredLine | undefined, fresh: StoredLine): boolean {
    const block = this.simple.get(line);
    if (!line || !block || this.hasCopies || !fresh.terminator || !isSame(structureOf(line), structureOf(fresh)))
      return false;
    const inline = inlineOf(this.schema, fresh);
    const content = fitInline(block.node.type, inline);
    if (!block.node.type.validContent(content) || needsPlainType(block.node.type, inline)) return false;
    Object.assign(line.segments[0]!, fresh.segments[0], { line });
    [line.length, line.terminator, line.links] = [fresh.length, fresh.terminator, fresh.links];
    const growth = content.size - block.node.content.size;
    const { all } = this.blocks;
    for (let i = all.length - 1; all[i] !== block; i -= 1) all[i]!.pos += growth;
    block.node = block.node.copy(content);
    for (let child = block; child.parent; child = child.parent) {
      child.parent.node = child.parent.node.copy(child.parent.node.content.replaceChild(child.index, child.node));
    }
    return true;
  }

  private rebuild(): void {
    const { schema, lines } = this;
    const leaves = resolveLeaves(schema, lines, (offset) =>
      characterId(this.text, this.arrangement?.toStored(offset, "right") ?? offset),
    );
    this.hasCopies = leaves.losers.size > 0;
    this.registers = mergeRegisters(this.hasCopies ? lines.filter((line) => !leaves.losers.has(line)) : lines);
    [this.hidden, this.winners] = [leaves.hidden, leaves.winners];
    const renderer = new Renderer(schema, leaves, ({ leaf, props }: TreeNode) => {
      const block = leaf!.segments.length === 1 ? this.simple.get(leaf!.end) : undefined;
      return block && isSame(block.source!.props, props) && !Object.keys(props).some((name) => name[0] === "#")
        ? block.node
        : undefined;
    });
    const props = {
      ...applyRegisters(withPrefix("@", this.defaults), this.registers.get(ROOT)),
      type: schema.topNodeType.name,
    };
    const top = decodeBlock(schema, props) ?? schema.topNodeType.create(this.defaults);
    const interruptions: Interruption[] = [];
    this.blocks = indexBlocks(
      renderer.render(
        top,
        buildTree(schema, leaves, this.registers, (pair) => interruptions.push(pair)),
      ),
      renderer.origins,
    );
    this.isTidy = this.hidden.length === 0 && this.blocks.lines.every(({ extent }) => !extent || extent.end);
    this.byId = new Map();
    for (const block of this.blocks.all) if (block.id) this.byId.set(block.id, block);
    this.simple = new Map();
    for (const block of this.blocks.lines) if (isSimple(block)) this.simple.set(block.extent!.end, block);
    // Opening a page should not pay for a splicer that it may never use.
    let splicer: Splicer | undefined;
    const { deleted } = leaves;
    this.splicer =
      lines.length > 0 ? (): Splicer => (splicer ??= new Splicer(this, lines, interruptions, deleted)) : undefined;
  }

  /** Takes over the node objects of a document with the same shape, so that later comparisons succeed by identity. */
  adopt(node: Node, block = this.blocks.root): void {
    block.node = node;
    const { children } = node;
    for (const child of block.children)
      if (child.node !== children[child.index]) this.adopt(children[child.index]!, child);
  }

  /** The line that contains a position, or else the next one. */
  lineAt(position: number): Block | undefined {
    const { lines } = this.blocks;
    return lines[bisect(lines, ({ pos, node }) => pos + node.nodeSize > position)];
  }

  /** The text offset of a document position. `side` matters only where the text is displayed in another order than it is stored. */
  offsetAt(position: number, side: Side = "left"): number {
    const offset = this.shownOffsetAt(position);
    return this.arrangement?.toStored(offset, side) ?? offset;
  }

  private shownOffsetAt(position: number): number {
    const line = this.lineAt(position);
    if (!line?.extent) {
      const before = this.blocks.lines.filter(({ pos, extent }) => extent && pos < position).at(-1);
      return before ? endOffset(before.extent!) : 0;
    }
    let rest = 0;
    line.node.forEach((child, offset) => {
      const inside = Math.max(0, Math.min(child.nodeSize, position - line.pos - 1 - offset));
      rest += child.isText ? inside : Number(inside === child.nodeSize);
    });
    for (const segment of line.extent.segments) {
      if (rest <= segment.length) return startOf(segment) + rest;
      rest -= segment.length;
    }
    return endOffset(line.extent) - 1;
  }

  /** The document position of a text cursor, which follows its character through moves. */
  resolve(cursor: string): number {
    const offset = this.text.resolve(cursor);
    if (!this.links) return this.positionAt(offset);
    return this.positionAt(
      this.links.follow(this.text, cursor) ?? offset,
      edgeOfCursor(cursor)?.isRight ? "left" : "right",
    );
  }

  /** Whether the character of a cursor is deleted, and no link tells where it went. */
  isLeftBehind(cursor: string): boolean {
    const edge = edgeOfCursor(cursor);
    return (
      edge !== undefined &&
      !lineageOf(this.text, edge.dot)?.isAlive &&
      this.links?.follow(this.text, cursor) === undefined
    );
  }

  /** The document position of a text offset. */
  positionAt(storedOffset: number, side: Side = "left"): number {
    const offset = this.arrangement?.toShown(storedOffset, side) ?? storedOffset;
    const stored = this.lines[bisect(this.lines, ({ at, length }) => at + length > offset)];
    const simple = this.simple.get(stored);
    if (simple) return positionIn(simple, offset - stored!.at);
    let nearest: [distance: number, line?: Block, offset?: number] = [Infinity];
    for (const line of this.blocks.lines) {
      let before = 0;
      for (const segment of line.extent?.segments ?? []) {
        const inside = Math.max(0, Math.min(segment.length, offset - startOf(segment)));
        // Where two segments meet, the offset belongs to the character before it.
        const distance = Math.abs(startOf(segment) + inside - offset) + (inside === 0 ? 0.5 : 0);
        if (distance < nearest[0]) nearest = [distance, line, before + inside];
        before += segment.length;
      }
    }
    const [, line = this.blocks.lines[0], inside = 0] = nearest;
    return line ? positionIn(line, inside) : 0;
  }
}

/** Everything about a line that can affect other blocks. */
function structureOf({ descriptor, segments, registers, deletions }: StoredLine): unknown {
  return [
    descriptor,
    registers,
    deletions,
    segments.map(({ id, descriptor: marker, length }) => [id, marker, length > 0]),
  ];
}

/** The document position that is `offset` characters into a line. */
export function positionIn({ node, pos }: Block, offset: number): number {
  let position = node.isLeaf ? pos : pos + 1;
  for (const child of node.children) {
    if (offset <= 0) break;
    position += child.isText ? Math.min(offset, child.nodeSize) : child.nodeSize;
    offset -= child.isText ? child.nodeSize : 1;
  }
  return position;
}
