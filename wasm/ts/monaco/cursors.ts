/**
 * Publishes the local cursor and draws the remote ones: a caret with a name, and a selection.
 *
 * Names and colours come from other users. A name is only ever `textContent`, and a colour only the value of `backgroundColor`.
 */
import type { SelectedRange } from "../editors/undo.js";
import { type RemoteCursor, Whereabouts, cursorsIn } from "../editors/whereabouts.js";
import type { Doc, DocText, Unsubscribe } from "../types.js";
import type { ModelBinding } from "./model.js";
import type { ContentWidget, MonacoEditor, Position } from "./types.js";

/** Monaco's `ContentWidgetPositionPreference.EXACT`. */
const EXACT = 0;
/** Monaco's `TrackedRangeStickiness.NeverGrowsWhenTypingAtEdges`. */
const NEVER_GROWS = 1;

let carets = 0;

export function sharedCursors(
  doc: Doc,
  text: DocText,
  editor: MonacoEditor,
  binding: ModelBinding,
  where: () => SelectedRange,
): Unsubscribe {
  const shown = new Map<string, Caret>();
  const selections = editor.createDecorationsCollection();
  let frame: number | undefined;

  function draw(): void {
    frame = undefined;
    const cursors = cursorsIn(doc, text);
    if (cursors.length + shown.size === 0) return;
    for (const [peer, caret] of shown) {
      if (cursors.some((cursor) => cursor.peer === peer)) continue;
      caret.remove();
      shown.delete(peer);
    }
    const [{ lines }, fromText] = [binding, binding.fromText()];
    const decorations = cursors.flatMap((cursor) => {
      const caret = shown.get(cursor.peer) ?? new Caret(editor);
      const [anchor, head] = [fromText(cursor.anchor), fromText(cursor.head)];
      shown.set(cursor.peer, caret);
      caret.place(cursor, lines.positionAt(head), doc.presence.others.get(cursor.peer));
      const options = { className: `driftwood-remote-selection ${caret.getId()}`, stickiness: NEVER_GROWS };
      return anchor === head ? [] : { range: lines.rangeOf(Math.min(anchor, head), Math.max(anchor, head)), options };
    });
    selections.set(decorations);
  }

  const drawSoon = (): void => void (frame ??= requestAnimationFrame(draw));
  const own = new Whereabouts(doc, text, where, drawSoon);
  const listeners = [
    editor.onDidFocusEditorText(() => own.look(true, true)),
    editor.onDidChangeCursorSelection(() => own.look(false, editor.hasTextFocus())),
    editor.getModel()!.onDidChangeContent(() => {
      own.look(false, editor.hasTextFocus());
      drawSoon();
    }),
  ];
  own.look(editor.hasTextFocus(), true);
  return () => {
    for (const listener of listeners) listener.dispose();
    own.leave();
    if (frame !== undefined) cancelAnimationFrame(frame);
    for (const caret of shown.values()) caret.remove();
    selections.clear();
  };
}

/** One user's caret and name, and the style of their selection. */
class Caret implements ContentWidget {
  readonly #id = `driftwood-peer-${(carets += 1)}`;
  readonly #node: HTMLElement;
  readonly #bar: HTMLElement;
  readonly #name: HTMLElement;
  /** A decoration can only be styled through a class. A constructed sheet needs no exception in a content security policy. */
  readonly #sheet: CSSStyleSheet;
  #root: DocumentOrShadowRoot | undefined;
  #position: Position | null = null;
  #presence: unknown;
  #fade: Animation | undefined;

  constructor(private readonly editor: MonacoEditor) {
    const page = editor.getContainerDomNode().ownerDocument;
    this.#node = page.createElement("div");
    this.#bar = this.#node.appendChild(page.createElement("div"));
    this.#name = this.#bar.appendChild(page.createElement("span"));
    this.#node.style.pointerEvents = "none";
    this.#bar.className = "driftwood-remote-caret";
    this.#bar.style.cssText = "position: absolute; left: -1px; width: 2px";
    this.#name.className = "driftwood-remote-name";
    this.#name.style.cssText =
      "position: absolute; left: 0; padding: 1px 7px; border-radius: 6px; background-color: inherit; color: #fff;" +
      "font: 600 11.5px/1.5 system-ui, sans-serif; white-space: nowrap";
    this.#sheet = new (page.defaultView ?? globalThis).CSSStyleSheet();
    this.#sheet.insertRule(`.${this.#id} { opacity: 0.26 }`);
    editor.addContentWidget(this);
  }

  getId(): string {
    return this.#id;
  }

  getDomNode(): HTMLElement {
    return this.#node;
  }

  getPosition(): { position: Position | null; preference: number[] } {
    return { position: this.#position, preference: [EXACT] };
  }

  /** The name shows again for a few seconds when `presence` has changed. */
  place({ name, colour }: RemoteCursor, position: Position, presence: unknown): void {
    this.#name.textContent = name;
    for (const { style } of [this.#bar, this.#sheet.cssRules[0] as CSSStyleRule]) style.backgroundColor = colour;
    this.#bar.style.height = `${this.editor.getScrolledVisiblePosition(position)?.height ?? 0}px`;
    // The editor clips what is above its first line.
    Object.assign(
      this.#name.style,
      position.lineNumber > 1 ? { top: "", bottom: "100%" } : { top: "100%", bottom: "" },
    );
    if (presence !== this.#presence) {
      this.#fade?.cancel();
      this.#fade = this.#name.animate({ opacity: 0 }, { delay: 4_000, duration: 1_000, fill: "forwards" });
    }
    [this.#position, this.#presence] = [position, presence];
    const root = this.#node.getRootNode();
    this.#styleIn("adoptedStyleSheets" in root ? (root as Document | ShadowRoot) : this.#node.ownerDocument);
    this.editor.layoutContentWidget(this);
  }

  remove(): void {
    this.#styleIn(undefined);
    this.editor.removeContentWidget(this);
  }

  #styleIn(root: DocumentOrShadowRoot | undefined): void {
    if (root === this.#root) return;
    if (this.#root) this.#root.adoptedStyleSheets = this.#root.adoptedStyleSheets.filter((it) => it !== this.#sheet);
    if (root) root.adoptedStyleSheets = [...root.adoptedStyleSheets, this.#sheet];
    this.#root = root;
  }
}
