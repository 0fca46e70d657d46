// @vitest-environment happy-dom
/** Single edits with the commands and key bindings of Tiptap and BlockNote, and how they merge. */
import { SuggestionMenu } from "@blocknote/core/extensions";
import { Node } from "@tiptap/core";
import { CellSelection, cellAround, mergeCells, moveTableColumn, moveTableRow } from "prosemirror-tables";
import { describe, expect, test, vi } from "vitest";

import { nodeOf } from "driftwood-sync/prosemirror";
import {
  after,
  before,
  blockNotes,
  dragToEnd,
  linesOf,
  press,
  select,
  sync,
  tiptap,
  tiptaps,
  type,
  uniqueIds,
} from "./real-editors/node.js";
import type { BlockNoteUser, TiptapUser, User } from "./real-editors/node.js";
import { seedRandomness } from "./seeded.js";

type Edit<U = TiptapUser> = (user: U) => unknown;

const typeAfter =
  (words: string, typed: string): Edit<User> =>
  (user) => {
    select(user, after(user, words));
    type(user, typed);
  };
const pressBefore =
  (words: string, key: string): Edit<User> =>
  (user) => {
    select(user, before(user, words));
    press(user, key);
  };
const caretBefore =
  (words: string): Edit<User> =>
  (user) =>
    select(user, before(user, words));
const typeBefore =
  (words: string, typed: string): Edit<User> =>
  (user) => {
    select(user, before(user, words));
    type(user, typed);
  };
const deleteWords =
  (words: string): Edit<User> =>
  (user) =>
    user.view.dispatch(user.view.state.tr.delete(before(user, words), after(user, words)));
const pasteAcross =
  (first: string, last: string, pasted: string): Edit<User> =>
  (user) => {
    select(user, before(user, first), after(user, last));
    user.view.pasteText(pasted, {} as ClipboardEvent);
  };
const pasteOver = (words: string, pasted: string): Edit<User> => pasteAcross(words, words, pasted);
const drag =
  (words: string): Edit<User> =>
  (user) =>
    dragToEnd(user, before(user, words));
const dragToStart =
  (words: string): Edit<User> =>
  (user) => {
    const { tr, doc } = user.view.state;
    const $pos = doc.resolve(before(user, words));
    user.view.dispatch(tr.delete($pos.before(1), $pos.after(1)).insert(0, $pos.node(1)));
  };
const all =
  <U>(...edits: Edit<U>[]): Edit<U> =>
  (user) =>
    edits.forEach((edit) => edit(user));
const newItem = (words: string, typed: string): Edit<User> =>
  all(
    typeAfter(words, ""),
    (user) => press(user, "Enter"),
    (user) => type(user, typed),
  );

/** Syncs, checks that all editors display the stored page, and returns its lines. */
async function merged(...users: User[]): Promise<string[]> {
  await sync(...users);
  for (const { view, text, errors } of users) {
    expect(errors).toEqual([]);
    expect(view.state.doc.toJSON()).toEqual(nodeOf(view.state.schema, text).toJSON());
  }
  return linesOf(users[0]!);
}

const ROPE = "<ul><li>rope:</li></ul><p>ten metres</p><p>end</p>";
const THREE = "<p>one</p><p>two words</p><p>three</p>";
/** Replica IDs order concurrent insertions, and these seeds give both orders. */
const SEEDS = [1, 2, 3];

test.each<[string, string, Edit, Edit, string[] | RegExp]>([
  [
    "two joins into a list item",
    ROPE,
    pressBefore("ten", "Backspace"),
    pressBefore("ten", "Backspace"),
    ["rope:ten metres", "end"],
  ],
  [
    "a join into a list item, and typing",
    ROPE,
    pressBefore("ten", "Backspace"),
    typeAfter("ten", " long"),
    ["rope:ten long metres", "end"],
  ],
  [
    "two numbers pasted over one",
    "<p>pay 1500 now</p>",
    pasteOver("1500", "1200"),
    pasteOver("1500", "1800"),
    /^pay (12001800|18001200) now$/,
  ],
  [
    "a word pasted over a selection across blocks, and typing in the selection",
    "<p>starting</p><p>running late</p>",
    pasteAcross("starting", "running", "sting"),
    typeAfter("start", "X"),
    /^(stingX|Xsting) late$/,
  ],
  [
    "two pastes over a selection up to the end of a block",
    "<p>pay now</p><p>or later</p>",
    pasteAcross("now", "later", "much later"),
    pasteAcross("now", "later", "a bit later"),
    /^pay (much latera bit later|a bit latermuch later)$/,
  ],
  [
    "two pastes over a selection up to the end of a list",
    "<p>pay now</p><ul><li>or later</li></ul><p>end</p>",
    pasteAcross("now", "later", "much later"),
    pasteAcross("now", "later", "a bit later"),
    /^pay (much latera bit later|a bit latermuch later)\nend$/,
  ],
  [
    "two numbers changed by setContent",
    "<p>pay 1500 now</p>",
    ({ editor }) => editor.commands.setContent("<p>pay 1200 now</p>"),
    ({ editor }) => editor.commands.setContent("<p>pay 1800 now</p>"),
    /^pay (12001800|18001200) now$/,
  ],
  [
    "a digit added by setContent, and another number",
    "<p>pay 1500 now</p>",
    ({ editor }) => editor.commands.setContent("<p>pay 15000 now</p>"),
    ({ editor }) => editor.commands.setContent("<p>pay 1800 now</p>"),
    /^pay (150001800|180015000) now$/,
  ],
  [
    "a line break, and a change to code",
    "<p>a;b</p>",
    all(typeAfter("a;", ""), ({ editor }) => editor.commands.setHardBreak()),
    ({ editor }) => editor.commands.toggleCodeBlock(),
    ["a;", "b"],
  ],
  [
    "two indented items, and a new item between them",
    "<ul><li>Europe</li><li>France</li><li>Lyon</li><li>Asia</li></ul>",
    all(pressBefore("Lyon", "Tab"), pressBefore("France", "Tab")),
    newItem("France", "Spain"),
    ["Europe", "France", "Spain", "Lyon", "Asia"],
  ],
  [
    "typing in a deleted paragraph, and a new item above it",
    "<ul><li>pears</li></ul><p>maybe</p><p>end</p>",
    typeAfter("maybe", " ask"),
    all(
      (user) => user.editor.commands.deleteRange({ from: before(user, "maybe") - 1, to: after(user, "maybe") + 1 }),
      newItem("pears", "plums"),
    ),
    ["pears", "plums", " ask", "end"],
  ],
  [
    "a move, and typing at the end of the block",
    THREE,
    drag("one"),
    typeAfter("one", " more"),
    ["two words", "three", "one more"],
  ],
  [
    "a move, and typing in three places",
    THREE,
    dragToStart("two"),
    all(caretBefore("two"), (user) => type(user, "A "), typeAfter("two", " long"), typeAfter("words", "!")),
    ["A two long words!", "one", "three"],
  ],
  ["two moves to one place", THREE, drag("two"), drag("two"), ["one", "three", "two words"]],
  ["two moves to different places", THREE, drag("two"), dragToStart("two"), ["two words", "one", "three"]],
  [
    "two moves, with typing before and after the losing one",
    THREE,
    all(typeAfter("two", " long"), drag("two"), typeAfter("words", " here")),
    dragToStart("two"),
    ["two long words here", "one", "three"],
  ],
  [
    "two moves, and a deletion in the winner",
    THREE,
    drag("two"),
    all(dragToStart("two"), pasteOver("words", "things")),
    ["two things", "one", "three"],
  ],
  [
    "an undone move, and a move of the block with much more text",
    THREE,
    all(drag("two"), (user) => press(user, "Mod-z")),
    all(typeAfter("words", " and a great many more"), dragToStart("two")),
    ["two words and a great many more", "one", "three"],
  ],
  [
    "two moves, with typing at the start of the losing one",
    THREE,
    all(typeBefore("two", "just "), drag("two")),
    all(typeAfter("words", "!"), dragToStart("two")),
    ["just two words!", "one", "three"],
  ],
  [
    "two moves, with a word extended and the one before it deleted",
    THREE,
    all(typeAfter("words", "mith"), deleteWords("two "), drag("words")),
    dragToStart("two"),
    ["wordsmith", "one", "three"],
  ],
  [
    "two moves, with a word extended in the winner and typing after the loser",
    THREE,
    all(drag("two"), typeAfter("words", " here")),
    all(typeAfter("words", "mith"), dragToStart("two")),
    /^two words(mith here| heremith)\none\nthree$/,
  ],
  [
    "two moves of a list",
    "<p>top</p><ul><li>a</li><li>b</li></ul><p>end</p>",
    drag("a"),
    dragToStart("a"),
    ["a", "b", "top", "end"],
  ],
  [
    "two moves of a table",
    "<p>top</p><table><tr><td>a</td><td>b</td></tr></table><p>end</p>",
    drag("a"),
    dragToStart("a"),
    ["a", "b", "top", "end"],
  ],
])("Tiptap merges %s", async (_, html, first, second, lines) => {
  for (const seed of SEEDS) {
    seedRandomness(seed);
    const [ada, bob] = await tiptaps(html);
    first(ada!);
    second(bob!);
    const result = await merged(ada!, bob!);
    if (Array.isArray(lines)) expect(result, `seed ${seed}`).toEqual(lines);
    else expect(result.join("\n")).toMatch(lines);
  }
});

describe("a type or attribute that is set while someone else moves the block", () => {
  const heading = (level: 1 | 2): Edit =>
    all<TiptapUser>(caretBefore("two"), ({ editor }) => editor.commands.setHeading({ level }));
  const paragraph = all<TiptapUser>(caretBefore("two"), ({ editor }) => editor.commands.setParagraph());
  const last = ({ view }: User): unknown[] => [
    view.state.doc.lastChild!.type.name,
    view.state.doc.lastChild!.attrs["level"],
  ];

  test("follows the block", async () => {
    const [ada, bob] = await tiptaps(THREE);
    drag("two")(ada!);
    all(heading(2), typeAfter("two", " long"))(bob!);
    expect(await merged(ada!, bob!)).toEqual(["one", "three", "two long words"]);
    expect(last(ada!)).toEqual(["heading", 2]);
  });

  test("does not return if the mover has seen it and changed it", async () => {
    const [ada, bob] = await tiptaps(THREE);
    heading(2)(bob!);
    await sync(ada!, bob!);
    all(paragraph, drag("two"))(ada!);
    await merged(ada!, bob!);
    expect(last(ada!)).toEqual(["paragraph", undefined]);
  });

  test("does not return if its author has undone it", async () => {
    const [ada, bob] = await tiptaps(THREE);
    heading(2)(bob!);
    await sync(ada!, bob!);
    all((user: User) => press(user, "Mod-z"), drag("two"))(bob!);
    await merged(ada!, bob!);
    expect(last(ada!)).toEqual(["paragraph", undefined]);
  });

  test("follows an item of a moved list", async () => {
    const [ada, bob] = await tiptaps(
      '<ul data-type="taskList"><li data-type="taskItem">tea</li><li data-type="taskItem">milk</li></ul><p>end</p>',
    );
    drag("tea")(ada!);
    all<TiptapUser>(caretBefore("milk"), ({ editor }) =>
      editor.commands.updateAttributes("taskItem", { checked: true }),
    )(bob!);
    expect(await merged(ada!, bob!)).toEqual(["end", "tea", "milk"]);
    expect(ada!.view.state.doc.lastChild!.children.map(({ attrs }) => attrs["checked"])).toEqual([false, true]);
  });
});

test("the next edit removes the copy that lost a concurrent move from the text", async () => {
  const [ada, bob] = await tiptaps(THREE);
  drag("two")(ada!);
  dragToStart("two")(bob!);
  await sync(ada!, bob!);
  typeAfter("one", "!")(ada!);
  expect(ada!.text.toString()).toBe("two words\none!\nthree\n");
});

test("a block stays once when one of two concurrent moves is undone", async () => {
  const [ada, bob] = await tiptaps(THREE);
  drag("two")(ada!);
  dragToStart("two")(bob!);
  await sync(ada!, bob!);
  press(bob!, "Mod-z");
  expect(await merged(ada!, bob!)).toEqual(["one", "three", "two words"]);
});

test.each([
  ["without", false],
  ["with", true],
])("undoing a move takes along what someone else has typed in the block since, %s UniqueID", async (_, hasIds) => {
  const [ada, bob] = await tiptaps(THREE, 2, { extensions: hasIds ? [uniqueIds()] : [] });
  dragToStart("two")(ada!);
  await sync(ada!, bob!);
  typeAfter("two", " long")(bob!);
  await sync(ada!, bob!);
  press(ada!, "Mod-z");
  expect(await merged(ada!, bob!)).toEqual(["one", "two long words", "three"]);
});

test.each<[string, Edit, string[]]>([
  ["splits the block", pressBefore("words", "Enter"), ["one", "three", "two", "words"]],
  [
    "joins the next block to it",
    all(typeAfter("words", " here"), pressBefore("one", "Backspace")),
    ["here", "one", "three", "two", "words"],
  ],
])("undoing a move loses no text while someone else %s", async (_, edit, words) => {
  const [ada, bob] = await tiptaps(THREE);
  dragToStart("two")(ada!);
  await sync(ada!, bob!);
  edit(bob!);
  press(ada!, "Mod-z");
  const text = (await merged(ada!, bob!)).join(" ");
  for (const word of words) expect(text.split(word), text).toHaveLength(2);
});

test("a moved block stays once when an undone move restores it behind a line whose end was joined away", async () => {
  for (const seed of SEEDS) {
    seedRandomness(seed);
    const [ada, bob, cy] = await tiptaps("<p>one two</p><p>moved</p><p>three</p><p>end</p>", 3);
    all(drag("moved"), (user) => press(user, "Mod-z"))(ada!);
    drag("moved")(bob!);
    await sync(bob!, cy!);
    pressBefore("two", "Enter")(bob!);
    pressBefore("three", "Backspace")(cy!);
    const text = (await merged(ada!, bob!, cy!)).join(" ");
    for (const word of ["one", "two", "moved", "three", "end"])
      expect(text.split(word), `seed ${seed}: ${text}`).toHaveLength(2);
  }
});

describe("beside a table", () => {
  const page = "<p>top</p><p>intro</p><table><tr><td>tea</td></tr><tr><td>milk</td></tr></table><p>end</p>";
  const moveAndUndo = (words: string): Edit<User> => all(dragToStart(words), (user) => press(user, "Mod-z"));
  const deleteRow = (words: string): Edit =>
    all<TiptapUser>(caretBefore(words), ({ editor }) => editor.commands.deleteRow());
  const splitLastCell = all(
    typeAfter("mi", ""),
    (user) => press(user, "Enter"),
    (user) => type(user, "new"),
  );

  test.each<[string, Edit]>([
    ["is deleted", all(moveAndUndo("tea"), deleteRow("milk"))],
    ["stays", moveAndUndo("tea")],
  ])(
    "the next paragraph stays outside the table when a move of the table is undone, the last cell is split and its row %s",
    async (_, edit) => {
      for (const seed of SEEDS) {
        seedRandomness(seed);
        const [ada, bob] = await tiptaps(page);
        edit(ada!);
        splitLastCell(bob!);
        await merged(ada!, bob!);
        expect(ada!.view.state.doc.lastChild!.toString(), `seed ${seed}`).toBe('paragraph("end")');
      }
    },
  );

  const deleteIntro: Edit = (user) =>
    user.editor.commands.deleteRange({ from: before(user, "intro") - 1, to: after(user, "intro") + 1 });

  test.each<[string, Edit, Edit]>([
    [
      "its move is undone and the cell is split",
      all(moveAndUndo("intro"), deleteRow("tea")),
      all(typeBefore("intro", "typed"), typeAfter("te", ""), (user) => press(user, "Enter")),
    ],
    [
      "its move is undone and the typing is at its start",
      all(moveAndUndo("intro"), deleteRow("tea")),
      typeBefore("intro", "typed"),
    ],
    [
      "its move is undone and the typing is inside it",
      all(moveAndUndo("intro"), deleteRow("tea")),
      typeAfter("in", "typed"),
    ],
    ["it is deleted first", all(deleteIntro, deleteRow("tea")), typeAfter("in", "typed")],
    ["it is deleted afterwards", all(deleteRow("tea"), deleteIntro), typeAfter("in", "typed")],
    ["it is moved", all(drag("intro"), deleteRow("tea")), typeAfter("in", "typed")],
  ])("typing in the previous paragraph is not hidden with the deleted first row when %s", async (_, edit, typing) => {
    for (const seed of SEEDS) {
      seedRandomness(seed);
      const [ada, bob] = await tiptaps(page);
      edit(ada!);
      typing(bob!);
      expect((await merged(ada!, bob!)).join(" "), `seed ${seed}`).toContain("typed");
    }
  });

  test.each([typeBefore("tea", "typed"), typeAfter("te", "typed")])(
    "typing in the first row is deleted with it",
    async (typing) => {
      const [ada, bob] = await tiptaps(page);
      deleteRow("tea")(ada!);
      typing(bob!);
      expect(await merged(ada!, bob!)).toEqual(["top", "intro", "milk", "end"]);
    },
  );
});

describe("moving rows and columns", () => {
  const html = (grid: string): string =>
    `<p>top</p><table>${grid
      .split(" / ")
      .map((row) => `<tr><td>${row.replaceAll("|", "</td><td>")}</td></tr>`)
      .join("")}</table><p>end</p>`;
  const GRID = html("Name|City|Owes / Ann|Oslo|100 / Bob|Rome|250");
  const move =
    (command: typeof moveTableRow) =>
    (from: number, to: number): Edit<User> =>
      all(caretBefore("Name"), ({ view }) => command({ from, to })(view.state, view.dispatch));
  const [column, row] = [move(moveTableColumn), move(moveTableRow)];
  const run = (words: string, name: "addRowAfter" | "addColumnAfter" | "deleteRow" | "deleteColumn"): Edit =>
    all<TiptapUser>(caretBefore(words), ({ editor }) => editor.commands[name]());

  /** Syncs, checks that no text has left the table, and returns its cells. */
  async function mergedGrid(...users: User[]): Promise<string> {
    await merged(...users);
    const { doc } = users[0]!.view.state;
    expect(doc.children.map((node) => (node.isTextblock ? node.textContent : node.type.name))).toEqual([
      "top",
      "table",
      "end",
    ]);
    return doc
      .child(1)
      .children.map(({ children }) => children.map(({ textContent }) => textContent).join("|"))
      .join(" / ");
  }

  async function expectMerge(_: string, first: Edit, second: Edit, ...grids: string[]): Promise<void> {
    for (const seed of SEEDS) {
      seedRandomness(seed);
      const [ada, bob] = await tiptaps(GRID);
      first(ada!);
      second(bob!);
      expect(grids, `seed ${seed}`).toContain(await mergedGrid(ada!, bob!));
    }
  }

  test.each<[string, Edit, Edit, ...string[]]>([
    [
      "a column moved right and left",
      column(1, 2),
      column(1, 0),
      "City|Name|Owes / Oslo|Ann|100 / Rome|Bob|250",
      "Name|Owes|City / Ann|100|Oslo / Bob|250|Rome",
    ],
    ["two equal column moves", column(1, 2), column(1, 2), "Name|Owes|City / Ann|100|Oslo / Bob|250|Rome"],
    ["two equal row moves", row(0, 2), row(0, 2), "Ann|Oslo|100 / Bob|Rome|250 / Name|City|Owes"],
    ["a column move and a row move", column(0, 2), row(2, 0), "Rome|250|Bob / City|Owes|Name / Oslo|100|Ann"],
    [
      "a column move and the column's deletion",
      column(0, 2),
      run("Ann", "deleteColumn"),
      "City|Owes / Oslo|100 / Rome|250",
    ],
    ["a row move and the row's deletion", row(2, 0), run("Bob", "deleteRow"), "Name|City|Owes / Ann|Oslo|100"],
  ])("keeps each cell once after %s", expectMerge);

  const typeEverywhere = all(
    ...["Name", "City", "Owes", "Ann", "Oslo", "100", "Bob", "Rome", "250"].map((word, i) => typeAfter(word, `.${i}`)),
  );
  /** Types a letter into each empty cell. */
  const fill: Edit<User> = ({ view }) => {
    const empty: number[] = [];
    view.state.doc.descendants((node, pos) => {
      if (node.isTextblock && node.childCount === 0) empty.unshift(pos + 1);
    });
    empty.forEach((pos, i) => view.dispatch(view.state.tr.insertText("zyx"[i]!, pos)));
  };

  test.each<[string, Edit, Edit, string]>([
    [
      "a column move and typing in every cell",
      column(1, 2),
      typeEverywhere,
      "Name.0|Owes.2|City.1 / Ann.3|100.5|Oslo.4 / Bob.6|250.8|Rome.7",
    ],
    [
      "a move of the first column and typing in every cell",
      column(0, 2),
      typeEverywhere,
      "City.1|Owes.2|Name.0 / Oslo.4|100.5|Ann.3 / Rome.7|250.8|Bob.6",
    ],
    [
      "a move of the last column and typing in every cell",
      column(2, 0),
      typeEverywhere,
      "Owes.2|Name.0|City.1 / 100.5|Ann.3|Oslo.4 / 250.8|Bob.6|Rome.7",
    ],
    [
      "a row move and typing in every cell",
      row(0, 2),
      typeEverywhere,
      "Ann.3|Oslo.4|100.5 / Bob.6|Rome.7|250.8 / Name.0|City.1|Owes.2",
    ],
    [
      "a column move and typing at the start of cells",
      column(0, 2),
      all(typeBefore("Name", "a"), typeBefore("Ann", "b"), typeBefore("Oslo", "c")),
      "City|Owes|aName / cOslo|100|bAnn / Rome|250|Bob",
    ],
    [
      "two column moves with typing before each",
      all(typeAfter("Ann", " Lee"), column(0, 2)),
      all(typeAfter("Bob", " Ray"), column(0, 2)),
      "City|Owes|Name / Oslo|100|Ann Lee / Rome|250|Bob Ray",
    ],
    [
      "a column move and a new row",
      column(1, 2),
      all(run("Ann", "addRowAfter"), fill),
      "Name|Owes|City / Ann|100|Oslo / x|z|y / Bob|250|Rome",
    ],
    [
      "a row move and a new column",
      row(0, 2),
      all(run("Ann", "addColumnAfter"), fill),
      "Ann|y|Oslo|100 / Bob|z|Rome|250 / Name|x|City|Owes",
    ],
  ])("keeps edits in their cells after %s", expectMerge);

  test.each<[string, Edit, string]>([
    ["column", column(0, 2), "City|Owes|Name / Oslo|100|Ann / Rome|250|BoXb"],
    ["row", row(2, 0), "BoXb|Rome|250 / Name|City|Owes / Ann|Oslo|100"],
  ])("keeps a caret in its cell when its %s is moved", async (_, edit, grid) => {
    const [ada, bob] = await tiptaps(GRID);
    typeAfter("Bo", "")(bob!);
    edit(ada!);
    await sync(ada!, bob!);
    type(bob!, "X");
    expect(await mergedGrid(ada!, bob!)).toBe(grid);
  });

  const setGrid =
    (grid: string): Edit =>
    ({ editor }) =>
      editor.commands.setContent(html(grid));
  const typeInCorners = all(typeAfter("Name", "s"), typeAfter("Ann", " Lee"), typeAfter("250", "0"));

  test.each<[string, Edit, Edit, string]>([
    [
      "moves a column and changes a cell",
      setGrid("City|Owes|Name / Bonn|100|Ann / Rome|250|Bob"),
      typeInCorners,
      "City|Owes|Names / Bonn|100|Ann Lee / Rome|2500|Bob",
    ],
    [
      "moves a row and changes one of its cells",
      setGrid("Bob|Bonn|250 / Name|City|Owes / Ann|Oslo|100"),
      typeInCorners,
      "Bob|Bonn|2500 / Names|City|Owes / Ann Lee|Oslo|100",
    ],
    [
      "moves a row and a column",
      setGrid("City|Owes|Name / Rome|250|Bob / Oslo|100|Ann"),
      typeInCorners,
      "City|Owes|Names / Rome|2500|Bob / Oslo|100|Ann Lee",
    ],
    [
      "moves a column and adds a row",
      setGrid("City|Owes|Name / Oslo|100|Ann / Bonn|7|Cy / Rome|250|Bob"),
      typeInCorners,
      "City|Owes|Names / Oslo|100|Ann Lee / Bonn|7|Cy / Rome|2500|Bob",
    ],
    [
      "moves a row and deletes a column",
      setGrid("Bob|250 / Name|Owes / Ann|100"),
      typeInCorners,
      "Bob|2500 / Names|Owes / Ann Lee|100",
    ],
    [
      "only exchanges two values",
      setGrid("Name|City|Owes / Ann|Rome|100 / Bob|Oslo|250"),
      typeInCorners,
      "Names|City|Owes / Ann Lee|Rome|100 / Bob|Oslo|2500",
    ],
  ])("keeps typing in its cells when one transaction %s", expectMerge);

  const merge =
    (first: string, last: string, offset = 0): Edit<User> =>
    (user) => {
      const { view } = user;
      const cell = (pos: number) => cellAround(view.state.doc.resolve(pos))!;
      view.dispatch(
        view.state.tr.setSelection(new CellSelection(cell(before(user, first)), cell(before(user, last) + offset))),
      );
      expect(mergeCells(view.state, view.dispatch)).toBe(true);
    };

  test.each<[string, Edit, Edit, string]>([
    [
      "side by side",
      merge("Ann", "Oslo"),
      typeEverywhere,
      "Name.0|City.1|Owes.2 / Ann.3Oslo.4|100.5 / Bob.6|Rome.7|250.8",
    ],
    [
      "of a column",
      merge("City", "Rome"),
      typeEverywhere,
      "Name.0|City.1Oslo.4Rome.7|Owes.2 / Ann.3|100.5 / Bob.6|250.8",
    ],
    [
      "of two whole rows",
      merge("Ann", "250"),
      typeEverywhere,
      "Name.0|City.1|Owes.2 / Ann.3Oslo.4100.5Bob.6Rome.7250.8 / ",
    ],
    [
      "of two whole columns",
      merge("Name", "Rome"),
      typeEverywhere,
      "Name.0City.1Ann.3Oslo.4Bob.6Rome.7|Owes.2 / 100.5 / 250.8",
    ],
    [
      "at whose start it was typed",
      merge("City", "Rome"),
      all(typeBefore("Oslo", "a"), typeBefore("Rome", "b")),
      "Name|CityaOslobRome|Owes / Ann|100 / Bob|250",
    ],
    [
      "that the typist merges too",
      merge("City", "Oslo"),
      all(typeAfter("Oslo", " West"), merge("City", "Oslo")),
      "Name|CityOslo West|Owes / Ann|100 / Bob|Rome|250",
    ],
  ])("keeps typing when someone merges cells %s", expectMerge);

  test.each<[string, string, Edit, string]>([
    ["beside it", "a| / b|c", merge("a", "a", 5), "az / b|c"],
    ["below it", "a|b / |c", merge("a", "c", -4), "az|b / c"],
    ["above it", "a| / b|c", merge("c", "a", 5), "a|cz / b"],
  ])("keeps typing in an empty cell that someone merges with the cell %s", async (_, grid, edit, result) => {
    for (const seed of SEEDS) {
      seedRandomness(seed);
      const [ada, bob] = await tiptaps(html(grid));
      edit(ada!);
      fill(bob!);
      expect([result, result.replace("cz", "zc")], `seed ${seed}`).toContain(await mergedGrid(ada!, bob!));
    }
  });

  test("keeps typing in a cell that a paste across the end of the table replaces", async () => {
    const rows = [{ cells: ["Name", "City"] }, { cells: ["Ann", "Oslo"] }];
    const [ada, bob] = await blockNotes([
      { type: "table", content: { type: "tableContent", rows } },
      { content: "the end" },
    ]);
    select(ada!, after(ada!, "Ann"), before(ada!, "end"));
    ada!.view.pasteText("ual ", {} as ClipboardEvent);
    typeBefore("Oslo", "typed")(bob!);
    bob!.editor.insertBlocks([{ content: "new" }], bob!.editor.document[0]!, "after");
    await merged(ada!, bob!);
    expect(ada!.view.state.doc.nodeAt(2)!.lastChild!.children.map(({ textContent }) => textContent)).toEqual([
      "Annual end",
      "typed",
    ]);
  });

  test("keeps typing in its cell when one transaction changes a cell and swaps the columns around an empty one", async () => {
    const [ada, bob] = await tiptaps(html("Name||Owes / Ann||100"));
    setGrid("Owes||Name / 150||Ann")(ada!);
    all(typeAfter("Ann", " Lee"), typeAfter("Owes", " us"))(bob!);
    expect(await mergedGrid(ada!, bob!)).toBe("Owes us||Name / 150||Ann Lee");
  });

  test("keeps a BlockNote table whole when it is moved while one of its columns is moved", async () => {
    const rows = [{ cells: ["Name", "City"] }, { cells: ["Ann", "Oslo"] }];
    const [ada, bob] = await blockNotes([
      { type: "table", content: { type: "tableContent", rows } },
      { content: "middle" },
      { content: "end" },
    ]);
    column(0, 1)(ada!);
    caretBefore("Name")(bob!);
    bob!.editor.moveBlocksDown();
    expect((await merged(ada!, bob!)).join(" ")).toContain("City Name Oslo Ann");
    expect(ada!.editor.document.filter((block) => block.type === "table")).toHaveLength(1);
  });

  test("keeps text typed in an undone paragraph when a cell of a deleted row is moved behind it", async () => {
    const [ada, bob, cy] = await tiptaps(GRID, 3);
    newItem("top", "")(ada!);
    await sync(ada!, bob!, cy!);
    bob!.view.dispatch(bob!.view.state.tr.insertText("typed", after(bob!, "top") + 2));
    run("Name", "deleteRow")(bob!);
    press(ada!, "Mod-z");
    column(2, 0)(cy!);
    expect(await merged(ada!, bob!, cy!)).toEqual(["top", "typed", "100", "Ann", "Oslo", "250", "Bob", "Rome", "end"]);
  });

  test("keeps typing when BlockNote merges cells, and when that is undone", async () => {
    const rows = [{ cells: ["Name", "City"] }, { cells: ["Ann", "Oslo"] }];
    const [ada, bob] = await blockNotes([
      { type: "table", content: { type: "tableContent", rows } },
      { content: "end" },
    ]);
    merge("Name", "Ann")(ada!);
    typeAfter("Ann", " Lee")(bob!);
    expect(await merged(ada!, bob!)).toEqual(["Name", "Ann Lee", "City", "Oslo", "end"]);
    ada!.editor.undo();
    expect(await merged(ada!, bob!)).toEqual(["Name", "City", "Ann Lee", "Oslo", "end"]);
  });

  test("takes along later typing and a later row when a column move is undone", async () => {
    const [ada, bob] = await tiptaps(GRID);
    column(0, 2)(ada!);
    await sync(ada!, bob!);
    all(typeAfter("Ann", " Lee"), run("Bob", "addRowAfter"), fill)(bob!);
    await sync(ada!, bob!);
    press(ada!, "Mod-z");
    expect(await mergedGrid(ada!, bob!)).toBe("Name|City|Owes / Ann Lee|Oslo|100 / Bob|Rome|250 / z|x|y");
  });

  test("keeps typing in its cell when BlockNote reorders the columns", async () => {
    const content = (...rows: string[]) => ({
      type: "tableContent" as const,
      rows: rows.map((cells) => ({ cells: cells.split("|") })),
    });
    const [ada, bob] = await blockNotes([
      { id: "table", type: "table", content: content("Name|City|Owes", "Ann|Oslo|100") },
      { content: "end" },
    ]);
    ada!.editor.updateBlock("table", { content: content("City|Owes|Name", "Oslo|100|Ann") });
    all(typeAfter("Name", "s"), typeAfter("Ann", " Lee"), typeAfter("100", "0"))(bob!);
    expect(await merged(ada!, bob!)).toEqual(["City", "Owes", "Names", "Oslo", "1000", "Ann Lee", "end"]);
    expect(ada!.editor.document.map(({ type: name, children }) => [name, children.length])).toEqual([
      ["table", 0],
      ["paragraph", 0],
    ]);
  });

  test("stores the cells in their new order, which is what format 1 displays", async () => {
    const [ada] = await tiptaps(GRID, 1);
    all(column(0, 2), row(2, 1))(ada!);
    expect(ada!.text.toString()).toBe("top City Owes Name Rome 250 Bob Oslo 100 Ann end ".replaceAll(" ", "\n"));
  });

  test("keeps headers in place, and merged cells whole", async () => {
    const [ada, bob] = await tiptaps(
      '<p>top</p><table><tr><th>Name</th><td colspan="2">Trip</td></tr><tr><th>Ann</th><td>Oslo</td><td>Rome</td></tr></table><p>end</p>',
    );
    for (const user of [ada!, bob!]) column(0, 2)(user);
    const moved = ada!.view.state.doc.toJSON();
    expect(await mergedGrid(ada!, bob!)).toBe("Trip|Name / Oslo|Rome|Ann");
    expect(ada!.view.state.doc.toJSON()).toEqual(moved);
  });
});

test("a rule that two users moved is still there after the winning move is undone", async () => {
  const [ada, bob] = await tiptaps("<p>a</p><hr><p>b</p>");
  for (const [{ view }, target] of [
    [ada!, 6],
    [bob!, 0],
  ] as const)
    view.dispatch(view.state.tr.delete(3, 4).insert(target, view.state.doc.child(1)));
  await sync(ada!, bob!);
  typeAfter("a", "!")(ada!);
  await sync(ada!, bob!);
  press(bob!, "Mod-z");
  await merged(ada!, bob!);
  expect(ada!.view.state.doc.toString()).toBe('doc(paragraph("a!"), horizontalRule, paragraph("b"))');
});

test("text stays with the block that it was joined to when a new block comes between the halves of another join", async () => {
  const [ada, bob] = await tiptaps("<p>one</p><p>two</p><p>three</p>");
  all(pressBefore("two", "Backspace"), pressBefore("three", "Backspace"))(ada!);
  all(caretBefore("two"), (user) => type(user, "X"), newItem("two", "new"))(bob!);
  expect(await merged(ada!, bob!)).toEqual(["oneXtwothree", "new"]);
});

test("two users can edit a block whose text a merge has interleaved with that of the next block", async () => {
  const [ada, bob] = [await tiptap(), await tiptap()];
  const start = (id: string, insert: string) => ({ insert, attributes: { "block:start": id } });
  const end = (id: string) => ({ insert: "\n", attributes: { block: { ids: [id] } } });
  ada.text.applyDelta([
    start("b", "early "),
    start("a", "one"),
    end("a"),
    start("c", "late "),
    start("b", "two"),
    end("b"),
    { insert: "three" },
    end("c"),
  ]);
  expect(await merged(ada, bob)).toEqual(["one", "early two", "late three"]);
  typeBefore("early", "very ")(ada);
  typeAfter("two", "!")(bob);
  expect(await merged(ada, bob)).toEqual(["one", "very early two!", "late three"]);
});

test("deleting from a paragraph into a table adds no column", async () => {
  const [ada] = await tiptaps(
    "<p>Prices today</p><table><tr><td>Item</td><td>Cost</td></tr><tr><td>Tea</td><td>3</td></tr></table><p>end</p>",
    1,
  );
  select(ada!, after(ada!, "Prices"), after(ada!, "Item"));
  press(ada!, "Backspace");
  await merged(ada!);
  expect(ada!.view.state.doc.child(1).children.map(({ childCount }) => childCount)).toEqual([2, 2]);
});

test.each(["Wear", "Open", "Keep"])(
  "Enter after %s keeps every block in a container that the schema lacks",
  async (word) => {
    const box = Node.create({
      name: "warning",
      group: "block",
      content: "block+",
      parseHTML: () => [{ tag: "aside" }],
      renderHTML: () => ["aside", 0],
    });
    const [newer, older] = [await tiptap({ extensions: [box] }), await tiptap()];
    newer.editor.commands.setContent("<aside><p>Wear</p><p>Open</p><p>Keep dry</p></aside><p>end</p>");
    await sync(newer, older);
    newItem(word, "new")(older);
    await merged(newer, older);
    expect(newer.view.state.doc.children.map((node) => [node.type.name, node.childCount])).toEqual([
      ["warning", 4],
      ["paragraph", 1],
    ]);
  },
);

describe("a selection", () => {
  test.each<[string, string, string, Edit, string[]]>([
    ["stays at the end of a word that is replaced", "", "teh", pasteOver("teh", "the"), ["a theX door", "end"]],
    ["does not grow over what is typed before it", "teh", "teh", typeAfter("a ", "big "), ["a big X door", "end"]],
    ["does not grow over what is typed after it", "teh", "teh", typeAfter("teh", " big"), ["a X big door", "end"]],
    [
      "does not grow over what is typed before it at the start of a block",
      "a teh",
      "a teh",
      all(caretBefore("a teh"), (user) => type(user, "See ")),
      ["See X door", "end"],
    ],
    ["follows a block that is moved", "teh", "teh", drag("teh"), ["end", "a X door"]],
  ])("%s", async (_, from, to, edit, lines) => {
    const [ada, bob] = await tiptaps("<p>a teh door</p><p>end</p>");
    select(ada!, from ? before(ada!, from) : after(ada!, to), after(ada!, to));
    edit(bob!);
    await sync(ada!, bob!);
    type(ada!, "X");
    expect(linesOf(ada!)).toEqual(lines);
  });

  test("and a comment's cursors return to their words when another replica undoes their deletion", async () => {
    const [ada, bob] = await tiptaps("<p>a big red door</p>");
    select(ada!, before(ada!, "red"), after(ada!, "red"));
    const comment = [ada!.text.cursor(2, "right"), ada!.text.cursor(5)];
    bob!.editor.commands.deleteRange({ from: 2, to: after(bob!, "doo") });
    await sync(ada!, bob!);
    press(bob!, "Mod-z");
    await sync(ada!, bob!);
    const { doc, selection } = ada!.view.state;
    expect([doc.textBetween(selection.from, selection.to), comment.map((cursor) => ada!.text.resolve(cursor))]).toEqual(
      ["red", [2, 5]],
    );
  });

  test("follows typing into a moved block", async () => {
    const [ada, bob] = await tiptaps(THREE);
    drag("two")(ada!);
    typeAfter("two", " lo")(bob!);
    await sync(ada!, bob!);
    type(bob!, "ng");
    expect(await merged(ada!, bob!)).toEqual(["one", "three", "two long words"]);
  });

  test.each<[string, Edit, string[], string[]]>([
    ["an undo of Enter at the end of a block", typeAfter("all", ""), ["Mod-z"], ["Dear allX", "Thanks"]],
    ["an undo of Enter at the start of a block", caretBefore("Thanks"), ["Mod-z"], ["Dear all", "XThanks"]],
    ["a redo of Enter at the end of a block", typeAfter("all", ""), ["Mod-z", "Mod-y"], ["Dear all", "X", "Thanks"]],
    ["a redo of a split", typeAfter("Dear", ""), ["Mod-z", "Mod-y"], ["Dear", "X all", "Thanks"]],
  ])("is where the user expects it after %s", async (_, place, keys, lines) => {
    const [ada] = await tiptaps("<p>Dear all</p><p>Thanks</p>", 1);
    place(ada!);
    for (const key of ["Enter", ...keys]) press(ada!, key);
    type(ada!, "X");
    expect(linesOf(ada!)).toEqual(lines);
  });
});

test("a remote change to the nesting of a block waits until a composition in it has ended", async () => {
  const [ada, bob] = await tiptaps("<p>Tea:</p><p>end</p>");
  const composing = vi.spyOn(ada!.view, "composing", "get").mockReturnValue(true);
  typeAfter("Tea:", "ch")(ada!);
  all<TiptapUser>(caretBefore("Tea"), ({ editor }) => editor.commands.toggleBulletList())(bob!);
  await sync(ada!, bob!);
  expect(ada!.view.state.doc.firstChild!.type.name).toBe("paragraph");
  ada!.view.dispatch(ada!.view.state.tr.insertText("茶", 5, 7));
  composing.mockReturnValue(false);
  await expect.poll(() => ada!.view.state.doc.firstChild!.type.name).toBe("bulletList");
  expect(await merged(ada!, bob!)).toEqual(["Tea:茶", "end"]);
});

test("a read-only editor writes nothing when it is clicked, although a plugin adds a paragraph", async () => {
  const [writer, reader] = [await tiptap(), await tiptap({ trailingNode: true })];
  reader.editor.setEditable(false);
  writer.editor.commands.setContent("<h1>Notes</h1>");
  await sync(writer, reader);
  select(reader, 2);
  await Promise.resolve();
  expect([reader.doc.version(), linesOf(reader), reader.errors]).toEqual([writer.doc.version(), ["Notes"], []]);
});

test("a locked editor stores what the app inserts, unless the user may only read", async () => {
  const [ada] = await tiptaps("<p>Notes</p>", 1);
  const { editor, doc, text, errors } = ada!;
  editor.setEditable(false);
  editor.commands.insertContentAt(1, "My ");
  expect([text.toString(), errors]).toEqual(["My Notes\n", []]);

  vi.spyOn(doc, "status", "get").mockReturnValue({ ...doc.status, access: "read" });
  const version = doc.version();
  editor.commands.setContent("<p>Other words</p>");
  await expect.poll(() => linesOf(ada!)).toEqual(["My Notes"]);
  expect([doc.version(), errors]).toEqual([version, [expect.stringMatching(/^FORBIDDEN: /)]]);
});

describe("BlockNote", () => {
  const compass = ["north", "east", "south", "west"].map((word) => ({ id: word, content: word }));
  const ids = ({ editor }: BlockNoteUser): string[] => editor.document.map(({ id }) => id);

  test("keeps typing in a child that is joined to its parent", async () => {
    const [ada, bob] = await blockNotes([{ content: "Pack:", children: [{ content: "socks" }, { content: "more" }] }]);
    pressBefore("socks", "Backspace")(ada!);
    all(typeAfter("socks", " and boots"), typeAfter("more", "!"))(bob!);
    expect(await merged(ada!, bob!)).toEqual(["Pack:socks and boots", "more!"]);
  });

  test("has a block once, with its ID and all typing, after three users moved it or typed in it", async () => {
    const users = await blockNotes(compass, 3);
    for (const user of users) typeAfter("south", "")(user);
    users[0]!.editor.moveBlocksUp();
    users[1]!.editor.moveBlocksDown();
    type(users[2]!, " pole");
    expect(await merged(...users)).toEqual(["north", "south pole", "east", "west"]);
    expect(ids(users[0]!)).toEqual(["north", "south", "east", "west"]);
  });

  test.each([
    ["north", "north", ["north#", "east", "south", "west"]],
    ["north", "no", ["no#rth", "east", "south", "west"]],
    ["east", "east", ["north", "east#", "south", "west"]],
  ])("takes later typing along when a move of %s is undone, typed after %s", async (id, words, lines) => {
    const [ada, bob] = await blockNotes(compass);
    ada!.editor.setTextCursorPosition(id);
    ada!.editor.moveBlocksDown();
    await sync(ada!, bob!);
    typeAfter(words, "#")(bob!);
    await sync(ada!, bob!);
    ada!.editor.undo();
    expect(await merged(ada!, bob!)).toEqual(lines);
    expect(ids(ada!)).toEqual(["north", "east", "south", "west"]);
  });

  test("takes typing along when the mover receives it before the typist receives the move", async () => {
    const [ada, bob] = await blockNotes(compass);
    ada!.editor.setTextCursorPosition("north");
    ada!.editor.moveBlocksDown();
    typeAfter("north", "#")(bob!);
    ada!.doc.import(bob!.doc.export());
    expect(await merged(ada!, bob!)).toEqual(["east", "north#", "south", "west"]);
  });

  test("displays what only the losing copy of a moved table has in the winner's cell", async () => {
    const users = await blockNotes([
      compass[0]!,
      { type: "table", content: { type: "tableContent", rows: [{ cells: ["boat"] }] } },
      ...compass.slice(1),
    ]);
    const [ada, bob] = users;
    typeBefore("boat", "big banana")(ada!);
    ada!.editor.moveBlocksDown();
    caretBefore("boat")(bob!);
    bob!.editor.moveBlocksUp();
    bob!.doc.import(ada!.doc.export());
    expect(linesOf(bob!)).toEqual(["big bananaboat", "north", "east", "south", "west"]);
    expect(bob!.editor.document.filter((block) => block.type === "table")).toHaveLength(1);
    await merged(...users);
  });

  test("has unique IDs after two users pressed Enter at the start of one block", async () => {
    const users = await blockNotes(compass);
    for (const user of users) pressBefore("south", "Enter")(user);
    await merged(...users);
    expect(new Set(ids(users[0]!)).size).toBe(6);
  });

  test("keeps the slash menu open while someone types above it", async () => {
    const [ada, bob] = await blockNotes(compass);
    const menu = ada!.editor.getExtension(SuggestionMenu)!;
    typeAfter("south", " ")(ada!);
    menu.openSuggestionMenu("/", { deleteTriggerCharacter: true });
    type(ada!, "he");
    typeAfter("north", " by northwest")(bob!);
    await sync(ada!, bob!);
    type(ada!, "ad");
    expect(menu.store.state).toMatchObject({ show: true, query: "head" });
  });

  test("tells onChange which changes are remote, and which are undone", async () => {
    const [ada, bob] = await blockNotes(compass);
    const [sources, onLocalChange] = [[] as string[], vi.fn()];
    ada!.editor.onChange(onLocalChange, false);
    ada!.editor.onChange((_, context) => void sources.push(...context.getChanges().map(({ source }) => source.type)));
    typeAfter("north", "!")(bob!);
    await sync(ada!, bob!);
    typeAfter("west", "!")(ada!);
    ada!.editor.undo();
    expect(sources).toEqual(["yjs-remote", "local", "undo-redo"]);
    expect(onLocalChange).toHaveBeenCalledOnce();
  });
});
