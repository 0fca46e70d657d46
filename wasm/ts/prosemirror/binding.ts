/**
 * Binds a Driftwood text to a ProseMirror editor.
 *
 * The rule it keeps: after every transaction the editor shows what the text says. What the editor does is written to the text step by step
 * within the same update; what others do arrives as one transaction that is marked, and so is never written back. It waits only where it
 * would change a line in which a character is being composed.
 */
import type { Node } from "prosemirror-model";
import { NodeSelection, Plugin, PluginKey, TextSelection } from "prosemirror-state";
import type { PluginView, Selection, Transaction } from "prosemirror-state";
import type { StepMap } from "prosemirror-transform";
import type { EditorView } from "prosemirror-view";

import { covering, type Replaced } from "../covering.js";
import type { DeltaOp, Doc, DocText, Range, TextChange, TextPatch } from "../types.js";
import { Behind } from "./behind.js";
import { changedLines } from "./changed.js";
import { difference, unlike } from "./difference.js";
import { readPart } from "./part.js";
import { lineAt, offsetAt, positionAt, widthOf } from "./places.js";
import { leavesOf, read, readLine } from "./read.js";
import type { Reading } from "./read.js";
import { showIn, showLineIn } from "./show.js";
import { FILLING, nameTables } from "./tables.js";
import { BLOCK, FILLER, childrenOf, isSame, lineOn, linesOf, piecesOf } from "./write.js";
import type { Line } from "./write.js";

/** The transactions of this editor that changed something since its view was last updated. */
type Own = readonly Transaction[];

/** The lines that a step wrote. */
interface Written extends Replaced {
  /** Lines may read otherwise than they were written: lists between which nothing is left are one. */
  readonly mayDiffer: boolean;
}

/** How often it is looked whether a character is composed still: on phones nothing tells. */
const LOOK_MS = 50;

/** So often in a task a plugin may change what it is shown. One that always has something to add would do so for ever. */
const ANSWERS_MAX = 8;

const key = new PluginKey<Own>("driftwood");
/** Those that were written to the text. */
const written = new WeakSet<Own>();
const bindings = new WeakMap<EditorView, Binding>();

/** The plugin that keeps an editor equal to the shared text. `refused` is told when the text did not take an edit. */
export function binding(doc: Doc<any, any>, text: DocText, refused?: (error: unknown) => void): Plugin {
  return new Plugin<Own>({
    key,
    state: {
      init: () => [],
      apply(transaction, own) {
        if (!transaction.docChanged || isFromText(transaction)) return own;
        return [...(written.has(own) ? [] : own), transaction];
      },
    },
    view: (view) => new Binding(view, doc, text, refused),
  });
}

/**
 * Marks a transaction that nobody here asked for: it is no step to undo, and Tiptap does not add its last paragraph after it, which each who has
 * the page open would do.
 */
export function unasked(transaction: Transaction): Transaction {
  return transaction.setMeta("addToHistory", false).setMeta("skipTrailingNode", true);
}

/** Whether a transaction came from the shared text rather than from this editor: plugins that number nodes leave it alone. */
export function isFromText(transaction: Transaction): boolean {
  return transaction.getMeta(key) === true;
}

/** The offset in the text of a position in an editor, or in the document that it is about to show. */
export function offsetIn(view: EditorView, position: number, doc = view.state.doc): number {
  return bindings.get(view)?.offsetAt(position, doc) ?? 0;
}

/** The position in an editor of an offset in the text. */
export function positionIn(view: EditorView, offset: number): number {
  return bindings.get(view)?.positionAt(offset) ?? 0;
}

class Binding implements PluginView {
  private readonly stop: () => void;
  /** While something is written here: how often the text has told of a change. */
  private writing: number | undefined;
  /** Whether the text may say what is not shown, anywhere. */
  private isDoubtful = false;
  private showing = false;
  private isDue = false;
  /** How often plugins changed what was shown, in the present task. */
  private answers = 0;
  /** How long the text was when it was last shown, or written here. */
  private length: number;
  /** The document that shows what the text says. */
  private shown: Node;
  /** Where lines end in it whose end the text has not: an offset for each, in a text that had them. */
  private gaps: readonly number[] = [];
  private isEnded = true;
  /** Says where things are in the text as long as what others wrote waits for a character that is being composed. */
  private behind: Behind | undefined;
  private timer: ReturnType<typeof setInterval> | undefined;

  constructor(
    private readonly view: EditorView,
    private readonly doc: Doc,
    private readonly text: DocText,
    private readonly refused: ((error: unknown) => void) | undefined,
  ) {
    bindings.set(view, this);
    this.stop = text.subscribe((now, change) => this.receive(now, change));
    this.shown = view.state.doc;
    this.length = text.length;
    const reading = read(view.state.schema, text.toDelta());
    if (reading.doc.content.eq(this.shown.content)) this.take(reading);
    else {
      // What is done to another document until then has no place in the text.
      this.shown = reading.doc;
      this.showSoon();
    }
  }

  offsetAt(position: number, doc = this.view.state.doc): number {
    const offset = offsetAt(doc, position);
    const said = offset - this.gaps.filter((gap) => gap < offset).length;
    return this.behind?.offsetAt(said) ?? said;
  }

  positionAt(offset: number, doc = this.view.state.doc): number {
    const said = this.behind?.shownAt(offset) ?? offset;
    const at = this.gaps.reduce((at, gap) => (gap <= at ? at + 1 : at), said);
    // In a rule nobody can be; they are in what was typed before it.
    return positionAt(doc, this.gaps.includes(at - 1) && lineAt(doc, at).leaf.isLeaf ? at - 1 : at);
  }

  update(view: EditorView): void {
    const own = key.getState(view.state)!;
    if (own.length > 0 && !written.has(own)) {
      written.add(own);
      this.write(own);
    }
    // Something here may always change what the text says, or not let it in: then that is not tried for ever.
    if (view.state.doc !== this.shown && !this.showing) this.showSoon();
  }

  destroy(): void {
    bindings.delete(this.view);
    clearInterval(this.timer);
    this.stop();
  }

  private write(own: Own): void {
    if (this.showing && (this.answers += 1) === 1) setTimeout(() => (this.answers = 0));
    // Another document was put into the editor: it is the text that counts.
    if (own.some(({ before }, i) => before !== (own[i - 1]?.doc ?? this.shown))) return;
    // Who only looks at an empty page writes nothing, also where a plugin gives the line an id that is shown there.
    if (this.showing && this.isOfGaps(own.at(-1)!.doc)) {
      this.shown = own.at(-1)!.doc;
      return;
    }
    this.writing = 0;
    let steps: Written[] = [];
    try {
      this.doc.transact(() => {
        this.complete();
        for (const transaction of own) {
          this.doc.transact(() => (steps = steps.concat(this.writeSteps(transaction))), { undo: isUndone(transaction) });
        }
      });
      this.shown = own.at(-1)!.doc;
      this.length = this.text.length;
      if (steps.some(({ mayDiffer }) => mayDiffer)) this.showSoon(covering(steps));
    } catch (error) {
      if (!this.showing) this.showSoon();
      queueMicrotask(() => this.refused?.(error));
    } finally {
      this.writing = undefined;
    }
  }

  /** Whether another document says nothing else than the one that is shown but of lines that the text has not. */
  private isOfGaps(doc: Node): boolean {
    if (this.gaps.length === 0) return false;
    const [old, now] = [linesOf(childrenOf(this.shown)), linesOf(childrenOf(doc))];
    let offset = 0;
    const isKept = ({ leaf, end }: Line, i: number): boolean => {
      offset += widthOf(leaf);
      const { leaf: other, end: otherEnd } = now[i]!;
      return leaf.content.eq(other.content) && (this.gaps.includes(offset - 1) || isSame(end, otherEnd));
    };
    return old.length === now.length && old.every(isKept);
  }

  /** Writes the lines that are shown because the schema wants them, now that somebody writes at all. */
  private complete(): void {
    if (!this.isEnded) this.text.applyDelta([{ retain: this.text.length }, { insert: "\n" }]);
    if (this.gaps.length > 0) {
      let offset = 0;
      const ops = linesOf(childrenOf(this.shown)).flatMap<DeltaOp>(({ leaf, end }) => {
        const [start, width] = [offset, widthOf(leaf)];
        offset += width;
        if (this.gaps.includes(offset - 1)) return [{ retain: width - 1 }, end];
        // What began with a rule begins with what was typed before it now.
        const block = leaf.isLeaf && this.gaps.includes(start - 1) && end.attributes?.[BLOCK];
        return [block ? { retain: 1, attributes: { [BLOCK]: block } } : { retain: width }];
      });
      this.text.applyDelta(ops);
    }
    [this.isEnded, this.gaps] = [true, []];
  }

  private writeSteps(transaction: Transaction): Written[] {
    const { docs, doc, mapping } = transaction;
    const fills = Boolean(transaction.getMeta(FILLING));
    const steps = docs.map((before, i) => this.writeStep(before, docs[i + 1] ?? doc, mapping.maps[i]!, fills));
    if (!this.behind && steps.some(({ mayDiffer }) => mayDiffer)) nameTables(this.text, transaction, covering(steps));
    return steps;
  }

  private writeStep(before: Node, after: Node, map: StepMap, fills: boolean): Written {
    const { old, now, ...place } = changedLines(before, after);
    const [first, endOld, endNow] = unlike(old, now, (x, y) => x.leaf === y.leaf && isSame(x.end, y.end));
    const offset = place.offset + widthOfAll(old.slice(0, first));
    const [gone, come] = [old.slice(first, endOld), now.slice(first, endNow)];
    let from = Infinity;
    map.forEach((position) => (from = Math.min(from, position)));
    if (from < Infinity) from = offsetAt(before, from) - offset;
    const ops = difference(gone.flatMap(piecesOf), come.flatMap(piecesOf), from);
    const filling = (op: DeltaOp): DeltaOp => (op.insert === undefined ? op : { ...op, attributes: { ...op.attributes, [FILLER]: true } });
    const all = [{ retain: offset }, ...(fills ? ops.map(filling) : ops)];
    if (ops.length > 0) this.text.applyDelta(this.behind?.carry(all) ?? all);
    const mayDiffer = gone.length !== come.length || gone.some(({ end }, i) => !isSame(end, come[i]!.end));
    return { at: offset, deleted: widthOfAll(gone), inserted: { length: widthOfAll(come) }, mayDiffer };
  }

  private receive(now: string, { origin, patches, marked }: TextChange): void {
    // Something from elsewhere may come in just before what is being written: the offsets were meant for a text without it.
    // And another subscriber may write in answer.
    if (this.writing !== undefined) {
      if ((this.writing += 1) > 1 || origin === "remote") this.showSoon();
      return;
    }
    if (this.answers > ANSWERS_MAX) {
      this.isDoubtful = true;
      return;
    }
    const length = patches.reduce((sum, { deleted, inserted }) => sum - deleted + inserted.length, this.length);
    // Another subscriber had written when this was told, or it was written in this editor: so it is shown already.
    if (now !== this.text.toJSON() || length !== this.text.length) return this.show();
    if (this.behind) {
      this.behind.follow(patches);
      this.length = length;
      // What was done here, as by an undo, is seen at once.
      return origin === "remote" ? undefined : this.show([]);
    }
    const part = this.showLine(patches) ?? this.showPart(marked ?? covering(patches));
    const reading = part ? undefined : this.read();
    const transaction = part ?? showIn(this.view.state.tr, reading!.doc);
    if (origin === "remote" && this.isComposedIn(transaction)) this.wait(patches);
    else this.dispatch(transaction, patches, reading);
  }

  /** Shows what somebody typed in a line by reading no more than that, if that is all there is to it. */
  private showLine([patch, ...more]: readonly TextPatch[]): Transaction | undefined {
    if (!patch || more.length > 0 || !this.isInStep() || patch.inserted.includes("\n")) return undefined;
    const { at, deleted, inserted } = patch;
    const { leaf, position, start, path } = lineAt(this.shown, at);
    const end = start + widthOf(leaf);
    if (at + deleted >= end) return undefined;
    const line = readLine(lineOn(this.shown, path), this.text.toDelta(start, end - deleted + inserted.length));
    return line && showLineIn(this.view.state.tr, position, leaf, line);
  }

  /** Shows what changed in a range by reading no more than the blocks there, if that is all there is to it. */
  private showPart(range: Range): Transaction | undefined {
    const doc = this.isInStep() ? readPart(this.shown, this.text, range, this.text.length - this.length) : undefined;
    return doc && showIn(this.view.state.tr, doc);
  }

  /** Whether the editor has the lines that the text had, no more and no others. */
  private isInStep(): boolean {
    return this.view.state.doc === this.shown && this.gaps.length === 0 && this.isEnded && !this.behind && !this.isDoubtful;
  }

  /** Whether a transaction would change the line in which a character is being composed. */
  private isComposedIn({ doc, mapping }: Transaction): boolean {
    if (!this.view.composing || this.gaps.length > 0 || !this.isEnded) return false;
    const { $head } = this.view.state.selection;
    return doc.resolve(mapping.map($head.pos)).parent !== $head.parent;
  }

  private wait(patches: readonly TextPatch[]): void {
    this.behind = new Behind(this.length);
    this.behind.follow(patches);
    this.length = this.text.length;
    this.timer = setInterval(() => {
      if (!this.view.composing) this.show([]);
    }, LOOK_MS);
  }

  /** Shows what the text says once the update that is going on has ended; outside of a range it is shown already. */
  private showSoon(range?: Range): void {
    if (!range || this.isDue) this.isDoubtful = true;
    if (this.isDue) return;
    this.isDue = true;
    const { shown } = this;
    queueMicrotask(() => {
      this.isDue = false;
      if (bindings.get(this.view) !== this) return;
      const part = range && shown === this.shown && this.length === this.text.length ? this.showPart(range) : undefined;
      if (this.answers > ANSWERS_MAX) this.isDoubtful = true;
      else if (part) this.dispatch(part, undefined);
      else this.show();
    });
  }

  /** Shows what the text says; `patches` are what changed since it was known where things are, if that is known. */
  private show(patches?: readonly TextPatch[]): void {
    const reading = this.read();
    this.dispatch(showIn(this.view.state.tr, reading.doc), patches, reading);
  }

  private read(): Reading {
    return read(this.view.state.schema, this.text.toDelta());
  }

  private dispatch(transaction: Transaction, patches: readonly TextPatch[] | undefined, reading?: Reading): void {
    const { state } = this.view;
    const { selection, storedMarks } = state;
    const carets = patches && [selection.anchor, selection.head].map((position) => carry(this.offsetAt(position), patches));
    clearInterval(this.timer);
    this.behind = undefined;
    this.shown = transaction.doc;
    this.length = this.text.length;
    if (reading) this.take(reading);
    if (!transaction.docChanged) return;
    if (carets) this.select(transaction, selection, carets.map((offset) => this.positionAt(offset, transaction.doc)));
    // Who has said that what comes next is bold still means it.
    unasked(transaction.setStoredMarks(storedMarks).setMeta(key, true));
    // What others wrote is a fact; no filter may hold it back. There is no other way to tell a state so.
    const unfiltered = Object.assign(state, { filterTransaction: () => true }) as { filterTransaction?: unknown };
    this.showing = true;
    try {
      this.view.dispatch(transaction);
    } finally {
      this.showing = false;
      delete unfiltered.filterTransaction;
    }
  }

  /** Selects what was selected, also where it was replaced by the same with another look. */
  private select(transaction: Transaction, selection: Selection, [anchor, head]: readonly number[]): void {
    const { doc, mapping } = transaction;
    if (selection instanceof TextSelection) {
      // A node in a line is one character of the text: who is in it stays where the editor has put them.
      if (selection.$anchor.parent.isInline || selection.$head.parent.isInline) return;
      transaction.setSelection(TextSelection.between(doc.resolve(anchor!), doc.resolve(head!)));
    } else if (selection instanceof NodeSelection) {
      const at = selection.node.isInline ? anchor! : mapping.map(selection.from);
      if (doc.nodeAt(at)?.type === selection.node.type) transaction.setSelection(NodeSelection.create(doc, at));
    }
  }

  /** Takes over what a reading says of the lines that are shown. */
  private take({ doc, missing, isEnded }: Reading): void {
    [this.isEnded, this.isDoubtful] = [isEnded, false];
    const gaps: number[] = [];
    let offset = 0;
    for (const leaf of missing.size > 0 ? leavesOf(doc) : []) {
      offset += widthOf(leaf);
      if (missing.has(leaf)) gaps.push(offset - 1);
    }
    this.gaps = gaps;
  }
}

/** Whether an undo takes it back, as `history` has it: not what plugins add to what others wrote. */
function isUndone(transaction: Transaction): boolean {
  const first = transaction.getMeta("appendedTransaction") as Transaction | undefined;
  return [transaction, first].every((one) => one?.getMeta("addToHistory") !== false);
}

const widthOfAll = (lines: readonly Line[]): number => lines.reduce((sum, { leaf }) => sum + widthOf(leaf), 0);

/** Where an offset is after some changes. Whoever types at a caret leaves it behind: it stays before the new text. */
function carry(offset: number, patches: readonly TextPatch[]): number {
  return patches.reduce((now, { at, deleted, inserted }) => {
    if (now <= at) return now;
    return now <= at + deleted ? at : now - deleted + inserted.length;
  }, offset);
}
