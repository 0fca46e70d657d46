/**
 * Keeps a Monaco model equal to a text, for all the editors that show the model.
 *
 * `lines` is the text as the model shows it. It lags behind the shared text while remote changes wait, and edits are then mapped
 * through the difference. Monaco's own undo stack keeps offsets that remote changes make wrong, so the model's undo methods, which
 * all of Monaco's commands call, are replaced.
 */
import { mapOffset, patchesOf, replaceSeen } from "../editors/patches.js";
import { report } from "../editors/report.js";
import { WaitLimit } from "../editors/wait.js";
import { DriftwoodError, asDriftwoodError } from "../error.js";
import { type Hunk, diffText } from "../text-diff.js";
import type { Doc, DocText, TextChange, TextPatch, Unsubscribe } from "../types.js";
import { Lines, withLf } from "./lines.js";
import { override } from "./override.js";
import type { ContentEvent, Edit, MonacoEditor, MonacoModel, Range } from "./types.js";

/** Monaco turns this many edits into one, which spans all the text between them. */
const MERGED_EDITS = 1_000;
/** A replacement of at least this length is stored as its difference. It may be such a merged edit, or a formatter's. */
const LONG_REPLACEMENT = 256;

/** One editor of the model. */
export interface View {
  readonly editor: MonacoEditor;
  readonly onRefused: ((error: unknown) => void) | undefined;
  canStep(direction: "undo" | "redo"): boolean;
  step(direction: "undo" | "redo"): boolean;
  /** Monaco has set an undo stop. */
  endStep(): void;
  willWrite(edits: readonly Edit[]): void;
  /** Whether showing these edits would disturb a composition or a drag. */
  isDisturbedBy(edits: readonly Edit[]): boolean;
  /** Ends the composition or the drag. */
  interrupt(): void;
  /** Returns the function that restores the selection and the scroll position after the patches are shown. */
  willShow(patches: readonly TextPatch[], isLocal: boolean): () => void;
  end(): void;
}

const bindings = new WeakMap<MonacoModel, ModelBinding>();

export class ModelBinding {
  /** Adds an editor to the model's binding. This ends the editor's earlier binding of the model, and all of those to another text. */
  static join(doc: Doc, text: DocText, model: MonacoModel, view: View): ModelBinding {
    const earlier = bindings.get(model);
    if (earlier)
      for (const other of earlier.#views) if (earlier.text !== text || other.editor === view.editor) other.end();
    const binding = bindings.get(model) ?? new ModelBinding(doc, text, model);
    binding.#views = [...binding.#views, view];
    return binding;
  }

  static viewOf(editor: MonacoEditor): View | undefined {
    const model = editor.getModel();
    const binding = model && bindings.get(model);
    return binding ? (binding.#views.find((view) => view.editor === editor) ?? binding.#active) : undefined;
  }

  lines: Lines;
  readonly limit: WaitLimit = new WaitLimit(() => this.#show("interrupt"));
  #views: readonly View[] = [];
  /** The model's version that this binding has taken into account. */
  #version: number;
  /** Whether listeners have edited the model in response to a shown change. `lines` lacks that until the user's next edit stores it. */
  #hasResponses = false;
  #isBusy = false;
  #isShowDue = false;
  readonly #stops: Unsubscribe[];

  private constructor(
    private readonly doc: Doc,
    private readonly text: DocText,
    private readonly model: MonacoModel,
  ) {
    this.lines = new Lines(text.toString());
    if (this.#value !== this.lines.value) model.setValue(this.lines.text);
    this.#hasResponses = this.#value !== this.lines.value;
    this.#version = model.getVersionId();
    const pushStackElement = model.pushStackElement.bind(model);
    const listeners = [
      model.onDidChangeContent((event) => this.#write(event)),
      model.onWillDispose(() => this.#views.forEach((view) => view.end())),
    ];
    this.#stops = [
      () => listeners.forEach((listener) => listener.dispose()),
      text.subscribe((_, change) => this.#receive(change)),
      override(model, {
        undo: () => void this.#active?.step("undo"),
        redo: () => void this.#active?.step("redo"),
        canUndo: () => this.#active?.canStep("undo") ?? false,
        canRedo: () => this.#active?.canStep("redo") ?? false,
        pushStackElement: () => {
          pushStackElement();
          if (!this.#isBusy) this.#active?.endStep();
        },
      }),
    ];
    bindings.set(model, this);
  }

  leave(view: View): void {
    this.#views = this.#views.filter((other) => other !== view);
    if (this.#views.length > 0) return;
    for (const stop of this.#stops) stop();
    this.limit.stop();
    bindings.delete(this.model);
    // Monaco's own steps would apply at outdated offsets. Its public API drops them only together with all decorations.
    (this.model as { _commandManager?: { clear?(): void } })._commandManager?.clear?.();
  }

  /** Whether `lines` describes the model. It does not while the model tells other listeners of an edit first. */
  get isCurrent(): boolean {
    return !this.#isBusy && this.model.getVersionId() === this.#version;
  }

  /** Returns the function that converts an offset of `lines` to one of the shared text. */
  toText(): (offset: number) => number {
    return mapper(this.lines.text, this.text.toString());
  }

  /** The inverse of {@link toText}. */
  fromText(): (offset: number) => number {
    return mapper(this.text.toString(), this.lines.text);
  }

  /** Shows what has waited, once the editor has finished its current operation. */
  showSoon(): void {
    if (this.#isShowDue) return;
    this.#isShowDue = true;
    queueMicrotask(() => {
      this.#isShowDue = false;
      if (this.#views.length > 0) this.#show("wait");
    });
  }

  get #active(): View | undefined {
    const showing = this.#views.filter(({ editor }) => editor.getModel() === this.model);
    return showing.find(({ editor }) => editor.hasTextFocus()) ?? showing[0] ?? this.#views[0];
  }

  get #value(): string {
    return withLf(this.model.getValue());
  }

  #write({ changes, versionId, isFlush, isEolChange }: ContentEvent): void {
    if (this.#isBusy || versionId <= this.#version) return;
    this.#version = versionId;
    if (isEolChange) return;
    const view = this.#active;
    let edits = changes;
    if (isFlush || this.#hasResponses || (changes.length === 1 && this.#replacesAll(changes[0]!))) {
      [this.#version, this.#hasResponses] = [this.model.getVersionId(), false];
      const [value, current] = [this.#value, new Lines(this.text.toString())];
      // An app may copy the text into the model before this binding has heard of its change.
      if (value === current.value) this.lines = current;
      edits = editsBetween(this.lines.value, value);
    }
    this.showSoon();
    if (edits.length === 0) return;
    let seen = this.lines.text;
    const patches = this.lines.edit(edits).flatMap(([patch, removed]) => narrowed(patch, removed));
    this.#isBusy = true;
    try {
      // The relay would refuse the edit, and with it everything that this device writes later.
      if (this.doc.status.access === "read")
        throw new DriftwoodError("FORBIDDEN", "an edit was not stored because the user may only read this document");
      view?.willWrite(changes);
      this.doc.transact(() => {
        const isLagging = seen !== this.text.toString();
        for (const patch of patches) {
          replaceSeen(this.text, patch, isLagging ? patchesBetween(seen, this.text.toString()) : []);
          if (isLagging) seen = seen.slice(0, patch.at) + patch.inserted + seen.slice(patch.at + patch.deleted);
        }
      });
    } catch (error) {
      report(this.doc, asDriftwoodError(error), view?.onRefused);
    } finally {
      this.#isBusy = false;
    }
  }

  #replacesAll({ range }: Edit): boolean {
    const end = this.lines.offsetAt(range.endLineNumber, range.endColumn);
    return range.startLineNumber === 1 && range.startColumn === 1 && end === this.lines.text.length;
  }

  #receive({ origin, patches }: TextChange): void {
    if (!this.isCurrent) this.showSoon();
    else this.#show(origin === "remote" ? "wait" : "interrupt", patches, origin === "local");
  }

  /** `ifDisturbing` says what to do about a composition or a drag. `told` are the patches that may lead to the current text. */
  #show(ifDisturbing: "wait" | "interrupt", told: readonly TextPatch[] = [], isLocal = false): void {
    const now = this.text.toString();
    if (now === this.lines.text) return this.limit.stop();
    const shown = this.#hasResponses ? this.#withResponses() : this.lines;
    const exact = hunksOf(told, shown.text, now);
    const hunks = exact ?? diffText(shown.text, now, true);
    const next = shown.after(hunks, now);
    const edits = shown.editsTo(next, hunks);
    const views = this.#views.filter(({ editor }) => editor.getModel() === this.model);
    const disturbed = views.find((view) => view.isDisturbedBy(edits));
    if (disturbed) {
      if (ifDisturbing === "wait") return this.limit.start();
      // The end of a composition can edit the model.
      disturbed.interrupt();
      return this.#show("wait", told, isLocal);
    }
    this.limit.stop();
    this.lines = shown;
    const restores = views.map((view) => view.willShow(patchesOf(hunks, now), isLocal));
    [this.lines, this.#isBusy] = [next, true];
    try {
      // Without a response, each call raises the version by one.
      let expected = this.model.getVersionId();
      const real = edits.filter(({ range, text }) => text !== "" || !isEmpty(range));
      for (let from = 0; from < real.length && this.model.getVersionId() === expected; from += MERGED_EDITS - 1) {
        this.model.applyEdits(real.slice(from, from + MERGED_EDITS - 1));
        expected += 1;
      }
      // A response between two calls leaves edits out, and Monaco widens the removal of a refused half of a surrogate pair.
      const mayDiffer = this.model.getVersionId() === expected ? !exact : real.length >= MERGED_EDITS;
      if (mayDiffer && this.#value !== next.value) this.model.setValue(now);
      for (const restore of restores) restore();
      this.#version = this.model.getVersionId();
      this.#hasResponses = this.#version !== expected && this.#value !== next.value;
    } finally {
      this.#isBusy = false;
    }
  }

  #withResponses(): Lines {
    const lines = new Lines(this.lines.text, this.lines.hidden);
    lines.edit(editsBetween(lines.value, this.#value));
    return lines;
  }
}

const isEmpty = (range: Range): boolean =>
  range.startLineNumber === range.endLineNumber && range.startColumn === range.endColumn;

const patchesBetween = (old: string, now: string): TextPatch[] => patchesOf(diffText(old, now, true), now);

function mapper(old: string, now: string): (offset: number) => number {
  const patches = patchesBetween(old, now);
  return (offset) => mapOffset(offset, patches, false);
}

/** The edits between two values with LF as their line end, last first. */
function editsBetween(old: string, now: string): Edit[] {
  const lines = new Lines(old, 0);
  return diffText(old, now)
    .map(({ fromA, toA, fromB, toB }) => ({ range: lines.rangeOf(fromA, toA), text: now.slice(fromB, toB) }))
    .reverse();
}

/** Splits a long replacement into its differences, last first. The parts that it only repeats keep their identity and their marks. */
function narrowed(patch: TextPatch, removed: string): TextPatch[] {
  const { at, deleted, inserted } = patch;
  if (Math.min(deleted, inserted.length) < LONG_REPLACEMENT) return [patch];
  return diffText(removed, inserted)
    .map(({ fromA, toA, fromB, toB }) => ({
      at: at + fromA,
      deleted: toA - fromA,
      inserted: inserted.slice(fromB, toB),
    }))
    .reverse();
}

/** The patches as hunks, if they are in order and turn `old` into `now`. Unlike a diff, they know which of several equal letters is new. */
function hunksOf(patches: readonly TextPatch[], old: string, now: string): Hunk[] | undefined {
  const hunks: Hunk[] = [];
  let [toA, toB] = [0, 0];
  for (const { at, deleted, inserted } of patches) {
    if (deleted === 0 && inserted === "") continue;
    const fromA = toA + at - toB;
    if (at < toB || old.slice(toA, fromA) !== now.slice(toB, at) || !now.startsWith(inserted, at)) return undefined;
    [toA, toB] = [fromA + deleted, at + inserted.length];
    hunks.push({ fromA, toA, fromB: at, toB });
  }
  return toA <= old.length && old.slice(toA) === now.slice(toB) ? hunks : undefined;
}
