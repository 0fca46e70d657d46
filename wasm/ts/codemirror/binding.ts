/**
 * Binds a Driftwood text to a CodeMirror 6 editor.
 *
 * Both sides count UTF-16 code units, so a patch is a change and a change is a patch. The rule it keeps: at the end of
 * every transaction the editor's document equals the shared text. What the editor does is written to the text within
 * the same update; what others do arrives as one transaction that is marked, and so is never written back. It waits only
 * where it would change a line in which a character is being composed, or a word on a phone: that would be doubled.
 * What extensions add when the editor opens, gets a click or shows a change is not the user's edit. It stays in the editor, and is
 * written only together with the user's next edit.
 */
import { Annotation, ChangeSet, MapMode, Prec, Transaction } from "@codemirror/state";
import type { Extension, Text } from "@codemirror/state";
import { EditorView, ViewPlugin } from "@codemirror/view";
import type { ViewUpdate } from "@codemirror/view";

import { report } from "../editors/report.js";
import { WaitLimit } from "../editors/wait.js";
import { asDriftwoodError } from "../error.js";
import { diffText } from "../text-diff.js";
import type { Doc, DocText, TextChange, TextPatch } from "../types.js";
import { takeEarlyEdits } from "./early-edits.js";
import { keepInView } from "./in-view.js";
import { lineEnds } from "./line-ends.js";
import { isByUser, isLook, isUnasked, replacesAll } from "./origins.js";

/** Marks a transaction that came from the shared text. */
const fromText = Annotation.define<boolean>();

/** How often it is looked whether a character is composed still. */
const LOOK_MS = 50;

const bindings = new WeakMap<EditorView, Binding>();

/**
 * The extension that keeps an editor equal to the shared text. `refused` is told when the text did not take an edit; the editor has gone
 * back to the shared text by then.
 */
export function binding(doc: Doc<any, any>, text: DocText, refused?: (error: unknown) => void): Extension {
  return [lineEnds, ViewPlugin.define((view) => new Binding(view, doc, text, refused)), afterListeners];
}

const afterListeners = Prec.lowest(EditorView.updateListener.of((update) => bindings.get(update.view)?.listenersRan(update)));

/** Whether an undo takes a transaction back, as `history` has it: neither what others wrote nor what extensions add by themselves. */
export function isUndone(transaction: Transaction): boolean {
  return transaction.annotation(Transaction.addToHistory) !== false;
}

/** The offset in the text of one in an editor. */
export function offsetIn(view: EditorView, position: number): number {
  return bindings.get(view)?.toText()?.mapPos(position) ?? position;
}

/** The other way round. */
export function positionIn(view: EditorView, offset: number): number {
  return bindings.get(view)?.toText()?.invertedDesc.mapPos(offset) ?? offset;
}

class Binding {
  /** The remote changes that are not displayed yet. They apply to the editor's document without the `unasked` changes. */
  private waiting: ChangeSet | undefined;
  /** What extensions have changed by themselves, and the document before that. */
  private unasked: { readonly base: Text; readonly changes: ChangeSet } | undefined;
  /** The update without an edit whose listeners are running. */
  private passive: ViewUpdate | undefined;
  /** Until the text is first shown, the editor has `"other"` content, which the app may have `"replaced"`. */
  private content: "other" | "replaced" | undefined;
  private readonly limit = new WaitLimit(() => this.dispatch(this.waiting!));
  private timer: ReturnType<typeof setInterval> | undefined;
  private readonly stop: () => void;
  private isOpen = true;
  private writing = false;
  /** Whether the editor may show what it is still to be told, as when an app writes through it in a transaction. Then no patch fits. */
  private isAhead = false;

  constructor(
    private readonly view: EditorView,
    private readonly doc: Doc,
    private readonly text: DocText,
    private readonly refused: ((error: unknown) => void) | undefined,
  ) {
    // Two bindings would each write every edit.
    bindings.get(view)?.destroy();
    bindings.set(view, this);
    this.stop = text.subscribe((now, change) => this.receive(now, change));
    const early = takeEarlyEdits(view.state);
    if (early) {
      this.takeOver(early.base, early.changes);
      return;
    }
    if (view.state.doc.toString() === text.toString()) return;
    // An edit made before the text is shown is mapped through the difference.
    [this.waiting, this.content] = [this.difference(), "other"];
    this.restoreSoon();
  }

  /** Writes what the user has typed into a preview, and then shows what the shared text has beyond the preview. */
  private takeOver(base: Text, typed: ChangeSet): void {
    this.waiting = changesSince(base.toString(), this.text.toString(), typed);
    if (!typed.empty) this.write(typed, this.view.state.doc, true);
    // An editor cannot dispatch during its own update. Even an empty transaction is needed, to end a read-only preview.
    queueMicrotask(() => {
      if (!this.isOpen || !this.waiting) return;
      if (this.isComposedIn(this.waiting)) this.wait(this.waiting);
      else this.dispatch(this.waiting);
    });
  }

  update(update: ViewUpdate): void {
    if (!this.isOpen) return;
    const edits = update.transactions.filter((transaction) => transaction.docChanged && !transaction.annotation(fromText));
    for (const transaction of edits) this.take(transaction);
    const isShown = update.transactions.some((one) => one.annotation(fromText));
    if (this.passive || edits.length > 0 || !(isShown || isLook(update))) return;
    this.passive = update;
    queueMicrotask(() => this.listenersRan(update));
  }

  listenersRan(update: ViewUpdate): void {
    if (this.passive === update) this.passive = undefined;
  }

  /** The changes from the editor's document to the shared text, if there are any. */
  toText(waiting = this.waiting): ChangeSet | undefined {
    const removal = this.unasked?.changes.invert(this.unasked.base);
    return removal && waiting ? removal.compose(waiting) : (removal ?? waiting);
  }

  /** Writes a transaction, if it is an edit of the shared text. */
  private take(transaction: Transaction): void {
    const { startState, newDoc } = transaction;
    let { changes } = transaction;
    if (transaction.isUserEvent("input.type.compose")) changes.iterChanges((_a, _b, _c, _d, word) => this.limit.composed(word.toString(), true));
    if (!isByUser(transaction)) {
      if (this.content === "other" && replacesAll(transaction)) this.content = "replaced";
      // The app loads the text into the editor, or what it takes for the text. Patches that are still to come would not fit.
      if (this.content === "replaced" || (newDoc.length === this.text.length && newDoc.toString() === this.text.toString())) {
        [this.unasked, this.waiting] = [undefined, changesBetween(newDoc.toString(), this.text.toString())];
        return this.restoreSoon();
      }
      if (this.passive || isUnasked(transaction)) {
        this.unasked = { base: this.unasked?.base ?? startState.doc, changes: this.unasked?.changes.compose(changes) ?? changes };
        return;
      }
      // Rewriting the unchanged parts would double them when two users do it at once.
      if (replacesAll(transaction)) changes = changesBetween(startState.doc.toString(), newDoc.toString());
    }
    if (this.unasked) changes = this.unasked.changes.compose(changes);
    this.unasked = undefined;
    this.write(changes, newDoc, isUndone(transaction));
  }

  destroy(): void {
    this.isOpen = false;
    clearInterval(this.timer);
    this.limit.stop();
    this.stop();
  }

  /** Writes an edit, after which the editor has the document `edited`. */
  private write(edit: ChangeSet, edited: Text, undo: boolean): void {
    // It was meant for a text without what is not shown yet.
    const changes = this.waiting ? edit.map(this.waiting, true) : edit;
    this.waiting = this.waiting?.map(edit);
    const newDoc = this.waiting?.apply(edited) ?? edited;
    [this.writing, this.isAhead] = [true, true];
    const write = (): void => {
      // In order, each at its place in the new document: everything before it has been written already.
      changes.iterChanges((fromOld, toOld, fromNew, toNew) => {
        // Where an emoji became another one, a browser may say so of its second half alone; the text takes whole ones.
        const start = /[\ud800-\udbff]/.test(newDoc.sliceString(fromNew - 1, fromNew)) ? fromNew - 1 : fromNew;
        const end = /[\udc00-\udfff]/.test(newDoc.sliceString(toNew, toNew + 1)) ? toNew + 1 : toNew;
        this.text.replace(start, toOld - fromOld + (fromNew - start) + (end - toNew), newDoc.sliceString(start, end));
      });
    };
    try {
      this.doc.transact(write, { undo });
      // The app's transaction around this one may still be rolled back, which no subscriber hears of.
      if (this.isAhead && !this.waiting) this.restoreSoon();
    } catch (error) {
      this.restoreSoon();
      report(this.doc, asDriftwoodError(error), this.refused);
    } finally {
      this.writing = false;
    }
  }

  private receive(now: string, { origin, patches }: TextChange): void {
    const wasAhead = this.isAhead;
    // Another subscriber may have written when this was told.
    this.isAhead = now !== this.text.toString();
    if (this.writing) {
      // Something from elsewhere came in just before what is being written, for which the offsets were not meant, or right after it.
      if (origin === "remote" || this.isAhead || !wasAhead) this.restoreSoon();
    } else if (wasAhead || this.isAhead) {
      this.restore();
    } else if (patches.length > 0) {
      const before = this.waiting ?? ChangeSet.empty(this.base().length);
      const changes = before.compose(toChangeSet(patches, before.newLength));
      if (origin === "remote" && this.isComposedIn(changes)) this.wait(changes);
      else this.dispatch(changes);
    }
  }

  /** Whether changes are in the line in which a character is being composed. */
  private isComposedIn(changes: ChangeSet): boolean {
    const { doc, selection } = this.view.state;
    const { from, to } = doc.lineAt(selection.main.head);
    return this.view.composing && this.toText(changes)!.touchesRange(from, to) !== false;
  }

  private wait(changes: ChangeSet): void {
    this.waiting = changes;
    this.limit.start();
    this.timer ??= setInterval(() => {
      if (!this.view.composing) this.dispatch(this.waiting!);
    }, LOOK_MS);
  }

  /** Puts the shared text back into the editor, once the update that is going on has ended. */
  private restoreSoon(): void {
    this.isAhead = true;
    queueMicrotask(() => {
      if (this.isOpen) this.restore();
    });
  }

  /** Changes no more than what differs, so that carets stay beside their letters. */
  private restore(): void {
    const changes = this.difference();
    if (this.isComposedIn(changes)) this.wait(changes);
    else if (!changes.empty || this.waiting) this.dispatch(changes);
  }

  /** The editor's document without what extensions have changed by themselves. */
  private base(): Text {
    return this.unasked?.base ?? this.view.state.doc;
  }

  /** The changes that turn that document into the shared text. */
  private difference(): ChangeSet {
    return changesBetween(this.base().toString(), this.text.toString());
  }

  private dispatch(missing: ChangeSet): void {
    const changes = this.toText(missing)!;
    clearInterval(this.timer);
    this.limit.stop();
    [this.waiting, this.unasked, this.content, this.timer] = [undefined, undefined, undefined, undefined];
    keepInView(this.view, changes, () =>
      this.view.dispatch({
        changes,
        annotations: [fromText.of(true), Transaction.addToHistory.of(false), Transaction.remote.of(true)],
        // What others wrote is a fact; no filter may hold it back.
        filter: false,
      }),
    );
  }
}

function changesBetween(old: string, now: string): ChangeSet {
  const changes = diffText(old, now).map(({ fromA, toA, fromB, toB }) => ({ from: fromA, to: toA, insert: now.slice(fromB, toB) }));
  return ChangeSet.of(changes, old.length, "\n");
}

/**
 * The changes from a preview to the shared text. A difference cannot tell which letters of a changed word a peer has retyped, so the
 * letters that the user has deleted from that word count as new. Otherwise the deletion would leave a part of the peer's word.
 */
function changesSince(base: string, text: string, typed: ChangeSet): ChangeSet {
  const isDeletedLetter = (at: number): boolean => /[\p{Lu}\p{Ll}\p{N}]/u.test(base.charAt(at)) && typed.mapPos(at, 1, MapMode.TrackAfter) === null;
  const hunks = diffText(base, text);
  const changes = hunks.map((hunk, index) => {
    const [start, end] = [hunks[index - 1]?.toA ?? 0, hunks[index + 1]?.fromA ?? base.length];
    for (; hunk.fromA > start && isDeletedLetter(hunk.fromA - 1); hunk.fromA--) hunk.fromB--;
    for (; hunk.toA < end && isDeletedLetter(hunk.toA); hunk.toA++) hunk.toB++;
    return { from: hunk.fromA, to: hunk.toA, insert: text.slice(hunk.fromB, hunk.toB) };
  });
  return ChangeSet.of(changes, base.length, "\n");
}

/**
 * One change set that does what the patches do one after the other.
 *
 * Neighbours are composed pair by pair: for n patches that costs O(n log n), where one by one would cost O(n²).
 */
export function toChangeSet(patches: readonly TextPatch[], length: number): ChangeSet {
  let before = length;
  let sets = patches.map(({ at, deleted, inserted }) => {
    const set = ChangeSet.of({ from: at, to: at + deleted, insert: inserted }, before, "\n");
    before = set.newLength;
    return set;
  });
  while (sets.length > 1) {
    const pairs: ChangeSet[] = [];
    for (let i = 0; i < sets.length; i += 2) {
      const [first, second] = [sets[i]!, sets[i + 1]];
      pairs.push(second ? first.compose(second) : first);
    }
    sets = pairs;
  }
  return sets[0] ?? ChangeSet.empty(length);
}
