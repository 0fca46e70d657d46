/** The page and the editor commands of the intent test. Every character and picture is unique, so the oracle can trace it. */
import { baseKeymap, chainCommands, lift, setBlockType, wrapIn } from "prosemirror-commands";
import { Schema, type Node } from "prosemirror-model";
import { liftListItem, sinkListItem, splitListItem, wrapInList } from "prosemirror-schema-list";
import { TextSelection, type Command } from "prosemirror-state";
import {
  addColumnAfter,
  addColumnBefore,
  addRowAfter,
  addRowBefore,
  deleteColumn,
  deleteRow,
  tableNodes,
} from "prosemirror-tables";
import type { EditorView } from "prosemirror-view";

const attrs = { align: { default: null }, colour: { default: null } };
export const schema: Schema = new Schema({
  nodes: {
    doc: { content: "block+", marks: "_", attrs: { lang: { default: null }, theme: { default: null } } },
    paragraph: { group: "block", content: "inline*", attrs, toDOM: () => ["p", 0] },
    heading: { group: "block", content: "inline*", attrs, defining: true, toDOM: () => ["h1", 0] },
    quote: { group: "block", content: "block+", toDOM: () => ["blockquote", 0] },
    list: { group: "block", content: "item+", toDOM: () => ["ul", 0] },
    item: { content: "paragraph block*", defining: true, attrs: { done: { default: false } }, toDOM: () => ["li", 0] },
    picture: { group: "block", attrs: { src: {}, ...attrs }, toDOM: () => ["hr"] },
    ...tableNodes({ tableGroup: "block", cellContent: "block+", cellAttributes: {} }),
    text: { group: "inline" },
    icon: { group: "inline", inline: true, attrs: { src: {}, ...attrs }, toDOM: () => ["img"] },
  },
  marks: {
    link: { attrs: { href: {}, title: { default: null } }, toDOM: () => ["a", 0] },
    style: { attrs, toDOM: () => ["span", 0] },
  },
});

export const node = (type: string, ...content: (Node | string)[]): Node =>
  schema.node(
    type,
    null,
    content.flatMap((child) => (typeof child !== "string" ? child : child ? schema.text(child) : [])),
  );
export const p = (...content: (Node | string)[]): Node => node("paragraph", ...content);
export const row = (...cells: string[]): Node => node("table_row", ...cells.map((text) => node("table_cell", p(text))));

export const PAGE = node(
  "doc",
  node("heading", "abc"),
  p("def"),
  p(),
  p("ghi"),
  node(
    "list",
    node("item", p("jkl")),
    node("item", p("mno"), node("list", node("item", p("pq")))),
    node("item", p("rst")),
  ),
  p("uvw"),
  node("quote", p("xyz"), p("ABC")),
  schema.node("picture", { src: "#" }),
  p("DEF"),
  node("table", row("GH", "IJ", "KL"), row("MN", "OP", "QR")),
  p("STU"),
);

type Action = (view: EditorView, fresh: () => string) => boolean;

const run =
  (command: Command): Action =>
  (view) =>
    command(view.state, view.dispatch);
const type: Action = (view, fresh) => {
  view.dispatch(view.state.tr.insertText(fresh()));
  return true;
};
const insert =
  (name: string): Action =>
  (view, fresh) => {
    view.dispatch(view.state.tr.replaceSelectionWith(schema.node(name, { src: fresh() })));
    return true;
  };
const set =
  (name: string, up: number): Action =>
  (view, fresh) => {
    const { $from } = view.state.selection;
    if (!(name in $from.node($from.depth - up).attrs)) return false;
    view.dispatch(view.state.tr.setNodeAttribute($from.before($from.depth - up), name, name === "done" || fresh()));
    return true;
  };
/** Adds cells and types into each. */
const grow =
  (command: Command): Action =>
  (view, fresh) => {
    if (!command(view.state, view.dispatch)) return false;
    const { tr, doc } = view.state;
    doc.descendants((cell, pos) => {
      if (cell.type.name === "table_cell" && cell.nodeSize === 4) tr.insertText(fresh(), tr.mapping.map(pos + 2));
    });
    view.dispatch(tr);
    return true;
  };
const item = schema.nodes["item"]!;
const enter = run(chainCommands(splitListItem(item), baseKeymap["Enter"]!));

export const ACTIONS: Record<string, Action> = {
  type,
  Enter: enter,
  "Enter and type": (view, fresh) => enter(view, fresh) && type(view, fresh),
  Backspace(view) {
    const { pos, parentOffset } = view.state.selection.$from;
    if (parentOffset === 0) return baseKeymap["Backspace"]!(view.state, view.dispatch);
    view.dispatch(view.state.tr.delete(pos - 1, pos));
    return true;
  },
  "set type": run(chainCommands(setBlockType(schema.nodes["heading"]!), setBlockType(schema.nodes["paragraph"]!))),
  align: set("align", 0),
  colour: set("colour", 0),
  tick: set("done", 1),
  "wrap in quote": run(wrapIn(schema.nodes["quote"]!)),
  "wrap in list": run(wrapInList(schema.nodes["list"]!)),
  lift: run(chainCommands(liftListItem(item), lift)),
  indent: run(sinkListItem(item)),
  picture: insert("picture"),
  icon: insert("icon"),
  "row before": grow(addRowBefore),
  "row after": grow(addRowAfter),
  "column before": grow(addColumnBefore),
  "column after": grow(addColumnAfter),
  "delete row": run(deleteRow),
  "delete column": run(deleteColumn),
};

/** Runs a random command that applies, in textblock number `near` or the next one. Returns a description of it. */
export function act(view: EditorView, near: number, random: (n: number) => number, fresh: () => string): string {
  const { doc } = view.state;
  const lines: [Node, number][] = [];
  doc.descendants((block, pos) => {
    if (block.isTextblock) lines.push([block, pos]);
  });
  const names = Object.keys(ACTIONS);
  for (;;) {
    const [line, pos] = lines[(near + random(2)) % lines.length]!;
    const offset = random(line.content.size + 1);
    const name = names[random(names.length)]!;
    view.dispatch(view.state.tr.setSelection(TextSelection.create(doc, pos + 1 + offset)));
    if (ACTIONS[name]!(view, fresh) && view.state.doc !== doc) return `${name} at "${line.textContent}":${offset}`;
  }
}
