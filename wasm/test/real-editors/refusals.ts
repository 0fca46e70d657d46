/** The page of refused-tabs.test.ts: one tab with a Tiptap editor, whose document is in IndexedDB. */
import { Editor, Extension } from "@tiptap/core";
import { StarterKit } from "@tiptap/starter-kit";

import { type Doc, onRefused, open, type Refused } from "driftwood-sync";
import { driftwood } from "driftwood-sync/prosemirror";

const harness = {
  doc: undefined as unknown as Doc,
  editor: undefined as unknown as Editor,
  entries: [] as readonly Refused[],
  messages: [] as string[],

  async join(name: string, relay: string, token: string): Promise<void> {
    const doc = await open(name, { relay, token, namespace: "ben", wasm: "/core.wasm" });
    doc.on("refused", ({ message }) => harness.messages.push(message));
    onRefused(doc, (entries) => (harness.entries = entries));
    const sync = Extension.create({ name: "driftwood", addProseMirrorPlugins: () => driftwood(doc, doc.text("body")) });
    const element = document.body.appendChild(document.createElement("div"));
    const editor = new Editor({ element, extensions: [StarterKit.configure({ undoRedo: false }), sync] });
    await new Promise((created) => {
      editor.on("create", created);
    });
    Object.assign(harness, { doc, editor });
  },
};

export type Harness = typeof harness;
Object.assign(globalThis, { app: harness });
