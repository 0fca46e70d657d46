/** The formats, keys and Markdown shortcuts of a rich-text page. This is plain ProseMirror. */
import { baseKeymap, chainCommands, lift, newlineInCode, setBlockType, toggleMark, wrapIn } from "prosemirror-commands";
import { inputRules, textblockTypeInputRule, undoInputRule, wrappingInputRule } from "prosemirror-inputrules";
import { keymap } from "prosemirror-keymap";
import type { MarkType, NodeType } from "prosemirror-model";
import { liftListItem, sinkListItem, splitListItem, wrapInList } from "prosemirror-schema-list";
import { Plugin, TextSelection } from "prosemirror-state";
import type { Command, EditorState, Transaction } from "prosemirror-state";
import * as tables from "prosemirror-tables";
import type { EditorView } from "prosemirror-view";
import type { IconName } from "../components/icon";
import { schema } from "./schema";

const { nodes, marks } = schema;

interface Toggle {
  readonly isActive: (state: EditorState) => boolean;
  readonly toggle: Command;
}

export const FORMATS: readonly (Toggle & { readonly label: string; readonly icon: IconName })[] = [
  { label: "Bold", icon: "bold", ...markToggle(marks.strong) },
  { label: "Italic", icon: "italic", ...markToggle(marks.em) },
  { label: "Code", icon: "code", ...markToggle(marks.code) },
  {
    label: "Heading",
    icon: "heading",
    ...blockToggle(nodes.heading, setBlockType(nodes.heading, { level: 2 }), setBlockType(nodes.paragraph)),
  },
  {
    label: "Bulleted list",
    icon: "bullets",
    ...blockToggle(nodes.bullet_list, wrapInList(nodes.bullet_list), liftListItem(nodes.list_item)),
  },
  {
    label: "Numbered list",
    icon: "numbers",
    ...blockToggle(nodes.ordered_list, wrapInList(nodes.ordered_list), liftListItem(nodes.list_item)),
  },
  { label: "Quote", icon: "quote", ...blockToggle(nodes.blockquote, wrapIn(nodes.blockquote), lift) },
];

/** Deleting the only row or column deletes the table. */
export const TABLE_TOOLS: Readonly<Record<string, Command>> = {
  "Add row": tables.addRowAfter,
  "Add column": tables.addColumnAfter,
  "Delete row": chainCommands(tables.deleteRow, tables.deleteTable),
  "Delete column": chainCommands(tables.deleteColumn, tables.deleteTable),
};

/** Tab is left unbound, so that the keyboard can always leave the editor. */
export function editingPlugins(): Plugin[] {
  return [
    inputRules({
      rules: [
        textblockTypeInputRule(/^(#{1,3})\s$/, nodes.heading, (match) => ({ level: match[1]!.length })),
        textblockTypeInputRule(/^```$/, nodes.code_block),
        wrappingInputRule(/^[-*]\s$/, nodes.bullet_list),
        wrappingInputRule(/^1\.\s$/, nodes.ordered_list),
        wrappingInputRule(/^>\s$/, nodes.blockquote),
      ],
    }),
    keymap({
      "Mod-b": toggleMark(marks.strong),
      "Mod-i": toggleMark(marks.em),
      "Mod-]": sinkListItem(nodes.list_item),
      "Mod-[": liftListItem(nodes.list_item),
      Enter: chainCommands(endCodeBlock, splitListItem(nodes.list_item)),
      "Shift-Enter": chainCommands(newlineInCode, insertLineBreak),
      ArrowUp: leaveBlock("up"),
      ArrowDown: leaveBlock("down"),
      ArrowRight: leaveBlock("right"),
      Backspace: undoInputRule,
    }),
    keymap(baseKeymap),
    new Plugin({ props: { handleClick: clickBelow } }),
    tableEditing(),
  ];
}

/** The binding fills short rows at their end. prosemirror-tables would shift some to the right, so it is shown no change to repair. */
function tableEditing(): Plugin {
  const { spec } = tables.tableEditing();
  return new Plugin({ ...spec, appendTransaction: (all, _, state) => spec.appendTransaction!(all, state, state) });
}

const insertLineBreak: Command = ({ tr }, dispatch) => {
  dispatch?.(tr.replaceSelectionWith(nodes.hard_break.create()).scrollIntoView());
  return true;
};

/** The third Enter at the end of a code block leaves it. */
const endCodeBlock: Command = ({ tr, selection: { $head, empty } }, dispatch) => {
  if (!empty || !$head.parent.type.spec.code || $head.nodeAfter || !$head.nodeBefore?.text?.endsWith("\n\n"))
    return false;
  dispatch?.(startParagraph(tr, $head.after()).delete($head.pos - 2, $head.pos));
  return true;
};

/** Where a code block or table is at the edge of the page, the caret has nowhere to go, so an arrow key adds a paragraph. */
function leaveBlock(side: "up" | "down" | "right"): Command {
  return (state, dispatch, view) => {
    const { $head, empty } = state.selection;
    const isAtEdge = Array.from({ length: $head.depth }, (_, depth) => $head.node(depth)).every(
      ({ type, childCount }, depth) =>
        (type.name === "table_row" && side !== "right") || $head.index(depth) === (side === "up" ? 0 : childCount - 1),
    );
    const isEnclosed = $head.parent.type.spec.code || tables.isInTable(state);
    if (!empty || !isEnclosed || !isAtEdge || !view?.endOfTextblock(side)) return false;
    dispatch?.(startParagraph(state.tr, side === "up" ? 0 : state.doc.content.size));
    return true;
  };
}

function clickBelow(view: EditorView, _: number, { button, clientY }: MouseEvent): boolean {
  const { doc, tr } = view.state;
  const isBelow = button === 0 && clientY > view.dom.lastElementChild!.getBoundingClientRect().bottom;
  if (!view.editable || !isBelow || doc.lastChild!.type === nodes.paragraph) return false;
  view.dispatch(startParagraph(tr, doc.content.size));
  return true;
}

function startParagraph(tr: Transaction, position: number): Transaction {
  tr.insert(position, nodes.paragraph.create());
  return tr.setSelection(TextSelection.create(tr.doc, position + 1)).scrollIntoView();
}

/** The address of the link at the start of the selection. */
export function linkAt({ selection: { $from } }: EditorState): unknown {
  return marks.link.isInSet($from.nodeAfter?.marks ?? [])?.attrs["href"];
}

/** Links the selection, or else changes the link at the cursor, or else inserts the address. An empty address unlinks. */
export function setLink(href: string): Command {
  return (state, dispatch) => {
    const {
      tr,
      selection: { $from, empty },
    } = state;
    let { from, to } = state.selection;
    if (empty && linkAt(state) !== undefined) [from, to] = [from - $from.textOffset, to + $from.nodeAfter!.nodeSize];
    else if (empty) to = tr.insertText(href).selection.to;
    dispatch?.(href === "" ? tr.removeMark(from, to, marks.link) : tr.addMark(from, to, marks.link.create({ href })));
    return true;
  };
}

function markToggle(type: MarkType): Toggle {
  return {
    isActive: ({ doc, storedMarks, selection: { empty, $from, from, to } }) =>
      empty ? type.isInSet(storedMarks ?? $from.marks()) !== undefined : doc.rangeHasMark(from, to, type),
    toggle: toggleMark(type),
  };
}

function blockToggle(type: NodeType, apply: Command, remove: Command): Toggle {
  const isActive = ({ selection: { $from } }: EditorState): boolean =>
    Array.from({ length: $from.depth }, (_, depth) => $from.node(depth + 1).type).includes(type);
  return { isActive, toggle: (state, dispatch) => (isActive(state) ? remove : apply)(state, dispatch) };
}
