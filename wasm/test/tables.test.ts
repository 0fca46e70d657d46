// @vitest-environment happy-dom
import { splitBlock } from "prosemirror-commands";
import { Schema, type Node } from "prosemirror-model";
import { TextSelection, type Command } from "prosemirror-state";
import { addColumnAfter, addColumnBefore, addRowAfter, addRowBefore, deleteColumn, deleteRow, fixTables, tableEditing, tableNodes } from "prosemirror-tables";
import { schema as basic } from "prosemirror-test-builder";
import { expect, test } from "vitest";

import { nodeOf, redo, undo } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { editor, go, run, type, write, type Editor } from "./pages.js";
import { seedRandomness } from "./seeded.js";

const nodes = tableNodes({ tableGroup: "block", cellContent: "block+", cellAttributes: { looks: { default: null } } });
const schema = new Schema({ nodes: basic.spec.nodes.append(nodes), marks: basic.spec.marks });

/** Rows are between "/", cells between spaces, and "_" is an empty one. */
function table(grid: string): Node {
  const cell = (text: string) => schema.node("table_cell", null, schema.node("paragraph", null, text === "_" ? [] : schema.text(text)));
  return schema.node("table", null, grid.split(" / ").map((row) => schema.node("table_row", null, row.split(" ").map(cell))));
}

/** The other way round; between tables is "|". */
function grid(doc: Node): string {
  const row = ({ children }: Node) => children.map(({ textContent }) => textContent || "_").join(" ");
  return doc.children.map(({ children }) => children.map(row).join(" / ")).join(" | ");
}

const shown = ({ view }: Editor) => grid(view.state.doc);

async function editors(count: number, ...grids: string[]): Promise<[Editor, Editor, ...Editor[]]> {
  const all: Editor[] = [];
  const onRefused = (error: unknown) => expect.unreachable(String(error));
  while (all.length < count) all.push(await editor({ schema, plugins: [tableEditing()], cursors: false, onRefused }));
  write(all[0]!, schema.node("doc", null, grids.map(table)));
  await cross(all);
  return all as [Editor, Editor];
}

/** All that is sent crosses, until nobody has more to say. */
async function cross(all: readonly Editor[]): Promise<void> {
  for (let round = 0; round < 8; round += 1) {
    await Promise.resolve();
    const sent = all.map(({ doc }) => doc.export());
    for (const bytes of sent) {
      for (const { doc } of all) doc.import(bytes);
      await Promise.resolve();
    }
    if (all.every(({ doc }) => String(doc.version()) === String(all[0]!.doc.version()))) return;
  }
  throw new Error(`they go on for ever: ${shown(all[0]!)}`);
}

const GRID = "a1 b1 c1 / a2 b2 c2";

test.each<[string, string, Command, string, Command, string]>([
  ["add a row and a column", "a2", addRowAfter, "a1", addColumnAfter, "a1 _ b1 c1 / a2 _ b2 c2 / _ _ _ _"],
  ["add a row and a first column", "a1", addRowAfter, "a1", addColumnBefore, "_ a1 b1 c1 / _ _ _ _ / _ a2 b2 c2"],
  ["add a row and a last column", "a1", addRowAfter, "c1", addColumnAfter, "a1 b1 c1 _ / _ _ _ _ / a2 b2 c2 _"],
  ["delete the first column and the second", "a1", deleteColumn, "b1", deleteColumn, "c1 / c2"],
  ["add a column before the first", "a1", addColumnBefore, "a2", addColumnBefore, "_ _ a1 b1 c1 / _ _ a2 b2 c2"],
  ["add a row before the first", "a1", addRowBefore, "b1", addRowBefore, "_ _ _ / _ _ _ / a1 b1 c1 / a2 b2 c2"],
  ["add a column before the one that the other deletes", "a1", addColumnBefore, "a1", deleteColumn, "_ b1 c1 / _ b2 c2"],
  ["delete the first row and the first column", "a1", deleteRow, "a1", deleteColumn, "b2 c2"],
])("a table stays one while two %s, and a third looks on", async (_, here, first, there, second, wanted) => {
  // What two put in one place is in the order of their ids, which are random.
  for (let round = 0; round < 6; round += 1) {
    const all = await editors(3, GRID);
    go(all[0], here);
    run(all[0], first);
    go(all[1], there);
    run(all[1], second);
    await cross(all);
    for (const one of all) expect(shown(one)).toBe(wanted);
    expect(grid(nodeOf(schema, all[2]!.text))).toBe(wanted);
  }
});

test("a short row is displayed complete without a write", async () => {
  const [one, two] = await editors(2, GRID);
  for (const { view } of [one, two]) view.setProps({ editable: () => false });
  go(one, "a2");
  run(one, addRowAfter);
  go(two, "a1");
  run(two, addColumnAfter);
  await cross([one, two]);
  expect(two.text.toString().match(/\n/g)).toHaveLength(11);
  expect(shown(two)).toBe("a1 _ b1 c1 / a2 _ b2 c2 / _ _ _ _");
});

test("an undo takes back a row with what filled it up", async () => {
  const [one, two] = await editors(2, GRID);
  go(two, "a2");
  run(two, addRowAfter);
  go(one, "a1");
  run(one, addColumnAfter);
  await cross([one, two]);
  run(two, undo);
  await cross([one, two]);
  expect(shown(one)).toBe("a1 _ b1 c1 / a2 _ b2 c2");
});

test("what an editor leaves undefined is not said", async () => {
  const [one, two] = await editors(2, GRID);
  one.view.dispatch(one.view.state.tr.setNodeAttribute(2, "looks", [undefined, { all: undefined }]));
  await cross([one, two]);
  expect(two.view.state.doc.nodeAt(2)?.attrs["looks"]).toStrictEqual([null, {}]);
});

test("tables that follow each other stay two, also empty ones", async () => {
  const [one, two] = await editors(2, "_ _ / _ _");
  one.view.dispatch(one.view.state.tr.insert(0, table("_ _ / _ _")));
  await cross([one, two]);
  expect(shown(two)).toBe("_ _ / _ _ | _ _ / _ _");
});

const commands: Command[] = [addColumnAfter, addColumnBefore, addRowAfter, addRowBefore, deleteColumn, deleteRow, splitBlock, undo, redo];

/** Does something in some cell. */
function act(one: Editor, random: (n: number) => number): void {
  const { doc, tr } = one.view.state;
  one.view.dispatch(tr.setSelection(TextSelection.near(doc.resolve(random(doc.content.size)))));
  const what = random(commands.length + 3);
  if (what < commands.length) run(one, commands[what]!);
  else if (what === commands.length && random(4) === 0) one.view.dispatch(one.view.state.tr.replaceSelectionWith(table("_ n / _ _")));
  else type(one, "x");
}

test("what one does to tables stays as they did it", async () => {
  seedRandomness(1);
  for (let seed = 1; seed <= 10; seed += 1) {
    const random = dice(seed);
    const [one, two] = await editors(2, "_ _ _ / _ a _ / _ _ _");
    for (let step = 0; step < 30; step += 1) {
      act(one, random);
      const done = one.view.state.doc.toString();
      await cross([one, two]);
      for (const doc of [one.view.state.doc, two.view.state.doc, nodeOf(schema, two.text)]) expect(doc.toString(), `seed ${seed}`).toBe(done);
    }
  }
});

test("whatever several do to a table, it comes to rest square, and all see what the text says", async () => {
  seedRandomness(1);
  for (let seed = 1; seed <= 10; seed += 1) {
    const random = dice(seed);
    const all = await editors(3, "_ _ _ / _ a _ / _ _ _");
    for (let round = 0; round < 6; round += 1) {
      for (const one of all) if (random(3) > 0) act(one, random);
      await cross(all);
      for (const { view, text } of all) expect(view.state.doc.toString(), `seed ${seed}`).toBe(nodeOf(schema, text).toString());
      expect(fixTables(all[0].view.state), `seed ${seed}`).toBeUndefined();
    }
  }
});

test("a cell that a peer says to be a billion columns wide is one", async () => {
  const [one, two] = await editors(2, GRID);
  const block = one.text.toDelta(2, 3)[0]!.attributes!["block"] as { in: [string, object?][] };
  const around = block.in.map(([name, attrs]) => (name === "table_cell" ? [name, { ...attrs, colspan: 1e9 }] : attrs ? [name, attrs] : [name]));
  one.text.mark(2, 3, "block", { ...block, in: around } as never);
  await cross([one, two]);
  expect(shown(two)).toBe(GRID);
  go(two, "a1");
  run(two, addColumnAfter);
  await cross([one, two]);
  expect(shown(one)).toBe("a1 _ b1 c1 / a2 _ b2 c2");
});
