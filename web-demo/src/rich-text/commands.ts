/** The formats, keys and Markdown shortcuts of a rich-text page. This is plain ProseMirror. */
import { baseKeymap, lift, setBlockType, toggleMark, wrapIn } from "prosemirror-commands";
import { inputRules, textblockTypeInputRule, undoInputRule, wrappingInputRule } from "prosemirror-inputrules";
import { keymap } from "prosemirror-keymap";
import type { MarkType, NodeType } from "prosemirror-model";
import { liftListItem, sinkListItem, splitListItem, wrapInList } from "prosemirror-schema-list";
import type { Command, EditorState, Plugin } from "prosemirror-state";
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
      Enter: splitListItem(nodes.list_item),
      Backspace: undoInputRule,
    }),
    keymap(baseKeymap),
  ];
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
