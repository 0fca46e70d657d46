// @vitest-environment happy-dom
/** Late edits of pages, made with the commands of real editors and stored by y-prosemirror. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { runInNewContext } from "node:vm";
import { type Node, Schema } from "prosemirror-model";
import Quill, { Delta } from "quill";
import { afterAll, expect, test } from "vitest";
import { absolutePositionToRelativePosition, initProseMirrorDoc, updateYFragment } from "y-prosemirror";
import * as Y from "yjs";

import { nodeOf } from "driftwood-sync/prosemirror";
import { exportYjs, importYjs, type YjsProblem } from "driftwood-sync/yjs";

import { dice } from "./dice.js";
import {
  after,
  before,
  blockNote,
  dragToEnd,
  linesOf,
  press,
  select,
  tiptap,
  type TiptapUser,
  type User,
} from "./real-editors/node.js";
import { client, exchange, expectFewProblems, replica, seeds } from "./yjs/support.js";

const TABLE = "<table><tr><td>a1</td><td>a2</td></tr><tr><td>b1</td><td>b2</td></tr></table>";

/** An editor on Yjs, and one on Driftwood that has imported its page. */
async function switched<U extends User>(old: U, current: U) {
  const [ydoc, meta, pages] = [
    client(7),
    { mapping: new Map(), isOMark: new Map() },
    { page: current.view.state.schema },
  ];
  const store = (): void => updateYFragment(ydoc, ydoc.getXmlFragment("page"), old.view.state.doc, meta);
  const bring = (doc = current.doc) => {
    store();
    return importYjs(doc, client(1, ydoc), { pages });
  };
  expect((await bring()).problems).toEqual([]);
  expect(current.view.state.doc.toJSON()).toEqual(old.view.state.doc.toJSON());
  return { old, current, ydoc, pages, store, bring };
}

async function tiptapPage(html: string) {
  const old = await tiptap({ bound: false });
  old.editor.commands.setContent(html);
  return switched(old, await tiptap());
}

type Edit = (user: TiptapUser) => unknown;
const on = (user: TiptapUser, words: string) =>
  user.editor.chain().setTextSelection({ from: before(user, words), to: after(user, words) });
const typing = (place: string, words: string) => (user: User) =>
  user.view.dispatch(user.view.state.tr.insertText(words, after(user, place)));
const deleting =
  (words: string): Edit =>
  (user) =>
    on(user, words).deleteSelection().run();
const dropping =
  (words: string): Edit =>
  (user) =>
    on(user, words).deleteNode("paragraph").run();
const splitting =
  (words: string): Edit =>
  (user) =>
    user.editor.chain().setTextSelection(after(user, words)).splitBlock().run();
const adding =
  (words: string, command: "addRowAfter" | "addColumnAfter", name: string): Edit =>
  (user) => {
    on(user, words)[command]().run();
    const { tr, doc } = user.view.state;
    doc.descendants((node, pos) => {
      if (node.isTextblock && node.childCount === 0) tr.insertText(name + tr.steps.length, tr.mapping.map(pos + 1));
    });
    user.view.dispatch(tr);
  };
const outline = (node: Node): string =>
  node.isTextblock
    ? node.children.join("").replaceAll('"', "")
    : node.children.map(outline).join(node.type.name === "tableRow" ? "," : "|");

test.each<[string, string, Edit, Edit, string]>([
  ["typing in one paragraph", "<p>one two</p>", typing("one", " ours"), typing("two", " late"), "one ours two late"],
  ["a split", "<p>one two</p>", splitting("one"), typing("two", "!"), "one| two!"],
  [
    "a join",
    "<p>one</p><p>two</p>",
    (user) => user.editor.chain().setTextSelection(before(user, "two")).joinBackward().run(),
    typing("two", "!"),
    "onetwo!",
  ],
  ["a move", "<p>one two</p><p>three</p>", (user) => dragToEnd(user, 1), typing("one", " late"), "three|one late two"],
  [
    "a deleted paragraph",
    "<p>one</p><p>secret</p><p>two</p>",
    dropping("secret"),
    typing("secret", "late"),
    "one|late|two",
  ],
  [
    "typing in a paragraph that Yjs deletes",
    "<p>one</p><p>two</p>",
    typing("two", "ours"),
    dropping("two"),
    "one|ours",
  ],
  ["a deletion on each side", "<p>one two three</p>", deleting("one "), deleting(" three"), "two"],
  [
    "a mark on each side",
    "<p>one <b>two</b></p>",
    (user) => on(user, "two").setItalic().run(),
    (user) => on(user, "two").unsetBold().run(),
    "one italic(two)",
  ],
  [
    "a removed link",
    '<p><a href="https://example.org">one two</a></p>',
    (user) => on(user, "one two").unsetLink().run(),
    typing("one", "!"),
    "one! two",
  ],
  [
    "typing in text that Yjs splits off",
    "<p>one two three</p>",
    typing("two", " ours"),
    splitting("one"),
    "one| two ours three",
  ],
  [
    "a mark in a block that Yjs retypes",
    "<p>one two</p>",
    (user) => on(user, "two").setItalic().run(),
    (user) => on(user, "one").setHeading({ level: 1 }).run(),
    "one italic(two)",
  ],
  [
    "a deleted row and the other one",
    `${TABLE}<p>end</p>`,
    (user) => on(user, "b1").deleteRow().run(),
    (user) => on(user, "a1").deleteRow().run(),
    "end",
  ],
  [
    "a new column",
    TABLE,
    adding("a1", "addColumnAfter", "c"),
    adding("a1", "addRowAfter", "r"),
    "a1,c0,a2|r0,,r1|b1,c1,b2",
  ],
  [
    "a new row",
    TABLE,
    adding("a1", "addRowAfter", "r"),
    adding("a1", "addColumnAfter", "c"),
    "a1,c0,a2|r0,,r1|b1,c1,b2",
  ],
  ["a deleted row", TABLE, (user) => on(user, "b1").deleteRow().run(), typing("b2", "late"), "a1,a2|late"],
  [
    "typing in a column that Yjs deletes",
    TABLE,
    typing("b1", "ours"),
    (user) => on(user, "a1").deleteColumn().run(),
    ",a2|ours,b2",
  ],
])("a late edit merges with %s", async (_, html, ours, late, expected) => {
  const { old, current, bring } = await tiptapPage(html);
  ours(current);
  late(old);
  expect((await bring()).problems).toEqual([]);
  expect(outline(current.view.state.doc)).toBe(expected);
  expect([(await bring()).changed, current.errors]).toEqual([false, []]);
});

const GRID = "<table><tr><td>a1</td><td>a2</td><td></td></tr><tr><td>b1</td><td>b2</td><td>b3</td></tr></table>";
const toggling =
  (words: string): Edit =>
  (user) =>
    on(user, words).toggleHeaderCell().run();
const headerRow: Edit = (user) => on(user, "a1").toggleHeaderRow().run();

test.each<[string, Edit, Edit, string, string[]]>([
  ["typing", typing("a2", "X"), headerRow, "a1,a2X,|b1,b2,b3", []],
  ["typing in a later row", typing("b2", "X"), toggling("b2"), "a1,a2,|b1,b2X,b3", []],
  [
    "typing in an empty cell",
    (user) => user.view.dispatch(user.view.state.tr.insertText("X", after(user, "a2") + 4)),
    headerRow,
    "a1,a2,X|b1,b2,b3",
    [],
  ],
  ["a new column", adding("a1", "addColumnAfter", "c"), headerRow, "a1,c0,a2,c1|b1,c2,b2,b3", []],
  ["a new row", adding("a1", "addRowAfter", "r"), headerRow, "a1,a2,r0|r1,r2,r3|b1,b2,b3", []],
  [
    "a deleted column",
    (user) => on(user, "b2").deleteColumn().run(),
    toggling("b2"),
    "a1,,|b1,b2,b3",
    ["POSSIBLE_COPY"],
  ],
  [
    "typing on both sides",
    typing("b2", "X"),
    (user) => [toggling("b2")(user), on(user, "b2").insertContent("new").run()],
    "a1,a2,|b1,new|X,b3",
    ["CONFLICT"],
  ],
])("a late header toggle keeps the columns after %s", async (_, ours, late, expected, codes) => {
  const { old, current, bring } = await tiptapPage(GRID);
  ours(current);
  late(old);
  expect((await bring()).problems.map(({ code }) => code)).toEqual(codes);
  expect(outline(current.view.state.doc)).toBe(expected);
  expect(current.editor.getHTML().match(/<th/g)).toEqual(old.editor.getHTML().match(/<th/g));
  typing("a1", "!")(old);
  await bring();
  expect([outline(current.view.state.doc), current.errors]).toEqual([expected.replace("a1", "a1!"), []]);
});

test.each([
  ["one row", "<table><tr><td>a1</td><td>a2</td></tr></table>", "a1,a2late|endX"],
  ["two rows", TABLE, "a1,a2late|b1,b2|endX"],
])("an exact and a merged import of one header toggle keep a table of %s", async (_, table, expected) => {
  const { old, current, bring } = await tiptapPage(`${table}<p>end</p>`);
  const unedited = await replica(current.doc);
  typing("end", "X")(current);
  headerRow(old);
  typing("a2", "late")(old);
  expect([(await bring()).problems, (await bring(unedited)).problems]).toEqual([[], []]);
  exchange(unedited, current.doc);
  expect(outline(current.view.state.doc)).toBe(expected);
  expect(current.editor.getHTML().match(/<th/g)).toHaveLength(2);
  expect([(await bring()).changed, current.errors]).toEqual([false, []]);
});

test("a late header toggle beside a new column keeps typing in its cell", async () => {
  const { old, current, bring } = await tiptapPage(GRID);
  typing("a2", "X")(current);
  headerRow(old);
  on(old, "a1").addColumnAfter().run();
  expect([(await bring()).problems, outline(current.view.state.doc)]).toEqual([[], "a1,,a2X,|b1,,b2,b3"]);
});

test("a late header toggle whose cells cannot be paired is reported", async () => {
  const { old, current, bring } = await tiptapPage(GRID);
  typing("a2", "X")(current);
  headerRow(old);
  on(old, "a1").addColumnAfter().run();
  on(old, "a2").insertContent("new").run();
  expect((await bring()).problems).toMatchObject([{ code: "CONFLICT", path: ["page", 0] }]);
});

test.each<[string, Edit, string]>([
  ["splits", splitting("Note"), "Note|: the code is , keep it."],
  ["wraps", (user) => on(user, "Note").toggleBulletList().run(), "Note: the code is , keep it."],
])("erased text stays out of a paragraph that Yjs %s", async (_, late, expected) => {
  const { old, current, bring } = await tiptapPage("<p>Note: the code is <b>sec</b>ret, keep it.</p>");
  current.text.erase(current.text.toString().indexOf("secret"), 6);
  late(old);
  expect((await bring()).problems).toMatchObject([{ code: "CONFLICT" }]);
  expect(outline(current.view.state.doc)).toBe(expected);
  expect(await bring()).toMatchObject({ changed: false, problems: [] });
});

test("an attribute that both sides changed keeps Driftwood's value, and the other is reported", async () => {
  const { old, current, bring } = await tiptapPage("<h2>one</h2><h2>two</h2>");
  on(current, "one").setHeading({ level: 3 }).run();
  old.editor.chain().selectAll().setHeading({ level: 4 }).run();
  expect((await bring()).problems).toMatchObject([{ path: ["page", 0, "level"], code: "CONFLICT", value: 4 }]);
  expect(current.editor.getHTML()).toBe("<h3>one</h3><h4>two</h4>");
});

test("what a schema lacks is reported by its path, and a later import with the full schema adds it", async () => {
  const { old, ydoc, pages } = await tiptapPage(
    "<p>one <b>two</b></p><blockquote><p>quoted</p></blockquote><p>three</p>",
  );
  const { spec } = pages.page;
  const [doc, small] = [
    await replica(),
    { page: new Schema({ nodes: spec.nodes.remove("blockquote"), marks: spec.marks.remove("bold") }) },
  ];
  expect((await importYjs(doc, ydoc, { pages: {} })).problems).toMatchObject([{ path: ["page"], code: "NO_SCHEMA" }]);
  expect((await importYjs(doc, ydoc, { pages: small })).problems).toMatchObject(
    [0, 1].map((index) => ({ path: ["page", index], code: "NOT_IN_SCHEMA" })),
  );
  expect((await importYjs(doc, ydoc, { pages })).problems).toEqual([]);
  expect((await importYjs(doc, ydoc, { pages: small })).changed).toBe(false);
  expect(nodeOf(pages.page, doc.text("page")).toJSON()).toEqual(old.editor.getJSON());
  for (const options of [{}, { pages: small }])
    await expect(exportYjs(doc, options)).rejects.toMatchObject({ code: "EXPORT_INCOMPLETE" });
  ydoc.getXmlFragment("page").delete(0);
  await expect(importYjs(doc, ydoc, { pages: {} })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
});

test.each(["root", "nested"])(
  "without the option pages, %s XML rejects the import, which writes nothing",
  async (place) => {
    const [doc, ydoc] = [await replica(), new Y.Doc()];
    ydoc.getText("title").insert(0, "Tides");
    const fragment = place === "root" ? ydoc.getXmlFragment("page") : ydoc.getMap("m").set("page", new Y.XmlFragment());
    fragment.push([new Y.XmlElement("paragraph")]);
    await expect(importYjs(doc, ydoc)).rejects.toMatchObject({
      code: "INVALID_ARGUMENT",
      message: expect.stringContaining('"page"] is XML'),
    });
    expect(doc.toJSON()).toEqual({});
  },
);

test("a block that a smaller schema had to fill leaves nothing behind, also beside an empty root", async () => {
  const old = await blockNote({ bound: false });
  old.editor.replaceBlocks(old.editor.document, [
    { content: "before" },
    { type: "quote", content: "gap" },
    { content: "after" },
  ]);
  const [{ ydoc, pages }, doc] = [await switched(old, await blockNote()), await replica()];
  const small = new Schema({ nodes: pages.page.spec.nodes.remove("quote"), marks: pages.page.spec.marks });
  ydoc.getMap("empty");
  expect((await importYjs(doc, ydoc, { pages: { page: small } })).problems).toMatchObject([{ code: "NOT_IN_SCHEMA" }]);
  expect((await importYjs(doc, ydoc, { pages })).problems).toEqual([]);
  expect(nodeOf(pages.page, doc.text("page")).toJSON()).toEqual(old.view.state.doc.toJSON());
});

test("an export drops the marks of a line break, as the editors of Yjs do", async () => {
  const { current, pages } = await tiptapPage("<p>one<br>two</p>");
  current.editor.chain().selectAll().setBold().run();
  expect(current.view.state.doc.toString()).toContain("bold(hardBreak)");
  const { doc } = initProseMirrorDoc((await exportYjs(current.doc, { pages })).getXmlFragment("page"), pages.page);
  expect(doc.toString()).toBe('doc(paragraph(bold("one"), hardBreak, bold("two")))');
});

test.each(["Shopping", ""])("the manual's Quill recipe opens and edits the text %j of y-quill", async (words) => {
  const [ydoc, doc] = [client(1), await replica()];
  ydoc.getText("body").insert(0, words);
  await importYjs(doc, ydoc);
  const manual = readFileSync(join(import.meta.dirname, "../../docs/editors/quill.md"), "utf8");
  const [, recipe] = /```ts\nimport .*?\n(.*?)```/s.exec(manual)!;
  document.body.appendChild(document.createElement("div")).id = "editor";
  const quill: Quill = runInNewContext(`${recipe}; quill`, { Quill, Delta, doc });
  expect([quill.getText(), doc.text("body").toString()]).toEqual([`${words}\n`, words]);
  quill.formatLine(0, 1, "list", "bullet", "user");
  doc.text("body").insert(0, "!");
  const expected = [{ insert: `!${words}` }, { insert: "\n", attributes: { list: "bullet" } }];
  await expect.poll(() => [quill.getContents().ops, doc.text("body").toDelta()]).toEqual([expected, expected]);
  quill.container.remove();
});

test("a page inside a list imports and exports", async () => {
  const [
    {
      old,
      pages: { page: schema },
    },
    ydoc,
    doc,
  ] = [await tiptapPage("<h1>one</h1>"), client(3), await replica()];
  const [fragment, pages] = [new Y.XmlFragment(), (path) => (path.at(-1) === "body" ? schema : undefined)];
  ydoc.getArray("cards").push([new Y.Map([["body", fragment]])]);
  updateYFragment(ydoc, fragment, old.view.state.doc, { mapping: new Map(), isOMark: new Map() });
  expect((await importYjs(doc, ydoc, { pages })).problems).toEqual([]);
  expect((await exportYjs(doc, { pages })).getArray("cards").toJSON()).toEqual([
    { body: '<heading level="1">one</heading>' },
  ]);
});

test("every relative position in a page's text converts, and follows Driftwood's edits", async () => {
  const { current, ydoc, pages, bring } = await tiptapPage(
    `<p>one<br>t<b>w</b>o</p><p></p><hr><ul><li>three</li></ul>${TABLE}`,
  );
  const { doc, mapping } = initProseMirrorDoc(ydoc.getXmlFragment("page"), pages.page);
  typing("o", "123")(current);
  const imported = await bring();
  const positions = Array.from({ length: doc.content.size }, (_, pos) => pos).filter(
    (pos) => pos > 2 && doc.resolve(pos).parent.isTextblock,
  );
  const converted = positions.map(
    (pos) =>
      imported.cursor(
        Y.relativePositionToJSON(absolutePositionToRelativePosition(pos, ydoc.getXmlFragment("page"), mapping)),
      )?.position,
  );
  expect(converted).toEqual(positions.map((pos) => pos + 3));
});

/** Runs a random command. Typed characters are unique. */
function randomEdit(user: User, random: (n: number) => number, word: () => string): void {
  const [{ view }, places] = [user, [] as number[]];
  view.state.doc.descendants((node, pos) => {
    if (node.isTextblock) places.push(pos + 1, pos + 1 + random(node.content.size + 1), pos + 1 + node.content.size);
  });
  const pos = places[random(places.length)]!;
  select(user, pos);
  const [{ tr, doc, schema }, { commands }] = [view.state, (user as TiptapUser).editor];
  const end = Math.min(pos + 3, doc.resolve(pos).end());
  const edits = [
    ...Array.from({ length: 5 }, () => () => view.dispatch(tr.insertText(word()))),
    () => view.dispatch(tr.delete(pos, end)),
    () => view.dispatch(tr.addMark(pos, end, schema.mark("bold"))),
    () => view.dispatch(tr.removeMark(pos, end)),
    ...["Enter", "Enter", "Shift-Enter", "Backspace", "Tab", "Shift-Tab", "Mod-Alt-2", "Mod-Alt-3", "Mod-Shift-8"].map(
      (key) => () => press(user, key),
    ),
    ...(commands
      ? [
          "addRowAfter",
          "addColumnBefore",
          "deleteRow",
          "deleteColumn",
          "toggleHeaderRow",
          "toggleHeaderCell",
          "toggleBlockquote",
          "setHorizontalRule",
        ].map((name) => () => commands[name]())
      : []),
  ];
  edits[random(edits.length)]!();
}

const reports: (readonly YjsProblem[])[] = [];
afterAll(() => reports.length > 0 && expectFewProblems(reports, { CONFLICT: [5, 0.25], POSSIBLE_COPY: [5, 0.25] }));

test.each(seeds(3, 300))("random late edits arrive once, DRIFTWOOD_SEED=%i", async (seed) => {
  let count = 0x4e00;
  const [random, word] = [dice(seed * 7919), (): string => String.fromCharCode(count++, count++, count++)];
  const html =
    `<h1>a1</h1><p>a1<b>a1</b></p><ul><li><p>a1</p><ul><li><p>a1</p></li></ul></li><li><p>a1</p></li></ul>${TABLE}<p>a1</p>`.replace(
      /[ab]\d/g,
      word,
    );
  const blocks = seed % 3 === 0 && (await blockNote({ bound: false }));
  if (blocks) blocks.editor.replaceBlocks(blocks.editor.document, blocks.editor.tryParseHTMLToBlocks(html));
  const { old, current, pages, store, bring } = await (blocks ? switched(blocks, await blockNote()) : tiptapPage(html));
  const edit = (user: User): void => {
    for (let i = 0; i < 6; i += 1) {
      randomEdit(user, random, word);
      store();
    }
  };
  // y-prosemirror stores no marks on a hard break.
  const json = (node: Node): string =>
    JSON.stringify(node, (_, part) => (part?.type === "hardBreak" ? { type: part.type } : part));
  const lettersOf = (user: User): string[] =>
    linesOf(user)
      .join("")
      .match(/\p{Script=Han}/gu) ?? [];

  edit(old);
  expect((await bring()).problems).toEqual([]);
  expect(json(current.view.state.doc)).toBe(json(old.view.state.doc));

  const [base, unedited] = [lettersOf(old), await replica(current.doc)];
  edit(old);
  edit(current);
  const [ours, theirs, twin] = [lettersOf(current), lettersOf(old), await replica(current.doc)];
  reports.push((await bring()).problems);
  await bring(twin);
  expect(json(nodeOf(pages.page, (await replica(twin, current.doc)).text("page")))).toBe(json(current.view.state.doc));
  const typed = [...ours, ...theirs].filter((letter) => !base.includes(letter));
  expect(
    lettersOf(current)
      .filter((letter) => !base.includes(letter))
      .sort(),
  ).toEqual(typed.sort());
  expect(lettersOf(current)).toEqual(expect.arrayContaining(ours.filter((letter) => theirs.includes(letter))));
  expect([(await bring()).changed, current.errors]).toEqual([false, []]);

  await bring(unedited);
  exchange(unedited, current.doc);
  // By the merge rules of pages, this import's deletion of a row or column wins over the typing that it had not seen.
  const late = theirs.filter((letter) => !base.includes(letter));
  expect(
    lettersOf(current)
      .filter((letter) => late.includes(letter))
      .sort(),
  ).toEqual(late.sort());
});
