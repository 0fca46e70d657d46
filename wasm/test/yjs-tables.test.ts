/** Late changes of a table's structure keep cells in their columns and typing in its cell, or are reported. */
import { getSchema } from "@tiptap/core";
import { TableKit } from "@tiptap/extension-table";
import * as tables from "@tiptap/pm/tables";
import { StarterKit } from "@tiptap/starter-kit";
import { updateYFragment } from "@tiptap/y-tiptap";
import type { Node } from "prosemirror-model";
import { type Command, EditorState, Selection, type Transaction } from "prosemirror-state";
import { expect, test } from "vitest";

import { applyToPage, nodeOf } from "driftwood-sync/prosemirror";
import { importYjs } from "driftwood-sync/yjs";

import { dice } from "./dice.js";
import { client, exchange, replica, seeds } from "./yjs/support.js";

type Edit = (doc: Node) => Transaction;

const schema = getSchema([StarterKit, TableKit]);
const paragraph = (text: string): Node => schema.node("paragraph", null, text ? schema.text(text) : []);
const rowOf = (cells: string): Node =>
  schema.node(
    "tableRow",
    null,
    cells.split("|").map((text) => schema.node("tableCell", null, paragraph(text))),
  );
const tableOf = (rows: string): Node =>
  schema.node("doc", null, schema.node("table", null, rows.split(" / ").map(rowOf)));

function show({ isTextblock, textContent, children, type, attrs: { colspan, rowspan } }: Node): string {
  if (isTextblock) return textContent;
  return (
    children.map(show).join({ doc: " ¶ ", table: " / ", tableRow: "|" }[type.name] ?? "+") +
    (colspan * rowspan > 1 ? `<${colspan}x${rowspan}>` : "")
  );
}

/** The position of a cell such as "b2". The names wrap around. */
function cellAt(doc: Node, name: string): number {
  const { map, width, height } = tables.TableMap.get(doc.child(0));
  return 1 + map[((Number(name[1]) - 1) % height) * width + ((name.charCodeAt(0) - 97) % width)]!;
}

const run =
  (command: Command, from: string, to?: string): Edit =>
  (doc) => {
    const selection = to
      ? tables.CellSelection.create(doc, cellAt(doc, from), cellAt(doc, to))
      : Selection.near(doc.resolve(cellAt(doc, from)));
    const state = EditorState.create({ doc, selection });
    let { tr } = state;
    command(state, (result) => (tr = result));
    return tr;
  };
const atEnd =
  (cell: string, edit: (tr: Transaction, pos: number) => Transaction): Edit =>
  (doc) =>
    edit(EditorState.create({ doc }).tr, cellAt(doc, cell) + doc.nodeAt(cellAt(doc, cell))!.nodeSize - 2);
const type = (cell: string, text = "X"): Edit => atEnd(cell, (tr, pos) => tr.insertText(text, pos));
const renumber = [1, 2, 3].map((row) => atEnd(`a${row}`, (tr, pos) => tr.insertText(String(row + 1), pos - 1, pos)));
const enter = (cell: string): Edit => atEnd(cell, (tr, pos) => tr.split(pos));
const merge = (from: string, to: string): Edit => run(tables.mergeCells, from, to);
const moveColumn = (from: number, to: number): Edit => run(tables.moveTableColumn({ from, to }), "a1");
const moveRow = (from: number, to: number): Edit => run(tables.moveTableRow({ from, to }), "a1");

async function switched(page: Node) {
  const [ydoc, doc, meta] = [client(7), await replica(), { mapping: new Map(), isOMark: new Map() }];
  const read = (): Node => nodeOf(schema, doc.text("page"));
  const store = (next: Node): void => updateYFragment(ydoc, ydoc.getXmlFragment("page"), (page = next), meta);
  const bring = async (to = doc, from = ydoc): Promise<string[]> => [
    ...new Set((await importYjs(to, client(1, from), { pages: { page: schema } })).problems.map(({ code }) => code)),
  ];
  store(page);
  await bring();
  return {
    doc,
    read,
    bring,
    store,
    stale: client(9, ydoc),
    late: (edit: Edit) => store(edit(page).doc),
    edit: (edit: Edit) => applyToPage(doc, doc.text("page"), edit(read())),
  };
}

const [GRID, PRICES] = ["a1|b1|c1 / a2|b2|c2", "a1|b1|c1 / a2|100 EUR|250 EUR"];

test.each<[string, string, Edit[], Edit[], string]>([
  ["typing and a late merge", GRID, [type("b2")], [merge("a2", "b2")], "a1|b1|c1 / a2+b2X<2x1>|c2"],
  ["typing in an empty cell and a late merge", "a|b / 1|", [type("b2")], [merge("a2", "b2")], "a|b / 1+X<2x1>"],
  ["typing and a late renumbering", "1|a / 2|b / 3|c", [type("a2")], renumber, "2|a / 3X|b / 4|c"],
  ["a merge and a late row", GRID, [merge("b1", "b2")], [run(tables.addRowAfter, "c1")], "a1|b1+b2|c1 / || / a2||c2"],
  ["a merge and a late column deletion", GRID, [merge("a2", "b2")], [run(tables.deleteColumn, "b1")], "a1|c1 / a2|c2"],
  ["a merge and a late paragraph", GRID, [merge("a2", "b2")], [enter("b2"), type("b2")], "a1|b1|c1 / a2+b2+X<2x1>|c2"],
  [
    "a column and a late merge",
    GRID,
    [run(tables.addColumnAfter, "a1")],
    [merge("a2", "b2")],
    "a1||b1|c1 / a2+b2|||c2",
  ],
  ["typing and a late column move", PRICES, [type("b2")], [moveColumn(1, 2)], "a1|c1|b1 / a2|250 EUR|100 EURX"],
  ["typing and a late row move", GRID, [type("b2")], [moveRow(0, 1)], "a2|b2X|c2 / a1|b1|c1"],
  [
    "typing and a late move of equal cells",
    "a|b / yes|yes / |",
    [type("a2"), type("b3")],
    [moveColumn(0, 1)],
    "b|a / yes|yesX / X|",
  ],
  [
    "typing in an empty row and a late column",
    "a|b / |",
    [type("b2")],
    [run(tables.addColumnAfter, "a1")],
    "a||b / ||X",
  ],
  ["a paragraph and a late move", GRID, [enter("b2"), type("b2")], [moveColumn(1, 2)], "a1|c1|b1 / a2|c2|b2+X"],
  [
    "a row and a late column move",
    GRID,
    [run(tables.addRowAfter, "a1"), type("a2"), type("b2", "Z")],
    [moveColumn(0, 2)],
    "b1|c1|a1 / Z||X / b2|c2|a2",
  ],
  ["typing and a late value that a neighbour has", "a|b / 1|12", [type("b2")], [type("a2", "2")], "a|b / 12|12X"],
])("%s merge without a problem", async (_, base, ours, theirs, expected) => {
  const { doc, edit, late, bring, read, stale } = await switched(tableOf(base));
  ours.forEach(edit);
  theirs.forEach(late);
  const twin = await replica(doc);
  expect([await bring(), show(read())]).toEqual([[], expected]);
  await bring(twin);
  exchange(doc, twin);
  expect([await bring(), await bring(doc, stale), show(read())]).toEqual([[], [], expected]);
});

test.each<[string, string, Edit, Edit[]]>([
  ["a deletion in a moved cell", PRICES, atEnd("b2", (tr, pos) => tr.delete(pos - 3, pos)), [moveColumn(1, 2)]],
  [
    "a mark in a moved cell",
    PRICES,
    atEnd("b2", (tr, pos) => tr.addMark(pos - 3, pos, schema.mark("bold"))),
    [moveColumn(1, 2)],
  ],
  ["typing in rows that are renumbered or moved", "1|a / 2|a / 3|a", type("b2"), renumber],
  ["a merge of a moved cell", PRICES, merge("a2", "b2"), [moveColumn(1, 2)]],
  ["typing in a cell that is moved and changed", PRICES, type("b2"), [moveColumn(1, 2), type("c2", "!")]],
  ["a merge that overlaps a late one", GRID, merge("a2", "b2"), [merge("b2", "c2")]],
  ["a merge that crosses a late one", GRID, merge("b1", "b2"), [merge("a2", "b2")]],
  ["a merge of an empty cell with late typing", "a1|b1 / a2|", merge("a2", "b2"), [type("b2")]],
])("%s is reported once", async (_, base, ours, theirs) => {
  const { edit, late, bring } = await switched(tableOf(base));
  edit(ours);
  theirs.forEach(late);
  expect(await bring()).toContain("CONFLICT");
  expect(await bring()).toEqual([]);
});

test("typing follows a paragraph that Yjs swaps with a similar one", async () => {
  const lines = (...texts: string[]): Node => schema.node("doc", null, texts.map(paragraph));
  const { edit, store, bring, read } = await switched(lines("100 EUR", "250 EUR"));
  edit((doc) => EditorState.create({ doc }).tr.insertText(" PAID", 8));
  store(lines("250 EUR", "100 EUR"));
  expect([await bring(), show(read())]).toEqual([[], "250 EUR ¶ 100 EUR PAID"]);
});

test("a cell that cannot be stored as it is in Yjs is reported with both values, until Yjs corrects it", async () => {
  const { doc, bring, stale } = await switched(tableOf("a|b"));
  const cell = stale.getXmlFragment("page").get(0).get(0).get(0);
  cell.setAttribute("rowspan", 5);
  const problems = [
    { code: "MISMATCH", path: ["page", 0, 0, 0], value: { attrs: { rowspan: 5 } }, stored: { attrs: { rowspan: 1 } } },
  ];
  for (const changed of [true, false])
    expect(await importYjs(doc, stale, { pages: { page: schema } })).toMatchObject({ changed, problems });
  cell.setAttribute("rowspan", 1);
  expect(await bring(doc, stale)).toEqual([]);
});

test.each(seeds(2, 300))("typing stays in its cell through random late changes, DRIFTWOOD_SEED=%i", async (seed) => {
  const random = dice(seed * 7919);
  const cell = (): string => `${"abcd"[random(4)]}${1 + random(4)}`;
  const base = tableOf(
    "a|b|c|d / r2|?|?|? / r3|?|?|? / r4|?|?|?".replace(/\?/g, (_, at: number) => ["", "yes", `${at}0 EUR`][random(3)]!),
  );
  const [typed, untouched, typing] = [await switched(base), await switched(base), type(cell())];
  typed.edit(typing);
  let [expected, plain] = [typing(base).doc, base];
  for (let steps = 1 + random(2); steps > 0; steps -= 1) {
    const commands = [
      tables.addRowAfter,
      tables.addColumnBefore,
      tables.deleteColumn,
      tables.deleteRow,
      tables.toggleHeaderCell,
    ];
    const edit = [
      ...commands.map((command) => run(command, cell())),
      merge(cell(), cell()),
      moveColumn(random(3), random(3)),
      moveRow(random(3), random(3)),
    ][random(8)]!;
    const next = edit(expected).doc;
    if (!next.textContent.includes("X") || tables.TableMap.get(next.child(0)).problems) continue;
    [expected, plain] = [next, edit(plain).doc];
    for (const { store } of [typed, untouched]) store(plain);
  }
  expect([await untouched.bring(), show(untouched.read())]).toEqual([[], show(plain)]);
  // A merge drops empty paragraphs, so only the cell of the typing is certain.
  const cells = (doc: Node): string =>
    show(doc)
      .replaceAll("+", "")
      .replace(/X([^|/]*)/, (_, rest: string) => `${rest}X`);
  const problems = await typed.bring();
  expect(typed.read().textContent.match(/X/g)).toHaveLength(1);
  if (problems.length === 0) expect(cells(typed.read())).toBe(cells(expected));
});
