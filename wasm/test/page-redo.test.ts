/** Repeated undo and redo of a structural edit, in blocks that another user has edited. */
import { setBlockType } from "prosemirror-commands";
import type { Command } from "prosemirror-state";
import {
  addColumnAfter,
  addRowAfter,
  deleteColumn,
  deleteRow,
  deleteTable,
  moveTableColumn,
  moveTableRow,
  setCellAttr,
  toggleHeaderCell,
} from "prosemirror-tables";
import { describe, expect, test } from "vitest";

import { nodeOf } from "driftwood-sync/prosemirror";
import { node, p, row, schema } from "./intent/commands.js";
import {
  all,
  edit,
  editors,
  move,
  redo,
  remove,
  removeBlock,
  sync,
  tick,
  typeAfter,
  typeBefore,
  undo,
} from "./page-moves/editor.js";
import type { Edit, Editor } from "./page-moves/editor.js";
import { seedRandomness } from "./seeded.js";

const TABLE = node("table", row("a1", "b1", "c1"), row("a2", "b2", "c2"), row("a3", "b3", "😀c3"));
const PAGE = [
  p("in😀tro"),
  p("two words"),
  TABLE,
  node("list", node("item", p("first")), node("item", p("second"))),
  p("end"),
];
const SEEDS = [1, 2];

const run = (words: string, command: Command): Edit =>
  all(
    edit(words, (tr) => tr),
    ({ view }) => expect(command(view.state, view.dispatch)).toBe(true),
  );
const heading = setBlockType(schema.nodes["heading"]!);
const inCells = (command: Command): Edit => all(...["b2", "c2", "b3", "c3"].map((words) => run(words, command)));

async function merged(...users: Editor[]): Promise<unknown> {
  await sync(...users);
  const stored = nodeOf(schema, users[0]!.text);
  for (const { view, errors } of users) expect([errors, view.state.doc.toJSON()]).toEqual([[], stored.toJSON()]);
  return [stored.toString(), stored.toJSON()];
}

/** Checks that each redo reverses its undo, and that repeated undos give equal pages. */
async function expectRoundTrips(a: Editor, b: Editor): Promise<void> {
  const done = await merged(a, b);
  let undone: unknown;
  for (let round = 0; round < 2; round += 1) {
    undo(a);
    undone ??= await merged(a, b);
    expect(await merged(a, b), `undo ${round}`).toEqual(undone);
    redo(a);
    expect(await merged(a, b), `redo ${round}`).toEqual(done);
  }
  expect(undone).not.toEqual(done);
}

const MOVES: [string, Edit][] = [
  ["a column", run("b2", moveTableColumn({ from: 1, to: 2 }))],
  ["a row", run("b2", moveTableRow({ from: 1, to: 2 }))],
  ["a table", move("b2")],
];
const CHANGES: [string, Edit][] = [
  ["cell types", inCells(toggleHeaderCell)],
  ["widths", inCells(setCellAttr("colwidth", [80]))],
  ["block types", inCells(heading)],
];

describe.each<[string, Edit, Edit]>([
  ...MOVES.flatMap(([moved, own]) =>
    CHANGES.map(([changed, other]): [string, Edit, Edit] => [`${moved}, and new ${changed}`, own, other]),
  ),
  ["a paragraph, and a new type", move("two"), run("two", heading)],
  ["a list, and a new attribute", move("first", 0), tick("second")],
])("a move of %s", (_, own, other) => {
  test.each(["move", "undo"])("is redone if the change follows the %s", async (last) => {
    seedRandomness(1);
    const [a, b] = await editors(PAGE);
    own(a);
    if (last === "undo") undo(a);
    await sync(a, b);
    other(b);
    await sync(a, b);
    if (last === "undo") redo(a);
    const [alone] = await editors(PAGE);
    all(own, other)(alone);
    expect(await merged(a, b)).toEqual(await merged(alone));
    await expectRoundTrips(a, b);
  });
});

test.each([
  ["column", addColumnAfter, 4],
  ["row", addRowAfter, 6],
])("redo restores a changed cell of a new %s after a deletion beside it", async (_, add, distance) => {
  const [a, b] = await editors(PAGE);
  run("c1", add)(a);
  await sync(a, b);
  edit("c1", (tr, _from, to) => tr.setBlockType(to + distance, to + distance, schema.nodes["heading"]!))(b);
  const done = await merged(a, b);
  undo(a);
  await sync(a, b);
  all(typeBefore("a2", "X"), remove("X"))(b);
  await sync(a, b);
  redo(a);
  expect(await merged(a, b)).toEqual(done);
});

test.each<[string, Edit, Edit]>([
  ["a table, with typing at a cell's end", run("b2", deleteTable), typeAfter("b2", "BOB")],
  ["a table, with typing at a cell's start", run("b2", deleteTable), typeBefore("b2", "BOB")],
  ["a table, with typing in two cells", run("b2", deleteTable), all(typeBefore("a1", "ANN"), typeBefore("c3", "BOB"))],
  ["a paragraph, with typing inside", removeBlock("two"), typeAfter("two", "BOB")],
  ["a list, with typing inside", removeBlock("first"), typeAfter("sec", "BOB")],
  ["a row, with typing", run("b2", deleteRow), typeAfter("b2", "BOB")],
  ["a column, with typing", run("b2", deleteColumn), typeAfter("b2", "BOB")],
  [
    "an item, with typing inside",
    edit("second", (tr, from, to) => tr.delete(from - 2, to + 2)),
    typeAfter("sec", "BOB"),
  ],
])("redo repeats the merged deletion of %s", async (_, own, other) => {
  for (const seed of SEEDS) {
    seedRandomness(seed);
    const [a, b] = await editors(PAGE);
    own(a);
    other(b);
    await expectRoundTrips(a, b);
  }
});
