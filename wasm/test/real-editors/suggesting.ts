/** The page of suggesting-browser.test.ts: Tiptap editors with the suggesting plugin, each on its own device. */
import { Editor, Extension, getSchema } from "@tiptap/core";
import { UniqueID } from "@tiptap/extension-unique-id";
import { StarterKit } from "@tiptap/starter-kit";

import { open, type Doc } from "driftwood-sync";
import { driftwood, isFromText, nodeOf } from "driftwood-sync/prosemirror";
import {
  acceptAt,
  setSuggesting,
  suggesting,
  suggestions,
  type Review,
  type SuggestingMode,
} from "driftwood-sync/suggestions";

const extensions = [
  StarterKit.configure({ undoRedo: false }),
  UniqueID.configure({ types: ["paragraph", "heading"], filterTransaction: (transaction) => !isFromText(transaction) }),
];

const users: Record<string, { doc: Doc; review: Review; editor: Editor }> = {};

const harness = {
  users,

  async join(author: string, name: string, mode: SuggestingMode, relay: string, token: string): Promise<void> {
    const doc = await open(name, { relay, token, storage: "memory", namespace: author, wasm: "/core.wasm" });
    doc.on("error", (error) => reportError(error));
    await doc.synced();
    const text = doc.text("page");
    const review = await suggestions(doc, text, getSchema(extensions), { author });
    const sync = Extension.create({
      name: "driftwood",
      addProseMirrorPlugins: () => [...driftwood(doc, text, { cursors: false }), suggesting(review, { mode })],
    });
    const element = document.body.appendChild(Object.assign(document.createElement("div"), { id: author }));
    const editor = new Editor({ element, extensions: [...extensions, sync] });
    await new Promise((created) => editor.on("create", created));
    users[author] = { doc, review, editor };
  },

  /** Focuses an editor, and selects some text or puts the caret after it. */
  select(author: string, words: string, isCaret: boolean): void {
    const { editor } = users[author]!;
    editor.state.doc.descendants(({ text }, pos) => {
      const to = pos + (text?.indexOf(words) ?? 0) + words.length;
      if (text?.includes(words)) editor.commands.setTextSelection({ from: isCaret ? to : to - words.length, to });
    });
    editor.view.focus();
  },

  paste(author: string, html: string): void {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/html", html);
    users[author]!.editor.view.dom.dispatchEvent(
      new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }),
    );
  },

  setMode: (author: string, mode: SuggestingMode): boolean =>
    users[author]!.editor.commands.command(({ state, dispatch }) => setSuggesting(mode)(state, dispatch)),

  acceptAll(author: string): void {
    const { editor } = users[author]!;
    editor.commands.selectAll();
    editor.commands.command(({ state, dispatch, view }) => acceptAt(state, dispatch, view));
  },

  /** The stored page without its IDs, which are random. */
  stored(author: string): string {
    const { doc, editor } = users[author]!;
    return JSON.stringify(nodeOf(editor.schema, doc.text("page")), (key, value: unknown) =>
      key === "id" ? undefined : value,
    );
  },

  /** The text of each open suggestion. */
  open: (author: string): string[] =>
    users[author]!.review.all.filter(({ state }) => state === "open").map(({ text }) => text),
};

export type Harness = typeof harness;
Object.assign(globalThis, { app: harness });
