/** The cursors of everybody in a CodeMirror editor. */
import type { Extension } from "@codemirror/state";
import { ViewPlugin } from "@codemirror/view";
import type { EditorView, ViewUpdate } from "@codemirror/view";

import { Whereabouts, cursorsIn } from "../editors/whereabouts.js";
import type { Doc, DocText } from "../types.js";
import { offsetIn, positionIn } from "./binding.js";
import { remoteCursors, showCursors } from "./cursors.js";
import { settle } from "./in-view.js";

/** The extension: tells the others where one is, once one has been in the editor, and shows where they are. */
export function sharedCursors(doc: Doc<any, any>, text: DocText): Extension {
  return [remoteCursors(), ViewPlugin.define((view) => new Sharing(view, doc, text))];
}

class Sharing {
  private readonly own: Whereabouts;
  private isOpen = true;

  constructor(
    private readonly view: EditorView,
    private readonly doc: Doc,
    private readonly text: DocText,
  ) {
    const where = () => {
      const { anchor, head } = view.state.selection.main;
      return { anchor: offsetIn(view, anchor), head: offsetIn(view, head) };
    };
    this.own = new Whereabouts(doc, text, where, () => this.showSoon());
    // Somebody may be in the editor already: apps make their extensions anew, or give it another text.
    this.own.look(view.hasFocus, true);
  }

  update({ focusChanged, selectionSet, docChanged, view }: ViewUpdate): void {
    this.own.look(focusChanged && view.hasFocus, focusChanged || selectionSet || docChanged);
  }

  destroy(): void {
    this.isOpen = false;
    this.own.leave();
  }

  /** With the next frame: several may type at once, and the editor may be busy with what has come. */
  private showSoon(): void {
    this.view.requestMeasure({ key: this, read: () => queueMicrotask(() => this.show()) });
  }

  private show(): void {
    if (!this.isOpen) return;
    const cursors = cursorsIn(this.doc, this.text).map(({ anchor, head, ...person }) => {
      return { ...person, anchor: positionIn(this.view, anchor), head: positionIn(this.view, head) };
    });
    settle(this.view);
    this.view.dispatch({ effects: showCursors(cursors), filter: false });
  }
}
