/**
 * The suggesting plugin.
 *
 * In suggesting mode the editor holds a draft: the page with the user's own open suggestions applied. The caret, input rules and IME therefore
 * work on real content. All other open suggestions are decorations, which are mapped through transactions and redrawn only where those change something.
 */
import type { Node } from "prosemirror-model";
import { Plugin } from "prosemirror-state";
import type { EditorState, PluginView, Transaction } from "prosemirror-state";
import { ReplaceStep, StepMap, Transform } from "prosemirror-transform";
import { DecorationSet } from "prosemirror-view";
import type { Decoration, EditorView } from "prosemirror-view";

import { report } from "../../editors/report.js";
import { DriftwoodError, asDriftwoodError } from "../../error.js";
import { changedRange } from "../../prosemirror/align.js";
import { isFromText, keepFromPage, pageIn, pageShowing, redisplay, unasked } from "../../prosemirror/binding.js";
import { layerKey } from "../../prosemirror/layer.js";
import type { Page } from "../../prosemirror/page.js";
import { showIn } from "../../prosemirror/show.js";
import type { Unsubscribe } from "../../types.js";
import { Reviewer } from "../review.js";
import type { Review, Suggestion } from "../types.js";
import { Author, draftOf } from "./author.js";
import type { Edits } from "./author.js";
import { decorate } from "./decorations.js";
import type { Label, Spec } from "./decorations.js";
import { Draft } from "./draft.js";
import type { Change } from "./draft.js";
import { DISPLAYED, MODE, REDRAWN, stateOf } from "./state.js";
import type { ModeState, SuggestingMode } from "./state.js";

/** The options of {@link suggesting}. */
export interface SuggestingOptions {
  /** The mode in which the editor starts. The default is `"suggest"`. */
  readonly mode?: SuggestingMode | undefined;
  /** A CSS colour for an author. By default, authors get colours in the order of their first appearance. */
  readonly colour?: ((author: string) => string) | undefined;
  /** The tooltip of a suggestion. `summary` is like `replace “10” with “twenty”`. */
  readonly title?: ((suggestion: Pick<Suggestion, "author" | "note">, summary: string) => string) | undefined;
  /** Called when an edit cannot be suggested, or a decision is refused. The document's `error` event fires too. */
  readonly onRefused?: ((error: unknown) => void) | undefined;
}

type Redrawn = ReadonlyMap<Change["key"], readonly Decoration[]>;

/**
 * A plugin that displays the open suggestions, and turns the user's edits into suggestions. It needs the plugins of `driftwood()` for the same text.
 *
 * ```js
 * const plugins = [...driftwood(doc, text), suggesting(review, { mode: "suggest" })];
 * ```
 *
 * In suggesting mode, the editor's document includes the user's own open suggestions. `nodeOf` returns the page without them.
 */
export function suggesting(review: Review, options: SuggestingOptions = {}): Plugin {
  if (!(review instanceof Reviewer))
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "suggesting() needs a review; pass the awaited result of suggestions(doc, text, schema)",
    );
  const mode = checkedMode(options.mode ?? "suggest");
  const session = new Session(review, options);
  return new Plugin<ModeState>({
    key: layerKey,
    session,
    state: {
      init: (_, { doc }) => session.init(mode, doc),
      apply: (transaction, state, before) => session.apply(transaction, state, before),
    },
    props: { decorations: (state) => stateOf(state)!.decorations },
    view: (view) => session.attach(view),
  });
}

export function checkedMode(mode: unknown): SuggestingMode {
  if (mode === "suggest" || mode === "edit") return mode;
  throw new DriftwoodError("INVALID_ARGUMENT", `unknown mode ${JSON.stringify(mode)}; pass "suggest" or "edit"`);
}

export const sessionOf = (state: EditorState): Session | undefined =>
  layerKey.get(state)?.spec["session"] as Session | undefined;

/** What one plugin keeps outside of the editor's state. */
export class Session {
  readonly #author: Author;
  #view: EditorView | undefined;
  /** The IDs of the suggestions whose decorations may be wrong. */
  readonly #stale = new Set<string>();
  /** The IDs of those that lie wholly in text which the user suggests deleting. */
  readonly #covered = new Set<string>();
  #isDue = false;
  /** What the transactions since the last view update were. */
  #hasDisplayed = false;
  #edits: Edits = {};
  /** Whether a plugin has answered a display with an edit that was refused. Another display would only repeat that. */
  #isStuck = false;

  constructor(
    readonly review: Reviewer,
    private readonly options: SuggestingOptions,
  ) {
    this.#author = new Author(review);
  }

  /** The editor's page, while the editor is mounted. */
  get page(): Page | undefined {
    return this.#view && pageIn(this.#view);
  }

  init(mode: SuggestingMode, doc: Node): ModeState {
    const draft = mode === "suggest" ? new Draft(doc) : undefined;
    this.#author.adopt(draft);
    return { mode, draft, layer: draft && this.#author, decorations: DecorationSet.empty };
  }

  apply(transaction: Transaction, state: ModeState, before: EditorState): ModeState {
    const mode = (transaction.getMeta(MODE) as SuggestingMode | undefined) ?? state.mode;
    const displayed = transaction.getMeta(DISPLAYED) as Draft | undefined;
    let draft = state.draft ?? (mode === "suggest" ? this.#firstDraft(before.doc) : undefined);
    if (displayed) {
      this.#hasDisplayed = true;
      draft = mode === "suggest" ? displayed : undefined;
      this.#author.adopt(draft);
    } else if (draft && transaction.docChanged) {
      keepFromPage(transaction);
      const { empty, head } = before.selection;
      const isForward = empty && transaction.selection.head === head;
      const key = isAsked(transaction) ? Symbol() : undefined;
      this.#edits.composition ??= transaction.getMeta("composition");
      if (key && !transaction.doc.sameMarkup(before.doc)) this.#edits.changesAttributes = true;
      draft = draft.edit(transaction, key, isForward);
    }
    const redrawn = new Map(transaction.getMeta(REDRAWN) as Redrawn | undefined);
    if (draft !== state.draft) this.#drawOwn(state.draft, draft, redrawn);
    let decorations = transaction.docChanged ? this.#map(state.decorations, transaction) : state.decorations;
    if (redrawn.size > 0) {
      const old = decorations.find(undefined, undefined, ({ suggestion }: Spec) => redrawn.has(suggestion));
      decorations = decorations.remove(old).add(transaction.doc, [...redrawn.values()].flat());
    }
    return { mode, draft, layer: draft && this.#author, decorations };
  }

  attach(view: EditorView): PluginView {
    this.#view = view;
    const stops: Unsubscribe[] = [];
    let isDestroyed = false;
    // The binding's view may be created after this one.
    const start = (): void => {
      if (isDestroyed || this.#view !== view || stops.length > 0) return;
      const page = pageIn(view);
      if (page?.text !== this.review.text) {
        this.#view = undefined;
        return this.refuse(
          new DriftwoodError(
            "INVALID_ARGUMENT",
            "suggesting() needs the plugins of driftwood(doc, text) for the text of its review",
          ),
        );
      }
      stops.push(this.review.usePage(() => pageIn(view) ?? page));
      stops.push(
        this.review.subscribe((_, changed) => {
          for (const id of changed) this.#stale.add(id);
          this.#refreshSoon();
        }),
      );
      for (const { id } of this.review.all) this.#stale.add(id);
      this.#refreshSoon();
    };
    if (pageIn(view)) start();
    else queueMicrotask(start);
    return {
      update: (_, before) => {
        start();
        if (this.#view === view) this.#update(view, before);
      },
      destroy: () => {
        [this.#view, isDestroyed] = [undefined, true];
        for (const stop of stops) stop();
      },
    };
  }

  refuse(error: unknown): void {
    report(this.review.doc, asDriftwoodError(error), this.options.onRefused);
  }

  /** The editor may hold what its plugins have added to the page, such as a trailing paragraph. */
  #firstDraft(doc: Node): Draft {
    const page = this.#view && pageShowing(this.#view, doc)?.doc;
    if (!page || page === doc) return new Draft(doc);
    return new Draft(page, doc, new Draft(page).edit(showIn(new Transform(page), doc), undefined).regions);
  }

  #update(view: EditorView, before: EditorState): void {
    const [{ state }, author] = [view, this.#author];
    const { mode, draft } = stateOf(state)!;
    const [hasDisplayed, edits] = [this.#hasDisplayed, this.#edits];
    [this.#hasDisplayed, this.#edits] = [false, {}];
    let isRefused = false;
    if (draft) {
      const page = pageIn(view)!;
      const isEdited = draft !== author.stored;
      try {
        if (isEdited) author.store(page, draft, edits);
      } catch (error) {
        isRefused = true;
        this.refuse(error);
      }
      if (isEdited || hasDisplayed) this.#isStuck = hasDisplayed && isRefused;
      if (isRefused || (hasDisplayed && !isEdited)) author.keepTracking(state);
      else if (!isEdited && !view.composing && !state.selection.eq(before.selection)) author.endStep();
      if ((isEdited && !isRefused) || !author.isTracking(state)) author.track(page, draft, state);
    }
    // The next edit must find a document that fits the mode and the stored suggestions.
    if (draft && !hasDisplayed && (isRefused || mode !== stateOf(before)?.mode)) redisplay(view);
    else if (this.#stale.size > 0) this.#refreshSoon();
  }

  #refreshSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    queueMicrotask(() => {
      this.#isDue = false;
      const view = this.#view;
      if (!view) return;
      const { draft } = stateOf(view.state)!;
      if (draft && !this.#isStuck && !this.#author.isCurrent(draft)) redisplay(view);
      this.#redraw(view);
    });
  }

  /** Draws the stale suggestions that are not part of the draft. While the editor lags behind the page, they stay stale. */
  #redraw(view: EditorView): void {
    const { review } = this;
    const { doc, tr } = view.state;
    const { draft, decorations } = stateOf(view.state)!;
    for (const { suggestion } of draft?.changes ?? []) if (suggestion) this.#stale.delete(suggestion.id);
    if (this.#stale.size === 0) return;
    const page = (draft ? pageIn(view) : pageShowing(view, doc))?.doc;
    if (!page || (draft && !page.eq(draft.page))) return;
    const map = draft?.map ?? StepMap.empty;
    const redrawn = new Map<string, Decoration[]>();
    for (const id of this.#stale) {
      const suggestion = review.get(id);
      const other = suggestion?.state === "open" ? draftOf(review, page, suggestion) : undefined;
      const [change] = other?.changes ?? [];
      const drawn = change ? decorate(other!, change, this.#label(suggestion), { doc, map }) : [];
      if (change && drawn.length === 0) this.#covered.add(id);
      else this.#covered.delete(id);
      redrawn.set(id, drawn);
    }
    this.#stale.clear();
    const old = decorations.find(undefined, undefined, ({ suggestion }: Spec) => redrawn.has(suggestion as string));
    // Mostly, mapping has already put them in the right places, and the view needs no second update.
    if (signatureOf(old) !== signatureOf([...redrawn.values()].flat()))
      view.dispatch(unasked(tr.setMeta(REDRAWN, redrawn)));
  }

  #drawOwn(
    before: Draft | undefined,
    draft: Draft | undefined,
    redrawn: Map<Change["key"], readonly Decoration[]>,
  ): void {
    const [old, now] = [before?.changes ?? new Set<Change>(), draft?.changes ?? new Set<Change>()];
    for (const change of old) {
      if (now.has(change)) continue;
      redrawn.set(change.key, []);
      if (change.suggestion) this.#stale.add(change.suggestion.id);
    }
    for (const change of now) {
      if (old.has(change)) continue;
      const stored = change.suggestion ?? [...old].find(({ key }) => key === change.key)?.suggestion;
      redrawn.set(change.key, decorate(draft!, change, this.#label(stored)));
    }
    for (const id of this.#covered) this.#stale.add(id);
  }

  /** Maps the decorations, and marks those near a change as stale. Only their cursors know whether a block has moved, for example. */
  #map(decorations: DecorationSet, { steps, before, doc, mapping }: Transaction): DecorationSet {
    if (decorations === DecorationSet.empty) return decorations;
    const [step] = steps;
    const { fromA, toA } =
      steps.length === 1 && step instanceof ReplaceStep
        ? { fromA: step.from, toA: step.to }
        : changedRange(before, doc);
    const markStale = ({ suggestion }: Spec): void => {
      if (typeof suggestion === "string") this.#stale.add(suggestion);
    };
    for (const { spec } of decorations.find(fromA - 2, toA + 2)) markStale(spec as Spec);
    return decorations.map(mapping, doc, { onRemove: markStale });
  }

  #label(suggestion: Suggestion | undefined): Label {
    const { author, note } = suggestion ?? { author: this.review.author, note: "" };
    const { colour, title = defaultTitle } = this.options;
    return { author, colour, title: (summary) => title({ author, note }, summary) };
  }
}

/** Whether a transaction may begin a suggestion. A plugin's own transaction does so only if it changes text in answer to an edit or a command. */
function isAsked(transaction: Transaction): boolean {
  const first = (transaction.getMeta("appendedTransaction") as Transaction | undefined) ?? transaction;
  const isUndoable = first.getMeta("addToHistory") !== false;
  if (first === transaction && isUndoable) return true;
  const isCommand = isUndoable && !first.isGeneric && !first.selectionSet;
  if (isFromText(first) || !(first.docChanged || isCommand)) return false;
  const { before, doc } = transaction;
  const { fromA, toA, fromB, toB } = changedRange(before, doc);
  return before.textBetween(fromA, toA, "", "\ufffc") !== doc.textBetween(fromB, toB, "", "\ufffc");
}

const defaultTitle: NonNullable<SuggestingOptions["title"]> = ({ author, note }, summary) =>
  `${author ? `${author} suggests` : "Suggested"}: ${summary}${note && `\n${note}`}`;

const signatureOf = (decorations: readonly Decoration[]): string =>
  decorations
    .map(({ from, to, spec }) => `${from} ${to} ${(spec as Spec).key}`)
    .sort()
    .join("\n");
