// @vitest-environment happy-dom
/** Single edits with the commands and key bindings of Tiptap and BlockNote, and how they merge. */
import { SuggestionMenu } from "@blocknote/core/extensions";
import { Node } from "@tiptap/core";
import { describe, expect, test, vi } from "vitest";

import { nodeOf } from "driftwood-sync/prosemirror";
import { after, before, blockNotes, dragToEnd, linesOf, press, select, sync, tiptap, tiptaps, type } from "./real-editors/node.js";
import type { BlockNoteUser, TiptapUser, User } from "./real-editors/node.js";
import { seedRandomness } from "./seeded.js";

type Edit<U = TiptapUser> = (user: U) => unknown;

const typeAfter = (words: string, typed: string): Edit<User> => (user) => {
  select(user, after(user, words));
  type(user, typed);
};
const pressBefore = (words: string, key: string): Edit<User> => (user) => {
  select(user, before(user, words));
  press(user, key);
};
const caretBefore = (words: string): Edit<User> => (user) => select(user, before(user, words));
const typeBefore = (words: string, typed: string): Edit<User> => (user) => {
  select(user, before(user, words));
  type(user, typed);
};
const deleteWords = (words: string): Edit<User> => (user) => user.view.dispatch(user.view.state.tr.delete(before(user, words), after(user, words)));
const pasteOver = (words: string, pasted: string): Edit<User> => (user) => {
  select(user, before(user, words), after(user, words));
  user.view.pasteText(pasted, {} as ClipboardEvent);
};
const drag = (words: string): Edit<User> => (user) => dragToEnd(user, before(user, words));
const dragToStart = (words: string): Edit<User> => (user) => {
  const { tr, doc } = user.view.state;
  const $pos = doc.resolve(before(user, words));
  user.view.dispatch(tr.delete($pos.before(1), $pos.after(1)).insert(0, $pos.node(1)));
};
const all = <U>(...edits: Edit<U>[]): Edit<U> => (user) => edits.forEach((edit) => edit(user));
const newItem = (words: string, typed: string): Edit<User> => all(typeAfter(words, ""), (user) => press(user, "Enter"), (user) => type(user, typed));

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
  ["two joins into a list item", ROPE, pressBefore("ten", "Backspace"), pressBefore("ten", "Backspace"), ["rope:ten metres", "end"]],
  ["a join into a list item, and typing", ROPE, pressBefore("ten", "Backspace"), typeAfter("ten", " long"), ["rope:ten long metres", "end"]],
  ["two numbers pasted over one", "<p>pay 1500 now</p>", pasteOver("1500", "1200"), pasteOver("1500", "1800"), /^pay (12001800|18001200) now$/],
  [
    "a word pasted over a selection across blocks, and typing in the selection", "<p>starting</p><p>running late</p>",
    (user) => {
      select(user, before(user, "starting"), after(user, "running"));
      user.view.pasteText("sting", {} as ClipboardEvent);
    },
    typeAfter("start", "X"), /^(stingX|Xsting) late$/,
  ],
  ["two numbers changed by setContent", "<p>pay 1500 now</p>", ({ editor }) => editor.commands.setContent("<p>pay 1200 now</p>"), ({ editor }) => editor.commands.setContent("<p>pay 1800 now</p>"), /^pay (12001800|18001200) now$/],
  ["a digit added by setContent, and another number", "<p>pay 1500 now</p>", ({ editor }) => editor.commands.setContent("<p>pay 15000 now</p>"), ({ editor }) => editor.commands.setContent("<p>pay 1800 now</p>"), /^pay (150001800|180015000) now$/],
  ["a line break, and a change to code", "<p>a;b</p>", all(typeAfter("a;", ""), ({ editor }) => editor.commands.setHardBreak()), ({ editor }) => editor.commands.toggleCodeBlock(), ["a;", "b"]],
  [
    "two indented items, and a new item between them", "<ul><li>Europe</li><li>France</li><li>Lyon</li><li>Asia</li></ul>",
    all(pressBefore("Lyon", "Tab"), pressBefore("France", "Tab")), newItem("France", "Spain"), ["Europe", "France", "Spain", "Lyon", "Asia"],
  ],
  [
    "typing in a deleted paragraph, and a new item above it", "<ul><li>pears</li></ul><p>maybe</p><p>end</p>", typeAfter("maybe", " ask"),
    all((user) => user.editor.commands.deleteRange({ from: before(user, "maybe") - 1, to: after(user, "maybe") + 1 }), newItem("pears", "plums")), ["pears", "plums", " ask", "end"],
  ],
  ["a move, and typing at the end of the block", THREE, drag("one"), typeAfter("one", " more"), ["two words", "three", "one more"]],
  ["a move, and typing in three places", THREE, dragToStart("two"), all(caretBefore("two"), (user) => type(user, "A "), typeAfter("two", " long"), typeAfter("words", "!")), ["A two long words!", "one", "three"]],
  ["two moves to one place", THREE, drag("two"), drag("two"), ["one", "three", "two words"]],
  ["two moves to different places", THREE, drag("two"), dragToStart("two"), ["two words", "one", "three"]],
  ["two moves, with typing before and after the losing one", THREE, all(typeAfter("two", " long"), drag("two"), typeAfter("words", " here")), dragToStart("two"), ["two long words here", "one", "three"]],
  ["two moves, and a deletion in the winner", THREE, drag("two"), all(dragToStart("two"), pasteOver("words", "things")), ["two things", "one", "three"]],
  ["an undone move, and a move of the block with much more text", THREE, all(drag("two"), (user) => press(user, "Mod-z")), all(typeAfter("words", " and a great many more"), dragToStart("two")), ["two words and a great many more", "one", "three"]],
  ["two moves, with typing at the start of the losing one", THREE, all(typeBefore("two", "just "), drag("two")), all(typeAfter("words", "!"), dragToStart("two")), ["just two words!", "one", "three"]],
  ["two moves, with a word extended and the one before it deleted", THREE, all(typeAfter("words", "mith"), deleteWords("two "), drag("words")), dragToStart("two"), ["two wordsmith", "one", "three"]],
  ["two moves of a list", "<p>top</p><ul><li>a</li><li>b</li></ul><p>end</p>", drag("a"), dragToStart("a"), ["a", "b", "top", "end"]],
  ["two moves of a table", "<p>top</p><table><tr><td>a</td><td>b</td></tr></table><p>end</p>", drag("a"), dragToStart("a"), ["a", "b", "top", "end"]],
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

test("undoing a move takes along what someone else has typed in the block since", async () => {
  const [ada, bob] = await tiptaps(THREE);
  dragToStart("two")(ada!);
  await sync(ada!, bob!);
  typeAfter("two", " long")(bob!);
  await sync(ada!, bob!);
  press(ada!, "Mod-z");
  expect(await merged(ada!, bob!)).toEqual(["one", "two long words", "three"]);
});

test.each<[string, Edit, string[]]>([
  ["splits the block", pressBefore("words", "Enter"), ["one", "three", "two", "words"]],
  ["joins the next block to it", all(typeAfter("words", " here"), pressBefore("one", "Backspace")), ["hereone", "three", "two", "words"]],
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
    for (const word of ["one", "two", "moved", "three", "end"]) expect(text.split(word), `seed ${seed}: ${text}`).toHaveLength(2);
  }
});

describe("beside a table", () => {
  const page = "<p>top</p><p>intro</p><table><tr><td>tea</td></tr><tr><td>milk</td></tr></table><p>end</p>";
  const moveAndUndo = (words: string): Edit<User> => all(dragToStart(words), (user) => press(user, "Mod-z"));
  const deleteRow = (words: string): Edit => all<TiptapUser>(caretBefore(words), ({ editor }) => editor.commands.deleteRow());
  const splitLastCell = all(typeAfter("mi", ""), (user) => press(user, "Enter"), (user) => type(user, "new"));

  test.each<[string, Edit]>([
    ["is deleted", all(moveAndUndo("tea"), deleteRow("milk"))],
    ["stays", moveAndUndo("tea")],
  ])("the next paragraph stays outside the table when a move of the table is undone, the last cell is split and its row %s", async (_, edit) => {
    for (const seed of SEEDS) {
      seedRandomness(seed);
      const [ada, bob] = await tiptaps(page);
      edit(ada!);
      splitLastCell(bob!);
      await merged(ada!, bob!);
      expect(ada!.view.state.doc.lastChild!.toString(), `seed ${seed}`).toBe('paragraph("end")');
    }
  });

  const deleteIntro: Edit = (user) => user.editor.commands.deleteRange({ from: before(user, "intro") - 1, to: after(user, "intro") + 1 });

  test.each<[string, Edit, Edit]>([
    ["its move is undone and the cell is split", all(moveAndUndo("intro"), deleteRow("tea")), all(typeBefore("intro", "typed"), typeAfter("te", ""), (user) => press(user, "Enter"))],
    ["its move is undone and the typing is at its start", all(moveAndUndo("intro"), deleteRow("tea")), typeBefore("intro", "typed")],
    ["its move is undone and the typing is inside it", all(moveAndUndo("intro"), deleteRow("tea")), typeAfter("in", "typed")],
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

  test.each([typeBefore("tea", "typed"), typeAfter("te", "typed")])("typing in the first row is deleted with it", async (typing) => {
    const [ada, bob] = await tiptaps(page);
    deleteRow("tea")(ada!);
    typing(bob!);
    expect(await merged(ada!, bob!)).toEqual(["top", "intro", "milk", "end"]);
  });
});

test("a rule that two users moved is still there after the winning move is undone", async () => {
  const [ada, bob] = await tiptaps("<p>a</p><hr><p>b</p>");
  for (const [{ view }, target] of [[ada!, 6], [bob!, 0]] as const) view.dispatch(view.state.tr.delete(3, 4).insert(target, view.state.doc.child(1)));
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

test("deleting from a paragraph into a table adds no column", async () => {
  const [ada] = await tiptaps("<p>Prices today</p><table><tr><td>Item</td><td>Cost</td></tr><tr><td>Tea</td><td>3</td></tr></table><p>end</p>", 1);
  select(ada!, after(ada!, "Prices"), after(ada!, "Item"));
  press(ada!, "Backspace");
  await merged(ada!);
  expect(ada!.view.state.doc.child(1).children.map(({ childCount }) => childCount)).toEqual([2, 2]);
});

test.each(["Wear", "Open", "Keep"])("Enter after %s keeps every block in a container that the schema lacks", async (word) => {
  const box = Node.create({ name: "warning", group: "block", content: "block+", parseHTML: () => [{ tag: "aside" }], renderHTML: () => ["aside", 0] });
  const [newer, older] = [await tiptap({ extensions: [box] }), await tiptap()];
  newer.editor.commands.setContent("<aside><p>Wear</p><p>Open</p><p>Keep dry</p></aside><p>end</p>");
  await sync(newer, older);
  newItem(word, "new")(older);
  await merged(newer, older);
  expect(newer.view.state.doc.children.map((node) => [node.type.name, node.childCount])).toEqual([["warning", 4], ["paragraph", 1]]);
});

describe("a selection", () => {
  test.each<[string, string, string, Edit, string[]]>([
    ["stays at the end of a word that is replaced", "", "teh", pasteOver("teh", "the"), ["a theX door", "end"]],
    ["does not grow over what is typed before it", "teh", "teh", typeAfter("a ", "big "), ["a big X door", "end"]],
    ["does not grow over what is typed after it", "teh", "teh", typeAfter("teh", " big"), ["a X big door", "end"]],
    ["does not grow over what is typed before it at the start of a block", "a teh", "a teh", all(caretBefore("a teh"), (user) => type(user, "See ")), ["See X door", "end"]],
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
    expect([doc.textBetween(selection.from, selection.to), comment.map((cursor) => ada!.text.resolve(cursor))]).toEqual(["red", [2, 5]]);
  });

  test("follows typing that is carried into a moved block", async () => {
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

  test("displays what only the losing copy of a moved table has as whole words in a paragraph", async () => {
    const users = await blockNotes([compass[0]!, { type: "table", content: { type: "tableContent", rows: [{ cells: ["boat"] }] } }, ...compass.slice(1)]);
    const [ada, bob] = users;
    typeBefore("boat", "big banana")(ada!);
    ada!.editor.moveBlocksDown();
    caretBefore("boat")(bob!);
    bob!.editor.moveBlocksUp();
    bob!.doc.import(ada!.doc.export());
    expect(linesOf(bob!)).toEqual(["boat", "north", "east", "big banana", "south", "west"]);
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
