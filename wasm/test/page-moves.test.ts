/** Edits that meet a move: one example for each rule of docs/internals/page-format.md. */
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { Schema, type Node } from "prosemirror-model";
import { NodeSelection } from "prosemirror-state";
import { Transform } from "prosemirror-transform";
import { describe, expect, onTestFinished, test, vi } from "vitest";

import { open, type Doc } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";
import {
  applyToPage,
  cursorAt,
  mapPosition,
  nodeOf,
  positionAt,
  trackPosition,
  updatePage,
} from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { meet } from "./editors.js";
import { temporaryFolder } from "./folders.js";
import { node, p, schema } from "./intent/commands.js";
import {
  all,
  edit,
  editor,
  editors,
  format,
  join,
  linesOf,
  move,
  positionOf,
  redo,
  remove,
  removeBlock,
  replace,
  split,
  sync,
  tick,
  typeAfter,
  typeBefore,
  undo,
} from "./page-moves/editor.js";
import type { Edit, Editor } from "./page-moves/editor.js";
import { openPage } from "./pages.js";
import { seedRandomness } from "./seeded.js";

const THREE = [p("top"), p("pay 10 euros"), p("end")];
/** Replica IDs order concurrent insertions, and these seeds give both orders. */
const SEEDS = [1, 2, 3];
const MOVES = process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 1_000 : 100;
const list = (...items: string[]): Node => node("list", ...items.map((text) => node("item", p(text))));
const drag = (words: string, target: string): Edit =>
  edit(words, (tr, from, to) => tr.delete(from, to).insertText(words, positionOf(tr.doc, target) + target.length));
const read = ({ doc }: { readonly doc: Doc }): Node => nodeOf(schema, doc.text("page"));

/** Two editors of a page, once with each order of their replica IDs. That order breaks the ties of a merge. */
async function* inBothOrders(blocks: readonly Node[]): AsyncGenerator<[Editor, Editor]> {
  const orders = new Set<boolean>();
  for (let seed = 1; orders.size < 2; seed += 1) {
    seedRandomness(seed);
    const [ada, bob] = await editors(blocks);
    const order = ada.doc.replica < bob.doc.replica;
    if (!orders.has(order)) yield [ada, bob];
    orders.add(order);
  }
}

/** The URL of a server that never answers, and so grants no access. */
async function silentRelay(): Promise<string> {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  return `ws://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Syncs, and checks that all editors display the stored page, also after each of them has tidied it. */
async function merged(...users: Editor[]): Promise<Node> {
  await sync(...users);
  const page = read(users[0]!);
  for (const { view } of users) expect(view.state.doc.toJSON()).toEqual(page.toJSON());
  for (const user of users) all(typeAfter("top", "!"), remove("!"))(user);
  await sync(...users);
  for (const { view, errors } of users) expect([errors, view.state.doc.toJSON()]).toEqual([[], page.toJSON()]);
  typeAfter("top", "!")(users[0]!);
  expect(users[0]!.text.toString().replace("!", "").split("\n").filter(Boolean)).toEqual(
    linesOf(page).split("|").filter(Boolean),
  );
  return page;
}

test.each<[string, Edit, Edit, string]>([
  ["a correction", move("pay"), replace("10", "25"), "top|end|pay 25 euros"],
  ["a correction of the first word", move("pay", 0), replace("pay", "owe"), "owe 10 euros|top|end"],
  ["the deletion of all text", move("pay"), remove("pay 10 euros"), "top|end|"],
  [
    "typing and a deletion among surrogate pairs",
    all(typeAfter("10", "😀😀"), move("pay")),
    all(typeAfter("euros", "🙂!?"), remove("!"), remove("pay ")),
    "top|end|10😀😀 euros🙂?",
  ],
  [
    "a correction, after three moves",
    all(move("pay"), move("pay", 0), move("pay")),
    replace("10", "25"),
    "top|end|pay 25 euros",
  ],
  [
    "a correction, after the block above was moved too",
    all(move("pay"), move("top")),
    replace("10", "25"),
    "end|pay 25 euros|top",
  ],
  [
    "typing in the last block, after the block above was moved too",
    all(move("end", 0), move("pay", 0)),
    typeAfter("en", "-"),
    "pay 10 euros|en-d|top",
  ],
  ["a correction, after an undo", all(move("pay"), undo), replace("10", "25"), "top|pay 25 euros|end"],
  ["a correction, after an undo and a redo", all(move("pay"), undo, redo), replace("10", "25"), "top|end|pay 25 euros"],
  [
    "typing at both ends, after an undo and another move",
    all(move("pay"), undo, move("pay", 0)),
    all(typeBefore("pay", "do "), typeAfter("euros", " now")),
    "do pay 10 euros now|top|end",
  ],
  [
    "typing, after the block was deleted and restored",
    all(removeBlock("pay"), undo),
    typeAfter("10", "0"),
    "top|pay 100 euros|end",
  ],
  [
    "a deletion and an undo of the same block",
    all(removeBlock("pay"), undo),
    all(removeBlock("pay"), undo),
    "top|pay 10 euros|end",
  ],
  ["a split", move("pay"), all(split("euros"), typeBefore("euros", "in ")), "top|end|pay 10 |in euros"],
  [
    "a split whose first half is then replaced",
    move("pay"),
    all(split("10"), typeAfter("pay ", "1"), remove("pay ")),
    "top|end|1|10 euros",
  ],
  ["a split in a copy that loses", move("pay", 0), all(move("pay"), split("euros")), "pay 10 |euros|top|end"],
  [
    "a join of a copy that loses",
    all(move("pay"), move("pay", 0)),
    all(move("pay"), join("pay")),
    "pay 10 euros|top|end",
  ],
  ["a drag of the same words into another block", drag("euros", "top"), drag("euros", "top"), "topeuros|pay 10 |end"],
  [
    "a word that the mover has deleted and typed again",
    all(remove("10"), typeAfter("pay ", "10"), move("pay")),
    remove("10"),
    "top|end|pay 10 euros",
  ],
  ["a deletion that was undone", move("pay"), all(remove("10"), undo), "top|end|pay 10 euros"],
  ["the deletion of the whole block, which survives", move("pay"), removeBlock("pay"), "top|end|pay 10 euros"],
  [
    "typing at its start, after the mover has joined the blocks around it",
    all(move("pay", 0), join("end")),
    typeBefore("pay", "do "),
    "do pay 10 euros|topend",
  ],
  [
    "new lines beside the block, which stay",
    move("pay"),
    all(typeAfter("top", "A"), split("A"), typeBefore("end", "B")),
    "top|A|Bend|pay 10 euros",
  ],
])("a move merges with %s", async (_, first, second, lines) => {
  for await (const [ada, bob] of inBothOrders(THREE)) {
    first(ada);
    second(bob);
    expect(linesOf(await merged(ada, bob))).toBe(lines);
  }
});

test.each<[string, Edit, Edit]>([
  [
    "join two blocks",
    all(move("bbb"), removeBlock("eee"), removeBlock("ccc"), join("aaa")),
    all(move("bbb"), join("eee"), typeBefore("eee", "rrr ")),
  ],
  [
    "reorder words",
    all(join("ccc"), move("aaa"), move("bbb", 1), split("bbb"), join("aaa")),
    all(move("ddd"), move("ddd", 0)),
  ],
])("two users keep every word once if storing the page as displayed would %s", async (_, first, second) => {
  for await (const [ada, bob] of inBothOrders([p("top"), p("aaa bbb "), p("ccc ddd "), p("eee fff ")])) {
    first(ada);
    second(bob);
    await sync(ada, bob);
    const letters = (): string[] => Array.from(read(ada).textContent).sort();
    const before = letters();
    for (const user of [ada, bob]) all(typeAfter("top", "!"), remove("!"))(user);
    await sync(ada, bob);
    expect(letters(), linesOf(read(ada))).toEqual(before);
  }
});

describe("typing follows a move whose deletion mark has lost its live characters", () => {
  test.each<[string, Edit]>([
    ["a new block", all()],
    ["a block that was moved before", all(move("buy"), move("buy", 0))],
  ])("to another move, in %s", async (_, prepare) => {
    for await (const [ada, bob] of inBothOrders([p("buy milk"), p("call"), p("top of it"), p("end")])) {
      prepare(ada);
      await sync(ada, bob);
      move("buy", 3)(ada);
      move("call")(bob);
      ada.doc.import(bob.doc.export());
      await Promise.resolve();
      typeAfter("buy", " oat")(bob);
      remove(" of")(ada);
      expect(linesOf(await merged(ada, bob))).toBe("top it|buy oat milk|end|call");
    }
  });

  test("to a deletion, also if the typing continues after the page was edited", async () => {
    for await (const [ada, bob] of inBothOrders([p("buy milk"), p("on top"), p("end")])) {
      all(move("buy"), remove("on "))(ada);
      typeAfter("buy", " oat")(bob);
      ada.doc.import(bob.doc.export());
      await Promise.resolve();
      typeAfter("end", ".")(ada);
      typeAfter("oat", "y")(bob);
      expect(linesOf(await merged(ada, bob))).toBe("top|end.|buy oaty milk");
    }
  });

  test("but plain text that is inserted at the old place stays", async () => {
    const [ada, bob] = await editors([p("buy milk"), p("on top"), p("end")]);
    all(move("buy"), remove("on "))(ada);
    await sync(ada, bob);
    bob.text.insert(0, "at ");
    expect(linesOf(await merged(ada, bob))).toBe("at top|end|buy milk");
  });

  test("but typing in the other half of a split stays", async () => {
    for await (const [ada, bob] of inBothOrders([p("buy milk on top"), p("end")])) {
      split("milk")(ada);
      await sync(ada, bob);
      all(move("buy"), remove("milk on "))(ada);
      typeAfter("milk ", "at ")(bob);
      expect(linesOf(await merged(ada, bob))).toBe("at top|end|buy ");
    }
  });
});

describe("two users who repair a page at once", () => {
  const filledLines = (user: Editor): string[] => linesOf(read(user)).split("|").filter(Boolean);

  test.each(["new ", "a "])("keep %j once if they take it out of the middle of a block", async (word) => {
    for await (const [ada, bob] of inBothOrders([p("top"), p("aaa bbb "), p("ccc "), p("end")])) {
      all(
        remove("aaa "),
        move("bbb", 3),
        typeBefore("bbb", "one two "),
        typeAfter("ccc ", "ddd "),
        move("bbb", 1),
      )(ada);
      all(move("ccc", 0), typeAfter("aaa ", word))(bob);
      await sync(ada, bob);
      const before = filledLines(ada);
      for (const user of [ada, bob]) all(typeAfter("top", "!"), remove("!"))(user);
      await sync(ada, bob);
      expect(filledLines(ada)).toEqual(before);
    }
  });

  test("keep a word with its space if their pages differ", async () => {
    for (const seed of SEEDS) {
      seedRandomness(seed);
      const [ada, bob, cy] = (await editors([p("top"), p("pay"), p("aaa bbb "), p("end")], 3)) as [
        Editor,
        Editor,
        Editor,
      ];
      split("bbb")(ada);
      removeBlock("aaa")(cy);
      await sync(cy, ada);
      all(typeAfter("aaa ", "one "), move("end", 1))(bob);
      await sync(bob, ada);
      move("end", 2)(cy);
      move("pay")(bob);
      await sync(ada, cy);
      typeBefore("one", "two ")(cy);
      await sync(cy, bob);
      move("pay")(cy);
      move("end", 2)(bob);
      await sync(ada, bob, cy);
      expect(
        linesOf(read(ada))
          .match(/one |two /g)
          ?.sort(),
        `seed ${seed}: ${linesOf(read(ada))}`,
      ).toEqual(["one ", "two "]);
    }
  });
});

test("a block whose move is undone survives a concurrent join with similar text", async () => {
  for await (const [ada, bob] of inBothOrders([p("top"), p("pay "), p("middle"), p("pays well")])) {
    move("pay ", 3)(ada);
    await sync(ada, bob);
    undo(ada);
    join("pays")(bob);
    expect(linesOf(await merged(ada, bob))).toBe("top|pay |middle|pays well");
  }
});

test("a new last item follows its moved list", async () => {
  const [ada, bob] = await editors([p("top"), list("tea", "milk"), p("end")]);
  move("tea", 0)(ada);
  edit("milk", (tr, from) => tr.insert(tr.doc.resolve(from).after(-1), node("item", p("rum"))))(bob);
  expect((await merged(ada, bob)).toString()).toBe(
    node("doc", list("tea", "milk", "rum"), p("top"), p("end")).toString(),
  );
});

test("typing keeps the formatting around it, and formatting that has followed a move can be removed", async () => {
  const [ada, bob] = await editors(THREE);
  format("10 euros")(ada);
  await sync(ada, bob);
  move("pay")(ada);
  all(typeAfter("10", " more"), format("pay"))(bob);
  expect((await merged(ada, bob)).lastChild!.toString()).toBe('paragraph(style("pay"), " ", style("10 more euros"))');
  edit("pay", (tr, from, to) => tr.removeMark(from, to))(ada);
  expect(read(ada).lastChild!.toString()).toBe('paragraph("pay ", style("10 more euros"))');
});

test("the typist can undo typing and a deletion that have followed a move", async () => {
  const [ada, bob] = await editors(THREE);
  move("pay")(ada);
  replace("10", "25")(bob);
  await sync(ada, bob);
  undo(bob);
  expect(linesOf(await merged(ada, bob))).toBe("top|end|pay 10 euros");
});

test("the old link of a restored block does not hide the link of a block that is moved beside it", async () => {
  for await (const [ada, bob] of inBothOrders([p("pay 10 euros"), p("tea"), p("top"), p("end")])) {
    // The first undo gives the link priority over a new mark, and the deletion makes the second undo restore two pieces.
    all(move("pay"), move("pay", 0), undo, remove("10 "))(ada);
    await sync(ada, bob);
    move("tea", 3)(bob);
    all(move("pay", 0), undo, typeAfter("te", "-"))(ada);
    await sync(ada, bob);
    expect(linesOf(read(ada)).split("|").sort()).toEqual(["end", "pay euros", "te-a", "top"]);
  }
});

test("a word that an undo restores is not deleted again by a replica that has seen only its deletion", async () => {
  const [ada, bob] = await editors(THREE);
  remove("10 ")(ada);
  await sync(ada, bob);
  // This deletion of the block joins the undo step of the word.
  ada.view.dispatch(ada.view.state.tr.delete(5, 16));
  all(undo, move("pay"))(ada);
  expect(linesOf(await merged(ada, bob))).toBe("top|end|pay 10 euros");
});

describe("undo reverts the last edit after another user has moved its block", () => {
  test("typing, and nothing that was typed before it", async () => {
    const [ada, bob] = await editors(THREE);
    all(typeAfter("top", " up"), typeAfter("euros", " now"))(bob);
    await sync(ada, bob);
    move("pay")(ada);
    await sync(ada, bob);
    undo(bob);
    expect(linesOf(read(bob))).toBe("top up|end|pay 10 euros");
    redo(bob);
    expect(linesOf(await merged(ada, bob))).toBe("top up|end|pay 10 euros now");
  });

  test("concurrent typing, also after the page was edited again", async () => {
    const [ada, bob] = await editors(THREE);
    move("pay")(ada);
    typeAfter("euros", " now")(bob);
    await sync(ada, bob);
    typeAfter("end", "!")(ada);
    await sync(ada, bob);
    undo(bob);
    expect(linesOf(read(bob))).toBe("top|end!|pay 10 euros");
  });

  test("a concurrent deletion, which can be redone", async () => {
    const [ada, bob] = await editors(THREE);
    move("pay")(ada);
    remove("10 ")(bob);
    for (const step of [undo, redo]) {
      await sync(ada, bob);
      step(bob);
    }
    expect(linesOf(await merged(ada, bob))).toBe("top|end|pay euros");
  });

  test("but a split does not join the moved half to its new neighbour", async () => {
    const [ada, bob] = await editors(THREE);
    split("euros")(bob);
    await sync(ada, bob);
    move("pay", 0)(ada);
    await sync(ada, bob);
    undo(bob);
    expect(linesOf(await merged(ada, bob))).toBe("pay 10 |top|euros|end");
  });
});

test("a deletion that waits for write access follows a second move", async () => {
  const storage = fileStorage(temporaryFolder());
  const [ada, bob] = await editors(THREE);
  const version = ada.doc.version();
  move("pay")(ada);
  remove("10 ")(bob);
  const first = ada.doc.export({ since: version });
  ada.doc.import(bob.doc.export());
  const between = ada.doc.version();
  move("pay", 0)(ada);
  const reader = await open("waiting", { storage, relay: await silentRelay() });
  for (const delta of [bob.doc.export(), first, ada.doc.export({ since: between })]) {
    reader.import(delta);
    await reader.saved();
  }
  await reader.close();
  const doc = await open("waiting", { storage });
  await sync(ada, { doc });
  expect(linesOf(read(ada))).toBe("pay euros|top|end");
  await doc.close();
});

test.each([
  ["at its end", typeAfter("two", "\nthree"), "one\ntwo\nthree"],
  ["in its middle", typeAfter("one", "\nhalf"), "one\nhalf\ntwo"],
])("a new line %s stays in moved code", async (_, type, code) => {
  for await (const [ada, bob] of inBothOrders([p("top"), node("heading", "one\ntwo"), p("end")])) {
    move("one")(ada);
    type(bob);
    await sync(ada, bob);
    const expected = node("doc", p("top"), p("end"), node("heading", code)).toString();
    expect(read(ada).toString()).toBe(expected);
    all(typeAfter("top", "!"), remove("!"))(ada);
    expect(read(ada).toString()).toBe(expected);
  }
});

test("typing and a cursor follow an empty heading", async () => {
  for await (const [ada, bob] of inBothOrders([p("top"), node("heading"), p("end")])) {
    const cursor = cursorAt(schema, bob.text, 6);
    ada.view.dispatch(ada.view.state.tr.delete(5, 7).insert(10, node("heading")));
    bob.view.dispatch(bob.view.state.tr.insertText("Title", 6));
    await sync(ada, bob);
    expect([read(bob).toString(), positionAt(schema, bob.text, cursor)]).toEqual([
      node("doc", p("top"), p("end"), node("heading", "Title")).toString(),
      16,
    ]);
  }
});

describe("edits made offline follow a move that arrives after a reload", () => {
  const moved = node(
    "doc",
    p("top"),
    p("end"),
    node(
      "list",
      schema.node("item", { done: true }, p("buy oat ", schema.text("milk", [schema.mark("style")]), " eggs")),
    ),
  );

  test.each([
    ["while no editor is open", false],
    ["and are still there after another reload", true],
  ])("%s", async (_, reloads) => {
    const storage = fileStorage(temporaryFolder());
    const [ada] = await editors([p("top"), list("buy milk and eggs"), p("end")]);
    const bob = await editor(await open("offline", { storage }));
    await sync(ada, bob);
    all(typeBefore("milk", "oat "), remove("and "), format("milk"), tick("milk"))(bob);
    bob.view.destroy();
    await bob.doc.close();
    move("buy")(ada);

    let doc = await open("offline", { storage });
    doc.import(ada.doc.export());
    if (reloads) doc = await doc.close().then(() => open("offline", { storage }));
    await sync(ada, { doc });
    for (const page of [read({ doc }), ada.view.state.doc]) expect(page.toJSON()).toEqual(moved.toJSON());
    await doc.close();
  });
});

test("a client without write access displays the typing, and writes nothing", async () => {
  const [ada, bob] = await editors(THREE);
  const reader = await editor(await open("reader", { relay: await silentRelay() }));
  move("pay")(ada);
  all(typeAfter("euros", " now"), remove("10 "))(bob);
  for (const { doc } of [bob, ada]) reader.doc.import(doc.export());
  await Promise.resolve();
  expect(linesOf(reader.view.state.doc)).toBe("top|end|pay 10 euros now");
  const merger = await openPage();
  for (const { doc } of [ada, bob]) merger.import(doc.export());
  expect(reader.doc.version()).toEqual(merger.version());
  await merger.close();
});

test("erased text does not return through a move, or through the undo of one", async () => {
  const [ada, bob] = await editors([p("top"), p("the secret word"), p("end")]);
  move("secret")(ada);
  bob.text.erase("top\nthe ".length, "secret ".length);
  await sync(ada, bob);
  expect(linesOf(read(ada))).toBe("top|end|the word");
  undo(ada);
  expect(linesOf(await merged(ada, bob))).toBe("top|the word|end");
});

test.each([
  ["after two moves", true],
  ["concurrently with them", false],
])("text that is erased %s leaves the mover's undo stack and journal", async (_, isSynced) => {
  const [ada, bob] = await editors([p("top"), p("the secret word"), p("end")]);
  await ada.doc.keepJournal();
  const versions: Uint8Array[] = [];
  for (const index of [3, 0]) {
    move("secret", index)(ada);
    await Promise.resolve();
    versions.push(ada.doc.version());
  }
  if (isSynced) await sync(ada, bob);
  bob.text.erase(bob.text.toString().indexOf("secret"), "secret ".length);
  await sync(ada, bob);
  for (const step of [
    undo,
    undo,
    ...versions.map(
      (version): Edit =>
        ({ doc }) =>
          doc.revert(version),
    ),
  ]) {
    step(ada);
    expect(linesOf(read(ada))).toContain("the word");
  }
});

test("erasing the words beside a moved block's old place does not keep an undo from restoring it", async () => {
  const [ada] = await editors(THREE);
  move("pay", 0)(ada);
  ada.doc.transact(() => ada.text.erase(ada.text.toString().indexOf("end"), 1), { undo: false });
  undo(ada);
  expect(linesOf(read(ada))).toBe("top|pay 10 euros|nd");
});

test(`a link stays below 300 bytes after ${MOVES} moves`, async () => {
  const [ada] = await editors(THREE);
  for (let count = 0; count < MOVES; count += 1) move("pay", count % 2 === 0 ? 3 : 0)(ada);
  const links = ada.text
    .toDelta()
    .flatMap(({ attributes }) => (attributes?.["block:copy"] ? JSON.stringify(attributes["block:copy"]).length : []));
  expect(links).not.toEqual([]);
  expect(Math.max(...links)).toBeLessThan(300);
});

test("a page stays editable whatever its links say", async () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    seedRandomness(seed);
    const [random, [ada, bob]] = [dice(seed), await editors(THREE)];
    const run = (count: number): string => `${ada.doc.replica}:${1 + random(40)}+${count}`;
    for (let step = 0; step < 6; step += 1) {
      const [count, from] = [1 + random(12), random(ada.text.length)];
      const link = [
        run(count),
        run(count + Number(random(8) === 0)),
        random(3),
        "",
        ...[[], [""], ["x"], ["x", 0]][random(4)]!,
      ];
      if (random(3) === 0)
        ada.text.mark(from, ada.text.length, "block:deleted:0", {
          ids: [],
          parent: "",
          keeps: run(2),
          links: [link, 7],
        });
      else ada.text.mark(from, ada.text.length, "block:copy", link);
      if (random(2) === 0) ada.text.delete(random(ada.text.length), 1);
    }
    await sync(ada, bob);
    bob.view.dispatch(bob.view.state.tr.insertText("+", 1));
    expect([bob.errors, read(bob).textContent], `seed ${seed}`).toEqual([[], bob.view.state.doc.textContent]);
    expect(read(bob).textContent).toContain("+");
  }
});

describe("a position", () => {
  test("follows its word through a split and two moves", async () => {
    const [ada, bob] = await editors(THREE);
    const tracked = trackPosition(ada.view, positionOf(ada.view.state.doc, "ros"));
    const cursor = cursorAt(schema, ada.text, positionOf(ada.view.state.doc, "euros"), "right");
    for (const step of [split("euros"), move("euros"), move("euros", 0), undo]) {
      step(bob);
      await sync(ada, bob);
      expect([tracked(), positionAt(schema, ada.text, cursor)]).toEqual(
        ["ros", "euros"].map((words) => positionOf(ada.view.state.doc, words)),
      );
    }
  });

  test.each([
    ["the first word", all(remove("pay "), move("10")), "10 ", "10 "],
    ["a word in the middle", all(remove("10 "), move("pay")), "euros", "euros"],
    ["a word in a copy", all(move("pay"), remove("10 "), move("pay", 0)), "euros", "euros"],
    [
      "a word, and then the next in a copy",
      all(remove("10 "), move("pay"), remove("eu"), move("pay", 0)),
      "euros",
      "ros",
    ],
  ])("follows its block although %s before it is deleted", async (_, change, words, rest) => {
    const [ada, bob] = await editors(THREE);
    const at = positionOf(ada.view.state.doc, words);
    const [tracked, cursor] = [trackPosition(ada.view, at), cursorAt(schema, ada.text, at)];
    change(bob);
    await sync(ada, bob);
    const expected = positionOf(ada.view.state.doc, rest);
    expect([tracked(), positionAt(schema, ada.text, cursor)]).toEqual([expected, expected]);
  });

  test("outside the page is refused", async () => {
    const [{ text, view }] = await editors(THREE);
    for (const call of [() => cursorAt(schema, text, 99), () => mapPosition(text, view.state.doc, 99)])
      expect(call).toThrow(expect.objectContaining({ code: "OUT_OF_RANGE" }));
    expect(() => positionAt(schema, text, "?")).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT" }));
  });
});

test.each([
  ["moved", all(move("one"), move("end", 0)), "a"],
  ["deleted", removeBlock("one"), undefined],
])("the selection of a picture that is %s goes to no other picture", async (_, change, src) => {
  const picture = (name: string): Node => schema.node("picture", { src: name });
  const [ada, bob] = await editors([
    p("top"),
    node("quote", p("one"), picture("a")),
    node("quote", p("two"), picture("b")),
    p("end"),
  ]);
  ada.view.dispatch(
    ada.view.state.tr.setSelection(NodeSelection.create(ada.view.state.doc, positionOf(ada.view.state.doc, "one") + 4)),
  );
  change(bob);
  await sync(ada, bob);
  expect((ada.view.state.selection as Partial<NodeSelection>).node?.attrs["src"]).toBe(src);
});

describe("a script streams words into a block while a user edits and moves it", () => {
  const WORDS = ["a ", "b ", "c ", "d "];

  async function stream(
    edits: readonly Edit[],
    begin: (bot: Pick<Editor, "doc" | "text">) => (words: string) => void,
  ): Promise<string> {
    const [ada] = await editors(THREE);
    const doc = await openPage();
    meet(ada, { doc });
    const write = begin({ doc, text: doc.text("page") });
    for (const [i, words] of WORDS.entries()) {
      edits[i]!(ada);
      if (i % 2 === 0) await sync(ada, { doc });
      write(words);
      await sync(ada, { doc });
    }
    await doc.close();
    return linesOf(ada.view.state.doc);
  }

  test("with a cursor", async () => {
    const lines = await stream(
      [typeBefore("pay", "do "), move("pay"), split("10"), move("euros", 0)],
      ({ doc, text }) => {
        let cursor = cursorAt(schema, text, positionOf(nodeOf(schema, text), "euros"));
        return (words) => {
          const at = positionAt(schema, text, cursor);
          applyToPage(doc, text, new Transform(nodeOf(schema, text)).insert(at, schema.text(words)));
          cursor = cursorAt(schema, text, at + words.length);
        };
      },
    );
    expect(lines).toBe("10 a b c d euros|top|end|do pay ");
  });

  test("with mapped positions", async () => {
    const lines = await stream(
      [typeBefore("pay", "do "), move("pay"), typeAfter("10", "0"), move("euros", 0)],
      ({ doc, text }) => {
        let page = nodeOf(schema, text);
        let at = positionOf(page, "euros");
        return (words) => {
          const transform = new Transform(page).insert(at, schema.text(words));
          page = applyToPage(doc, text, transform);
          at = mapPosition(text, transform.doc, at + words.length);
        };
      },
    );
    expect(lines).toBe("do pay 100 a b c d euros|top|end");
  });
});

describe.each([
  ["IDs", true],
  ["unique texts", false],
])("updatePage matches tasks by their %s", (_, hasIds) => {
  const tasks = new Schema({
    nodes: {
      doc: { content: "task+" },
      task: { content: "paragraph", attrs: { id: { default: null }, done: { default: false } } },
      paragraph: { content: "text*" },
      text: {},
    },
  });
  const pageOf = (names: readonly string[], changed = ""): Node =>
    tasks.node(
      "doc",
      null,
      names.map((name) =>
        tasks.node(
          "task",
          { id: hasIds ? name : null },
          tasks.node("paragraph", null, tasks.text(`Call ${name} ${name === changed ? "soon" : "today"}`)),
        ),
      ),
    );

  test("so a concurrent tick and typing stay with their task in any new order", async () => {
    const NAMES = ["Zoe", "Max", "Ann", "Eve", "Tom"];
    for (let seed = 1; seed <= 30; seed += 1) {
      seedRandomness(seed);
      const random = dice(seed);
      const [server, user] = [await openPage(), await openPage()];
      updatePage(server, server.text("page"), tasks, pageOf(NAMES));
      await sync({ doc: server }, { doc: user });
      const order = NAMES.map((name) => [random(100), name] as const)
        .sort(([a], [b]) => a - b)
        .map(([, name]) => name);
      const [chosen, changed] = [NAMES[random(5)]!, hasIds ? NAMES[random(5)]! : ""];
      const kept = hasIds ? order.filter((name) => name === chosen || random(4) > 0) : order;
      updatePage(server, server.text("page"), tasks, pageOf(kept, changed));
      const page = nodeOf(tasks, user.text("page"));
      const at = positionOf(page, `Call ${chosen}`);
      applyToPage(
        user,
        user.text("page"),
        new Transform(page).setNodeAttribute(at - 2, "done", true).insert(at + 4, tasks.text(" up")),
      );
      await sync({ doc: server }, { doc: user });
      const expected = pageOf(kept, changed).children.map(({ textContent }, i) =>
        kept[i] === chosen ? [true, textContent.replace("Call", "Call up")] : [false, textContent],
      );
      expect(
        nodeOf(tasks, server.text("page")).children.map(({ attrs, textContent }) => [
          attrs["done"] as boolean,
          textContent,
        ]),
        `seed ${seed}`,
      ).toEqual(expected);
      for (const doc of [server, user]) await doc.close();
    }
  });
});

test("typing follows a block that updatePage both moves and gives another type", async () => {
  const block = { group: "block", content: "text*", attrs: { id: { default: null } } };
  const blocks = new Schema({ nodes: { doc: { content: "block+" }, paragraph: block, heading: block, text: {} } });
  const pageOf = (...lines: [type: string, words: string][]): Node =>
    blocks.node(
      "doc",
      null,
      lines.map(([type, words]) => blocks.node(type, { id: words[0] }, blocks.text(words))),
    );
  const [server, user] = [await openPage(), await openPage()];
  updatePage(
    server,
    server.text("page"),
    blocks,
    pageOf(["paragraph", "pay"], ["paragraph", "top"], ["paragraph", "end"]),
  );
  await sync({ doc: server }, { doc: user });
  updatePage(
    server,
    server.text("page"),
    blocks,
    pageOf(["paragraph", "top"], ["paragraph", "end"], ["heading", "pay"]),
  );
  user.text("page").insert("pay".length, " now");
  await sync({ doc: server }, { doc: user });
  expect(nodeOf(blocks, user.text("page")).toJSON()).toEqual(
    pageOf(["paragraph", "top"], ["paragraph", "end"], ["heading", "pay now"]).toJSON(),
  );
  for (const doc of [server, user]) await doc.close();
});

test("stranded text keeps its place when tombstones are collected", async () => {
  const [ada, bob] = await editors(THREE);
  all(replace("10", "15"), move("pay"), move("pay", 0))(ada);
  all(
    typeAfter("pay", " out"),
    remove(" out"),
    typeAfter("pay", " in"),
    typeAfter("euros", " now"),
    format("euros"),
  )(bob);
  await sync(ada, bob);
  const doc = await openPage();
  const { length } = ada.doc.export();
  doc.import(ada.doc.export());
  for (let month = 1; month <= 3; month += 1) {
    await Promise.resolve();
    vi.spyOn(Date, "now").mockReturnValue(Date.now() + 31 * 86_400_000);
    doc.import(ada.doc.export({ since: doc.version() }));
  }
  await Promise.resolve();
  expect(doc.export().length).toBeLessThan(length);
  expect(read({ doc }).toJSON()).toEqual(read(ada).toJSON());
  expect(linesOf(read(ada))).toBe("pay in 15 euros now|top|end");
  await doc.close();
});

test("typing follows a block that an undo manager moves back, without an editor", async () => {
  const [[bob], doc] = [await editors(THREE), await openPage()];
  onTestFinished(() => doc.close());
  await sync(bob, { doc });
  const manager = doc.undoManager();
  updatePage(doc, doc.text("page"), schema, node("doc", THREE[0], THREE[2], THREE[1]));
  manager.undo();
  typeAfter("10", "0")(bob);
  await sync(bob, { doc });
  expect(linesOf(read({ doc }))).toBe("top|pay 100 euros|end");
});

test("a revert restores the edits that had followed a move, and other replicas keep them", async () => {
  const doc = await open("page", { namespace: "revert after a move", storage: "memory", journal: true });
  onTestFinished(() => doc.close());
  const [ada, bob] = await editors(THREE);
  move("pay")(ada);
  all(typeAfter("10", "0"), format("euros"))(bob);
  await sync(ada, bob, { doc });
  doc.journal.name("merged");
  const merged = read({ doc }).toJSON();
  for (const change of [typeAfter("top", "!"), remove("pay "), move("pay", 0), removeBlock("pay")]) {
    change(bob);
    await sync(ada, bob, { doc });
    doc.revert("merged");
    await sync(ada, bob, { doc });
    for (const one of [ada, bob, { doc }]) expect(read(one).toJSON()).toEqual(merged);
  }
});

test("an edit in a line that an undo restored or a move passed reads no other line", async () => {
  const lines = Array.from({ length: 60 }, (_, index) => p(`line ${index}: pack the tent`));
  const [ada, bob] = await editors(lines);
  all(move("line 4:", 50), move("line 57:"))(ada);
  edit("line 2:", (tr) => tr.delete(tr.doc.resolve(0).posAtIndex(2), tr.doc.resolve(0).posAtIndex(55)))(ada);
  all(undo, split("pack the tent"), typeAfter("line 20:", "newer "), split("newer"))(ada);
  await sync(ada, bob);
  expect(JSON.stringify(ada.text.toDelta(700, 701))).toContain('"keeps"');
  const reloaded = await openPage();
  reloaded.import(ada.doc.export());
  for (const one of [ada, bob, await editor(reloaded)]) {
    // Every reading of links asks the engine for the dots of the lines that it covers.
    const { raw } = (one.text as unknown as { session: { raw: { textRuns(...range: number[]): string } } }).session;
    const reads = vi.spyOn(raw, "textRuns");
    for (const words of ["line 30:", "newer", "line 56: pack the tent"]) {
      const changes = [typeAfter(words, "#"), typeAfter("#", "%"), remove("%"), typeBefore(words, "%"), format("#")];
      for (const change of [...changes, remove("#"), remove("%")]) change(one);
      const longest = Math.max(...reads.mock.calls.map(([, from, to]) => to! - from!));
      expect(longest, words).toBeGreaterThan(0);
      expect(longest, words).toBeLessThan(40);
      reads.mockClear();
    }
    reads.mockRestore();
    expect(one.view.state.doc.toJSON()).toEqual(read(one).toJSON());
  }
});

test(
  "an editor that gets single edits beside moves and undos shows what a full read shows",
  async () => {
    for (let seed = 1; seed <= MOVES / 10; seed += 1) {
      seedRandomness(seed);
      const random = dice(seed);
      const [ada, bob] = await editors([0, 1, 2, 3, 4].map((line) => p(`a${line} b${line} c${line}`)));
      const pick = (choices: readonly Edit[]): Edit => choices[random(choices.length)]!;
      const wordIn = ({ view }: Editor): string => {
        const words = linesOf(view.state.doc).match(/[^ |]+/g)!;
        return words[random(words.length)]!;
      };
      const small = (word: string, typed: string): Edit =>
        pick([typeAfter(word, typed), typeBefore(word, typed), format(word), replace(word, typed), remove(word[0]!)]);
      const large = (word: string): Edit => {
        const moved = move(word, random(6));
        return pick([
          moved,
          moved,
          all(moved, undo),
          all(removeBlock(word), undo),
          all(remove(word), undo),
          split(word),
        ]);
      };
      for (let step = 0; step < 40; step += 1) {
        const one = random(2) === 0 ? ada : bob;
        (one === ada && random(2) === 0 ? large(wordIn(ada)) : small(wordIn(one), ` w${step} `))(one);
        // Bob seldom hears of a move, so he keeps editing its originals.
        if (one === bob) ada.doc.import(bob.doc.export({ since: ada.doc.version() }));
        else if (random(8) === 0) await sync(ada, bob);
        await Promise.resolve();
        expect(ada.view.state.doc.toJSON(), `seed ${seed}, step ${step}`).toEqual(read(ada).toJSON());
      }
    }
  },
  3_000 * MOVES,
);
