/** Random edits with the commands and key bindings of Tiptap and BlockNote. Every word is unique, so that a test can trace it. */
import type { PartialBlock } from "@blocknote/core";
import { NodeSelection, TextSelection } from "prosemirror-state";
import { CellSelection, cellAround, findTable, moveTableColumn, moveTableRow } from "prosemirror-tables";

import { press, select, type BlockNoteUser, type TiptapUser, type User } from "./user.js";

export interface Source {
  /** A number below `n`. */
  readonly random: (n: number) => number;
  /** A new word. */
  readonly word: () => string;
}
export type Actions<U extends User> = Record<string, (user: U, source: Source) => unknown>;

export const WORD = /w\d+x/g;

export function words(): () => string {
  let count = 0;
  return () => `w${count++}x `;
}

export const tiptapPage = (word: () => string): string =>
  "<h1>_</h1><p>__</p><ul><li>_</li><li>_<ul><li>__</li></ul></li></ul><p>__</p><blockquote><p>_</p></blockquote><table><tr><td>_</td><td>_</td></tr><tr><td>_</td><td>_</td></tr></table><p>__</p>".replaceAll(
    "_",
    word,
  );

export const blockNotePage = (word: () => string): PartialBlock[] => [
  { type: "heading", content: word() },
  { content: word() + word(), children: [{ content: word() }, { content: word() }] },
  { type: "bulletListItem", content: word() + word() },
  { type: "checkListItem", content: word() },
  {
    type: "table",
    content: { type: "tableContent", rows: [{ cells: [word(), word()] }, { cells: [word(), word()] }] },
  },
  { content: word() + word() },
];

/** The positions between words, in document order. */
export function gaps({ view }: User): number[] {
  const found: number[] = [];
  view.state.doc.descendants((node, pos) => {
    if (!node.isTextblock) return;
    const starts = [...node.textBetween(0, node.content.size, "", "\ufffc").matchAll(WORD)].map(({ index }) => index);
    for (const offset of new Set([0, ...starts, node.content.size])) found.push(pos + 1 + offset);
  });
  return found;
}

/** Selects up to a few words from the caret, across blocks or cells. */
function extend(user: User, { random }: Source): void {
  const { doc, tr, selection } = user.view.state;
  const later = gaps(user)
    .filter((pos) => pos > selection.from)
    .slice(0, 4);
  const to = later[random(4)] ?? selection.from;
  const [first, last] = [cellAround(selection.$from), cellAround(doc.resolve(to))];
  const isCells = first && last && first.pos !== last.pos && first.node(-1) === last.node(-1);
  user.view.dispatch(
    tr.setSelection(isCells ? new CellSelection(first, last) : TextSelection.create(doc, selection.from, to)),
  );
}

const key =
  (name: string) =>
  (user: User): boolean =>
    press(user, name);
const typeWord = ({ view }: User, { word }: Source): void => view.dispatch(view.state.tr.insertText(word()));

const COMMON: Actions<User> = {
  type: typeWord,
  "type more": typeWord,
  Enter: key("Enter"),
  "Enter and type": (user, source) => press(user, "Enter") && typeWord(user, source),
  Backspace: key("Backspace"),
  Delete: key("Delete"),
  Tab: key("Tab"),
  "Shift-Tab": key("Shift-Tab"),
  "Shift-Enter": key("Shift-Enter"),
  "move a row or column"({ view }, { random }) {
    const table = findTable(view.state.selection.$from)?.node;
    if (!table) return;
    const [move, count] =
      random(2) === 0 ? [moveTableRow, table.childCount] : [moveTableColumn, table.child(0).childCount];
    const from = random(count);
    move({ from, to: (from + 1 + random(Math.max(1, count - 1))) % count })(view.state, view.dispatch);
  },
  "delete a selection"(user, source) {
    extend(user, source);
    press(user, "Backspace");
  },
  "bold a selection"(user, source) {
    extend(user, source);
    press(user, "Mod-b");
  },
  "paste over a selection"(user, source) {
    extend(user, source);
    user.view.pasteText(source.word(), {} as ClipboardEvent);
  },
};

export const HISTORY: Actions<User> = { undo: key("Mod-z"), redo: key("Mod-Shift-z") };

export const TIPTAP: Actions<TiptapUser> = {
  ...COMMON,
  heading: key("Mod-Alt-2"),
  "bullet list": ({ editor }) => editor.commands.toggleBulletList(),
  "task list": ({ editor }) => editor.commands.toggleTaskList(),
  quote: ({ editor }) => editor.commands.toggleBlockquote(),
  code: ({ editor }) => editor.commands.toggleCodeBlock(),
  "paste blocks": ({ view }, { word }) =>
    view.pasteHTML(`<p>${word()}</p><ul><li>${word()}</li></ul>`, {} as ClipboardEvent),
  "change a table": ({ editor }, { random }) =>
    editor.commands[(["addRowAfter", "addColumnBefore", "deleteRow", "deleteColumn"] as const)[random(4)]!](),
  "drag a block"({ view }, { random }) {
    const { doc, tr, selection } = view.state;
    const target = doc.resolve(0).posAtIndex(random(doc.childCount + 1));
    if (doc.childCount < 2) return;
    tr.setSelection(NodeSelection.create(doc, selection.$from.before(1))).deleteSelection();
    view.dispatch(tr.insert(tr.mapping.map(target), selection.$from.node(1)).setMeta("uiEvent", "drop"));
  },
};

export const BLOCKNOTE: Actions<BlockNoteUser> = {
  ...COMMON,
  "move up": ({ editor }) => editor.moveBlocksUp(),
  "move down": ({ editor }) => editor.moveBlocksDown(),
  "set type"({ editor }, { random }) {
    const { block } = editor.getTextCursorPosition();
    if (block.type !== "table")
      editor.updateBlock(block, { type: (["heading", "paragraph", "checkListItem"] as const)[random(3)]! });
  },
  "insert a block": ({ editor }, { word }) =>
    editor.insertBlocks([{ content: word() }], editor.getTextCursorPosition().block, "after"),
  "remove a block": ({ editor }) =>
    editor.document.length > 3 && editor.removeBlocks([editor.getTextCursorPosition().block]),
  "paste blocks": ({ editor }, { word }) => editor.pasteHTML(`<p>${word()}</p><ul><li>${word()}</li></ul>`),
};

/** Runs a random action at a random place, and describes it. */
export function act<U extends User>(user: U, actions: Actions<U>, source: Source, places = gaps(user)): string {
  const names = Object.keys(actions);
  const [name, place] = [names[source.random(names.length)]!, places[source.random(Math.max(1, places.length))]];
  if (place === undefined) return "nothing";
  select(user, place);
  const { parent, parentOffset } = user.view.state.selection.$from;
  const description = `${name} at "${parent.textContent}":${parentOffset}`;
  try {
    actions[name]!(user, source);
  } catch (error) {
    // Some of the editors' commands throw where they do not apply. The binding must not.
    if ((error as Error).stack?.includes("dist/prosemirror.js")) throw error;
    return `${description} threw ${(error as Error).message}`;
  }
  return description;
}
