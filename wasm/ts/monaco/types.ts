/** The parts of Monaco's API that the binding uses. Both of Monaco's packages satisfy them, so neither is a dependency. */

export interface Disposable {
  dispose(): void;
}

export interface Position {
  readonly lineNumber: number;
  readonly column: number;
}

export interface Range {
  readonly startLineNumber: number;
  readonly startColumn: number;
  readonly endLineNumber: number;
  readonly endColumn: number;
}

export interface Selection {
  readonly selectionStartLineNumber: number;
  readonly selectionStartColumn: number;
  readonly positionLineNumber: number;
  readonly positionColumn: number;
}

export interface Edit {
  readonly range: Range;
  readonly text: string;
}

export interface ContentEvent {
  /** Each applies to the result of those before it. */
  readonly changes: readonly Edit[];
  readonly versionId: number;
  readonly isFlush: boolean;
  readonly isEolChange: boolean;
}

export interface MonacoModel {
  getValue(): string;
  setValue(value: string): void;
  getVersionId(): number;
  applyEdits(edits: Edit[]): unknown;
  pushStackElement(): void;
  onDidChangeContent(listener: (event: ContentEvent) => void): Disposable;
  onWillDispose(listener: () => void): Disposable;
}

export interface ContentWidget {
  getId(): string;
  getDomNode(): HTMLElement;
  getPosition(): { position: Position | null; preference: number[] } | null;
}

export interface Decorations {
  set(decorations: { range: Range; options: { className: string; stickiness: number } }[]): unknown;
  clear(): void;
}

/** The options that the binding overrides. */
export interface GuardedOptions {
  readOnly?: boolean;
  unusualLineTerminators?: "auto" | "off" | "prompt";
}

/** An editor from `monaco.editor.create`. */
export interface MonacoEditor {
  readonly inComposition?: boolean;
  getModel(): MonacoModel | null;
  getContainerDomNode(): HTMLElement;
  getRawOptions(): GuardedOptions;
  updateOptions(options: GuardedOptions): void;
  hasTextFocus(): boolean;
  focus(): void;
  getSelections(): Selection[] | null;
  setSelections(selections: Selection[], source?: string): void;
  revealPosition(position: Position): void;
  getVisibleRanges(): Range[];
  getScrollTop(): number;
  setScrollTop(top: number): void;
  getTopForPosition(lineNumber: number, column: number): number;
  getScrolledVisiblePosition(position: Position): { height: number } | null;
  createDecorationsCollection(): Decorations;
  addContentWidget(widget: ContentWidget): void;
  layoutContentWidget(widget: ContentWidget): void;
  removeContentWidget(widget: ContentWidget): void;
  addAction?(action: { id: string; label: string; precondition: string; run(): void }): Disposable;
  onDidChangeCursorSelection(listener: () => void): Disposable;
  onDidFocusEditorText(listener: () => void): Disposable;
  onDidBlurEditorText(listener: () => void): Disposable;
  onDidCompositionStart(listener: () => void): Disposable;
  onDidCompositionEnd(listener: () => void): Disposable;
  onWillChangeModel(listener: () => void): Disposable;
  onDidChangeModel(listener: () => void): Disposable;
  onDidDispose(listener: () => void): Disposable;
}
