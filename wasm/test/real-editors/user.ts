/** A user with an editor, in Node or in a browser. */
import type { BlockNoteEditor } from "@blocknote/core";
import type { Editor } from "@tiptap/core";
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
