/** Random edits of a Tiptap page in Yjs and in Driftwood. Every typed character is unique, so a test can follow each one. */
import { getSchema } from "@tiptap/core";
import { TableKit } from "@tiptap/extension-table";
import * as tables from "@tiptap/pm/tables";
import { StarterKit } from "@tiptap/starter-kit";
import * as yTiptap from "@tiptap/y-tiptap";
import { baseKeymap, lift, setBlockType, splitBlock, wrapIn } from "prosemirror-commands";
import type { Node } from "prosemirror-model";
import { liftListItem, sinkListItem, splitListItem, wrapInList } from "prosemirror-schema-list";
import { type Command, EditorState, TextSelection, type Transaction } from "prosemirror-state";
import * as yProseMirror from "y-prosemirror";
import type * as Y from "yjs";

import type { Doc } from "driftwood-sync";
import { applyToPage, nodeOf } from "driftwood-sync/prosemirror";

export const schema = getSchema([StarterKit, TableKit]);

const { blockquote, bulletList, heading, listItem, paragraph } = schema.nodes;
const COMMANDS: Command[] = [
  splitBlock,
  splitBlock,
  baseKeymap["Backspace"]!,
  setBlockType(heading!, { level: 2 }),
  setBlockType(heading!, { level: 3 }),
  setBlockType(paragraph!),
  wrapIn(blockquote!),
  lift,
  wrapInList(bulletList!),
  splitListItem(listItem!),
  sinkListItem(listItem!),
  liftListItem(listItem!),
  tables.addRowAfter,
  tables.addColumnBefore,
  tables.deleteRow,
  tables.deleteColumn,
  tables.toggleHeaderCell,
];

export const lettersOf = (page: Node): string[] => Array.from(page.textContent);

export class PageAuthor {
  /** Hangul, which the words of nested.ts do not use. */
  #count = 0xac00;
  readonly #binding: Pick<typeof yProseMirror, "initProseMirrorDoc" | "updateYFragment">;

  constructor(private readonly random: (n: number) => number) {
    this.#binding = random(4) > 0 ? yTiptap : yProseMirror;
  }

  #word(): string {
    return String.fromCharCode(...Array.from({ length: 3 + this.random(8) }, () => this.#count++));
  }

  fill(ydoc: Y.Doc): void {
    const line = (): Node => schema.node("paragraph", null, schema.text(this.#word() + this.#word()));
    const pair = (type: string, child: () => Node): Node => schema.node(type, null, [child(), child()]);
    const list = pair("bulletList", () => schema.node("listItem", null, line()));
    const table = pair("table", () => pair("tableRow", () => schema.node("tableCell", null, line())));
    const page = schema.node("doc", null, [line(), line(), list, line(), table, line()]);
    this.#binding.updateYFragment(ydoc, ydoc.getXmlFragment("page"), page, { mapping: new Map(), isOMark: new Map() });
  }

  /** The page as the editor of Yjs displays it. */
  read(ydoc: Y.Doc): Node {
    return this.#binding.initProseMirrorDoc(ydoc.getXmlFragment("page"), schema).doc;
  }

  /** Like an editor, it first repairs what a merge has left invalid. */
  editYjs(ydoc: Y.Doc, edits: number): void {
    const fragment = ydoc.getXmlFragment("page");
    const { doc: shown, meta } = this.#binding.initProseMirrorDoc(fragment, schema);
    let doc = shown;
    const store = (next: Node): void => this.#binding.updateYFragment(ydoc, fragment, (doc = next), meta);
    if (doc.childCount === 0) store(schema.topNodeType.createAndFill()!);
    for (let repair; (repair = tables.fixTables(EditorState.create({ doc })));) store(repair.doc);
    for (let i = 0; i < edits; i += 1) store(this.#edit(doc).doc);
  }

  editDriftwood(doc: Doc, edits: number): void {
    const text = doc.text("page");
    for (let i = 0; i < edits; i += 1) applyToPage(doc, text, this.#edit(nodeOf(schema, text)));
  }

  #edit(doc: Node): Transaction {
    const [{ random }, places] = [this, [] as number[]];
    doc.descendants((node, pos) => {
      if (node.isTextblock) places.push(pos + 1, pos + 1 + random(node.content.size + 1), pos + 1 + node.content.size);
    });
    const $pos = doc.resolve(places[random(places.length)]!);
    const state = EditorState.create({ doc, selection: new TextSelection($pos) });
    const [{ pos }, end] = [$pos, Math.min($pos.pos + 1 + random(8), $pos.end())];
    let { tr } = state;
    const command = (): unknown => COMMANDS[random(COMMANDS.length)]!(state, (result) => (tr = result));
    const typing = (): unknown => tr.insertText(this.#word());
    const edits = [
      ...[typing, typing, typing, typing, command, command, command, command],
      () => tr.delete(pos, end),
      () => tr.addMark(pos, end, random(2) ? schema.mark("bold") : schema.mark("link", { href: `#${random(3)}` })),
      () => tr.removeMark(pos, end),
      () => tr.insert(pos, schema.node("hardBreak")),
      () => doc.childCount > 1 && tr.delete($pos.before(1), $pos.after(1)).insert(0, $pos.node(1)),
    ];
    edits[random(edits.length)]!();
    return tr;
  }
}
