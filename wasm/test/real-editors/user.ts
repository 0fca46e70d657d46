/** A user with an editor, in Node or in a browser. */
import type { BlockNoteEditor } from "@blocknote/core";
import type { Editor } from "@tiptap/core";
import type { Node } from "prosemirror-model";
import { TextSelection } from "prosemirror-state";
import type { EditorView } from "prosemirror-view";

import type { Doc, DocText } from "driftwood-sync";

export interface User {
  readonly doc: Doc;
  readonly text: DocText;
  readonly view: EditorView;
  readonly errors: string[];
  /** Destroys the editor's view, and with it the binding. The document stays open. */
  close(): void;
  /** Creates a view again, unless there is one. */
  reopen(): Promise<void>;
}
export type TiptapUser = User & { readonly editor: Editor };
export type BlockNoteUser = User & { readonly editor: BlockNoteEditor };

export const select = ({ view }: User, anchor: number, head = anchor): void =>
  view.dispatch(view.state.tr.setSelection(TextSelection.create(view.state.doc, anchor, head)));

/** Presses a key such as "Shift-Tab" or "Mod-z". Returns whether a key binding handled it. */
export function press({ view }: User, name: string): boolean {
  const parts = name.split("-");
  const event = new KeyboardEvent("keydown", {
    key: parts.at(-1)!,
    shiftKey: parts.includes("Shift"),
    ctrlKey: parts.includes("Mod"),
    altKey: parts.includes("Alt"),
  });
  return view.someProp("handleKeyDown", (handle) => handle(view, event)) ?? false;
}

/** Whether an editor's document is the stored page, apart from a trailing paragraph and the IDs that the page lacks or repeats. */
export function displays(shown: Node, stored: Node): boolean {
  const seen = new Set<unknown>();
  const isSame = (a: Node, b: Node): boolean => {
    if (b.inlineContent ? !a.content.eq(b.content) : a.childCount !== b.childCount) return false;
    const id: unknown = b.attrs["id"];
    const isDerived = id === null || (id !== undefined && seen.size === seen.add(id).size);
    if (!a.hasMarkup(b.type, isDerived ? { ...b.attrs, id: a.attrs["id"] } : b.attrs, b.marks)) return false;
    return b.inlineContent || b.children.every((child, i) => isSame(a.child(i), child));
  };
  const last = shown.lastChild!;
  const hasTrailing = shown.childCount > stored.childCount && last.type.name === "paragraph" && last.childCount === 0;
  return isSame(hasTrailing ? shown.cut(0, shown.content.size - last.nodeSize) : shown, stored);
}
