/** The page of real-editors.test.ts: editors set up as in the docs, each with its own replica. */
import { BlockNoteEditor, createExtension } from "@blocknote/core";
import { Editor, Extension, getSchema, Node } from "@tiptap/core";
import { TaskItem, TaskList } from "@tiptap/extension-list";
import { TableKit } from "@tiptap/extension-table";
import { UniqueID } from "@tiptap/extension-unique-id";
import { StarterKit } from "@tiptap/starter-kit";
import { TextSelection } from "prosemirror-state";
import type { EditorView } from "prosemirror-view";

import { open, type Doc } from "driftwood-sync";
import "driftwood-sync/attachments";
import {
  driftwood,
  insertPictures,
  isFromText,
  nodeOf,
  pictures,
  redo,
  seedPage,
  trackPosition,
  undo,
} from "driftwood-sync/prosemirror";
import { displays } from "./user.js";

const docs: Doc[] = [];
const views: EditorView[] = [];
const extensions = [
  StarterKit.configure({ undoRedo: false }),
  TaskList,
  TaskItem.configure({ nested: true }),
  TableKit,
  UniqueID.configure({
    types: ["paragraph", "heading", "taskItem"],
    filterTransaction: (transaction) => !isFromText(transaction),
  }),
];

const Picture = Node.create({
  name: "image",
  group: "inline",
  inline: true,
  addAttributes: () => ({ src: { default: null }, alt: { default: null } }),
  parseHTML: () => [{ tag: "img[src]" }],
  renderHTML: ({ HTMLAttributes }) => ["img", HTMLAttributes],
});

async function replica(): Promise<{ doc: Doc; element: HTMLElement }> {
  const doc = await open(`page-${docs.length}`, { storage: "memory", wasm: "/core.wasm" });
  doc.on("error", (error) => reportError(error));
  const element = Object.assign(document.createElement("div"), { id: `editor-${docs.length}` });
  docs.push(doc);
  return { doc, element: document.body.appendChild(element) };
}

const harness = {
  tiptap: [] as Editor[],
  blocknote: [] as BlockNoteEditor[],

  /** `early` runs in the task that creates the editor. */
  async addTiptap(seed?: object, early?: (editor: Editor) => unknown): Promise<void> {
    const { doc, element } = await replica();
    if (seed) seedPage(doc, doc.text("page"), getSchema(extensions), seed);
    const sync = Extension.create({ name: "driftwood", addProseMirrorPlugins: () => driftwood(doc, doc.text("page")) });
    const editor = new Editor({ element, extensions: [...extensions, sync] });
    early?.(editor);
    await new Promise((created) => editor.on("create", created));
    harness.tiptap.push(editor);
    views.push(editor.view);
  },

  /** Each of these editors has a separate document. */
  async addPictureEditor(): Promise<void> {
    const { doc, element } = await replica();
    const sync = Extension.create({
      name: "driftwood",
      addProseMirrorPlugins: () => [...driftwood(doc, doc.text("page")), pictures(doc)],
    });
    const editor = new Editor({ element, extensions: [StarterKit.configure({ undoRedo: false }), Picture, sync] });
    await new Promise((created) => editor.on("create", created));
    harness.tiptap.push(editor);
    views.push(editor.view);
  },

  insertPictures,

  /** A PNG of random pixels, which exceeds the size limit of a value. */
  async photo(): Promise<DataTransfer> {
    const [canvas, transfer] = [new OffscreenCanvas(500, 400), new DataTransfer()];
    canvas.getContext("2d")!.putImageData(
      new ImageData(
        new Uint8ClampedArray(800_000).map(() => Math.random() * 256),
        500,
      ),
      0,
      0,
    );
    transfer.items.add(new File([await canvas.convertToBlob()], "photo.png", { type: "image/png" }));
    return transfer;
  },

  clipboard(index: number, type: "copy" | "paste", clipboardData: DataTransfer): void {
    views[index]!.dom.dispatchEvent(new ClipboardEvent(type, { clipboardData, bubbles: true, cancelable: true }));
  },

  async addBlockNote(early?: (editor: BlockNoteEditor) => unknown): Promise<void> {
    const { doc, element } = await replica();
    const sync = createExtension(() => ({
      key: "yUndo",
      prosemirrorPlugins: driftwood(doc, doc.text("page")),
      undoCommand: undo,
      redoCommand: redo,
    }));
    const positions = createExtension(({ editor }) => ({
      key: "yPositionMapping",
      mapPosition: (position: number, side?: "left" | "right") => trackPosition(editor.prosemirrorView, position, side),
    }));
    const editor = BlockNoteEditor.create({ extensions: [sync(), positions()], disableExtensions: ["history"] });
    editor.mount(element);
    early?.(editor);
    harness.blocknote.push(editor);
    views.push(editor.prosemirrorView);
  },

  /** Focuses an editor with the caret after some text. */
  caret(index: number, text: string): void {
    const view = views[index]!;
    const { doc, tr } = view.state;
    doc.descendants((node, pos) => {
      if (node.text?.includes(text))
        tr.setSelection(TextSelection.create(doc, pos + node.text.indexOf(text) + text.length));
    });
    view.dispatch(tr);
    view.focus();
  },

  /** Syncs until no editor writes any more, checks that all display the stored page, and returns its plain text. */
  async sync(): Promise<string> {
    for (let round = 0; new Set(docs.map((doc) => doc.version().join())).size > 1; round += 1) {
      if (round > 4) throw new Error("the editors keep writing");
      for (const from of docs) for (const to of docs) if (from !== to) to.import(from.export());
      await new Promise(requestAnimationFrame);
    }
    for (const { state } of views) {
      const stored = nodeOf(state.schema, docs[0]!.text("page"));
      if (!displays(state.doc, stored))
        throw new Error(`displayed ${JSON.stringify(state.doc)}, stored ${JSON.stringify(stored)}`);
    }
    return docs[0]!.text("page").toString();
  },
};

export type Harness = typeof harness;
Object.assign(globalThis, { app: harness });
