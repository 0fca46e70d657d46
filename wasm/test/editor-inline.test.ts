// @vitest-environment happy-dom
/** Inline nodes and marks that meet a concurrent edit, or a schema that cannot display them. */
import { Mark, Node } from "@tiptap/core";
import { describe, expect, test } from "vitest";

import { after, before, dragToEnd, select, sync, tiptap, tiptaps, type, type TiptapUser } from "./real-editors/node.js";

const Picture = Node.create({
  name: "image",
  group: "inline",
  inline: true,
  addAttributes: () => ({ src: { default: null } }),
  parseHTML: () => [{ tag: "img" }],
  renderHTML: ({ HTMLAttributes }) => ["img", HTMLAttributes],
});
const Highlight = Mark.create({ name: "highlight", parseHTML: () => [{ tag: "mark" }], renderHTML: () => ["mark", 0] });

describe("a picture in a block that becomes code", () => {
  test.each<[string, (user: TiptapUser) => unknown, string]>([
    ["typing", (user) => type(user, "!"), '<p>!Press <img src="a.png">it</p><p>Wait</p>'],
    [
      "a new type",
      ({ editor }) => editor.commands.setHeading({ level: 1 }),
      '<h1>Press <img src="a.png">it</h1><p>Wait</p>',
    ],
    ["a move", (user) => dragToEnd(user, 1), '<p>Wait</p><p>Press <img src="a.png">it</p>'],
    ["its deletion", ({ editor }) => editor.commands.deleteRange({ from: 7, to: 8 }), "<p>Press it</p><p>Wait</p>"],
  ])("is displayed in a paragraph, which takes %s", async (_, edit, page) => {
    const [ada, ben] = (await tiptaps("<p>Press it</p><p>Wait</p>", 2, { extensions: [Picture] })) as [
      TiptapUser,
      TiptapUser,
    ];
    ada.editor.commands.insertContentAt(7, { type: "image", attrs: { src: "a.png" } });
    select(ben, 1);
    ben.editor.commands.setCodeBlock();
    await sync(ada, ben);
    for (const { editor } of [ada, ben]) expect(editor.getHTML()).toBe('<p>Press <img src="a.png">it</p><p>Wait</p>');
    edit(ben);
    await sync(ada, ben);
    expect([ada.editor.getHTML(), ben.editor.getHTML(), ben.errors]).toEqual([page, page, []]);
  });
});

test("an editor whose schema lacks a node and a mark keeps both when it moves their block and changes its type", async () => {
  const [ada, ben] = [await tiptap({ extensions: [Picture, Highlight] }), await tiptap()];
  ada.editor.commands.setContent('<p><img src="a.png">Press <mark>it</mark></p><p>Wait</p>');
  ada.view.dispatch(ada.view.state.tr.setNodeAttribute(1, "src", "b.png"));
  await sync(ada, ben);
  dragToEnd(ben, 1);
  select(ben, before(ben, "Press"));
  ben.editor.commands.setHeading({ level: 1 });
  await sync(ada, ben);
  expect(ada.editor.getHTML()).toBe('<p>Wait</p><h1><img src="b.png">Press <mark>it</mark></h1>');
});

describe("typing at the end of a link", () => {
  const href = "https://example.org/old";
  const links = ({ view }: TiptapUser): string[] =>
    view.state.doc.firstChild!.children.flatMap(({ text, marks }) =>
      marks.map(({ attrs }) => `${text} ${attrs["href"]}`),
    );
  const selectLink = (user: TiptapUser): void => select(user, before(user, "guide"), after(user, "guide"));

  describe.each(["pasted", "set"])("that was %s", (how) => {
    test.each<[string, (user: TiptapUser) => unknown, string[]]>([
      ["its removal", ({ editor }) => editor.commands.unsetLink(), []],
      [
        "a new address",
        ({ editor }) => editor.commands.setLink({ href: "https://example.org/new" }),
        ["guidebook https://example.org/new"],
      ],
      ["no other change", () => undefined, [`guidebook ${href}`]],
    ])("follows %s", async (_, edit, expected) => {
      const [ada, ben] = (await tiptaps(
        `<p>Read ${how === "set" ? "guide" : `<a href="${href}">guide</a>`} first</p>`,
      )) as [TiptapUser, TiptapUser];
      selectLink(ada);
      if (how === "set") ada.editor.commands.setLink({ href });
      await sync(ada, ben);
      edit(ada);
      select(ben, after(ben, "guide"));
      type(ben, "book");
      await sync(ada, ben);
      expect([links(ada), links(ben)]).toEqual([expected, expected]);
    });
  });
});
