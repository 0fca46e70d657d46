// @vitest-environment happy-dom
/** What an undo restores in Tiptap after others have edited, and what an editor stores without being asked. */
import { Mark } from "@tiptap/core";
import { NodeSelection } from "prosemirror-state";
import { CellSelection } from "prosemirror-tables";
import { describe, expect, test, vi } from "vitest";

import {
  after,
  before,
  dragToEnd,
  linesOf,
  press,
  select,
  sync,
  tiptaps,
  type,
  type TiptapUser,
} from "./real-editors/node.js";

const PAGE = "<p>Pay 10 euros</p><p>Water</p><p>Feed</p>";
const selectWords = (user: TiptapUser, words: string): void => select(user, before(user, words), after(user, words));
const selected = ({ view: { state } }: TiptapUser): string =>
  state.doc.textBetween(state.selection.from, state.selection.to);
const erase = (user: TiptapUser, words: string): void => (
  selectWords(user, words),
  void user.editor.commands.deleteSelection()
);

describe("an undone move puts the block back as it is now", () => {
  test.each<[string, (ben: TiptapUser) => unknown, string]>([
    ["a corrected word", (ben) => (selectWords(ben, "10"), type(ben, "25")), "<p>Pay 25 euros</p>"],
    ["a deleted first word", (ben) => erase(ben, "Pay "), "<p>10 euros</p>"],
    ["replaced text", (ben) => (selectWords(ben, "Pay 10 euros"), type(ben, "Done")), "<p>Done</p>"],
    ["formatting", (ben) => (selectWords(ben, "10"), press(ben, "Mod-b")), "<p>Pay <strong>10</strong> euros</p>"],
    ["a new type", (ben) => (selectWords(ben, "10"), press(ben, "Mod-Alt-2")), "<h2>Pay 10 euros</h2>"],
    ["a deletion that was undone", (ben) => (erase(ben, "10 "), press(ben, "Mod-z")), "<p>Pay 10 euros</p>"],
    [
      "its deletion",
      (ben) => ben.editor.commands.deleteRange({ from: before(ben, "Pay") - 1, to: after(ben, "euros") + 1 }),
      "",
    ],
  ])("after %s", async (_, edit, block) => {
    const [ada, ben] = (await tiptaps(PAGE)) as [TiptapUser, TiptapUser];
    dragToEnd(ada, before(ada, "Pay"));
    await sync(ada, ben);
    edit(ben);
    await sync(ada, ben);
    press(ada, "Mod-z");
    await sync(ada, ben);
    expect(ben.editor.getHTML()).toBe(`${block}<p>Water</p><p>Feed</p>`);
    press(ada, "Mod-Shift-z");
    await sync(ada, ben);
    expect(ben.editor.getHTML()).toBe(`<p>Water</p><p>Feed</p>${block}`);
  });

  const item = (...content: string[]): string => `<li><p>${content[0]}</p>${content.slice(1).join("")}</li>`;
  const list = (...items: string[]): string => `<ul>${items.join("")}</ul>`;
  const FLAT = list(item("Fruit"), item("Apples"));
  const NESTED = list(item("Fruit", list(item("Apples"))));
  test.each<[string, string, string, string]>([
    ["an indent", FLAT, "Tab", NESTED],
    ["an outdent", NESTED, "Shift-Tab", FLAT],
    ["an item that left its list", FLAT, "Shift-Tab", `${list(item("Fruit"))}<p>Apples</p>`],
    [
      "a join",
      "<blockquote><p>Fruit</p><p>Apples</p></blockquote>",
      "join",
      "<blockquote><p>FruitApples</p></blockquote>",
    ],
    ["a wrap", "<p>Apples</p>", "Mod-Shift-b", "<blockquote><p>Apples</p></blockquote>"],
  ])("after %s, also when it is redone and undone again", async (_, block, key, result) => {
    const [ada, ben] = (await tiptaps(`${block}<p>Water</p>`)) as [TiptapUser, TiptapUser];
    dragToEnd(ada, before(ada, "Apples"));
    await sync(ada, ben);
    select(ben, before(ben, "Apples"));
    if (key === "join") ben.editor.commands.joinBackward();
    else press(ben, key);
    await sync(ada, ben);
    const [back, moved] = [`${result}<p>Water</p>`, `<p>Water</p>${result}`];
    expect(ada.editor.getHTML()).toBe(moved);
    for (const page of [back, moved, back]) {
      press(ada, page === back ? "Mod-z" : "Mod-Shift-z");
      await sync(ada, ben);
      expect([ada.editor.getHTML(), ben.editor.getHTML()]).toEqual([page, page]);
    }
  });

  test("but not with an indent of the same undo step", async () => {
    const [ada] = (await tiptaps(`${FLAT}<p>Water</p>`, 1)) as [TiptapUser];
    ada.doc.transact(() => {
      dragToEnd(ada, before(ada, "Apples"));
      ada.editor.chain().setTextSelection(before(ada, "Apples")).sinkListItem("listItem").run();
    });
    press(ada, "Mod-z");
    expect(ada.editor.getHTML()).toBe(`${FLAT}<p>Water</p>`);
  });

  test("after the mover has deleted a word and undone that", async () => {
    const [ada] = (await tiptaps(PAGE, 1)) as [TiptapUser];
    dragToEnd(ada, before(ada, "Pay"));
    erase(ada, "10 ");
    press(ada, "Mod-z");
    press(ada, "Mod-z");
    expect(ada.editor.getHTML()).toBe(PAGE);
  });

  test("and so does a redo", async () => {
    const [ada, ben] = (await tiptaps(PAGE)) as [TiptapUser, TiptapUser];
    dragToEnd(ada, before(ada, "Pay"));
    press(ada, "Mod-z");
    await sync(ada, ben);
    erase(ben, "10 ");
    await sync(ada, ben);
    press(ada, "Mod-Shift-z");
    expect(linesOf(ada)).toEqual(["Water", "Feed", "Pay euros"]);
  });
});

describe("undo and redo restore the selection", () => {
  test("of replaced words, after another user has typed before them", async () => {
    const [ada, ben] = (await tiptaps(PAGE)) as [TiptapUser, TiptapUser];
    selectWords(ada, "10 euros");
    type(ada, "nothing");
    select(ben, 1);
    type(ben, "Do ");
    await sync(ada, ben);
    press(ada, "Mod-z");
    expect(selected(ada)).toBe("10 euros");
    press(ada, "Mod-Shift-z");
    expect([selected(ada), ada.view.state.selection.head]).toEqual(["", after(ada, "nothing")]);
    press(ada, "Mod-z");
    expect(selected(ada)).toBe("10 euros");
  });

  test("of formatted words", async () => {
    const [ada] = (await tiptaps(PAGE, 1)) as [TiptapUser];
    selectWords(ada, "Water");
    press(ada, "Mod-b");
    select(ada, 1);
    press(ada, "Mod-z");
    expect(selected(ada)).toBe("Water");
  });

  test("of a deleted block", async () => {
    const [ada] = (await tiptaps(PAGE, 1)) as [TiptapUser];
    ada.editor.commands.setNodeSelection(before(ada, "Water") - 1);
    ada.editor.commands.deleteSelection();
    press(ada, "Mod-z");
    expect(ada.view.state.selection).toBeInstanceOf(NodeSelection);
    expect(selected(ada)).toBe("Water");
  });

  test("of emptied cells", async () => {
    const [ada] = (await tiptaps("<table><tr><td>one</td><td>two</td></tr></table>", 1)) as [TiptapUser];
    ada.editor.commands.setCellSelection({ anchorCell: before(ada, "one") - 2, headCell: before(ada, "two") - 2 });
    const { selection } = ada.view.state;
    ada.editor.commands.deleteSelection();
    press(ada, "Mod-z");
    expect(ada.view.state.selection).toBeInstanceOf(CellSelection);
    expect(ada.view.state.selection.toJSON()).toEqual(selection.toJSON());
  });
});

test.each(["Check ", ""])("a removed comment does not return on its corrected first word, after %j", async (start) => {
  const comment = Mark.create({
    name: "comment",
    inclusive: false,
    parseHTML: () => [{ tag: "mark" }],
    renderHTML: () => ["mark", 0],
  });
  const users = await tiptaps(`<p>${start}<mark>teh total</mark> again</p>`, 2, { extensions: [comment] });
  const [ada, ben] = users as [TiptapUser, TiptapUser];
  ada.editor.chain().selectAll().unsetMark("comment").run();
  ben.view.dispatch(ben.view.state.tr.insertText("The", before(ben, "teh"), after(ben, "teh")));
  expect(ben.editor.getHTML()).toBe(`<p>${start}<mark>The total</mark> again</p>`);
  await sync(ada, ben);
  expect(ben.editor.getHTML()).toBe(`<p>${start}The total again</p>`);
});

test("typing that has followed a move is soon stored in its block", async () => {
  const [ada, ben] = (await tiptaps(PAGE)) as [TiptapUser, TiptapUser];
  dragToEnd(ada, before(ada, "Pay"));
  select(ben, before(ben, "10"));
  type(ben, "only ");
  await sync(ada, ben);
  const expected = "Water\nFeed\nPay only 10 euros\n";
  // The author does it first. Without a sync, the other editor then does it too, and the spare copy must go.
  await vi.waitFor(() => expect(ben.text.toString()).toBe(expected), 30_000);
  await vi.waitFor(() => expect([ada, ben].map(({ text }) => text.toString())).toEqual([expected, expected]), 30_000);
  await sync(ada, ben);
  await vi.waitFor(() => expect(ada.text.toString()).toBe(expected), 30_000);
  expect(linesOf(ada).join("\n")).toBe(expected.trimEnd());
}, 90_000);
