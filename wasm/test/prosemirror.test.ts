// @vitest-environment happy-dom
import { baseKeymap, joinBackward, lift, setBlockType, splitBlock, toggleMark, wrapIn } from "prosemirror-commands";
import { Node, Schema, Slice, type MarkSpec, type NodeSpec, type NodeType } from "prosemirror-model";
import { liftListItem, sinkListItem, splitListItem, wrapInList } from "prosemirror-schema-list";
import { AllSelection, EditorState, NodeSelection, Plugin, TextSelection } from "prosemirror-state";
import type { Command } from "prosemirror-state";
import { blockquote, code_block, doc as page, em, h1, h2, hr, li, ol, p, schema, strong, ul } from "prosemirror-test-builder";
import { Decoration, DecorationSet, EditorView } from "prosemirror-view";
import { describe, expect, test, vi } from "vitest";

import { driftwood, isFromText, nodeOf, redo, undo } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { closeAfter, meet } from "./editors.js";
import { editor, go, openPage, run, show, shown, type, write, type Editor } from "./pages.js";
import { seedRandomness } from "./seeded.js";

const line = { content: "text*", toDOM: () => ["div", 0] } satisfies NodeSpec;

test("what is written is in the text, line by line, and comes back as it was", async () => {
  const one = await editor();
  const doc = page(
    h1("Tides"), p("They ", em("rise"), " and ", strong("fall"), "."), hr(), code_block("a\n\nb"),
    ul(li(p("one"), p("more")), li(p("two"), ol(li(p("deep"))))), ul(li(p("other list"))), blockquote(p("said"), blockquote(p())), p(),
  );
  write(one, doc);
  expect(one.text.toString()).toBe("Tides\nThey rise and fall.\n\na\n\nb\none\nmore\ntwo\ndeep\nother list\nsaid\n\n\n");
  expect(nodeOf(schema, one.text).toString()).toBe(doc.toString());
  const two = await editor();
  meet(one, two);
  expect(shown(two)).toBe(doc.toString());
});

describe("two who write at once", () => {
  test("keep every letter where it was typed, whoever splits and joins the lines", async () => {
    const [one, two] = [await editor(), await editor()];
    write(one, page(p("High water is at noon"), p("Low water at six")));
    meet(one, two);
    go(one, " is");
    run(one, splitBlock);
    go(two, "noon");
    type(two, "about ");
    go(two, "Low");
    run(two, joinBackward);
    meet(one, two);
    expect(shown(one)).toBe(page(p("High water"), p(" is at about noonLow water at six")).toString());
    expect(shown(two)).toBe(shown(one));
  });

  test("can make a line a heading while it is written in, and a word bold while it is mended", async () => {
    const [one, two] = [await editor(), await editor()];
    write(one, page(p("Tde tables")));
    meet(one, two);
    run(one, setBlockType(schema.nodes["heading"]!, { level: 1 }));
    go(one, "Tde", true);
    run(one, toggleMark(schema.marks["strong"]!));
    go(two, "de");
    type(two, "i");
    meet(one, two);
    expect(shown(one)).toBe(page(h1(strong("Tide"), " tables")).toString());
    expect(shown(two)).toBe(shown(one));
  });

  test("fill one list, also while it becomes one with numbers", async () => {
    const [one, two] = [await editor(), await editor()];
    write(one, page(ul(li(p("a")), li(p("b")))));
    meet(one, two);
    write(one, page(ol(li(p("a")), li(p("b")))));
    go(two, "b");
    run(two, splitListItem(schema.nodes["list_item"]!));
    type(two, "new ");
    meet(one, two);
    expect(shown(one)).toBe(page(ol(li(p("a")), li(p()), li(p("new b")))).toString());
    expect(shown(two)).toBe(shown(one));
  });
});

test("typing is shown with its marks, and with what was marked elsewhere meanwhile", async () => {
  const [one, two] = [await editor(), await editor()];
  write(one, page(h1("Tides"), ul(li(p("ebb and "), ul(li(p("flow")))))));
  meet(one, two);
  go(one, "flow");
  run(one, toggleMark(schema.marks["strong"]!));
  type(one, "the ");
  meet(one, two);
  expect(shown(two)).toBe(page(h1("Tides"), ul(li(p("ebb and "), ul(li(p(strong("the "), "flow")))))).toString());

  one.doc.transact(() => {
    go(one, "ebb");
    type(one, "😀");
    one.text.mark(0, 5, "em", true);
  });
  const both = page(h1(em("Tides")), ul(li(p("😀ebb and "), ul(li(p(strong("the "), "flow")))))).toString();
  expect(shown(one)).toBe(both);
  meet(one, two);
  expect(shown(two)).toBe(both);
});

test("comments lie on each other, however much they say", async () => {
  const comment: MarkSpec = { attrs: { by: {}, says: {} }, excludes: "", toDOM: () => ["span", 0] };
  const own = new Schema({ nodes: schema.spec.nodes, marks: { comment } });
  const one = await editor({ ...strict, schema: own });
  type(one, "ebb and flow");
  const [a, b] = ["x", "y"].map((letter) => own.mark("comment", { by: "Ada", says: letter.repeat(5_000) }));
  one.view.dispatch(one.view.state.tr.addMark(1, 8, a!).addMark(5, 13, b!));
  expect(nodeOf(own, one.text).eq(one.view.state.doc)).toBe(true);
  expect(one.view.state.doc.nodeAt(5)?.marks).toEqual([a, b]);
});

test("a mark of which nothing is said stays so", async () => {
  const glow: MarkSpec = { attrs: { colour: { default: null, validate: "string|null" } }, toDOM: () => ["mark", 0] };
  const own = new Schema({ nodes: schema.spec.nodes, marks: { glow } });
  const one = await editor({ schema: own });
  type(one, "ebb");
  one.view.dispatch(one.view.state.tr.addMark(1, 4, own.mark("glow")));
  expect(nodeOf(own, one.text).toJSON()).toEqual(one.view.state.doc.toJSON());
});

test("a number that JSON has not is a value as any other", async () => {
  const one = await editor(strict);
  one.text.applyDelta([
    { insert: "ebb", attributes: { comment: 2n ** 60n } },
    { insert: "\n", attributes: { block: { type: "ordered_list", attrs: { order: 2n ** 60n } } } },
    { insert: "flow", attributes: { link: { href: 2n ** 60n } } },
    { insert: "\n" },
  ]);
  go(one, "low");
  type(one, "x");
  expect(one.text.toString()).toBe("ebb\nfxlow\n");
});

test("a rule stays, and so does what is typed in the line that it took the place of", async () => {
  const [one, two] = [await editor(strict), await editor(strict)];
  write(one, page(blockquote(p()), p("end")));
  meet(one, two);
  one.view.dispatch(one.view.state.tr.replaceWith(1, 3, hr()));
  two.view.dispatch(two.view.state.tr.setSelection(TextSelection.atStart(two.view.state.doc)));
  type(two, "ebb");
  meet(one, two);
  // The two insertions are at the same place, so replica IDs decide their order.
  const isRuleFirst = one.view.state.doc.firstChild?.firstChild?.isLeaf;
  const quote = (text: string) => (isRuleFirst ? blockquote(hr(), p(text)) : blockquote(p(text), hr()));
  expect(shown(one)).toBe(page(quote("ebb"), p("end")).toString());
  type(two, " and flow");
  meet(one, two);
  for (const each of [one, two]) expect(shown(each)).toBe(page(quote("ebb and flow"), p("end")).toString());
});

test("a caret stays in a node that is in a line", async () => {
  const key: NodeSpec = { inline: true, group: "inline", content: "text*", toDOM: () => ["kbd", 0] };
  const own = new Schema({ nodes: schema.spec.nodes.append({ key }) });
  const [one, two] = [await editor({ schema: own }), await editor({ schema: own })];
  one.view.dispatch(one.view.state.tr.insert(1, own.node("key", null, own.text("Cl"))));
  go(one, "l");
  type(one, "t");
  meet(one, two);
  two.text.insert(0, "Press\n");
  meet(one, two);
  type(one, "r");
  expect(shown(one)).toBe('doc(paragraph("Press"), paragraph(key("Ctrl")))');
});

test("an edit made before the page is displayed is kept, and deletes nothing unseen", async () => {
  const doc = await openPage();
  const text = doc.text("body");
  text.insert(0, "High water\n");
  const view = new EditorView(null, { state: EditorState.create({ doc: page(p("Wait")), plugins: driftwood(doc, text) }) });
  const one = closeAfter({ doc, text, view });
  write(one, page(p("Hi")));
  await Promise.resolve();
  expect(shown(one)).toBe(page(p("Hi"), p("High water")).toString());
});

test("a caret stays beside its letter", async () => {
  const [one, two] = [await editor(), await editor()];
  write(one, page(p("ebb"), p("and flow"), p("end")));
  meet(one, two);
  go(two, "flow", true);
  go(one, "and");
  type(one, "of ebb ");
  run(one, splitBlock);
  go(one, "ebb");
  run(one, splitBlock);
  meet(one, two);
  const { from, to } = two.view.state.selection;
  expect(two.view.state.doc.textBetween(from, to)).toBe("flow");
});

test("what is selected stays selected while others format it", async () => {
  const [one, two] = [await editor(), await editor()];
  const image = schema.nodes["image"]!;
  write(one, page(p("ebb and ", image.create({ src: "moon" }), " flow"), p("end")));
  meet(one, two);
  go(two, "and", true);
  one.view.dispatch(one.view.state.tr.setSelection(TextSelection.create(one.view.state.doc, 1, 15)));
  run(one, toggleMark(schema.marks["strong"]!), setBlockType(schema.nodes["heading"]!, { level: 1 }));
  meet(one, two);
  expect(two.view.state.selection).toMatchObject({ from: 5, to: 8 });

  two.view.dispatch(two.view.state.tr.setSelection(NodeSelection.create(two.view.state.doc, 9)));
  run(one, toggleMark(schema.marks["strong"]!));
  one.view.dispatch(one.view.state.tr.setNodeAttribute(9, "src", "sun"));
  meet(one, two);
  expect(two.view.state.selection).toMatchObject({ node: { attrs: { src: "sun" } } });
});

test("what plugins have put beside words stays there while others format them", async () => {
  const comment: Plugin<DecorationSet> = new Plugin({
    state: {
      init: () => DecorationSet.empty,
      apply: (tr, set) => (tr.getMeta("comment") as DecorationSet | undefined) ?? set.map(tr.mapping, tr.doc),
    },
    props: { decorations: (state) => comment.getState(state) },
  });
  const [one, two] = [await editor(), await editor({ plugins: [comment] })];
  write(one, page(blockquote(p("ebb and flow")), ul(li(p("end")))));
  meet(one, two);
  const { doc, tr } = two.view.state;
  two.view.dispatch(tr.setMeta("comment", DecorationSet.create(doc, [Decoration.inline(6, 9, { class: "comment" })])));
  write(one, page(blockquote(h1("ebb ", em(strong("and fl"), "ow"))), ol(li(p("end")))));
  meet(one, two);
  expect(shown(two)).toBe(shown(one));
  expect(two.view.dom.querySelector(".comment")?.textContent).toBe("and");
});

test("a caret stays where it is when the app marks what was typed, all in one", async () => {
  const one = await editor();
  write(one, page(p("ebb and flow")));
  go(one, "and");
  one.doc.transact(() => {
    type(one, "tide ");
    one.text.mark(0, 3, "strong", true);
  });
  expect(one.view.state.selection.head).toBe(10);
});

test("a character that is being composed is left alone while others write in its line", async () => {
  const [one, two] = [await editor(), await editor()];
  write(one, page(p("ebb and flow"), p("end")));
  meet(one, two);
  await Promise.resolve();
  const composing = vi.spyOn(one.view, "composing", "get").mockReturnValue(true);
  go(one, " flow");
  type(one, "ni");
  go(two, "ebb", true);
  run(two, toggleMark(schema.marks["em"]!));
  meet(one, two);
  expect(shown(one)).toBe(page(p("ebb andni flow"), p("end")).toString());
  go(two, "ebb");
  type(two, "the ");
  go(two, "w");
  run(two, splitBlock);
  meet(one, two);
  const at = one.view.state.selection.head;
  for (const [text, length] of [["日", 2], ["日本", 1], ["日本語", 2]] as const) {
    one.view.dispatch(one.view.state.tr.insertText(text, at - 2, at - 2 + length));
    expect(shown(one)).toBe(page(p(`ebb and${text} flow`), p("end")).toString());
  }
  go(two, "end");
  run(two, toggleMark(schema.marks["strong"]!));
  type(two, "the ");
  meet(one, two);
  expect(shown(two)).toBe(page(p(em("the ebb"), " and日本語 flo"), p("w"), p(strong("the "), "end")).toString());
  composing.mockReturnValue(false);
  await vi.waitFor(() => expect(shown(one)).toBe(shown(two)));
  expect(one.view.state.selection.head).toBe(15);
});

test("a text is read once, however many lines are made headings", async () => {
  const one = await editor();
  write(one, page(p("ebb"), p("and"), p("flow")));
  await Promise.resolve();
  const reads = vi.spyOn(one.text, "toDelta");
  one.view.dispatch(one.view.state.tr.setSelection(new AllSelection(one.view.state.doc)));
  run(one, setBlockType(schema.nodes["heading"]!, { level: 1 }));
  await Promise.resolve();
  expect(shown(one)).toBe(page(h1("ebb"), h1("and"), h1("flow")).toString());
  expect(reads).toHaveBeenCalledTimes(1);
});

test("what the app writes in answer to typing is shown", async () => {
  const one = await editor();
  write(one, page(p("ebb"), p("and"), p("flow")));
  await Promise.resolve();
  const off = one.text.subscribe(() => {
    off();
    one.text.mark(0, 3, "strong", true);
  });
  go(one, "flow");
  type(one, "over");
  await Promise.resolve();
  expect(shown(one)).toBe(page(p(strong("ebb")), p("and"), p("overflow")).toString());
});

test("of a long page little is read when a line is split, joined or formatted", async () => {
  const [one, other] = [await editor(), await editor()];
  const lines = (count: number) => Array.from({ length: count }, () => p("some ", em("words")));
  write(one, page(...lines(30), h1("ebb and flow"), ...lines(30), ul(...[...lines(30), p("an item"), ...lines(30)].map((line) => li(line)))));
  await Promise.resolve();
  meet(one, other);
  const reads = [one, other].map(({ text }) => vi.spyOn(text, "toDelta"));
  const steps: [string, Command][] = [
    ["and", splitBlock], ["and", joinBackward], ["flow", toggleMark(schema.marks["strong"]!)], ["item", splitListItem(schema.nodes["list_item"]!)],
  ];
  for (const [place, command] of steps) {
    const before = shown(one);
    go(one, place, place === "flow");
    run(one, command);
    await Promise.resolve();
    meet(one, other);
    expect(shown(other)).not.toBe(before);
    expect(shown(other)).toBe(shown(one));
  }
  for (const [start = 0, end = Infinity] of reads.flatMap(({ mock }) => mock.calls)) expect(end - start).toBeLessThan(100);
  expect(other.view.state.doc.toJSON()).toEqual(nodeOf(schema, other.text).toJSON());
});

test("what others write is shown whatever plugins think of it", async () => {
  // As one that counts characters has it.
  const short = new Plugin({ filterTransaction: ({ doc }) => doc.textContent.length < 9 });
  const one = await editor({ plugins: [short] });
  one.text.insert(0, "ebb and flow");
  expect(shown(one)).toBe(page(p("ebb and flow")).toString());
  type(one, "x");
  expect(one.text.toString()).toBe("ebb and flow");
});

test("a plugin that always has something to add does not hang an editor whose text takes nothing", async () => {
  let added = 0;
  const last = new Plugin({
    appendTransaction: (_, __, { doc, tr }) => (doc.lastChild!.type.name === "paragraph" || ++added > 9 ? null : tr.insert(doc.content.size, p())),
  });
  const doc = await openPage();
  doc.text("body").applyDelta([{ insert: "ebb" }, { insert: "\n", attributes: { block: { type: "heading" } } }]);
  const view = show(doc, doc.text("body"), { plugins: [last] });
  await doc.close();
  view.dispatch(view.state.tr.setSelection(TextSelection.atEnd(view.state.doc)));
  view.dispatch(view.state.tr.setSelection(TextSelection.atStart(view.state.doc)));
  await new Promise((done) => setTimeout(done));
  expect(added).toBeLessThan(4);
  view.destroy();
});

test("what comes next is bold if that was said, whatever others write meanwhile", async () => {
  const [one, two] = [await editor(), await editor()];
  write(one, page(p("ebb")));
  meet(one, two);
  go(one, "bb");
  run(one, toggleMark(schema.marks["strong"]!));
  go(two, "ebb");
  type(two, "the ");
  meet(one, two);
  type(one, "x");
  expect(shown(one)).toBe(page(p("the e", strong("x"), "bb")).toString());
});

test("undo takes back what was written here, and its letters are those of before", async () => {
  const [one, two] = [await editor(), await editor()];
  write(one, page(p("Moon")));
  meet(one, two);
  go(one, "oon");
  one.view.dispatch(one.view.state.tr.setSelection(TextSelection.atEnd(one.view.state.doc)));
  type(one, " and sun");
  go(two, "Moon");
  type(two, "The ");
  meet(one, two);
  expect(undo(one.view.state)).toBe(true);
  run(one, undo);
  expect(shown(one)).toBe(page(p("The Moon")).toString());
  expect(one.view.state.selection.head).toBe(9);
  run(one, redo);
  expect(shown(one)).toBe(page(p("The Moon and sun")).toString());
  run(two, undo, undo);
  expect(shown(two)).toBe(page(p("Moon and sun")).toString());
  expect(undo(two.view.state)).toBe(false);
});

test("undo leaves alone what plugins add to what others write", async () => {
  const last = new Plugin({
    appendTransaction: (_, __, { doc, tr }) => (doc.lastChild!.type.name === "paragraph" ? null : tr.insert(doc.content.size, p())),
  });
  const [one, two] = [await editor({ plugins: [last] }), await editor()];
  write(two, page(h1("Tides")));
  meet(one, two);
  expect(shown(one)).toBe(page(h1("Tides"), p()).toString());
  expect(undo(one.view.state)).toBe(false);
  one.view.dispatch(one.view.state.tr.insertText("seen ", 1).setMeta("addToHistory", false));
  expect(undo(one.view.state)).toBe(false);
  type(one, "The ");
  run(one, undo);
  expect(shown(one)).toBe(page(h1("seen Tides"), p()).toString());
});

test("the last paragraph that Tiptap adds is not stored with an edit elsewhere", async () => {
  const last = () => new Plugin({
    appendTransaction: (all, _, { doc, tr }) =>
      doc.lastChild!.type.name === "paragraph" || all.some((it) => it.getMeta("skipTrailingNode")) ? null : tr.insert(doc.content.size, p()),
  });
  const [one, two, three] = [await editor({ plugins: [last()] }), await editor({ plugins: [last()] }), await editor()];
  write(three, page(h1("Tides")));
  three.doc.presence.set({ name: "Ada" });
  meet(one, two, three);
  await new Promise((done) => setTimeout(done, 50)); // cursors are shown with the next frame
  meet(one, two, three);
  expect(shown(one)).toBe(page(h1("Tides")).toString());
  type(one, "The ");
  meet(one, two, three);
  expect([shown(one), shown(two)]).toEqual([page(h1("The Tides"), p()).toString(), page(h1("The Tides")).toString()]);
});

test("undo is a command for Tiptap too, which has one transaction for a command and all that it does", async () => {
  const one = await editor();
  type(one, "ebb");
  const { tr } = one.view.state;
  undo(Object.create(one.view.state, { tr: { value: tr } }) as EditorState, one.view.dispatch, one.view);
  expect(shown(one)).toBe(page(p()).toString());
  expect(tr.getMeta("preventDispatch")).toBe(true);
});

test("what a schema does not know is shown as well as can be, and stays", async () => {
  const one = await editor();
  write(one, page(h1("Title"), p("an ", em("old"), " app"), ul(li(p("item"))), hr()));
  one.text.embed(8, { type: "video", attrs: { src: "x" } });
  one.text.mark(0, 5, "glow", 7);
  const plain = new Schema({ nodes: { doc: { content: "line+" }, line, text: {} } });
  const two = { ...one, view: show(one.doc, one.text, { schema: plain }) };
  const before = one.text.toDelta();
  expect(shown(two)).toBe('doc(line("Title"), line("an\ufffc old app"), line("item"), line)');
  go(two, "app");
  type(two, "new ");
  const mended = before.map((piece) => ({ ...piece, insert: typeof piece.insert === "string" ? piece.insert.replace("app", "new app") : piece.insert }));
  expect(one.text.toDelta()).toEqual(mended);
  expect(one.view.state.doc.textContent).toBe("Titlean\ufffc old new appitem");
  expect(one.view.state.doc.child(2).toString()).toBe(ul(li(p("item"))).toString());
  two.view.destroy();
});

test("a schema gets what it wants", async () => {
  const strict = new Schema({
    nodes: {
      doc: { content: "title section+" },
      title: line,
      section: { ...line, content: "paragraph+" },
      paragraph: line,
      text: {},
    },
  });
  const one = await editor({ schema: strict });
  expect(shown(one)).toBe("doc(title, section(paragraph))");
  one.text.insert(0, "Title\nplain");
  expect(shown(one)).toBe('doc(title("Title"), section(paragraph("plain")))');
  go(one, "plain");
  type(one, "more\n");
  run(one, splitBlock);
  expect(one.text.toString()).toBe("Title\nmore\n\nplain\n");
  expect(shown(one)).toBe('doc(title("Title"), section(paragraph("more\\n"), paragraph("plain")))');

  const single = new Schema({ nodes: { doc: { content: "line" }, line, text: {} } });
  const two = { ...one, view: show(one.doc, one.text, { schema: single }) };
  expect(shown(two)).toBe('doc(line("Title\\nmore\\n\\nplain"))');
  go(two, "plain");
  type(two, "all ");
  expect(one.text.toString()).toBe("Title\nmore\n\nall plain\n");
  expect(shown(one)).toBe('doc(title("Title"), section(paragraph("more\\n"), paragraph("all plain")))');
  two.view.destroy();
});

describe("in a schema of blocks in one group, as BlockNote has it,", () => {
  const blocks = new Schema({
    nodes: {
      doc: { content: "group" },
      group: { content: "block+", toDOM: () => ["div", 0] },
      block: { content: "(paragraph | heading) group?", attrs: { id: { default: null } }, toDOM: () => ["div", 0] },
      paragraph: line,
      heading: line,
      text: {},
    },
  });
  const { group, block, paragraph, heading } = blocks.nodes as Record<string, NodeType>;
  const blockOf = (text: string, id: string) => block!.create({ id }, paragraph!.create(null, blocks.text(text)));
  /** The block in which a text is, of each that is shown. */
  const ids = ({ view }: Editor) => {
    const found: string[] = [];
    view.state.doc.descendants((node) => void (node.type === block && found.push(`${node.attrs["id"]} ${node.firstChild!.textContent}`)));
    return found;
  };

  test("blocks stay apart when one is put before the first while that becomes a heading", async () => {
    const [one, two] = [await editor({ schema: blocks }), await editor({ schema: blocks })];
    one.view.dispatch(one.view.state.tr.replaceWith(0, one.view.state.doc.content.size, group!.create(null, [blockOf("ebb", "a"), blockOf("flow", "b")])));
    meet(one, two);
    one.view.dispatch(one.view.state.tr.insert(1, blockOf("tide", "c")));
    go(two, "ebb");
    run(two, setBlockType(heading!));
    meet(one, two);
    expect(ids(one)).toEqual(["c tide", "a ebb", "b flow"]);
    expect(shown(two)).toBe(shown(one));
  });

  test("who looks at an empty page writes nothing, though each block gets an id", async () => {
    let next = 0;
    const number = new Plugin({
      appendTransaction(_, __, { doc, tr }) {
        doc.descendants((node, at) => void (node.type === block && node.attrs["id"] === null && tr.setNodeAttribute(at, "id", `id ${(next += 1)}`)));
        return tr.docChanged ? tr : null;
      },
    });
    const all = [await editor({ schema: blocks }), await editor({ schema: blocks })].map(({ doc, text, view }) => {
      // An editor of its own begins with an empty block, and not with what the text shows.
      const first = blocks.node("doc", null, group!.create(null, block!.create({ id: "first" }, paragraph!.create())));
      view.updateState(EditorState.create({ doc: first, plugins: [...driftwood(doc, text), number] }));
      return { doc, text, view };
    });
    const [one, two] = all as [Editor, Editor];
    await Promise.resolve();
    expect(ids(one)).toEqual([expect.stringMatching(/^id \d $/)]);
    expect(one.text.length).toBe(0);
    type(one, "ebb");
    meet(one, two);
    expect(ids(one)).toEqual([expect.stringMatching(/^id \d ebb$/)]);
    expect(ids(two)).toEqual(ids(one));
  });

  test("each plain line is a block", async () => {
    const one = await editor({ schema: blocks });
    one.text.insert(0, "ebb\nand\nflow");
    expect(ids(one)).toEqual(["null ebb", "null and", "null flow"]);
  });
});

test("a plugin that changes again and again what it is shown does not hang the page", async () => {
  // Of two lines that are shown as one, the text keeps what the first one is.
  const single = new Schema({ nodes: { doc: { content: "line" }, line: { ...line, attrs: { id: { default: null } } }, text: {} } });
  let added = 0;
  const number = new Plugin({
    appendTransaction: (all, _, { tr }) => (all.some(isFromText) && ++added < 99 ? tr.setNodeAttribute(0, "id", added) : null),
  });
  const one = await editor({ schema: single, plugins: [number] });
  one.text.insert(0, "ebb\nflow\n");
  await new Promise((done) => setTimeout(done));
  expect(added).toBeLessThan(20);
  one.text.insert(0, "the ");
  expect(one.view.state.doc.textContent).toBe("the ebb\nflow");
  type(one, "all ");
  expect(one.text.toString()).toBe("all the ebb\nflow\n");
});

test("an edit that the text does not take is taken back, and said", async () => {
  const refused = vi.fn((): string => shown(one));
  const one: Editor = await editor({ onRefused: refused });
  write(one, page(p("ebb")));
  const image = schema.nodes["image"]!.create({ src: "x".repeat(700_000) });
  one.view.dispatch(one.view.state.tr.insert(1, image));
  await vi.waitFor(() => expect(refused).toHaveBeenCalledWith(expect.objectContaining({ code: "LIMIT_VALUE" })));
  expect(refused).toHaveReturnedWith(page(p("ebb")).toString());
  go(one, "ebb");
  type(one, "The ");
  expect(one.text.toString()).toBe("The ebb\n");
});

test("the others are seen where they are", async () => {
  const [one, two] = [await editor(), await editor()];
  write(one, page(p("ebb"), p("flow")));
  meet(one, two);
  const cursor = { anchor: two.text.cursor(4), head: two.text.cursor(8) };
  const others = new Map([
    ["7", { name: "Ada", colour: "red", cursor }],
    ["8", { name: "Ben", colour: "red", cursor: { in: ["title"], ...cursor } }],
  ]);
  vi.spyOn(one.doc.presence, "others", "get").mockReturnValue(others);
  one.text.insert(0, "the ");
  meet(one, two);
  two.text.insert(0, ">");
  meet(one, two);
  const names = () => Array.from(one.view.dom.querySelectorAll(".driftwood-name"), ({ textContent }) => textContent);
  // Ben is in another text.
  await vi.waitFor(() => expect(names()).toEqual(["Ada"]));
  expect(one.view.dom.querySelector(".driftwood-selection")?.textContent).toBe("flow");
});

const { nodes, marks } = schema;
const item = nodes["list_item"]!;
const commands: Command[] = [
  splitBlock, splitBlock, joinBackward, lift, splitListItem(item), liftListItem(item), sinkListItem(item),
  wrapInList(nodes["bullet_list"]!), wrapInList(nodes["ordered_list"]!), wrapIn(nodes["blockquote"]!),
  setBlockType(nodes["heading"]!, { level: 2 }), setBlockType(nodes["paragraph"]!), setBlockType(nodes["code_block"]!),
  toggleMark(marks["strong"]!), toggleMark(marks["link"]!, { href: "x", title: null }), toggleMark(marks["code"]!),
  baseKeymap["Enter"]!, baseKeymap["Backspace"]!, baseKeymap["Delete"]!, undo, undo, redo,
];
const strict = {
  cursors: false,
  onRefused(error: unknown) {
    throw error;
  },
};

/** Does something somewhere. */
function act(one: Editor, random: (n: number) => number): void {
  const { view } = one;
  const { doc, tr } = view.state;
  const [from, to] = rangeIn(doc, random);
  view.dispatch(tr.setSelection(TextSelection.between(doc.resolve(from), doc.resolve(random(3) > 0 ? from : to))));
  // Of what is selected beside text, ProseMirror's own commands may fail.
  if (!(view.state.selection instanceof TextSelection)) return;
  const what = random(12);
  if (what < 5) type(one, ["a", "ll", "x\n", "ü", "😀", " "][random(6)]!);
  else if (what < 10) run(one, commands[random(commands.length)]!);
  else if (what === 10) {
    const node = [hr(), nodes["hard_break"]!.create(), nodes["image"]!.create({ src: "i" }), h2("new")][random(4)]!;
    view.dispatch(view.state.tr.replaceSelectionWith(node));
  } else view.dispatch(view.state.tr.replaceSelection(random(2) ? doc.slice(...rangeIn(doc, random)) : Slice.empty));
}

test("what somebody does stays as they did it", async () => {
  seedRandomness(1);
  for (let seed = 1; seed <= 20; seed += 1) {
    const random = dice(seed);
    const one = await editor(strict);
    const said: string[] = [];
    for (let step = 0; step < 150; step += 1) {
      act(one, random);
      said.push(shown(one));
      const context = `seed ${seed}\n${said.slice(-2).join("\n")}`;
      expect(nodeOf(schema, one.text).toString(), context).toBe(shown(one));
      one.view.state.doc.check();
    }
  }
});

test("others see where one is also after a plugin was added", async () => {
  const { doc, view } = await editor();
  view.focus();
  view.dispatch(view.state.tr.insertText("ebb"));
  const cursor = () => (doc.presence.self as { cursor?: unknown } | null)?.cursor;
  await vi.waitFor(() => expect(cursor()).toBeTruthy());
  view.updateState(view.state.reconfigure({ plugins: [...view.state.plugins, new Plugin({})] }));
  await vi.waitFor(() => expect(cursor()).toBeTruthy());
});

test("whatever several people do, all see the same, and it is what the text says", async () => {
  seedRandomness(1);
  for (let seed = 1; seed <= 20; seed += 1) {
    const random = dice(seed);
    // A command that is run in the middle of a composition may not apply to the page any more.
    const options = seed % 2 === 1 ? strict : { ...strict, onRefused: (error: unknown) => expect(error).toMatchObject({ code: "EDIT_CONFLICT" }) };
    const all = [await editor(options), await editor(options), await editor(options)];
    // Some compose a character now and then, and see what others write in its line when that is done.
    const composing = all.map(({ view }) => vi.spyOn(view, "composing", "get").mockReturnValue(false));
    const said: string[] = [];
    for (let step = 0; step < 150; step += 1) {
      const who = random(all.length);
      const one = all[who]!;
      const composes = seed % 2 === 0 && random(4) === 0;
      composing[who]!.mockReturnValue(composes);
      act(one, random);
      await Promise.resolve();
      said.push(shown(one));
      const context = `seed ${seed}\n${said.slice(-2).join("\n")}`;
      if (seed % 2 === 1) expect(shown(one), context).toBe(nodeOf(schema, one.text).toString());
      one.view.state.doc.check();
      if (random(seed % 4 === 1 ? 1 : 4) > 0) continue;
      meet(one, all[random(all.length)]!);
      if (seed % 2 === 1) expect(one.view.state.doc.toJSON(), context).toEqual(nodeOf(schema, one.text).toJSON());
    }
    for (const one of composing) one.mockReturnValue(false);
    meet(...all);
    meet(...all);
    await Promise.resolve();
    for (const one of all) {
      await vi.waitFor(() => expect(shown(one), `seed ${seed}`).toBe(nodeOf(schema, one.text).toString()));
      expect(shown(one), `seed ${seed}`).toBe(shown(all[0]!));
    }
  }
});

/** Two places, in order, and in no character. */
function rangeIn(doc: Node, random: (n: number) => number): [number, number] {
  const place = () => {
    const at = random(doc.content.size + 1);
    return /^[\udc00-\udfff]/.test(doc.resolve(at).nodeAfter?.text ?? "") ? at + 1 : at;
  };
  const [a, b] = [place(), place()];
  return [Math.min(a, b), Math.max(a, b)];
}
