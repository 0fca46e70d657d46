/** `driftwood-sync/history/codemirror`: the difference between two versions of a text, in CodeMirror 6. */
import { EditorState, type Extension, type Range, StateField } from "@codemirror/state";
import { Decoration, type DecorationSet, EditorView, WidgetType } from "@codemirror/view";

import { DriftwoodError } from "./error.js";
import {
  type Appearance,
  appearanceOf,
  type DiffOptions,
  elementOf,
  PILCROW,
  textChanges,
  type TextVersionChange,
} from "./history/text-changes.js";

export { authorColour, type DiffOptions, type TextVersionChange } from "./history/text-changes.js";

/**
 * An extension that makes an editor read-only, and shows insertions and deletions in the colours of their authors.
 * The editor's document must be the text `after`.
 *
 * ```js
 * const after = (await past.read(to)).text("body");
 * new EditorView({ parent, doc: after.toString(), extensions: showDiff({ changes: await past.diff(from, to), after }) });
 * ```
 */
export function showDiff(options: DiffOptions): Extension {
  const decorations = Decoration.set(
    textChanges(options).flatMap((change) => decorate(change, appearanceOf(change, options))),
    true,
  );
  const field = StateField.define<DecorationSet>({
    create({ doc }) {
      if (doc.toString() === options.after.toString()) return decorations;
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        "showDiff needs an editor that displays the newer text; pass after.toString() as its doc",
      );
    },
    update: (set, { changes }) => set.map(changes),
    provide: (own) => EditorView.decorations.from(own),
  });
  // With this separator a "\r" stays in the document, so that positions equal the text's offsets.
  return [field, EditorState.lineSeparator.of("\n"), EditorState.readOnly.of(true), EditorView.editable.of(false)];
}

function decorate(change: TextVersionChange, appearance: Appearance): Range<Decoration>[] {
  const { start } = change;
  const widget = (text: string): Range<Decoration>[] => [
    Decoration.widget({ widget: new ChangeWidget(text, appearance), side: -1 }).range(start),
  ];
  if (change.kind === "remove") return widget(isOnlyLineBreaks(change.removed) ? PILCROW : change.removed);
  if (change.kind === "insert" && isOnlyLineBreaks(change.value)) return widget(PILCROW);
  const end = change.kind === "insert" ? start + change.value.length : change.end;
  const { nodeName: tagName, attributes } = appearance;
  return end > start ? [Decoration.mark({ tagName, attributes: { ...attributes } }).range(start, end)] : [];
}

const isOnlyLineBreaks = (text: string): boolean => /^[\r\n]+$/.test(text);

/** Displays text that is not in the editor's document. */
class ChangeWidget extends WidgetType {
  constructor(
    private readonly text: string,
    private readonly appearance: Appearance,
  ) {
    super();
  }

  override get lineBreaks(): number {
    return this.text.split("\n").length - 1;
  }

  toDOM(view: EditorView): HTMLElement {
    return elementOf(view.dom.ownerDocument, this.appearance, this.text);
  }
}
