/**
 * Binds a text to a ProseMirror editor.
 *
 * A local transaction is written within the same view update. Any other change to the text is displayed by one marked transaction,
 * which is never written back. The editor lags behind the page only just after it is created and during an IME composition;
 * edits made then are rebased.
 */
import type { Node, ResolvedPos } from "prosemirror-model";
import { NodeSelection, Plugin, PluginKey, TextSelection } from "prosemirror-state";
import type { EditorState, PluginView, Selection, Transaction } from "prosemirror-state";
import type { Transform } from "prosemirror-transform";
import type { EditorView } from "prosemirror-view";

import { report } from "../editors/report.js";
import { DriftwoodError, asDriftwoodError } from "../error.js";
import type { TextNode } from "../text.js";
import type { Doc, DocText, Side, Unsubscribe } from "../types.js";
import { changedRange, mapBetween } from "./align.js";
import { anchorAt, positionOf, wasMoved } from "./anchors.js";
import type { Anchor } from "./anchors.js";
import { watchUndos } from "./headless.js";
import { Footholds } from "./lagging.js";
import { Page } from "./page.js";
import { revertInEditor } from "./reverting.js";
import { rebase, showIn } from "./show.js";
import { store } from "./store.js";
import { settlingDelay } from "./tidy.js";
import { renewRepeatedIds } from "./unique-ids.js";
import { settle } from "./write.js";

/** The local transactions that changed the document since the last view update. */
type Own = readonly Transaction[];

/** How often to check whether a composition has ended. Phones send no reliable event. */
const POLL_MS = 50;

/** How often an editor that may not store the displayed page checks that again. */
const RETRY_MS = 1_000;

/** How often in one task plugins may edit in response to a displayed change. A plugin that always does would loop forever. */
const RESPONSES_MAX = 8;

/** The meta by which BlockNote and Tiptap recognise a change that the user did not make. It has the name that y-prosemirror gives it. */
const REMOTE_META = "y-sync$";

const key = new PluginKey<Own>("driftwood");
const written = new WeakSet<Transaction>();
const bindings = new WeakMap<EditorView, Binding>();

/** The plugin that keeps an editor equal to the shared text. */
export function binding(doc: Doc, text: DocText, onRefused?: (error: unknown) => void): Plugin {
  return new Plugin<Own>({
    key,
    state: {
      init: () => [],
      apply: (transaction, own) => (!transaction.docChanged || isFromText(transaction) ? own : [...own.filter((one) => !written.has(one)), transaction]),
    },
    view: (view) => new Binding(view, doc, text, (error) => report(doc, asDriftwoodError(error), onRefused)),
  });
}

/** Keeps a transaction out of the history, and stops Tiptap from adding a trailing paragraph, which every open editor would do. */
export function unasked(transaction: Transaction): Transaction {
  return transaction.setMeta("addToHistory", false).setMeta("skipTrailingNode", true);
}

/** Whether a transaction displays a change of the shared text. Plugins that assign IDs or count local edits should skip it. */
export function isFromText(transaction: Transaction): boolean {
  return transaction.getMeta(key) === true;
}

/** The local transactions that the binding is about to write. */
export function unwritten(view: EditorView): Own {
  return key.getState(view.state)?.filter((transaction) => !written.has(transaction)) ?? [];
}

/** The editor's page, if it equals a document. */
export function pageShowing(view: EditorView, doc: Node): Page | undefined {
  const page = bindings.get(view)?.current();
  return page?.doc.eq(doc) ? page : undefined;
}

/** The text offset of an editor position. */
export function offsetIn(view: EditorView, position: number): number {
  const page = bindings.get(view)?.current();
  return page?.offsetAt(page.doc === view.state.doc ? position : mapBetween(view.state.doc, page.doc).map(position, -1)) ?? 0;
}

/** The editor position of a text offset. */
export function positionIn(view: EditorView, offset: number): number {
  const page = bindings.get(view)?.current();
  if (!page) return 0;
  return page.doc === view.state.doc ? page.positionAt(offset) : mapBetween(page.doc, view.state.doc).map(page.positionAt(offset), -1);
}

/**
 * Returns a function that gives the current place of `position`, whatever is edited meanwhile. The position stays beside the character on
 * its `side`. While a remote change is being applied, the function already answers for the changed document.
 */
export function trackPosition(view: EditorView, position: number, side: Side = "left"): () => number {
  const anchor = bindings.get(view)?.anchor(position, side);
  const { doc } = view.state;
  return () => {
    const current = bindings.get(view);
    return anchor && current ? current.resolve(anchor) : mapBetween(doc, current?.displayed() ?? view.state.doc).map(position, side === "left" ? -1 : 1);
  };
}

/** Runs an undo or a redo. */
export function revertIn(view: EditorView | undefined, revert: () => boolean): boolean {
  return (view && bindings.get(view))?.revert(revert) ?? revert();
}

class Binding implements PluginView {
  private readonly page: Page;
  private readonly footholds: Footholds;
  private readonly stops: readonly Unsubscribe[];
  private isWriting = false;
  private isShowing = false;
  /** Whether the editor still has the document that it was created with, rather than the page. */
  private isNew = true;
  private isDue = false;
  private isReverting = false;
  /** Whether the page has remote changes that the editor does not display yet. */
  private hasRemote = true;
  /** The page's revision when its IDs were last checked. */
  private checked = 0;
  /** The document that a transaction in progress is about to display. */
  private incoming: Node | undefined;
  /** The selection, and the anchors of its start and its end, or the ID of the block that it selects. */
  private tracked: { selection: Selection; readonly ends: readonly (Anchor | undefined)[]; readonly id?: string | undefined } | undefined;
  private settling: { readonly delay: number; readonly timer: ReturnType<typeof setTimeout> } | undefined;
  private responses = 0;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly view: EditorView,
    private readonly doc: Doc,
    private readonly text: DocText,
    private readonly report: (error: unknown) => void,
  ) {
    bindings.set(view, this);
    this.page = Page.forEditor(view.state.doc, text);
    this.footholds = new Footholds(this.page);
    this.stops = [
      (text as TextNode).watchPatches((patches) => this.page.invalidate(patches)),
      text.subscribe((_, { origin }) => {
        this.hasRemote ||= origin === "remote";
        if (!this.isWriting) this.show(origin === "remote");
      }),
    ];
    // A view cannot dispatch while it is being constructed.
    if (!this.matches(view.state.doc) || unwritten(view).length > 0) this.showSoon();
    else this.hasRemote = false;
    this.trackSelection();
    this.settleSoon();
  }

  update(view: EditorView, before?: EditorState): void {
    this.write();
    if (this.isShowing) return;
    if (!this.matches(view.state.doc)) this.showSoon();
    if (view.state.doc !== before?.doc || !this.tracked?.selection.eq(view.state.selection)) this.trackSelection();
  }

  destroy(): void {
    bindings.delete(this.view);
    clearTimeout(this.timer);
    clearTimeout(this.settling?.timer);
    for (const stop of this.stops) stop();
  }

  current(): Page {
    this.page.refresh();
    return this.page;
  }

  displayed(): Node {
    return this.incoming ?? this.view.state.doc;
  }

  anchor(position: number, side: Side): Anchor | undefined {
    const [page, doc] = [this.current(), this.displayed()];
    return anchorAt(page, page.doc === doc ? position : mapBetween(doc, page.doc).map(position, -1), side);
  }

  resolve(anchor: Anchor): number {
    const [page, doc] = [this.current(), this.displayed()];
    return page.doc === doc ? positionOf(page, anchor) : mapBetween(page.doc, doc).map(positionOf(page, anchor), -1);
  }

  revert(revert: () => boolean): boolean {
    this.isReverting = true;
    try {
      return revertInEditor(this.doc, () => this.current(), revert);
    } finally {
      this.isReverting = false;
    }
  }

  /** Whether the binding may write what the user did not ask for. */
  private get mayRepair(): boolean {
    return this.view.editable !== false && this.doc.status.access !== "read";
  }

  /** Whether a document equals the page. If so, the page shares its nodes from now on. */
  private matches(doc: Node): boolean {
    const page = this.current();
    if (page.doc !== doc && page.doc.eq(doc)) page.adopt(doc);
    this.isNew &&= page.doc !== doc;
    return page.doc === doc;
  }

  private write(): void {
    const own = unwritten(this.view);
    if (own.length === 0) return;
    for (const transaction of own) written.add(transaction);
    if (this.isShowing && (this.responses += 1) === 1) setTimeout(() => (this.responses = 0));
    const allowed = own.filter((transaction) => !isUnasked(transaction) || this.mayRepair);
    // The relay would refuse the edit, and with it everything that this device writes later.
    if (allowed.length > 0 && this.view.editable === false && this.doc.status.access === "read") {
      return this.report(new DriftwoodError("FORBIDDEN", "an edit was not stored because the editor is read-only and the user may only read this document"));
    }
    this.writing(() => {
      for (const batch of this.batches(allowed)) this.doc.transact(() => this.writeBatch(batch), { undo: isUndoable(batch[0]!) });
    });
  }

  /** Runs writes whose result the editor does not need to be told of. */
  private writing(write: () => void): void {
    const wasWriting = this.isWriting;
    this.isWriting = true;
    try {
      this.doc.transact(write);
    } catch (error) {
      if (!this.isShowing) this.showSoon();
      this.report(error);
    } finally {
      this.isWriting = wasWriting;
    }
  }

  /** Groups each transaction with the corrections that plugins append. A table, for example, may be malformed without them. */
  private batches(own: Own): Transaction[][] {
    const canGroup = own.length > 1 && !this.isNew && this.text.length > 0 && this.matches(own[0]!.before);
    const batches: Transaction[][] = [];
    for (const transaction of own) {
      const last = batches.at(-1)?.at(-1);
      const isCorrection = last?.doc === transaction.before && transaction.getMeta("appendedTransaction") && isUndoable(last) === isUndoable(transaction);
      if (canGroup && isCorrection) batches.at(-1)!.push(transaction);
      else batches.push([transaction]);
    }
    return batches;
  }

  private writeBatch(batch: Own): void {
    const transaction = batch[0]!;
    const { page } = this;
    const isCurrent = this.matches(transaction.before);
    if ((!isCurrent || this.text.length === 0) && !isUndoable(transaction) && onlyLabelsPlaceholder(transaction)) {
      if (isCurrent) page.adopt(transaction.doc);
      return;
    }
    // What plugins add to the placeholder, such as IDs and a trailing paragraph, is not meant for the page.
    if (this.isNew && transaction.getMeta("appendedTransaction")) return;
    const failed = (): void => this.report(new DriftwoodError("EDIT_CONFLICT", "part of an edit was not stored because the content it applied to has changed; repeat the edit"));
    if (!isCurrent && batch.length > 1) return batch.forEach((one) => this.writeBatch([one]));
    const edits: readonly Transform[] = isCurrent ? batch : [this.footholds.relocate(transaction) ?? rebase(transaction, page.doc, failed)];
    if (!edits[0]!.docChanged) return this.footholds.map(transaction.mapping, this.view.composing);
    watchUndos(this.doc, page);
    store(page, edits.at(-1)!.doc, edits.flatMap(({ mapping }) => mapping.maps), (error) => {
      if (!this.isShowing) this.showSoon();
      this.report(error);
    });
    if (batch.length === 1) this.footholds.afterWrite(transaction, edits[0]!, this.view.composing);
    else for (const { mapping } of batch) this.footholds.map(mapping, this.view.composing);
  }

  /** Stores the page as it is displayed, so that readers without this binding agree with the editors. */
  private settleSoon(): void {
    if (!this.page.arrangement) {
      clearTimeout(this.settling?.timer);
      return (this.settling = undefined);
    }
    const delay = settlingDelay(this.page.arrangement, this.text, this.doc.replica);
    if (delay >= (this.settling?.delay ?? Infinity)) return;
    const settlePage = (): void => {
      this.settling = undefined;
      if ((this.text as TextNode).session.closed || !this.current().arrangement) return;
      // Offline, the repair would meet that of other editors.
      if (this.view.composing || !this.mayRepair || this.doc.status.state === "offline") return wait(RETRY_MS);
      this.writing(() => settle(this.page));
      this.show(true);
    };
    const wait = (ms: number): void => {
      clearTimeout(this.settling?.timer);
      this.settling = { delay: ms, timer: setTimeout(settlePage, ms) };
      (this.settling.timer as { unref?: () => void }).unref?.();
    };
    wait(delay);
  }

  private showSoon(): void {
    if (this.isDue) return;
    this.isDue = true;
    queueMicrotask(() => {
      this.isDue = false;
      if (bindings.get(this.view) !== this) return;
      this.write();
      this.show(true);
    });
  }

  /** Displays the page. With `canWait`, a change to the line of an IME composition waits, because it would double the composed text. */
  private show(canWait: boolean): void {
    clearTimeout(this.timer);
    const { view, page } = this;
    if (this.responses > RESPONSES_MAX) return;
    const { state } = view;
    const transaction = showIn(state.tr, this.current().doc);
    page.adopt(transaction.doc);
    this.settleSoon();
    const { hasRemote } = this;
    if (transaction.docChanged && canWait && view.composing && !keepsElement(state.selection.$head, transaction)) {
      this.timer = setTimeout(() => this.show(true), POLL_MS);
      return;
    }
    this.hasRemote = false;
    if (!transaction.docChanged) return;
    const ends = this.keepSelection(transaction);
    this.footholds.map(transaction.mapping, view.composing);
    unasked(transaction.setStoredMarks(state.storedMarks).setMeta(key, true));
    if (hasRemote || this.isReverting) transaction.setMeta(REMOTE_META, { isChangeOrigin: true, isUndoRedoOperation: this.isReverting });
    // No plugin may filter out a change that is already in the text. ProseMirror has no option for that.
    const unfiltered = Object.assign(state, { filterTransaction: () => true }) as { filterTransaction?: unknown };
    [this.isShowing, this.isNew, this.incoming] = [true, false, transaction.doc];
    try {
      view.dispatch(transaction);
      this.incoming = undefined;
      if (this.checked !== page.revision && this.mayRepair) {
        this.checked = page.revision;
        const renewal = renewRepeatedIds(view.state, () => unasked(view.state.tr));
        if (renewal) view.dispatch(renewal);
      }
    } finally {
      [this.isShowing, this.incoming] = [false, undefined];
      delete unfiltered.filterTransaction;
    }
    // The old anchors are kept, so that a caret in deleted text returns to it when the deletion is undone.
    const { selection } = transaction;
    if (ends?.every((end) => end && !wasMoved(page, end)) && selection.eq(view.state.selection)) this.track(selection, ends);
    else this.trackSelection();
  }

  /** Anchors a text selection. Each end of a range holds on to the selected text, so the range never grows over what others type beside it. */
  private trackSelection(): void {
    const { selection, doc } = this.view.state;
    this.tracked = undefined;
    const shift = this.matches(doc) ? 0 : selection instanceof TextSelection ? this.footholds.shiftOf(doc, selection.from, selection.to) : undefined;
    if (!(selection instanceof TextSelection || selection instanceof NodeSelection) || shift === undefined) return;
    if (selection instanceof NodeSelection) {
      const id = selection.node.isBlock ? this.page.blocks.all.find(({ pos }) => pos === selection.from)?.id : undefined;
      this.tracked = { selection, id, ends: [selection.node.isBlock ? undefined : anchorAt(this.page, selection.from, "right")] };
      return;
    }
    const anchor = (pos: number): Anchor | undefined => anchorAt(this.page, pos + shift, pos < selection.to ? "right" : "left");
    const to = anchor(selection.to);
    this.track(selection, [selection.empty ? to : anchor(selection.from), to]);
  }

  private track(selection: Selection, ends: readonly (Anchor | undefined)[]): void {
    this.tracked = { selection, ends };
    this.footholds.setCaret(this.view.state.doc, selection.to, ends[1]);
  }

  /** Sets the selection of a transaction that displays the page. Returns the anchors that it used. */
  private keepSelection(transaction: Transaction): readonly (Anchor | undefined)[] | undefined {
    const { page, tracked } = this;
    const { selection } = this.view.state;
    if (selection instanceof NodeSelection && tracked?.selection.eq(selection)) keepNodeSelection(transaction, page, selection.node, tracked.id, tracked.ends[0]);
    if (!(selection instanceof TextSelection)) return undefined;
    const ends = tracked?.selection.eq(selection) ? tracked.ends : undefined;
    const place = ({ pos, parent, doc }: ResolvedPos, end: Anchor | undefined): number => {
      if (end) return positionOf(page, end);
      // The caret of a new editor stays at the top when the page arrives.
      if (parent.content.size === 0 && pos === TextSelection.atStart(doc).from) return page.positionAt(0);
      return transaction.mapping.map(pos, pos < selection.to ? 1 : -1);
    };
    const [from, to] = [place(selection.$from, ends?.[0]), place(selection.$to, ends?.[1])];
    // The ends of a range cross if its text was replaced.
    const range = [from, Math.max(from, to)].map((pos) => transaction.doc.resolve(pos));
    const [$anchor, $head] = selection.anchor > selection.head ? range.reverse() : range;
    transaction.setSelection(TextSelection.between($anchor!, $head!));
    return ends;
  }
}

/** Selects a node again by its block ID, or an inline node by its anchor. A diff may pair it with another node, which Backspace would then delete. */
function keepNodeSelection(transaction: Transaction, page: Page, selected: Node, id: string | undefined, anchor: Anchor | undefined): void {
  if (!id && !anchor) return;
  const { doc, selection } = transaction;
  const pos = anchor ? positionOf(page, anchor) : page.byId.get(id!)?.pos;
  const node = pos === undefined ? null : doc.nodeAt(pos);
  if (node && NodeSelection.isSelectable(node) && (!anchor || node.type === selected.type)) transaction.setSelection(NodeSelection.create(doc, pos!));
  else if (selection instanceof NodeSelection) transaction.setSelection(TextSelection.between(selection.$from, selection.$from));
}

/**
 * Whether the textblock around a position surely keeps its DOM element, and that element its place. The change must lie within another
 * textblock, or apart from its top-level block. ProseMirror may otherwise move the element, or give it to a new block.
 */
function keepsElement($old: ResolvedPos, { before, doc }: Transform): boolean {
  const { fromA, toA, fromB, toB } = changedRange(before, doc);
  const [$from, $new] = [before.resolve(fromA), doc.resolve(fromB)];
  if ($from.parent.inlineContent && toA <= $from.end() && toB <= $new.end()) return !$from.sameParent($old);
  return $old.depth > 0 && (toA < $old.before(1) || fromA > $old.after(1));
}

/** Whether a plugin made an edit by itself: in response to a click or a remote change, or to assign IDs. */
function isUnasked(transaction: Transaction): boolean {
  const first = transaction.getMeta("appendedTransaction") as Transaction | undefined;
  if (first) return !first.docChanged || isFromText(first) || isUnasked(first);
  const { before, doc } = transaction;
  return !isUndoable(transaction) && before.content.size === doc.content.size && before.textContent === doc.textContent;
}

/** As in prosemirror-history, a transaction that a plugin appends follows the one that it answers. */
function isUndoable(transaction: Transaction): boolean {
  const first = transaction.getMeta("appendedTransaction") as Transaction | undefined;
  return [transaction, first].every((one) => one?.getMeta("addToHistory") !== false);
}

/** Whether an edit only sets attributes on the empty blocks of a new editor, as extensions for IDs do. Storing it would add a line for each device. */
function onlyLabelsPlaceholder({ before, doc }: Transform): boolean {
  const isBlank = (a: Node, b: Node): boolean => a.type === b.type && !a.isLeaf && a.childCount === b.childCount && a.children.every((child, i) => isBlank(child, b.child(i)));
  return before.sameMarkup(doc) && isBlank(before, doc);
}
