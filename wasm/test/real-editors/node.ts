/** Tiptap and BlockNote under happy-dom, set up as in the docs, for tests that need their commands and key bindings but no browser. */
import { BlockNoteEditor, createExtension, type PartialBlock } from "@blocknote/core";
import { Editor, Extension, type AnyExtension } from "@tiptap/core";
import { TaskItem, TaskList } from "@tiptap/extension-list";
import { TableKit } from "@tiptap/extension-table";
import { UniqueID } from "@tiptap/extension-unique-id";
import { StarterKit } from "@tiptap/starter-kit";
import type { EditorView } from "prosemirror-view";
import { afterEach } from "vitest";

import { open } from "driftwood-sync";
import { driftwood, isFromText, redo, trackPosition, undo } from "driftwood-sync/prosemirror";
import type { BlockNoteUser, TiptapUser, User } from "./user.js";

export * from "./user.js";

let count = 0;
const closers: (() => unknown)[] = [];

/** Destroys all editors and closes their documents. */
export async function closeAll(): Promise<void> {
  for (const close of closers.splice(0).reverse()) await close();
}
afterEach(closeAll);

async function replica(): Promise<Pick<User, "doc" | "text" | "errors">> {
  const doc = await open(`real-${count++}`);
  const errors: string[] = [];
  doc.on("error", ({ code, message }) => errors.push(`${code}: ${message}`));
  closers.push(() => doc.close());
  return { doc, text: doc.text("page"), errors };
}

/** A user whose editor is mounted in `element`. */
function userOf<E extends Editor | BlockNoteEditor>(
  own: Pick<User, "doc" | "text" | "errors">,
  editor: E,
  element: HTMLElement,
): User & { editor: E } {
  const viewOf = (): EditorView => (editor instanceof Editor ? editor.view : editor.prosemirrorView);
  let isOpen = true;
  const user = {
    ...own,
    editor,
    view: viewOf(),
    close(): void {
      if (isOpen) editor.unmount();
      isOpen = false;
      // BlockNote clears only its last timer, and the others dispatch in the destroyed view.
      user.view.dispatch = (): void => undefined;
    },
    async reopen(): Promise<void> {
      if (isOpen) return;
      editor.mount(element);
      [isOpen, user.view] = [true, viewOf()];
      await Promise.resolve();
    },
  };
  closers.push(() => user.close());
  return user;
}

export const uniqueIds = (): AnyExtension =>
  UniqueID.configure({
    types: ["paragraph", "heading", "listItem", "taskItem"],
    filterTransaction: (transaction) => !isFromText(transaction),
  });

/** With `bound: false`, the editor has no binding. */
export async function tiptap({
  extensions = [] as AnyExtension[],
  trailingNode = false,
  bound = true,
} = {}): Promise<TiptapUser> {
  const own = await replica();
  const sync = Extension.create({
    name: "driftwood",
    addProseMirrorPlugins: () => (bound ? driftwood(own.doc, own.text, { cursors: false }) : []),
  });
  const kit = StarterKit.configure({ undoRedo: false, trailingNode: trailingNode && {} });
  const element = document.createElement("div");
  const editor = new Editor({
    element,
    injectCSS: false,
    extensions: [kit, TaskList, TaskItem.configure({ nested: true }), TableKit, ...extensions, sync],
  });
  closers.push(() => editor.destroy());
  await new Promise((created) => editor.on("create", created));
  return userOf(own, editor, element);
}

export async function blockNote({ bound = true } = {}): Promise<BlockNoteUser> {
  const own = await replica();
  const sync = createExtension(() => ({
    key: "yUndo",
    prosemirrorPlugins: driftwood(own.doc, own.text, { cursors: false }),
    undoCommand: undo,
    redoCommand: redo,
  }));
  const positions = createExtension(({ editor }) => ({
    key: "yPositionMapping",
    mapPosition: (position: number, side?: "left" | "right") => trackPosition(editor.prosemirrorView, position, side),
  }));
  const editor = BlockNoteEditor.create({
    extensions: bound ? [sync(), positions()] : [],
    disableExtensions: ["history"],
  });
  const element = document.body.appendChild(document.createElement("div"));
  editor.mount(element);
  closers.push(() => element.remove());
  await Promise.resolve();
  return userOf(own, editor, element);
}

/** Syncs until no editor writes any more. */
export async function sync(...users: User[]): Promise<void> {
  for (let round = 0; ; round += 1) {
    await Promise.resolve();
    if (new Set(users.map(({ doc }) => doc.version().join())).size === 1) return;
    if (round > 6) throw new Error("the editors keep writing");
    for (const from of users)
      for (const to of users) if (from !== to) to.doc.import(from.doc.export({ since: to.doc.version() }));
  }
}

/** Editors of one page. Its content is outside their undo history. */
export async function tiptaps(html: string, number = 2, options?: Parameters<typeof tiptap>[0]): Promise<TiptapUser[]> {
  const users: TiptapUser[] = [];
  while (users.length < number) users.push(await tiptap(options));
  users[0]!.editor.chain().setMeta("addToHistory", false).setContent(html).run();
  await sync(...users);
  return users;
}

export async function blockNotes(blocks: PartialBlock[], number = 2): Promise<BlockNoteUser[]> {
  const users: BlockNoteUser[] = [];
  while (users.length < number) users.push(await blockNote());
  const { editor } = users[0]!;
  editor.transact((transaction) => {
    transaction.setMeta("addToHistory", false);
    editor.replaceBlocks(editor.document, blocks);
  });
  await sync(...users);
  return users;
}

/** The position before some words. */
export function before({ view }: User, words: string): number {
  let found: number | undefined;
  view.state.doc.descendants((node, pos) => {
    if (node.text?.includes(words)) found ??= pos + node.text.indexOf(words);
  });
  if (found === undefined) throw new Error(`there is no "${words}" in ${view.state.doc.toString()}`);
  return found;
}

export const after = (user: User, words: string): number => before(user, words) + words.length;
export const linesOf = ({
  view: {
    state: { doc },
  },
}: User): string[] => doc.textBetween(0, doc.content.size, "\n").split("\n");

export function type({ view }: User, words: string): void {
  for (const letter of words) view.dispatch(view.state.tr.insertText(letter));
}

/** Moves the block around a position to the end of the page, as dragging it does. */
export function dragToEnd({ view }: User, position: number): void {
  const { tr, doc } = view.state;
  const $pos = doc.resolve(position);
  view.dispatch(tr.insert(doc.content.size, $pos.node(1)).delete($pos.before(1), $pos.after(1)));
}
