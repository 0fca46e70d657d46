// @vitest-environment happy-dom
/** The merge rules of docs/editors/page-model.md, one example each, and the model's invariants over long random histories. */
import { deleteSelection, joinBackward, joinForward, splitBlock } from "prosemirror-commands";
import { Schema, type Node } from "prosemirror-model";
import { EditorState, NodeSelection, Plugin, TextSelection, type Command, type Transaction } from "prosemirror-state";
import {
  CellSelection,
  cellAround,
  deleteTable,
  fixTables,
  mergeCells,
  splitCell,
  toggleHeaderRow,
} from "prosemirror-tables";
import { Decoration, DecorationSet } from "prosemirror-view";
import { describe, expect, test, vi } from "vitest";

import { driftwood, nodeOf, redo, seedPage, undo } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { closeAfter, meet } from "./editors.js";
import { headlessView } from "./headless.js";
import { ACTIONS, PAGE, act, node, p, row, schema } from "./intent/commands.js";
import { go, openPage, run, shown, type, write, type Editor } from "./pages.js";
import { seedRandomness } from "./seeded.js";

type Edit = (editor: Editor) => void;

async function editor(page?: Node, plugins: Plugin[] = []): Promise<Editor & { errors: string[] }> {
  const doc = await openPage();
  const text = doc.text("page");
  const errors: string[] = [];
  doc.on("error", ({ code, message }) => errors.push(`${code}: ${message}`));
  if (page) seedPage(doc, text, schema, page);
  const state = EditorState.create({
    doc: nodeOf(schema, text),
    plugins: [...driftwood(doc, text, { cursors: false }), ...plugins],
  });
  return closeAfter({ doc, text, errors, view: headlessView(state) });
}

const page = (...blocks: Node[]): Node => node("doc", ...blocks);
const list = (...items: string[]): Node => node("list", ...items.map((text) => node("item", p(text))));
const table = (...rows: string[]): Node => node("table", ...rows.map((cells) => row(...cells.split("|"))));
const atom = (name: string, attrs: object = {}): Node => schema.node(name, { src: "a.png", ...attrs });
const marked = (name: string, attrs: object): Node => p(schema.text("ab", [schema.mark(name, attrs)]));
const edit =
  (change: (tr: Transaction) => Transaction): Edit =>
  ({ view }) =>
    view.dispatch(change(view.state.tr));

/** Puts the caret `offset` positions after the start of `text`, then runs commands and named actions. Any other string is typed. */
const at =
  (text: string, offset: number, ...steps: (string | Command)[]): Edit =>
  (one) => {
    go(one, text);
    edit((tr) => tr.setSelection(TextSelection.create(tr.doc, tr.selection.from + offset)))(one);
    for (const step of steps) {
      if (typeof step !== "string") step(one.view.state, one.view.dispatch);
      else if (step in ACTIONS) ACTIONS[step]!(one.view, () => "+");
      else type(one, step);
    }
  };
const deleteBlock: Command = ({ tr, selection: { $from } }, dispatch) => (
  dispatch!(tr.delete($from.before(), $from.after())),
  true
);

const [three, prices] = [[p("one"), p("two"), p("three")], [table("tea|3", "milk|2", "100|9")]];
const both = { align: "left", colour: "red" };

test.each<[string, Node[], Edit, Edit, Node[]]>([
  [
    "typing at the end of a block, and Enter there",
    three,
    at("one", 3, "!"),
    at("one", 3, "Enter", "new"),
    [p("one!"), p("new"), p("two"), p("three")],
  ],
  [
    "typing at the start of a block, and a new block before it",
    three,
    at("two", 0, "a", "b"),
    at("one", 3, "Enter", "new"),
    [p("one"), p("new"), p("abtwo"), p("three")],
  ],
  ["typing in a deleted block", three, at("two", 1, "!"), at("two", 0, deleteBlock), [p("one"), p("!"), p("three")]],
  [
    "typing in a deleted first block",
    three,
    at("one", 1, "!"),
    at("one", 0, deleteBlock),
    [p("!"), p("two"), p("three")],
  ],
  ["joining a deleted block", three, at("two", 0, joinBackward), at("two", 0, deleteBlock), [p("one"), p("three")]],
  ["splitting at the same place", [p("ab")], at("b", 0, splitBlock), at("b", 0, splitBlock), [p("a"), p("b")]],
  [
    "two joins",
    [node("heading", "a"), p("b"), p("c")],
    at("b", 0, joinBackward),
    at("c", 0, joinBackward),
    [node("heading", "abc")],
  ],
  [
    "a join, and a change of type",
    [p("a"), p("b")],
    at("b", 0, joinBackward),
    at("a", 0, "set type"),
    [node("heading", "ab")],
  ],
  [
    "Backspace and Delete in one empty line",
    [p("a"), p(), p("b")],
    at("a", 3, joinBackward),
    at("a", 3, joinForward),
    [p("a"), p("b")],
  ],
  [
    "a tick, and a split of its item",
    [list("ab")],
    at("a", 0, "tick"),
    at("b", 0, "Enter"),
    [node("list", schema.node("item", { done: true }, p("a")), node("item", p("b")))],
  ],
  [
    "a new last item, and a paragraph after the list",
    [list("a")],
    at("a", 1, "Enter", "b"),
    at("a", 1, "Enter", "lift", "c"),
    [list("a", "b"), p("c")],
  ],
  [
    "a new first item, and a paragraph before the list",
    [list("a")],
    edit((tr) => tr.insert(1, node("item", p("b")))),
    edit((tr) => tr.insert(0, p("c"))),
    [p("c"), list("b", "a")],
  ],
  [
    "a new item, and a split of its list",
    [list("a", "b", "c", "d")],
    at("c", 1, "Enter", "n"),
    at("b", 0, "lift"),
    [list("a"), p("b"), list("c", "n", "d")],
  ],
  [
    "a new block among blocks that are wrapped",
    three,
    at("one", 3, "Enter", "n"),
    (one) => write(one, page(node("quote", ...three))),
    [node("quote", p("one"), p("n"), p("two"), p("three"))],
  ],
  [
    "two pictures in one empty line",
    [p("a"), p()],
    at("a", 3, "picture"),
    at("a", 3, "picture"),
    [p("a"), atom("picture", { src: "+" }), atom("picture", { src: "+" })],
  ],
  [
    "two attributes of a block",
    [atom("picture")],
    edit((tr) => tr.setNodeAttribute(0, "align", "left")),
    edit((tr) => tr.setNodeMarkup(0, null, { src: "a.png", colour: "red" })),
    [atom("picture", both)],
  ],
  [
    "two attributes of an inline node",
    [p(atom("icon"))],
    edit((tr) => tr.setNodeAttribute(1, "align", "left")),
    edit((tr) => tr.setNodeMarkup(1, null, { src: "a.png", colour: "red" })),
    [p(atom("icon", both))],
  ],
  [
    "two attributes of a mark",
    [marked("link", { href: "x" })],
    edit((tr) => tr.addMark(1, 3, schema.mark("link", { href: "y" }))),
    edit((tr) => tr.addMark(1, 3, schema.mark("link", { href: "x", title: "t" }))),
    [marked("link", { href: "y", title: "t" })],
  ],
  [
    "two attributes of a new mark",
    [p("ab")],
    edit((tr) => tr.addMark(1, 3, schema.mark("style", { align: "left" }))),
    edit((tr) => tr.addMark(1, 3, schema.mark("style", { colour: "red" }))),
    [marked("style", both)],
  ],
  [
    "a mark on a block, and typing in it",
    [p("a")],
    edit((tr) => tr.addNodeMark(0, schema.mark("link", { href: "x" }))),
    at("a", 1, "b"),
    [p("ab").mark([schema.mark("link", { href: "x" })])],
  ],
  [
    "setting the page, and typing",
    three,
    (one) => write(one, page(p("first"), p("one"), p("two"), p("3"))),
    at("two", 3, "!"),
    [p("first"), p("one"), p("two!"), p("3")],
  ],
  [
    "a new row, and a new column",
    prices,
    at("tea", 0, "row after"),
    at("tea", 0, "column after"),
    [table("tea|+|3", "+||+", "milk|+|2", "100|+|9")],
  ],
  [
    "a new row, and a deleted column",
    prices,
    at("tea", 0, "row after"),
    at("tea", 0, "delete column"),
    [table("3", "+", "2", "9")],
  ],
  ["typing in a deleted row", prices, at("2", 1, "5"), at("2", 0, "delete row"), [table("tea|3", "100|9")]],
  [
    "typing at the start of a deleted row",
    prices,
    at("milk", 0, "5"),
    at("2", 0, "delete row"),
    [table("tea|3", "100|9")],
  ],
  ["typing in a deleted column", prices, at("2", 1, "5"), at("2", 0, "delete column"), [table("tea", "milk", "100")]],
])("merges %s", async (_, blocks, first, second, merged) => {
  // Random replica IDs order concurrent insertions.
  for (let round = 0; round < 8; round += 1) {
    const [one, two] = [await editor(page(...blocks)), await editor(page(...blocks))];
    first(one);
    second(two);
    meet(one, two);
    expect(shown(one)).toBe(page(...merged).toString());
    for (const doc of [one.view.state.doc, two.view.state.doc, nodeOf(schema, two.text)])
      expect(doc.toJSON()).toEqual(page(...merged).toJSON());
  }
});

test("page attributes merge one by one, and survive when all content is replaced", async () => {
  const [one, two] = [await editor(page(p("a"))), await editor(page(p("a")))];
  edit((tr) => tr.setDocAttribute("lang", "en"))(one);
  edit((tr) => tr.setDocAttribute("theme", "dark"))(two);
  meet(one, two);
  write(one, page(atom("picture")));
  meet(one, two);
  for (const { attrs } of [two.view.state.doc, nodeOf(schema, two.text)])
    expect({ ...attrs }).toEqual({ lang: "en", theme: "dark" });
});

test("a node selection and a decoration survive changes on both sides", async () => {
  const start = page(p("top"), atom("picture"), p("middle"), p("end"));
  const plugin = new Plugin<DecorationSet>({
    state: {
      init: (_, { doc }) => DecorationSet.create(doc, [Decoration.inline(8, 11, {})]),
      apply: (tr, set) => set.map(tr.mapping, tr.doc),
    },
  });
  const [one, two] = [await editor(start, [plugin]), await editor(start)];
  edit((tr) => tr.setSelection(NodeSelection.create(tr.doc, 5)))(one);
  write(two, page(p("new"), p("top"), atom("picture", both), node("quote", p("the middle part")), p("the end")));
  meet(one, two);
  const { state } = one.view;
  expect(state.selection).toMatchObject({ node: { attrs: both } });
  expect(
    plugin
      .getState(state)!
      .find()
      .map(({ from, to }) => state.doc.textBetween(from, to)),
  ).toEqual(["idd"]);
});

test("a keystroke costs no more in a changed block than in plain text", async () => {
  const one = await editor(page(list("ab")));
  at("a", 0, "tick", "align", "x")(one);
  const mark = vi.spyOn(one.text, "mark");
  for (const letter of "yz") type(one, letter);
  at("b", 1, "c", "d")(one);
  expect([one.text.toString(), mark.mock.calls]).toEqual(["xyzabcd\n", []]);
});

test("a deleted column does not return through a cell that was merged across it", async () => {
  const [one, two] = [await editor(page(...prices)), await editor(page(...prices))];
  edit((tr) => tr.setSelection(CellSelection.create(tr.doc, 2, 9)))(one);
  run(one, mergeCells);
  at("2", 0, "delete column")(two);
  meet(one, two);
  expect(one.view.state.doc.firstChild!.children.map(({ childCount }) => childCount)).toEqual([1, 1, 1]);
});

describe("undo", () => {
  test("leaves content that was loaded outside the history", async () => {
    const one = await editor();
    edit((tr) => tr.replaceWith(0, 2, [p("Report"), atom("picture")]).setMeta("addToHistory", false))(one);
    expect(undo(one.view.state)).toBe(false);
  });

  test("of a new row leaves what someone else typed in it in its cell", async () => {
    const [one, two] = [await editor(page(...prices)), await editor(page(...prices))];
    at("milk", 0, "row after")(one);
    meet(one, two);
    at("+", 0, "5")(two);
    meet(one, two);
    run(one, undo);
    expect(shown(one)).toBe(page(table("tea|3", "milk|2", "5|", "100|9")).toString());
  });

  test("of a row's deletion brings back what was typed in it concurrently", async () => {
    const [one, two] = [await editor(page(...prices)), await editor(page(...prices))];
    at("2", 0, "delete row")(one);
    at("2", 1, "5")(two);
    meet(one, two);
    run(one, undo);
    expect(shown(one)).toBe(page(table("tea|3", "milk|25", "100|9")).toString());
  });
});

describe("content that cannot be stored", () => {
  const huge = "A".repeat(600_000);
  test.each<[string, Node, Node[], string]>([
    ["a large picture", atom("picture", { src: huge }), [], "LIMIT_VALUE"],
    ["a large inline node", p("x", atom("icon", { src: huge })), [p("x")], "LIMIT_VALUE"],
    ["a large mark", marked("link", { href: huge }), [p("ab")], "LIMIT_VALUE"],
    ["a class instance", schema.node("paragraph", { align: new Date() }, schema.text("x")), [p("x")], "INVALID_VALUE"],
    ["half a surrogate pair", p("x\ud83d"), [p("x\ufffd")], "SPLIT_SURROGATE"],
  ])("is reported, and the rest of the paste is kept: %s", async (_, bad, kept, code) => {
    const one = await editor();
    write(one, page(p("before"), bad, p("after")));
    await vi.waitFor(() => expect(one.errors).toEqual([expect.stringContaining(code)]));
    expect(one.view.state.doc.toJSON()).toEqual(page(p("before"), ...kept, p("after")).toJSON());
  });

  test("is reported for an attribute that repeats an array, in an edit and in a seed", async () => {
    const bad = page(
      p("before"),
      atom("picture", { src: Array.from({ length: 40 }).reduce((part) => [part, part], 1) }),
    );
    const one = await editor();
    write(one, bad);
    await vi.waitFor(() => expect(one.errors).toEqual([expect.stringContaining("LIMIT_VALUE")]));
    expect(one.view.state.doc.toJSON()).toEqual(page(p("before")).toJSON());
    expect(() => seedPage(one.doc, one.doc.text("other"), schema, bad)).toThrow(/512 KiB/);
  });

  test("leaves an existing picture as it was", async () => {
    const one = await editor(page(atom("picture")));
    edit((tr) => tr.setNodeAttribute(0, "src", huge))(one);
    await vi.waitFor(() => expect(one.errors).toHaveLength(1));
    expect(one.view.state.doc.toJSON()).toEqual(page(atom("picture")).toJSON());
  });
});

describe("a new editor", () => {
  test.each([[page(p("old"), p("end"))], [page(node("heading", "old"), p(), p("end"))], [page(list("old"), p("end"))]])(
    "keeps what is typed before it displays %s",
    async (stored) => {
      const { doc, text } = await editor(stored);
      const one = {
        doc,
        text,
        view: headlessView(EditorState.create({ schema, plugins: driftwood(doc, text, { cursors: false }) })),
      };
      for (const letter of "do ") type(one, letter);
      await Promise.resolve();
      expect(one.view.state.doc.textContent).toBe("do oldend");
      expect(shown(one)).toBe(nodeOf(schema, text).toString());
    },
  );

  test("does not store the ID of its placeholder paragraph", async () => {
    const one = await editor();
    edit((tr) => tr.setNodeAttribute(0, "align", "id").setMeta("addToHistory", false))(one);
    expect(one.text.length).toBe(0);
  });
});

test("a seed appears once, from a node or from JSON, and is checked", async () => {
  const [one, two] = [await editor(), await editor()];
  const nested = ({ doc }: Editor) => doc.map("bodies").text("a");
  seedPage(one.doc, nested(one), schema, PAGE);
  seedPage(two.doc, nested(two), schema, PAGE.toJSON() as object);
  meet(one, two);
  expect(nodeOf(schema, nested(one)).toJSON()).toEqual(PAGE.toJSON());
  expect(() => seedPage(one.doc, one.text, schema, { type: "doc", content: [{ type: "video" }] })).toThrow(
    /not a document of this schema/,
  );
});

test("a schema whose top node holds text is one line", async () => {
  const title = new Schema({ nodes: { doc: { content: "text*" }, text: {} } });
  const { doc, text } = await editor();
  const one = {
    doc,
    text,
    view: headlessView(EditorState.create({ schema: title, plugins: driftwood(doc, text, { cursors: false }) })),
  };
  for (const letter of "abc") type(one, letter);
  edit((tr) => tr.delete(0, 1))(one);
  expect([text.toString(), nodeOf(title, text).toString()]).toEqual(["bc\n", 'doc("bc")']);
});

/** Makes an edit that spans several blocks or cells. */
function actOnRange(one: Editor, random: (n: number) => number): void {
  const { doc } = one.view.state;
  const from = random(doc.content.size);
  const selection = TextSelection.between(
    doc.resolve(from),
    doc.resolve(Math.min(doc.content.size, from + random(25))),
  );
  const [first, last] = [cellAround(selection.$from), cellAround(selection.$to)];
  if (first && first.node(-1) === last?.node(-1)) {
    edit((tr) => tr.setSelection(new CellSelection(first, last)))(one);
    run(one, [mergeCells, mergeCells, splitCell, splitCell, toggleHeaderRow, deleteTable][random(6)]!);
  } else if (!first && !last) {
    edit((tr) => tr.setSelection(selection))(one);
    if (random(2) === 0) run(one, deleteSelection);
    else ACTIONS[["wrap in quote", "wrap in list", "lift", "indent", "set type"][random(5)]!]!(one.view, () => "+");
  }
}

const SEEDS = Array.from({ length: Number(process.env["PAGE_SEEDS"] ?? 20) }, (_, i) => i + 1);

/** Edits the text directly, as a plain-text editor or a faulty peer would. */
function actOnText({ text }: Editor, random: (n: number) => number): void {
  const [from, target] = [random(text.length + 1), random(text.length + 1)];
  const to = Math.min(text.length, from + random(8));
  const choice = random(4);
  if (choice === 0) text.delete(from, to - from);
  else if (choice === 1) text.insert(from, ["\n", "raw", "a\nb"][random(3)]!);
  else if (choice === 2) text.applyDelta([{ retain: target }, ...text.toDelta(from, to)]);
  else
    text.mark(
      from,
      to,
      ["block", "block:start", "block:~x:parent", "block:deleted:0"][random(4)]!,
      [7, "x", [1, { ids: ["x"] }], { ids: ["x"], type: "list", parent: "x" }][random(4)]!,
    );
}

test("a page stays valid and editable whatever is written to its text", async () => {
  for (const seed of SEEDS) {
    const random = dice(seed);
    seedRandomness(seed);
    const one = await editor(PAGE);
    for (let step = 0; step < 12; step += 1) {
      actOnText(one, random);
      one.view.state.doc.check();
      edit((tr) => tr.setSelection(TextSelection.near(tr.doc.resolve(random(tr.doc.content.size)))))(one);
      ACTIONS[["type", "icon", "picture", "set type"][random(4)]!]!(one.view, () => "+");
      const { textContent } = one.view.state.doc;
      await Promise.resolve();
      expect([one.errors, one.view.state.doc.textContent, shown(one)], `seed ${seed}, step ${step}`).toEqual([
        [],
        textContent,
        nodeOf(schema, one.text).toString(),
      ]);
    }
  }
}, 300_000);

test.each(SEEDS)(
  "after any history of merges, an edit is stored exactly, and incremental reading equals a full read: seed %i",
  async (seed) => {
    const random = dice(seed);
    seedRandomness(seed);
    const all = [await editor(PAGE), await editor(PAGE), await editor(PAGE)];
    let next = 0x4e00;
    const near = random(20);
    for (let step = 0; step < 80; step += 1) {
      const one = all[random(3)]!;
      const [before, choice] = [shown(one), random(12)];
      if (choice < 2) meet(one, all[random(3)]!);
      else if (choice === 2) run(one, random(3) > 0 ? undo : redo);
      else if (choice < 5) actOnRange(one, random);
      else act(one.view, near + random(4), random, () => String.fromCharCode(next++));
      const { state } = one.view;
      const context = `seed ${seed}, step ${step}, choice ${choice}, from ${before}`;
      const stored = nodeOf(schema, one.text);
      stored.check();
      expect(fixTables(EditorState.create({ doc: stored })) === undefined, context).toBe(true);
      // Some commands of prosemirror-tables leave a malformed table, which is displayed repaired.
      if (!fixTables(state) && !stored.eq(state.doc))
        expect([stored.toString(), stored.toJSON()], context).toEqual([state.doc.toString(), state.doc.toJSON()]);
      await Promise.resolve();
      expect(one.errors.splice(0), context).toEqual([]);
    }
    meet(...all);
    for (const one of all) expect(one.view.state.doc.eq(all[0]!.view.state.doc), `seed ${seed}`).toBe(true);
  },
);
