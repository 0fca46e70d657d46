/** The user's side of the suggesting mode: stores the editor's draft as suggestions, and rebuilds the draft when they or the page change. */
import type { Node } from "prosemirror-model";
import { TextSelection } from "prosemirror-state";
import type { Command, EditorState, Transaction } from "prosemirror-state";
import { Mapping } from "prosemirror-transform";
import type { Transform } from "prosemirror-transform";

import { endStep, extendStep } from "../../editors/undo.js";
import { DriftwoodError } from "../../error.js";
import { mapBetween } from "../../prosemirror/align.js";
import { redisplay } from "../../prosemirror/binding.js";
import type { Layer } from "../../prosemirror/layer.js";
import type { Page } from "../../prosemirror/page.js";
import { pictureRef } from "../../prosemirror/picture-source.js";
import { rebase, showIn } from "../../prosemirror/show.js";
import type { UndoManager } from "../../types.js";
import type { Reviewer } from "../review.js";
import type { Suggestion } from "../types.js";
import { keepCaret, trackCaret } from "./caret.js";
import type { Caret } from "./caret.js";
import { Draft } from "./draft.js";
import type { Change } from "./draft.js";
import { DISPLAYED, stateOf } from "./state.js";

/** The steps belong to the review, so they outlive an editor. */
const managers = new WeakMap<Reviewer, UndoManager>();

/** What the user's transactions of one view update were. */
export interface Edits {
  composition?: unknown;
  changesAttributes?: boolean;
}

export class Author implements Layer {
  /** The last draft that was stored or displayed. */
  stored: Draft | undefined;
  readonly undo = this.#reverting("canUndo", "undo");
  readonly redo = this.#reverting("canRedo", "redo");
  /** The stored suggestion of each change's key. It outlasts a refused revision. */
  #suggestions = new Map<Change["key"], Suggestion | undefined>();
  #caret: Caret | undefined;
  /** The user's open suggestions that collide with another one, and are displayed as a colleague's are. */
  #leftOut = new Set<Suggestion>();
  #composition: unknown;
  #isReverting = false;
  #isRefused = false;

  constructor(private readonly review: Reviewer) {}

  get #manager(): UndoManager {
    const { review } = this;
    if (!managers.has(review)) managers.set(review, review.companion.undoManager({ scope: review.proposals }));
    return managers.get(review)!;
  }

  /** Continues from a draft that needs no storing. */
  adopt(draft: Draft | undefined): void {
    [this.stored, this.#isRefused] = [draft, false];
    this.#suggestions = new Map([...(draft?.changes ?? [])].map(({ key, suggestion }) => [key, suggestion]));
  }

  /** Stores what `draft` has changed. If that throws, the draft is not current, and the next display takes the edit back. */
  store(page: Page, draft: Draft, { composition, changesAttributes }: Edits): void {
    const { review } = this;
    [this.stored, this.#isRefused] = [draft, true];
    if (changesAttributes) throw refusal("a change of the page's attributes cannot be suggested");
    const before = new Map(this.#suggestions);
    const manager = this.#manager;
    if (composition !== undefined && composition === this.#composition) extendStep(manager);
    this.#composition = composition;
    review.companion.transact(() => {
      for (const change of draft.changes) {
        const old = before.get(change.key);
        before.delete(change.key);
        if (change.suggestion) continue;
        const transform = onPage(page, draft, change);
        change.suggestion = old ? review.revise(old, transform) : review.propose(transform);
        this.#suggestions.set(change.key, change.suggestion);
      }
      for (const old of before.values()) if (old && review.get(old.id)?.state === "open") review.withdraw(old);
    });
    this.adopt(draft);
  }

  /** Whether a draft has exactly the user's open suggestions. */
  isCurrent(draft: Draft): boolean {
    const shown = new Set([...draft.changes].map(({ suggestion }) => suggestion));
    const own = this.review.own.filter((suggestion) => !this.#leftOut.has(suggestion));
    return !this.#isRefused && own.length === shown.size && own.every((suggestion) => shown.has(suggestion));
  }

  /** Call it when the user has edited or moved the caret. */
  track(page: Page, draft: Draft, { selection }: EditorState): void {
    this.#caret = draft.page.eq(page.doc) ? trackCaret(page, draft, selection) : undefined;
  }

  isTracking({ selection }: EditorState): boolean {
    return this.#caret?.selection.eq(selection) ?? false;
  }

  /** Keeps the anchors for a selection that the user did not choose. The caret then returns after a refusal, and follows an accepted text that arrives late. */
  keepTracking({ selection }: EditorState): void {
    this.#caret &&= { ...this.#caret, selection };
  }

  endStep(): void {
    const manager = managers.get(this.review);
    if (manager) endStep(manager);
  }

  display(page: Page, state: EditorState, transaction: Transaction): boolean {
    const { mode, draft: old } = stateOf(state)!;
    const isCurrent = mode === "suggest" && this.isCurrent(old!);
    if (isCurrent && old!.page === page.doc) return false;
    const draft =
      mode === "edit"
        ? new Draft(page.doc)
        : ((isCurrent ? old!.rebase(page.doc) : undefined) ?? this.#project(page.doc, old!));
    showIn(transaction, draft.doc);
    const shown = new Draft(page.doc, transaction.doc, draft.regions);
    transaction.setMeta(DISPLAYED, shown);
    if (!this.isTracking(state) || this.#isReverting || !transaction.docChanged) this.#caret = undefined;
    if (this.#isReverting) selectChange(transaction);
    else if (transaction.docChanged) keepCaret(transaction, page, shown, state.selection, this.#caret);
    return true;
  }

  mapping(page: Page, state: EditorState): Mapping {
    const draft = stateOf(state)!.draft!;
    return new Mapping(draft.page === page.doc ? [draft.map] : [mapBetween(page.doc, draft.page), draft.map]);
  }

  #project(page: Node, old: Draft): Draft {
    const { own } = this.review;
    const draft = Draft.join(page, [
      ...own.map((suggestion) => draftOf(this.review, page, suggestion)),
      old.tailOn(page),
    ]);
    const shown = new Set([...draft.changes].map(({ suggestion }) => suggestion));
    this.#leftOut = new Set(own.filter((suggestion) => !shown.has(suggestion)));
    return draft;
  }

  #reverting(can: "canUndo" | "canRedo", take: "undo" | "redo"): Command {
    return (state, dispatch, view) => {
      if (!this.#manager[can] || view?.editable === false) return false;
      if (!dispatch) return true;
      dropTiptapTransaction(state);
      this.#isReverting = true;
      try {
        this.#manager[take]();
        if (view) redisplay(view);
      } finally {
        this.#isReverting = false;
      }
      return true;
    };
  }
}

export const draftOf = (review: Reviewer, page: Node, suggestion: Suggestion): Draft =>
  Draft.of(page, suggestion, review.partsOf(suggestion), review.stepsOf(suggestion));

/** After a command, Tiptap dispatches `state.tr`, which no longer fits if the command has changed the editor by other means. */
export function dropTiptapTransaction(state: EditorState): void {
  state.tr.setMeta("preventDispatch", true);
}

const refusal = (problem: string): DriftwoodError =>
  new DriftwoodError("INVALID_ARGUMENT", `${problem}; make it as an edit`);

/** One change as an edit of the current page. The draft lags behind it during an IME composition. */
function onPage(page: Page, draft: Draft, change: Change): Transform {
  const transform = draft.transformOf(change);
  refuseNewPictures(draft, change);
  if (draft.page.eq(page.doc)) return transform;
  return rebase(transform, page.doc, () => {
    throw new DriftwoodError(
      "EDIT_CONFLICT",
      "an edit was not suggested because the content it applied to has changed; repeat the edit",
    );
  });
}

/** A relay serves only the files that the page refers to, so no reviewer could see such a picture. */
function refuseNewPictures({ page, doc, regions }: Draft, change: Change): void {
  const sources = (within: Node, from = 0, to = within.content.size): unknown[] => {
    const found: unknown[] = [];
    within.nodesBetween(
      from,
      to,
      ({ attrs }) => void found.push(...Object.values(attrs).filter((value) => pictureRef(value))),
    );
    return found;
  };
  const added = regions.flatMap((region) => (region.change === change ? sources(doc, region.fromB, region.toB) : []));
  const known = new Set(added.length > 0 ? sources(page) : []);
  if (added.some((source) => !known.has(source)))
    throw refusal("the insertion of a new attached picture cannot be suggested");
}

/** Puts the caret at the end of what an undo or a redo has changed. */
function selectChange(transaction: Transaction): void {
  let end: number | undefined;
  transaction.mapping.maps[0]?.forEach((_from, _to, _newFrom, newTo) => (end = newTo));
  if (end !== undefined)
    transaction.setSelection(TextSelection.near(transaction.doc.resolve(end), -1)).scrollIntoView();
}
