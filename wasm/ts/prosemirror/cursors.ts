/** The cursors of everybody in a ProseMirror editor: a caret with a name, and what they have selected. */
import { Plugin, PluginKey } from "prosemirror-state";
import type { PluginView } from "prosemirror-state";
import { Decoration, DecorationSet } from "prosemirror-view";
import type { EditorView } from "prosemirror-view";

import { Whereabouts, cursorsIn } from "../editors/whereabouts.js";
import type { RemoteCursor } from "../editors/whereabouts.js";
import type { Doc, DocText } from "../types.js";
import { offsetIn, positionIn, unasked } from "./binding.js";

const key = new PluginKey<DecorationSet>("driftwood-cursors");

/** The plugin: tells the others where one is, once one has been in the editor, and shows where they are. */
export function sharedCursors(doc: Doc<any, any>, text: DocText): Plugin {
  return new Plugin<DecorationSet>({
    key,
    state: {
      init: () => DecorationSet.empty,
      apply: (transaction, shown) =>
        (transaction.getMeta(key) as DecorationSet | undefined) ?? shown.map(transaction.mapping, transaction.doc),
    },
    props: { decorations: (state) => key.getState(state) },
    view: (view) => new Sharing(view, doc, text),
  });
}

class Sharing implements PluginView {
  private readonly own: Whereabouts;
  private frame: number | undefined;

  constructor(
    private readonly view: EditorView,
    private readonly doc: Doc,
    private readonly text: DocText,
  ) {
    const where = () => {
      const { anchor, head } = view.state.selection;
      return { anchor: offsetIn(view, anchor), head: offsetIn(view, head) };
    };
    this.own = new Whereabouts(doc, text, where, () => this.showSoon());
    // Somebody may be in the editor already: its plugins are made anew when another one comes.
    this.own.look(view.hasFocus(), true);
  }

  update(view: EditorView, before: EditorView["state"]): void {
    const { doc, selection } = view.state;
    this.own.look(view.hasFocus(), doc !== before.doc || !selection.eq(before.selection));
  }

  destroy(): void {
    if (this.frame !== undefined) cancelAnimationFrame(this.frame);
    this.own.leave();
  }

  /** With the next frame: several may type at once. */
  private showSoon(): void {
    this.frame ??= requestAnimationFrame(() => {
      this.frame = undefined;
      const { doc, tr } = this.view.state;
      const decorations = cursorsIn(this.doc, this.text).flatMap((cursor) => decorate(this.view, cursor));
      this.view.dispatch(unasked(tr.setMeta(key, DecorationSet.create(doc, decorations))));
    });
  }
}

function decorate(view: EditorView, cursor: RemoteCursor): Decoration[] {
  const [anchor, head] = [positionIn(view, cursor.anchor), positionIn(view, cursor.head)];
  const { peer, name, colour } = cursor;
  // As long as it stands where it stood its element is kept, and a name that has faded does not show up again.
  const caret = Decoration.widget(head, () => drawCaret(cursor), {
    key: JSON.stringify([peer, name, colour, cursor.anchor, cursor.head]),
    side: -1,
    ignoreSelection: true,
    stopEvent: () => true,
  });
  if (anchor === head) return [caret];
  const style = `background-color: color-mix(in srgb, ${colour} 26%, transparent)`;
  return [caret, Decoration.inline(Math.min(anchor, head), Math.max(anchor, head), { style, class: "driftwood-selection" })];
}

/** Nothing in it takes room, and the line may not break at it. */
function drawCaret({ name, colour }: RemoteCursor): HTMLElement {
  const caret = document.createElement("span");
  caret.className = "driftwood-caret";
  Object.assign(caret.style, { position: "relative", pointerEvents: "none" });
  const line = caret.appendChild(document.createElement("span"));
  Object.assign(line.style, { position: "absolute", left: "-1px", top: "0", width: "2px", height: "1.2em", backgroundColor: colour });
  const label = caret.appendChild(document.createElement("span"));
  label.className = "driftwood-name";
  label.textContent = name;
  Object.assign(label.style, {
    position: "absolute",
    left: "-1px",
    bottom: "calc(100% - 1px)",
    zIndex: "2",
    padding: "1px 7px",
    borderRadius: "6px 6px 6px 0",
    backgroundColor: colour,
    color: "#ffffff",
    font: "600 11.5px/1.5 system-ui, sans-serif",
    whiteSpace: "nowrap",
    userSelect: "none",
  });
  label.animate?.([{ opacity: 1 }, { opacity: 0 }], { delay: 4_000, duration: 1_000, fill: "forwards" });
  return caret;
}
