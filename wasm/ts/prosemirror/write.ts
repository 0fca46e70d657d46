/** Writing, step 2: turns an edited document into the smallest changes to the text that read back as that document. */
import type { Node } from "prosemirror-model";

import { DriftwoodError } from "../error.js";
import type { Hunk } from "../text-diff.js";
import type { TextNode } from "../text.js";
import type { Attributes, Value } from "../types.js";
import { changedRange, narrow } from "./align.js";
import { endOffset, pathOf, startOffset } from "./blocks.js";
import type { Block, Blocks } from "./blocks.js";
import { OBJECT, encodeBlock, isLine } from "./codec.js";
import { diffForRepair, findCopiedText } from "./copied-text.js";
import { isLinked, storedText } from "./copies.js";
import { Edits } from "./edits.js";
import { DELETED_IDS_MAX, FIRST_LINE, MOVE, ROOT, decodeDescriptor, encodeDescriptor, idOf, moveOf, parseRegisterName, registerName } from "./format.js";
import type { Deletion, NodeRecord, Register } from "./format.js";
import type { Extent } from "./leaves.js";
import { startOf } from "./lines.js";
import { Links } from "./links.js";
import { match } from "./match.js";
import type { Matching } from "./match.js";
import type { Page } from "./page.js";
import { droppedParts, matchRuns, storedRuns, unchangedRuns } from "./runs.js";
import type { Run } from "./runs.js";
import { scopeOf, wholePage } from "./scope.js";
import type { Scope } from "./scope.js";
import { assignSlots, firstKey, roleOf, slotOf } from "./tables.js";
import { tidy } from "./tidy.js";
import { unknownContainers } from "./unknown-containers.js";
import { asValue, changedKeys, checkSize, digest, isSame } from "./values.js";
import { markerOf, writeLine } from "./write-line.js";

/** Makes the ID of a new block. Without a block, it makes a token or a table key. */
type NewId = (block?: Block) => string;

const randomId: NewId = () => Math.random().toString(36).slice(2, 11).padEnd(9, "0");

/** Replicas that type into an empty page at once give its line the same IDs, so readers display one line. */
const firstIds: NewId = (block) => (block ? FIRST_LINE + (isLine(block.node) ? "" : pathOf(block).length) : randomId());

/** Whether `doc` is the empty page with nothing but inline content added. */
function fillsFirstLine({ text, doc: empty, blocks: { lines } }: Page, doc: Node): boolean {
  const line = text.length === 0 && lines.length === 1 && lines[0]!.parent ? doc.nodeAt(lines[0]!.pos) : undefined;
  return line?.type === lines[0]?.node.type && line?.inlineContent === true && doc.content.size === empty.content.size + line.content.size;
}

/** Stores `doc`, which differs from the page in the ranges `hunks`, and in marks and attributes anywhere. The page must observe its text. */
export function write(page: Page, doc: Node, hunks: readonly Hunk[], newId = randomId): void {
  const shown = page.doc;
  tidy(page);
  if (page.hasCopies) linkWinners(page, newId);
  if (page.doc !== shown) {
    // Tidying can change how entangled lines are displayed. Mixed with the edit, their repair would be stored as new words.
    (page.text as TextNode).session.transact(() => repair(page, shown, newId), false);
    if (page.doc.eq(shown)) page.adopt(shown);
    else hunks = narrow(page.doc, doc, [changedRange(page.doc, doc)]);
  }
  // What is hidden of a losing copy depends on the text of the winner, so any edit deletes it.
  if (page.hasCopies || !writeInline(page, doc, hunks)) writeBlocks(page, doc, hunks, newId === randomId && fillsFirstLine(page, doc) ? firstIds : newId);
  page.refresh();
  if (!repair(page, doc, newId) && page.doc.textContent !== doc.textContent) {
    throw new DriftwoodError("EDIT_CONFLICT", "an edit could not be stored as it was made; check the page and repeat the edit");
  }
}

/** Stores the page as it is displayed, outside undo. */
export function settle(page: Page): void {
  const shown = page.doc;
  tidy(page);
  if (page.doc === shown) return;
  (page.text as TextNode).session.transact(() => repair(page, shown, randomId), false);
  if (page.doc.eq(shown)) page.adopt(shown);
}

/**
 * After a merge, the reader may display lines otherwise than they are stored, and an edit nearby can change how it does. Such lines are then
 * stored as `doc` has them: first around the difference, and if that is not enough, in the whole page. Returns whether that has succeeded.
 */
function repair(page: Page, doc: Node, newId: NewId): boolean {
  for (const margin of [1, Infinity]) {
    if (hasSameBlocks(page.doc, doc)) return true;
    tidy(page);
    const range = changedRange(page.doc, doc);
    const [first, last] = [doc.resolve(range.fromB).index(0) - margin, doc.resolve(range.toB).index(0) + margin];
    new Writer(page, wholePage(page, doc), narrow(page.doc, doc, [range], diffForRepair), newId, [first, doc.childCount - last]).write();
    page.refresh();
  }
  return hasSameBlocks(page.doc, doc);
}

/**
 * Deletes the copies that have lost to a move without a link, and writes the winners anew. An older client may be undoing its move, and
 * would then discard the restored line in favour of a copy that is deleted here.
 */
function linkWinners(page: Page, newId: NewId): void {
  const { doc, winners } = page;
  const canMove = (line: Block): boolean => line.node.content.size > 0 && !pathOf(line).some(({ node }) => roleOf(node.type));
  const lines = page.blocks.lines.filter((line) => winners.has(line.source?.leaf) && !isLinked(line.extent!) && canMove(line));
  if (lines.length === 0) return;
  (page.text as TextNode).session.transact(() => new Writer(page, wholePage(page, doc), [], newId, undefined, lines).write(), false);
  page.refresh();
  tidy(page);
  if (page.doc.eq(doc)) page.adopt(doc);
}

export function writeBlocks(page: Page, doc: Node, hunks: readonly Hunk[], newId = randomId): void {
  new Writer(page, scopeOf(page, doc, hunks), hunks, newId).write();
}

/** Compares all but inline marks. Empty cells that complete a short row are no difference. */
function hasSameBlocks(read: Node, wanted: Node): boolean {
  if (read === wanted) return true;
  if (!read.sameMarkup(wanted) && !isSame(encodeBlock(read), encodeBlock(wanted))) return false;
  if (read.inlineContent) return spellingOf(read) === spellingOf(wanted);
  const fits = roleOf(read.type) === "row" ? read.childCount >= wanted.childCount : read.childCount === wanted.childCount;
  return fits && read.children.every((child, i) => (i < wanted.childCount ? hasSameBlocks(child, wanted.child(i)) : child.textContent === ""));
}

/** An inline node is spelled like the character that stands in for it, so a repair never stores that character in its place. */
const spellingOf = (line: Node): string => line.children.map(({ text }) => text ?? OBJECT).join("");

/** The fast path for typing. Returns `false` unless only the content of one stored line changed. */
function writeInline(page: Page, doc: Node, hunks: readonly Hunk[]): boolean {
  const { fromA, toA } = changedRange(page.doc, doc, 0, Object.is);
  const line = page.lineAt(fromA);
  if (!line?.extent?.end || !line.node.inlineContent || fromA <= line.pos || toA >= line.pos + line.node.nodeSize || !doc.sameMarkup(page.doc)) return false;
  const node = line.parent ? doc.nodeAt(line.pos)! : doc;
  const stored = storedRuns(line);
  const runs = matchRuns({ node, pos: line.pos }, hunks, stored);
  const edits = new Edits(page.schema, page.text, page.random, page.growsLinks);
  // A legacy line needs no marker until its first character changes.
  const isUnmarked = stored[0]?.at === runs[0]?.kept?.at && line.extent.segments.every(({ id }) => id === undefined);
  writeLine(edits, { node, runs, start: startOfLine(line.extent, runs), end: line.extent.end, marker: isUnmarked ? null : markerOf(line) });
  for (const [at, length] of stored.flatMap(droppedParts(runs))) edits.delete(at, length);
  edits.apply();
  return true;
}

const firstKept = (runs: readonly Run[]): number => runs.find(({ kept }) => kept)?.kept!.at ?? Infinity;
const startOfLine = (extent: Extent | undefined, runs: readonly Run[]): number => Math.min(extent ? startOffset(extent) : Infinity, firstKept(runs));

/** A node of a line's path, with the registers to write for it. */
type PathNode = NodeRecord & { readonly registers?: Attributes };

class Writer {
  private readonly blocks: Blocks;
  private readonly matching: Matching;
  private readonly edits: Edits;
  private readonly slots = new Map<Block, string[]>();
  /** The blocks whose lines need a new descriptor. */
  private readonly changed = new Set<Block>();
  private readonly records = new Map<Block, PathNode>();
  private readonly unknown: ReadonlyMap<Block, readonly NodeRecord[]>;
  private moveToken: string | undefined;

  constructor(
    private readonly page: Page,
    private readonly scope: Scope,
    hunks: readonly Hunk[],
    private readonly newId: NewId,
    /** Makes the write a repair, which stores all top-level blocks as displayed, but for so many at the start and at the end. */
    private readonly normalize?: readonly [start: number, end: number],
    /** Lines to write anew. */
    renewed: readonly Block[] = [],
  ) {
    this.blocks = scope.after;
    this.matching = match(scope.before, this.blocks, hunks, new Set([...renewed, ...this.misplacedLines()]));
    findCopiedText(this.matching, normalize !== undefined);
    this.unknown = unknownContainers(scope.before, this.blocks, this.matching);
    this.edits = new Edits(page.schema, page.text, page.random, page.growsLinks);
  }

  write(): void {
    const { text, doc, registers } = this.page;
    this.identify();
    const pageRegisters = Object.fromEntries([...(registers.get(ROOT) ?? [])].map(([prop, register]) => [registerName(ROOT, prop), register as Value]));
    const { attrs } = this.blocks.root.node;
    const updates = changedKeys(doc.attrs, attrs).map((name) => this.register(ROOT, `@${name}`, asValue(attrs[name])));
    this.writeLines(pageRegisters);
    this.deleteRest();
    this.edits.apply();
    for (const [name, value] of updates) text.mark(0, text.length, name, value, { expand: "both" });
  }

  private isNormalized(block: Block): boolean {
    const [{ parent, index }, { normalize }] = [block, this];
    if (!normalize) return false;
    return parent?.parent ? this.isNormalized(parent) : index >= normalize[0] && index <= (parent?.children.length ?? 0) - normalize[1];
  }

  /** The lines to normalize that are stored out of document order. */
  private misplacedLines(): Set<Block> {
    const misplaced = new Set<Block>();
    let end = 0;
    for (const line of this.scope.before.lines) {
      if (!line.extent || !this.isNormalized(line)) continue;
      if (line.extent.segments.some((segment) => startOf(segment) < end)) misplaced.add(line);
      else end = endOffset(line.extent);
    }
    return misplaced;
  }

  /** Gives every block its ID and slot, and finds those whose properties or parent changed. */
  private identify(): void {
    const { old, moved, merged } = this.matching;
    const mergedKeys = new Map<Block, string[]>();
    for (const [part, cell] of merged) mergedKeys.set(cell, [...new Set([...(mergedKeys.get(cell) ?? []), ...(slotOf(part.source) ?? [])])].sort());
    for (const block of this.blocks.all) {
      const [before, parent] = [old.get(block), block.parent!];
      block.id = this.origin(block)?.id ?? "";
      if (block.id === "" && before?.parent!.source) {
        // Replicas that store the same filler node give it the same ID, so it is not doubled.
        const derived = `${before.parent!.id}.${before.index}`;
        if (!this.page.byId.has(derived)) block.id = derived;
      }
      block.id ||= this.newId(block);
      const isWholeTable = roleOf(block.node.type) === "table" && block.pos >= this.scope.from && block.pos + block.node.nodeSize <= this.scope.to;
      if (isWholeTable && (block.node !== before?.node || this.isNormalized(block) || this.changed.has(parent) || before.parent !== old.get(parent))) {
        const oldSlot = (part: Block): string[] | undefined => {
          if (mergedKeys.has(part)) return mergedKeys.get(part);
          const origin = this.origin(part);
          return origin && pathOf(origin).slice(-3).includes(this.origin(block)!) ? slotOf(origin.source) : undefined;
        };
        const isMoved = (part: Block): boolean => moved.has(part) && !moved.has(part.parent!);
        for (const [part, slot] of assignSlots(block, oldSlot, isMoved, this.newId)) this.slots.set(part, slot);
      }
      const isKept = before && before.parent === old.get(parent) && before.node.sameMarkup(block.node) && !this.isNormalized(block) && !before.source?.leaf?.isLeftover;
      const keepsSlot = !this.slots.has(block) || isSame(this.slots.get(block), slotOf(before?.source?.stored ?? before?.source));
      if (!isKept || !keepsSlot || this.changed.has(parent)) this.changed.add(block);
    }
  }

  /** The old block that a new one keeps or copies. */
  private origin(block: Block): Block | undefined {
    return this.matching.old.get(block) ?? this.matching.moved.get(block);
  }

  /** The stored nodes around a block, outermost first. */
  private ancestors(block: Block): PathNode[] {
    const { parent } = block;
    return [...(parent?.parent ? [...this.ancestors(parent), this.record(parent)] : []), ...(this.unknown.get(block) ?? [])];
  }

  private register(id: string, prop: string, value: Value | undefined): [name: string, register: Value] {
    const clock = (this.page.registers.get(id)?.get(prop)?.[0] ?? 0) + 1;
    const register: Register = value === undefined ? [clock] : [clock, value];
    return [registerName(id, prop), register as Value];
  }

  /** A block's properties and the registers to write for it. Stored properties that the schema does not know are kept. */
  private record(block: Block): PathNode {
    const known = this.records.get(block);
    if (known) return known;
    const { id } = block;
    const before = this.origin(block);
    const stored = before?.source?.stored;
    const shown = encodeBlock(block.node);
    const edited = before && (stored || before.source) ? changedKeys(encodeBlock(before.node), shown) : [];
    const props = { ...(stored?.props ?? shown) };
    for (const prop of edited) {
      if (shown[prop] === undefined) delete props[prop];
      else props[prop] = shown[prop];
    }
    const slot = this.slots.get(block);
    if (slot) props["slot"] = slot;
    if (slot && slotOf(stored) && !isSame(slot, slotOf(stored))) edited.push("slot");
    if (this.matching.moved.has(block)) {
      const text = before!.extent ? storedText(before!.extent) : "";
      const links = new Links(before!.extent?.segments.flatMap(({ line }) => line.links ?? []) ?? []);
      props[MOVE] = [links.all.reduce((most, { clock }) => Math.max(most, clock), moveOf(props)?.[0] ?? 0) + 1, (this.moveToken ??= this.newId()), digest(text)];
    }

    const path = this.ancestors(block);
    const parent = path.at(-1)?.id ?? ROOT;
    let hasMoved = stored !== undefined && stored.parent !== parent;
    for (const [prop, [, value]] of this.page.registers.get(id) ?? []) {
      if (prop === "parent") hasMoved ||= idOf(decodeDescriptor(value)) !== parent;
      else if (!isSame(value, props[prop])) edited.push(prop);
    }
    const registers = edited.map((prop) => this.register(id, prop, props[prop]));
    if (hasMoved) registers.push(this.register(id, "parent", path.length > 0 ? encodeDescriptor({ path, shared: 0 }) : undefined));
    const record = { id, props, registers: Object.fromEntries(registers) };
    this.records.set(block, record);
    return record;
  }

  private writeLines(inherited: Attributes): void {
    const { old, terminators, moved, edited, replaced } = this.matching;
    const { lines } = this.blocks;
    const starts = lines.map((line) => startOfLine(old.get(line)?.extent, edited.get(line) ?? []));
    const afterChange = new Set(this.scope.before.lines.filter((_, i, all) => replaced.has(all[i - 1]!)));
    let [offset, next] = [0, 0];
    lines.forEach((line, i) => {
      const [before, ending] = [old.get(line), terminators.get(line)];
      const end = ending?.extent?.end;
      const isChanged = this.changed.has(line) || before !== ending || before?.shared !== line.shared;
      // A cell that fills a gap is stored only once it is edited.
      if (before && !before.extent && !isChanged && !edited.has(line) && isInUntouchedFiller(line, old)) return;
      // Readers find the end of an orphan by the marker of the next line.
      const lacksMarker = afterChange.has(before!) && before!.extent?.segments[0]?.id === undefined;
      if (end && !isChanged && !edited.has(line) && !lacksMarker) {
        offset = end.at + end.length;
        return;
      }
      // A new line is stored next to the neighbour with which it shares more ancestors. That matters if the two are stored apart.
      if (next <= i && starts[i] === Infinity) {
        for (next = i; starts[next] === Infinity; ) next += 1;
        if (next < lines.length && lines[next]!.shared >= line.shared) offset = Math.min(offset, starts[next]!);
      }
      const original = moved.get(line)?.node.content.eq(line.node.content) ? moved.get(line) : undefined;
      const runs = original ? unchangedRuns(original).map((run) => ({ ...run, kept: undefined, copied: run.kept })) : (edited.get(line) ?? unchangedRuns(before!));
      const copied = original?.extent?.end && { from: endOffset(original.extent) - 1, line: line.id, clock: moveOf(this.record(line).props)![0] };
      const structure = line.parent && (isChanged || !end) ? this.structure(line, lines[i - 1]) : undefined;
      const oldMarker = before?.id ? markerOf(before) : line.id || null;
      const isRewritten = (ending && ending !== before) || typeof oldMarker === "object";
      const marker = structure && isRewritten ? structure.descriptor : oldMarker;
      offset = writeLine(this.edits, { node: line.node, runs, start: starts[i] === Infinity ? offset : starts[i]!, end, marker, structure, copied, inherited });
    });
  }

  private structure(line: Block, previous: Block | undefined): { descriptor: Value; registers: Attributes } {
    const [before, ending] = [this.matching.old.get(line), this.matching.terminators.get(line)];
    const path = [...this.ancestors(line), this.record(line)];
    const open = previous && this.unknown.size > 0 ? this.ancestors(previous) : undefined;
    const shared = open ? path.findIndex(({ id }, depth) => id !== open[depth]?.id) : line.shared;
    const descriptor = encodeDescriptor({ path, shared, after: previous?.id, joined: before && ending !== before ? ending?.id : undefined });
    checkSize(descriptor);
    const registers: Record<string, Value> = {};
    for (const name in { ...ending?.extent?.end?.registers, ...this.origin(line)?.extent?.end?.registers }) {
      const [id, prop] = parseRegisterName(name)!;
      const register = this.page.registers.get(id)?.get(prop);
      if (register && path.some((node) => node.id === id)) registers[name] = register as Value;
    }
    for (const node of path) Object.assign(registers, node.registers);
    return { descriptor, registers };
  }

  /** For each old cell that was merged with others or replaced by a new one, the cell that now has its place. */
  private heirs(): Map<Block, Block> {
    const { old, moved, merged } = this.matching;
    const heirs = new Map<Block, Block>();
    for (const [cell, [key]] of this.slots) {
      if (old.has(cell) || moved.has(cell) || roleOf(cell.node.type) !== "cell") continue;
      const replaced = old.get(cell.parent!)?.children.find(({ source }) => slotOf(source)?.[0] === key);
      if (replaced) heirs.set(replaced, cell);
    }
    for (const [part, cell] of merged) heirs.set(part, cell);
    return heirs;
  }

  /** Deletes the characters and terminators that are not kept, and hidden content. */
  private deleteRest(): void {
    const { old, terminators, moved, edited, replaced } = this.matching;
    const runs = [...edited.values()].flat();
    const [dropped, keeping] = [droppedParts(runs), new Set(runs.map(({ kept }) => kept?.source.line))];
    const [survivors, terminated, copied] = [new Set(old.values()), new Set(terminators.values()), new Set(moved.values())];
    const keys = new Set([...this.slots.values()].flat().map(firstKey));
    const heirs = this.heirs();
    let run: { end: number; deletion: Deletion & { ids: string[] } } | undefined;
    const { lines } = this.scope.before;
    for (const [i, line] of lines.entries()) {
      const [{ extent }, stored] = [line, replaced.get(line)];
      if (!extent || !stored) continue;
      if (survivors.has(line) || keeping.has(line)) {
        for (const [at, length] of stored.flatMap(dropped)) this.edits.delete(at, length);
        if (!terminated.has(line)) this.deleteExtent({ segments: [], end: extent.end });
        continue;
      }
      const path = pathOf(line);
      const [after, isMove] = [lines[i - 1]?.id, copied.has(line)];
      const gone = path.filter((block) => !survivors.has(block));
      const heir = gone.flatMap((block) => heirs.get(block) ?? []).at(-1);
      const slots = heir ? [] : gone.flatMap((block) => slotOf(block.source) ?? []).filter((key) => !keys.has(firstKey(key)));
      const around = heir ? pathOf(heir).filter(({ children }) => children.length > 0) : path.filter((block) => survivors.has(block));
      // Readers hide text that is left directly in a table or row. It must stay visible unless its row or column is deleted.
      while ((isMove || slots.length === 0) && ["table", "row"].includes(roleOf(around.at(-1)?.node.type)!)) around.pop();
      const parent = around.at(-1)?.id ?? ROOT;
      if (run?.end !== startOffset(extent) || run.deletion.parent !== parent || !run.deletion.isMove === isMove) {
        run = { end: 0, deletion: { ids: [], parent, ...(after && { after }), ...(isMove && { isMove }) } };
        this.markGapBeforeTable(line, lines[i - 1], survivors);
      }
      run.end = endOffset(extent);
      const { ids } = run.deletion;
      for (const id of [...slots, line.id]) if (id && ids.length < DELETED_IDS_MAX && !ids.includes(id)) ids.push(id);
      this.deleteExtent(extent, run.deletion);
    }
    for (const hidden of this.page.hidden) this.deleteExtent(hidden, hidden.deletion);
  }

  /**
   * Text that was typed in the block before a table can end up just before the first cell, if that block has been written anew since.
   * When the cell is deleted with its row or column, a mark keeps such text from being hidden too.
   */
  private markGapBeforeTable(line: Block, previous: Block | undefined, survivors: ReadonlySet<Block>): void {
    const path = pathOf(line).filter((block) => survivors.has(block));
    if (!previous || !["table", "row"].includes(roleOf(path.at(-1)?.node.type)!)) return;
    const shared = pathOf(previous).filter((block) => path.includes(block)).at(-1);
    if (!shared || !roleOf(shared.node.type)) this.edits.markGap(startOffset(line.extent!), { ids: [], parent: shared?.id ?? ROOT, after: previous.id });
  }

  private deleteExtent({ segments, end }: Extent, deletion?: Deletion): void {
    for (const segment of segments) this.edits.delete(startOf(segment), segment.length, segment.line === end ? deletion : undefined);
    if (end) this.edits.delete(end.at + end.length - 1, 1, deletion);
  }
}

function isInUntouchedFiller(line: Block, old: Matching["old"]): boolean {
  return pathOf(line).some((block) => {
    const before = old.get(block);
    return before?.source && !before.source.stored && before.node.eq(block.node);
  });
}
