/**
 * Binds a text to a ProseMirror editor.
 *
 * The user's edit is written within the same view update. Any other change to the text is displayed by one marked transaction,
 * which is never written back. What plugins add without an edit is not written either: the overlay holds it, or it is taken back.
 * The editor lags behind the page only just after it is created and during an IME composition;
 * edits made then are rebased.
 */
import type { Node, ResolvedPos } from "prosemirror-model";
import { NodeSelection, Plugin, PluginKey, TextSelection } from "prosemirror-state";
import type { EditorState, PluginView, Selection, Transaction } from "prosemirror-state";
import type { Mapping, Transform } from "prosemirror-transform";
import type { EditorView } from "prosemirror-view";

import { report } from "../editors/report.js";
import { DriftwoodError, asDriftwoodError } from "../error.js";
import type { TextNode } from "../text.js";
import type { Doc, DocText, Side, TextPatch, Unsubscribe } from "../types.js";
import { changedRange, mapBetween } from "./align.js";
import { anchorAt, outsidePair, positionOf, wasMoved } from "./anchors.js";
import type { Anchor } from "./anchors.js";
import { watchUndos } from "./headless.js";
import { Footholds } from "./lagging.js";
import { layerOf } from "./layer.js";
import { Overlay } from "./overlay.js";
import { Page } from "./page.js";
import { revertInEditor } from "./reverting.js";
import { rebase, showIn } from "./show.js";
import { store } from "./store.js";
import { settlingDelay } from "./tidy.js";
import { UniqueIds } from "./unique-ids.js";
import { changedKeys } from "./values.js";
import { settle } from "./write.js";

/** The local transactions that changed the document since the last view update. */
type Own = readonly Transaction[];

/** How often to check whether a composition has ended. Phones send no reliable event. */
const POLL_MS = 50;

/** How many such checks a remote change waits for an idle composition: one that has typed something, and one that only marks the word at the caret. */
const [POLLS_TYPED, POLLS_RESTING] = [100, 10];

/** How often an editor that may not store the displayed page checks that again. */
const RETRY_MS = 1_000;

/** How often in one task plugins may answer a displayed change with an edit that is taken back. A plugin that always does would loop forever. */
const RESPONSES_MAX = 8;

/** The meta by which BlockNote and Tiptap recognise a change that the user did not make. It has the name that y-prosemirror gives it. */
const REMOTE_META = "y-sync$";

/** The meta of the transactions that this package dispatches by itself. */
const UNASKED_META = "driftwood-unasked";

/** The metas of transactions that ask for no edit. ProseMirror, its tables and Tiptap set them when the user moves the selection or the focus. */
const PASSIVE_METAS = [UNASKED_META, "pointer", "composition", "selectingCells$", "focus", "blur"];

const key = new PluginKey<Own>("driftwood");
const written = new WeakSet<Transaction>();
const bindings = new WeakMap<EditorView, Binding>();

/** The plugin that keeps an editor equal to the shared text. */
export function binding(doc: Doc, text: DocText, onRefused?: (error: unknown) => void): Plugin {
  let latest: Binding | undefined;
  return new Plugin<Own>({
    key,
    filterTransaction: (transaction, state) => latest?.allows(transaction, state) ?? true,
    state: {
      init: () => [],
      apply: (transaction, own) => (!transaction.docChanged || isFromText(transaction) ? own : [...own.filter((one) => !written.has(one)), transaction]),
    },
    view: (view) => (latest = new Binding(view, doc, text, (error) => report(doc, asDriftwoodError(error), onRefused), latest)),
  });
}

/** Keeps a transaction out of the history, and stops Tiptap from answering it with a trailing paragraph. */
export function unasked(transaction: Transaction): Transaction {
  return transaction.setMeta("addToHistory", false).setMeta("skipTrailingNode", true).setMeta(UNASKED_META, true);
}

/** Whether a transaction displays a change of the shared text. Plugins that count local edits should skip it. */
export function isFromText(transaction: Transaction): boolean {
  return transaction.getMeta(key) === true;
}

/** The local transactions that the binding is about to write. */
export function unwritten(view: EditorView): Own {
  return key.getState(view.state)?.filter((transaction) => !written.has(transaction)) ?? [];
}

/** Tells the binding that a layer has taken a local transaction. */
export function keepFromPage(transaction: Transaction): void {
  written.add(transaction);
}

/** Displays the page again, after its layer has changed. */
export function redisplay(view: EditorView): void {
  bindings.get(view)?.show(true);
}

/** The editor's current page. */
export function pageIn(view: EditorView): Page | undefined {
  return bindings.get(view)?.current();
}

/** The editor's page, if a document displays it. */
export function pageShowing(view: EditorView, doc: Node): Page | undefined {
  const current = bindings.get(view);
  return current?.target().eq(doc) ? current.current() : undefined;
}

/** The text offset of an editor position. */
export function offsetIn(view: EditorView, position: number): number {
  const current = bindings.get(view);
  return current?.current().offsetAt(current.toPage(view.state.doc, position)) ?? 0;
}

/** The editor position of a text offset. */
export function positionIn(view: EditorView, offset: number): number {
  const current = bindings.get(view);
  return current ? current.toEditor(view.state.doc, current.current().positionAt(offset)) : 0;
}

const mapPosition = (from: Node, to: Node, position: number): number => (from === to ? position : mapBetween(from, to).map(position, -1));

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
  private readonly overlay: Overlay;
  private readonly ids: UniqueIds;
  private readonly footholds: Footholds;
  private readonly stops: readonly Unsubscribe[];
  private isWriting = false;
  private isShowing = false;
  /** Whether the editor still has the document that it was created with, rather than the page. */
  private isNew = true;
  /** Whether the user has edited the page in this editor. */
  private hasEdited: boolean;
  /** Whether the current composition has changed the document. */
  private hasComposed = false;
  /** How often a remote change has been put off since the last edit. */
  private polls = 0;
  private isDue = false;
  private isReverting = false;
  /** Whether the page has remote changes that the editor does not display yet. */
  private hasRemote: boolean;
  /** The page's revision when its IDs were last checked. */
  private checked = 0;
  /** The document that a transaction in progress is about to display. */
  private incoming: Node | undefined;
  /** The selection, and the anchors of its start and its end, or the ID of the block that it selects. */
  private tracked: { selection: Selection; readonly ends: readonly (Anchor | undefined)[]; readonly id?: string | undefined } | undefined;
  private settling: { readonly delay: number; readonly timer: ReturnType<typeof setTimeout> } | undefined;
  private responses = 0;
  /** The document's restarts that the anchors allow for. */
  private restarts: number;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    private readonly view: EditorView,
    private readonly doc: Doc,
    private readonly text: DocText,
    private readonly report: (error: unknown) => void,
    /** ProseMirror recreates the binding whenever the editor's plugins change. */
    previous: Binding | undefined,
  ) {
    bindings.set(view, this);
    this.page = Page.forEditor(view.state.doc, text);
    this.overlay = new Overlay(this.page, previous?.overlay);
    this.ids = new UniqueIds(this.page);
    this.hasEdited = previous?.hasEdited ?? false;
    this.footholds = new Footholds(this.page);
    this.restarts = (text as TextNode).session.restarts;
    this.stops = [
      (text as TextNode).watchPatches((patches) => this.invalidate(patches)),
      text.subscribe((_, { origin }) => {
        this.hasRemote ||= origin === "remote";
        if (!this.isWriting) this.show(origin === "remote");
      }),
    ];
    this.hasRemote = !this.matches(view.state.doc) || unwritten(view).length > 0;
    // A view cannot dispatch while it is being constructed.
    this.showSoon();
    this.trackSelection();
  }

  update(view: EditorView, before?: EditorState): void {
    this.hasComposed &&= view.composing;
    this.write(before);
    if (this.isShowing) return;
    if (layerOf(view.state)) {
      if (view.state.doc !== before?.doc) [this.hasComposed, this.polls] = [view.composing, 0];
      return;
    }
    if (this.overlay.hasRenewals) this.renewIds();
    if (!this.matches(view.state.doc)) this.showSoon();
    if (view.state.doc !== before?.doc || !this.tracked?.selection.eq(view.state.selection)) this.trackSelection();
  }

  destroy(): void {
    bindings.delete(this.view);
    clearTimeout(this.timer);
    clearTimeout(this.settling?.timer);
    for (const stop of this.stops) stop();
  }

  /** A restart gives the replayed characters new IDs, so the selection is then mapped through the difference instead of its anchors. */
  private invalidate(patches: readonly TextPatch[] | undefined): void {
    const { restarts } = (this.text as TextNode).session;
    if (restarts === this.restarts) return this.page.invalidate(patches);
    [this.restarts, this.tracked] = [restarts, undefined];
    this.footholds.clear();
    this.page.invalidate(undefined);
  }

  current(): Page {
    this.page.refresh();
    return this.page;
  }

  /** The page with its overlay. */
  target(): Node {
    this.page.refresh();
    return this.overlay.doc;
  }

  displayed(): Node {
    return this.incoming ?? this.view.state.doc;
  }

  anchor(position: number, side: Side): Anchor | undefined {
    return anchorAt(this.current(), this.toPage(this.displayed(), position), side);
  }

  resolve(anchor: Anchor): number {
    return this.toEditor(this.displayed(), positionOf(this.current(), anchor));
  }

  /** Maps a position of a displayed document to the page. */
  toPage(doc: Node, position: number): number {
    return this.layerMapping(doc)?.invert().map(position, -1) ?? mapPosition(doc, this.target(), position);
  }

  toEditor(doc: Node, position: number): number {
    return this.layerMapping(doc)?.map(position, -1) ?? mapPosition(this.target(), doc, position);
  }

  private layerMapping(doc: Node): Mapping | undefined {
    const { state } = this.view;
    return doc === state.doc ? layerOf(state)?.mapping(this.current(), state) : undefined;
  }

  /** Refuses what a plugin appends to a displayed change, unless the overlay can hold it. Taking it back would only make the plugin append it again. */
  allows(transaction: Transaction, state: EditorState): boolean {
    if (!this.incoming || !transaction.docChanged || state === this.view.state || isFromText(transaction) || layerOf(state)) return true;
    return this.overlay.canHold(transaction.doc, this.view.editable !== false);
  }

  revert(revert: () => boolean): boolean {
    this.isReverting = true;
    try {
      return revertInEditor(this.doc, () => this.current(), revert);
    } finally {
      this.isReverting = false;
    }
  }

  /** Whether the binding may complete the user's edits after a merge. */
  private get mayRepair(): boolean {
    return this.view.editable !== false && this.doc.status.access !== "read" && !layerOf(this.view.state);
  }

  /** Whether a document displays the page. If so, the page shares its nodes from now on. */
  private matches(doc: Node): boolean {
    const target = this.target();
    if (target !== doc && !target.eq(doc)) return false;
    if (target !== doc) this.overlay.adopt(doc);
    this.isNew = false;
    return true;
  }

  private renewIds(): void {
    if (this.checked === this.current().revision) return;
    this.checked = this.page.revision;
    this.overlay.renew(this.ids.derive(this.view.state));
  }

  private write(before?: EditorState): void {
    const own = unwritten(this.view);
    if (own.length === 0) return;
    for (const transaction of own) written.add(transaction);
    const asked = own.map((transaction) => this.isAsked(transaction, own, before));
    for (let start = 0, end = 1; start < own.length; end += 1) {
      if (asked[end] === asked[start]) continue;
      if (asked[start]) this.writeEdits(own.slice(start, end));
      else if (this.matches(own[start]!.before)) this.overlay.hold(own[end - 1]!.doc, this.view.editable !== false);
      start = end;
    }
    const isResponse = this.isShowing || isFromText(rootOf(own[0]!));
    if (isResponse && !this.matches(this.view.state.doc) && (this.responses += 1) === 1) setTimeout(() => (this.responses = 0));
  }

  /** Whether a transaction is an edit by the user or the app, or a plugin's correction of one. `before` is the state that the view has left. */
  private isAsked(transaction: Transaction, own: Own, before: EditorState | undefined): boolean {
    const first = rootOf(transaction);
    if (isFromText(first)) return false;
    if (!first.docChanged) return isCommand(first, own.filter((one) => rootOf(one) === first).at(-1)!.doc, before);
    if (isUndoable(first) && !this.isShowing) return true;
    if (this.text.length === 0 || this.isNew) return !changesOnlyAttributes(first, () => true);
    // Extensions assign missing IDs when the editor opens. Later, an attribute such as `fileId` is the result of an upload.
    return !changesOnlyAttributes(first, (name, old) => this.isShowing || (old === null && (name === "id" || (!this.hasEdited && /id$/i.test(name)))));
  }

  private writeEdits(edits: Own): void {
    // The relay would refuse the edit, and with it everything that this device writes later.
    if (this.view.editable === false && this.doc.status.access === "read") {
      return this.report(new DriftwoodError("FORBIDDEN", "an edit was not stored because the editor is read-only and the user may only read this document"));
    }
    [this.hasEdited, this.hasComposed, this.polls] = [true, this.view.composing, 0];
    this.writing(() => {
      for (const batch of this.batches(edits)) this.doc.transact(() => this.writeBatch(batch), { undo: isUndoable(batch[0]!) });
    });
  }

  /** Runs writes whose result the editor does not need to be told of. */
  private writing(write: () => void): void {
    const wasWriting = this.isWriting;
    this.isWriting = true;
    try {
      this.doc.transact(write);
      // The app's transaction around this one may still be rolled back, which no subscriber hears of.
      if ((this.text as TextNode).session.inTransaction && !this.isShowing) this.showSoon();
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
    const { page, overlay } = this;
    const isCurrent = this.matches(transaction.before);
    // What plugins add to the placeholder, such as IDs and a trailing paragraph, is not meant for the page.
    if (this.isNew && transaction.getMeta("appendedTransaction")) return;
    const failed = (): void => this.report(new DriftwoodError("EDIT_CONFLICT", "part of an edit was not stored because the content it applied to has changed; repeat the edit"));
    if (!isCurrent && batch.length > 1) return batch.forEach((one) => this.writeBatch([one]));
    const relocated = isCurrent ? undefined : this.footholds.relocate(transaction);
    const edits: readonly Transform[] = isCurrent ? batch : [relocated ?? rebase(transaction, overlay.doc, failed)];
    if (!edits[0]!.docChanged) return this.footholds.map(transaction.mapping, this.view.composing);
    const hadTail = overlay.tailSize > 0;
    const { doc, maps } = relocated ? { doc: relocated.doc, maps: relocated.mapping.maps } : overlay.strip(edits.map((edit, i) => [edit, rootOf(batch[i]!) !== batch[i]]));
    watchUndos(this.doc, page);
    if (!(hadTail || maps.length === 0) || !doc.eq(page.doc)) {
      store(page, doc, maps, (error) => {
        if (!this.isShowing) this.showSoon();
        this.report(error);
      });
    }
    if (isCurrent) overlay.afterWrite(edits.at(-1)!.doc);
    if (batch.length === 1) this.footholds.afterWrite(transaction, edits[0]!, relocated ? 0 : overlay.tailSize, this.view.composing);
    else for (const { mapping } of batch) this.footholds.map(mapping, this.view.composing);
  }

  /** Stores the page as it is displayed, so that readers without this binding agree with the editors. An editor whose user only reads leaves that to others. */
  private settleSoon(): void {
    if (!this.page.arrangement || !this.hasEdited) {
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
  show(canWait: boolean): void {
    const { view, page, overlay } = this;
    if (this.responses > RESPONSES_MAX) return;
    const { state } = view;
    this.renewIds();
    const isInTail = !this.isNew && overlay.isInTail(state.doc, state.selection.from);
    if (!isInTail) overlay.dropOutdatedTail();
    const [transaction, layer] = [state.tr, layerOf(state)];
    if (!layer) overlay.adopt(showIn(transaction, overlay.doc).doc);
    const isNeeded = layer?.display(page, state, transaction) ?? transaction.docChanged;
    this.settleSoon();
    const { hasRemote } = this;
    if (transaction.docChanged && canWait && view.composing && !keepsElement(state.selection.$head, transaction) && this.waitForComposition()) return;
    clearTimeout(this.timer);
    [this.timer, this.polls, this.hasRemote] = [undefined, 0, false];
    if (!isNeeded && !layer && !this.tracked) this.trackSelection();
    if (!isNeeded) return;
    const ends = layer ? undefined : this.keepSelection(transaction, isInTail && overlay.tailSize > 0);
    this.footholds.map(transaction.mapping, view.composing);
    unasked(transaction.setStoredMarks(state.storedMarks).setMeta(key, true));
    if (hasRemote || this.isReverting) transaction.setMeta(REMOTE_META, { isChangeOrigin: true, isUndoRedoOperation: this.isReverting });
    // No plugin may filter out a change that is already in the text. ProseMirror has no option for that.
    const unfiltered = Object.assign(state, { filterTransaction: () => true }) as { filterTransaction?: unknown };
    [this.isShowing, this.isNew, this.incoming] = [true, false, transaction.doc];
    try {
      view.dispatch(transaction);
    } finally {
      [this.isShowing, this.incoming] = [false, undefined];
      delete unfiltered.filterTransaction;
    }
    // The old anchors are kept, so that a caret in deleted text returns to it when the deletion is undone.
    const { selection } = transaction;
    if (ends?.every((end) => end && !wasMoved(page, end)) && selection.eq(view.state.selection)) this.track(selection, ends);
    else this.trackSelection();
  }

  /** Plans another attempt to display the page. Returns `false` once the composition has been idle for too long, because it may never end. */
  private waitForComposition(): boolean {
    const { view } = this;
    const limit = this.hasComposed ? POLLS_TYPED : POLLS_RESTING;
    if (this.polls > limit) return false;
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      // Losing the focus makes the input method commit its text, which it would otherwise insert again.
      if ((this.polls += 1) === POLLS_TYPED && view.composing && view.hasFocus()) {
        view.dom.blur();
        view.focus();
      }
      this.show(true);
    }, POLL_MS);
    return true;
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
  private keepSelection(transaction: Transaction, isInTail: boolean): readonly (Anchor | undefined)[] | undefined {
    const { page, tracked } = this;
    const { selection } = this.view.state;
    if (selection instanceof NodeSelection && tracked?.selection.eq(selection)) keepNodeSelection(transaction, page, selection.node, tracked.id, tracked.ends[0]);
    if (!(selection instanceof TextSelection)) return undefined;
    const ends = tracked?.selection.eq(selection) ? tracked.ends : undefined;
    const place = ({ pos, parent, doc }: ResolvedPos, end: Anchor | undefined): number => {
      if (end) return positionOf(page, end);
      if (isInTail) return pos + transaction.doc.content.size - doc.content.size;
      // The caret of a new editor stays at the top when the page arrives.
      if (parent.content.size === 0 && pos === TextSelection.atStart(doc).from) return page.positionAt(0);
      return transaction.mapping.map(pos, pos < selection.to ? 1 : -1);
    };
    const [from, to] = [place(selection.$from, ends?.[0]), place(selection.$to, ends?.[1])];
    // The ends of a range cross if its text was replaced.
    const range = [from, Math.max(from, to)].map((pos) => transaction.doc.resolve(outsidePair(transaction.doc, pos)));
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

/** The transaction that a plugin has answered with this one, or else this one. */
const rootOf = (transaction: Transaction): Transaction => (transaction.getMeta("appendedTransaction") as Transaction | undefined) ?? transaction;

/**
 * Whether a transaction without steps asks a plugin for an edit, by its meta. `answered` is the document after what plugins have appended.
 * A plugin that gives the same answer without the meta edits by itself.
 */
function isCommand(transaction: Transaction, answered: Node, before: EditorState | undefined): boolean {
  if (transaction.isGeneric || PASSIVE_METAS.some((name) => transaction.getMeta(name) !== undefined)) return false;
  if (before?.doc !== transaction.before) return true;
  const bare = before.tr.setMeta("addToHistory", transaction.getMeta("addToHistory"));
  const { doc } = before.apply(transaction.selectionSet ? bare.setSelection(transaction.selection) : bare);
  // Generated IDs differ between the two answers.
  return doc === before.doc || !changesOnlyAttributes({ before: doc, doc: answered }, (name) => /id$/i.test(name));
}

/** As in prosemirror-history, a transaction that a plugin appends follows the one that it answers. */
function isUndoable(transaction: Transaction): boolean {
  const first = transaction.getMeta("appendedTransaction") as Transaction | undefined;
  return [transaction, first].every((one) => one?.getMeta("addToHistory") !== false);
}

/** Whether an edit changes nothing but those attributes of blocks that pass a test. */
function changesOnlyAttributes({ before, doc }: Pick<Transform, "before" | "doc">, test: (name: string, old: unknown) => boolean): boolean {
  const passes = (a: Node, b: Node): boolean => {
    if (a === b) return true;
    if (!a.hasMarkup(b.type, a.attrs, b.marks) || !changedKeys(a.attrs, b.attrs).every((name) => test(name, a.attrs[name]))) return false;
    return a.inlineContent ? a.content.eq(b.content) : a.childCount === b.childCount && a.children.every((child, i) => passes(child, b.child(i)));
  };
  return before.sameMarkup(doc) && passes(before, doc);
}
