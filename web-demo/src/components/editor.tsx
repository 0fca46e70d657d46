import { defaultKeymap } from "@codemirror/commands";
import { Compartment, EditorState } from "@codemirror/state";
import { EditorView, drawSelection, keymap, placeholder } from "@codemirror/view";
import { useEffect, useLayoutEffect, useRef } from "react";
import type { Doc } from "driftwood-sync";
import { driftwood } from "driftwood-sync/codemirror";
import { hasEarlyEdits, previewEditor } from "driftwood-sync/preview/codemirror";
import type { Identity } from "../identity";
import { lineDirections } from "../line-directions";
import { markdown } from "../markdown";
import type { Early } from "./early-text";

interface Props {
  /** Null while the editor shows `preview`. The user can type already. */
  doc: Doc | null;
  preview: string;
  /** Opens the document, for the edits of a user who leaves the note before it is open. */
  open: () => Promise<Doc>;
  self: Identity;
  /** What was typed before the editor was there. */
  early: Early;
}

/** The text of a note, shared as it is typed, with the cursors of the others. */
export function Editor({ doc, preview, open, self, early }: Props) {
  const place = useRef<HTMLDivElement>(null);
  const editor = useRef<NoteEditor>(null);

  useEffect(() => {
    // Where the cursor is stays as it was said.
    doc?.presence.set({ ...(doc.presence.self as object | undefined), ...self });
  }, [doc, self]);

  // Before the next key can come: it may be for the text. The editor outlives the arrival of the document.
  useLayoutEffect(() => {
    const created = (editor.current = new NoteEditor(place.current!, doc?.text("body").toString() ?? preview));
    return () => created.close(open);
  }, []);

  useLayoutEffect(() => {
    if (doc === null) return;
    editor.current!.bind(doc);
    const { view } = editor.current!;
    if (early.current !== null) {
      view.dispatch({ changes: { from: 0, insert: early.current }, selection: { anchor: early.current.length } });
      early.current = null;
      // The focus went with the field that it was in, unless somebody had left it before.
      if (document.activeElement === document.body) view.focus();
    }
    return () => doc.presence.set(null);
  }, [doc, early]);

  return <div className="editor" ref={place} />;
}

/** An editor that starts with a text, and is bound to its document later. */
class NoteEditor {
  readonly view: EditorView;
  readonly #binding = new Compartment();

  constructor(parent: HTMLElement, text: string) {
    const extensions = [
      previewEditor({ source: "device" }),
      this.#binding.of([]),
      drawSelection(),
      markdown(),
      EditorView.lineWrapping,
      lineDirections(),
      keymap.of(defaultKeymap),
      placeholder("Write here. Everyone in this note sees it as you type."),
      EditorView.contentAttributes.of({ "aria-label": "Text", spellcheck: "true", autocapitalize: "sentences" }),
    ];
    this.view = new EditorView({ parent, state: EditorState.create({ doc: text, extensions }) });
  }

  bind(doc: Doc): void {
    this.view.dispatch({ effects: this.#binding.reconfigure(driftwood(doc, doc.text("body"))) });
  }

  /** Removes the editor. If it has edits that no document has, it first waits for the document and writes them. */
  close(open: () => Promise<Doc>): void {
    if (hasEarlyEdits(this.view.state)) {
      this.view.dom.remove();
      open().then((doc) => {
        this.bind(doc);
        this.view.destroy();
      }, reportError);
    } else {
      this.view.destroy();
    }
  }
}
