/** A binding's work in one editor: undo, cursors, read-only access, and keeping the user's place. It is inactive while the editor shows another model. */
import type { EditorOptions } from "../editors/options.js";
import { mapOffset, mapSelection } from "../editors/patches.js";
import { attachSelection, endStep, extendStep, managerOf, saveRanges, stepRanges } from "../editors/undo.js";
import type { SavedRanges, SelectedRange } from "../editors/undo.js";
import type { Doc, DocText, TextPatch, UndoManager, Unsubscribe } from "../types.js";
import { sharedCursors } from "./cursors.js";
import { KEEP_LINE_SEPARATORS, guardOptions } from "./guarded-options.js";
import { ModelBinding, type View } from "./model.js";
import type { Disposable, Edit, MonacoEditor, MonacoModel, Selection } from "./types.js";

export class EditorBinding implements View {
  readonly onRefused: ((error: unknown) => void) | undefined;
  readonly #steps: UndoManager | undefined;
  readonly #binding: ModelBinding;
  readonly #listeners: Disposable[];
  /** Ends what is set up while the editor shows the model. */
  #detach: Unsubscribe | undefined;
  #isOpen = true;
  #composition: "started" | "typed" | undefined;
  #isDragging = false;
  /** The selection that an undo of the next edit restores. */
  #selected: SavedRanges | undefined;

  constructor(
    private readonly doc: Doc,
    private readonly text: DocText,
    readonly editor: MonacoEditor,
    model: MonacoModel,
    { undo = true, cursors = true, onRefused }: EditorOptions,
  ) {
    this.onRefused = onRefused;
    this.#steps = undo === true ? managerOf(doc, text) : undo || undefined;
    editor.updateOptions(KEEP_LINE_SEPARATORS);
    this.#binding = ModelBinding.join(doc, text, model, this);
    this.#listeners = [
      editor.onWillChangeModel(() => this.#detach?.()),
      editor.onDidChangeModel(() => editor.getModel() === model && this.#attach(cursors)),
      editor.onDidDispose(() => this.end()),
    ];
    this.#attach(cursors);
  }

  end(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    for (const listener of this.#listeners) listener.dispose();
    this.#detach?.();
    this.#binding.leave(this);
  }

  #attach(hasCursors: boolean): void {
    if (this.#detach) return;
    const { editor } = this;
    const listeners = [
      editor.onDidChangeCursorSelection(() => this.#saveSelection()),
      editor.onDidCompositionStart(() => {
        this.#composition = "started";
        this.#binding.limit.composed("", false);
      }),
      editor.onDidCompositionEnd(() => this.#endGestures()),
      editor.onDidBlurEditorText(() => this.#endGestures()),
      // The palette of a standalone editor lists only actions, and Monaco's undo is none.
      ...(this.#steps ? (["Undo", "Redo"] as const) : []).map((label) =>
        editor.addAction?.({
          id: `driftwood.${label.toLowerCase()}`,
          label,
          precondition: "!editorReadonly",
          run: () => void this.step(label === "Undo" ? "undo" : "redo"),
        }),
      ),
    ];
    const stops = [
      this.#listenToBrowser(),
      guardOptions(this.doc, editor),
      hasCursors && sharedCursors(this.doc, this.text, editor, this.#binding, () => this.#rangesInText()[0]!),
    ];
    this.#composition = editor.inComposition ? "started" : undefined;
    this.#saveSelection();
    this.#detach = () => {
      this.#detach = undefined;
      this.#endGestures();
      for (const listener of listeners) listener?.dispose();
      for (const stop of stops) if (stop) stop();
    };
  }

  #listenToBrowser(): Unsubscribe {
    const listening = new AbortController();
    const options = { capture: true, signal: listening.signal };
    const container = this.editor.getContainerDomNode();
    // The browser's Edit menu, and a phone that is shaken.
    const undoFromMenu = (event: InputEvent): void => {
      if (!/^history(Un|Re)do$/.test(event.inputType) || !this.editor.hasTextFocus()) return;
      event.preventDefault();
      if (!this.editor.getRawOptions().readOnly) this.step(event.inputType === "historyUndo" ? "undo" : "redo");
    };
    // Monaco drops the range that was selected when the drag began, whatever text is there by then.
    const press = ({ button }: PointerEvent): void => {
      this.#isDragging = button === 0 && this.#ranges().some(({ anchor, head }) => anchor !== head);
      if (this.#isDragging) this.#binding.limit.dragged();
    };
    const release = (): void => {
      if (!this.#isDragging) return;
      // Monaco handles the drop later in the same event.
      setTimeout(() => {
        this.#isDragging = false;
        this.#binding.showSoon();
      });
    };
    container.addEventListener("beforeinput", undoFromMenu, options);
    container.addEventListener("pointerdown", press, options);
    for (const type of ["pointerup", "pointercancel"]) container.ownerDocument.addEventListener(type, release, options);
    return () => listening.abort();
  }

  #endGestures(): void {
    [this.#composition, this.#isDragging] = [undefined, false];
    // Korean starts its next syllable in the same task.
    setTimeout(() => this.#binding.showSoon());
  }

  canStep(direction: "undo" | "redo"): boolean {
    return this.doc.status.access !== "read" && this.#steps?.[direction === "undo" ? "canUndo" : "canRedo"] === true;
  }

  step(direction: "undo" | "redo"): boolean {
    if (!this.canStep(direction)) return false;
    const ranges = stepRanges(this.text, this.#steps!, direction, this.#detach ? this.#rangesInText() : []);
    if (ranges.length === 0 || !this.#detach) return true;
    const fromText = this.#binding.fromText();
    this.#select(ranges.map(({ anchor, head }) => ({ anchor: fromText(anchor), head: fromText(head) })));
    this.editor.revealPosition(this.#binding.lines.positionAt(fromText(ranges[0]!.head)));
    return true;
  }

  endStep(): void {
    if (this.#steps && this.#composition !== "typed") endStep(this.#steps);
  }

  willWrite(edits: readonly Edit[]): void {
    if (this.#steps) attachSelection(this.#steps, this.#selected);
    if (!this.#composition) return;
    if (this.#steps && this.#composition === "typed") extendStep(this.#steps);
    this.#composition = "typed";
    this.#binding.limit.composed(edits[0]?.text ?? "", true);
  }

  isDisturbedBy(edits: readonly Edit[]): boolean {
    if (this.#isDragging) return true;
    if (!this.#composition) return false;
    // The input method's offsets count from the start of the line.
    return (this.editor.getSelections() ?? []).some(({ selectionStartLineNumber: a, positionLineNumber: b }) =>
      edits.some(({ range }) => range.startLineNumber <= Math.max(a, b) && range.endLineNumber >= Math.min(a, b)),
    );
  }

  interrupt(): void {
    if (this.editor.hasTextFocus()) {
      // Losing the focus makes the browser commit the composed word, and makes Monaco forget the drag.
      const root = this.editor.getContainerDomNode().getRootNode() as Document | ShadowRoot;
      (root.activeElement as HTMLElement | null)?.blur();
      this.editor.focus();
    }
    [this.#composition, this.#isDragging] = [undefined, false];
  }

  willShow(patches: readonly TextPatch[], isLocal: boolean): () => void {
    const { editor } = this;
    // Monaco would grow a selection over what a colleague types at its edge, and the next key would delete that.
    const ranges = this.#ranges().map(({ anchor, head }) => {
      const [from, to] = mapSelection(Math.min(anchor, head), Math.max(anchor, head), patches, isLocal);
      return anchor <= head ? { anchor: from, head: to } : { anchor: to, head: from };
    });
    const [first] = editor.getScrollTop() > 0 ? editor.getVisibleRanges() : [];
    const top = first && {
      offset: mapOffset(this.#binding.lines.offsetAt(first.startLineNumber, first.startColumn), patches, true),
      gap: editor.getScrollTop() - editor.getTopForPosition(first.startLineNumber, first.startColumn),
    };
    return () => {
      if (!this.#detach) return;
      if (JSON.stringify(ranges) !== JSON.stringify(this.#ranges())) this.#select(ranges);
      if (!top) return;
      const { lineNumber, column } = this.#binding.lines.positionAt(top.offset);
      editor.setScrollTop(editor.getTopForPosition(lineNumber, column) + top.gap);
    };
  }

  /** The selections, as offsets of the text that the model shows. */
  #ranges(): SelectedRange[] {
    const { lines } = this.#binding;
    return (this.editor.getSelections() ?? []).map((selection) => ({
      anchor: lines.offsetAt(selection.selectionStartLineNumber, selection.selectionStartColumn),
      head: lines.offsetAt(selection.positionLineNumber, selection.positionColumn),
    }));
  }

  #rangesInText(): SelectedRange[] {
    const toText = this.#binding.toText();
    return this.#ranges().map(({ anchor, head }) => ({ anchor: toText(anchor), head: toText(head) }));
  }

  #select(ranges: readonly SelectedRange[]): void {
    const { lines } = this.#binding;
    const selections = ranges.map(({ anchor, head }): Selection => {
      const [start, end] = [lines.positionAt(anchor), lines.positionAt(head)];
      return {
        selectionStartLineNumber: start.lineNumber,
        selectionStartColumn: start.column,
        positionLineNumber: end.lineNumber,
        positionColumn: end.column,
      };
    });
    this.editor.setSelections(selections, "driftwood");
  }

  #saveSelection(): void {
    if (!this.#steps || !this.#binding.isCurrent) return;
    const hasRange = this.#ranges().some(({ anchor, head }) => anchor !== head);
    this.#selected = hasRange ? saveRanges(this.text, this.#rangesInText()) : undefined;
  }
}
