// @vitest-environment happy-dom
/** An editor stores only its user's edits, whatever its plugins add. */
import type { PartialBlock } from "@blocknote/core";
import { Extension, type AnyExtension, type JSONContent } from "@tiptap/core";
import { UniqueID } from "@tiptap/extension-unique-id";
import type { Node } from "prosemirror-model";
import { NodeSelection, Plugin, Selection, type EditorState, type Transaction } from "prosemirror-state";
import { afterEach, describe, expect, test, vi } from "vitest";

import { nodeOf, undo, updatePage } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { after, blockNote, displays, linesOf, press, select, sync, tiptap, type } from "./real-editors/node.js";
import type { TiptapUser, User } from "./real-editors/node.js";
import { seedRandomness } from "./seeded.js";

afterEach(() => void vi.useRealTimers());

const uniqueIds = (): AnyExtension => UniqueID.configure({ types: ["paragraph", "heading", "listItem"] });

type Random = (n: number) => number;

const block = (name: string, text: string): JSONContent => ({
  type: name,
  content: text ? [{ type: "text", text }] : [],
});
const stored = ({ view, text }: User): Node => nodeOf(view.state.schema, text);
const selectEnd = (user: User): void => select(user, Selection.atEnd(user.view.state.doc).from);
const appending = (
  appendTransaction: (all: readonly Transaction[], old: EditorState, state: EditorState) => Transaction | null,
): AnyExtension =>
  Extension.create({ name: "appending", addProseMirrorPlugins: () => [new Plugin({ appendTransaction })] });

/** Two editors that have opened a page which a script wrote. */
async function opened(content: JSONContent[], extensions: AnyExtension[] = []): Promise<[TiptapUser, TiptapUser]> {
  const [ada, ben] = [
    await tiptap({ trailingNode: true, extensions }),
    await tiptap({ trailingNode: true, extensions }),
  ];
  updatePage(ada.doc, ada.text, ada.view.state.schema, { type: "doc", content });
  await sync(ada, ben);
  return [ada, ben];
}

describe("random pages", () => {
  const TEXTS = [
    "",
    "Agenda",
    "see readme.md",
    "at https://example.org ",
    "ada@example.org",
    "# no heading",
    "**x** 😀",
  ];
  const textOf = (random: Random): string => TEXTS[random(TEXTS.length)]!;
  const some = <T>(random: Random, most: number, make: () => T): T[] => Array.from({ length: 1 + random(most) }, make);

  function tiptapBlock(random: Random, depth = 0): JSONContent {
    const [line, inner] = [
      (): JSONContent => block("paragraph", textOf(random)),
      (): JSONContent => tiptapBlock(random, depth + 1),
    ];
    const kind = random(depth < 2 ? 8 : 4);
    if (kind < 3) return block(["paragraph", "heading", "codeBlock"][kind]!, textOf(random));
    if (kind === 3) return { type: "horizontalRule" };
    if (kind === 4) return { type: "blockquote", content: some(random, 2, inner) };
    if (kind === 5)
      return {
        type: "table",
        content: some(random, 2, () => ({ type: "tableRow", content: [{ type: "tableCell", content: [line()] }] })),
      };
    const items = some(random, 2, () => ({ type: "listItem", content: random(2) ? [line()] : [line(), inner()] }));
    return { type: kind === 6 ? "bulletList" : "orderedList", content: items };
  }

  /** Some blocks have no ID, and some share one. */
  function blockNoteGroup(random: Random, depth = 0): JSONContent {
    const types: PartialBlock["type"][] = [
      "paragraph",
      "heading",
      "bulletListItem",
      "numberedListItem",
      "checkListItem",
      "quote",
      "codeBlock",
    ];
    const container = (): JSONContent => ({
      type: "blockContainer",
      attrs: { id: random(3) === 0 ? null : `id${random(12)}` },
      content: [
        random(8) === 0 ? { type: "divider" } : block(types[random(types.length)]!, textOf(random)),
        ...(depth < 1 && random(4) === 0 ? [blockNoteGroup(random, 1)] : []),
      ],
    });
    return { type: "blockGroup", content: some(random, 3, container) };
  }

  async function clickThrough(user: User, random: Random): Promise<void> {
    const { view } = user;
    view.dom.dispatchEvent(new FocusEvent("focus"));
    for (const place of [random(view.state.doc.content.size), random(view.state.doc.content.size), Infinity]) {
      const { doc, tr } = view.state;
      const $pos = doc.resolve(Math.min(place, doc.content.size));
      const isAtom = $pos.nodeAfter?.isLeaf && $pos.nodeAfter.isBlock;
      view.dispatch(
        tr.setSelection(isAtom ? new NodeSelection($pos) : Selection.near($pos, -1)).setMeta("pointer", true),
      );
      await Promise.resolve();
    }
    view.dom.dispatchEvent(new FocusEvent("blur"));
  }

  test.each<[string, () => Promise<User>, (random: Random) => JSONContent[]]>([
    [
      "Tiptap",
      () => tiptap({ trailingNode: true, extensions: [uniqueIds()] }),
      (random) => some(random, 3, () => tiptapBlock(random)),
    ],
    ["BlockNote", blockNote, (random) => [blockNoteGroup(random)]],
  ])(
    "opening, focusing and clicking through them in two %s editors changes no version",
    async (_, create, contentOf) => {
      seedRandomness(1);
      const [script, ada, ben] = [await create(), await create(), await create()];
      script.close();
      for (let seed = 1; seed <= (process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 200 : 60); seed += 1) {
        const random = dice(seed);
        // Ada opens each page, and Ben's open editor displays it as a remote change.
        ada.close();
        updatePage(script.doc, script.text, script.view.state.schema, { type: "doc", content: contentOf(random) });
        for (const { doc } of [ada, ben]) doc.import(script.doc.export({ since: doc.version() }));
        await ada.reopen();
        for (const user of [ada, ben]) {
          await clickThrough(user, random);
          expect([user.doc.version(), user.errors], `seed ${seed}`).toEqual([script.doc.version(), []]);
          expect(displays(user.view.state.doc, stored(user)), `seed ${seed}: ${user.view.state.doc.toString()}`).toBe(
            true,
          );
        }
      }
    },
    300_000,
  );
});

describe("the trailing paragraph", () => {
  const PAGE = [block("paragraph", "Agenda"), block("heading", "Next")];

  test("is stored with what is typed into it, and undone with that", async () => {
    const [ada] = await opened(PAGE);
    select(ada, 1);
    type(ada, "My ");
    expect([linesOf(ada), ada.text.toString()]).toEqual([["My Agenda", "Next", ""], "My Agenda\nNext\n"]);
    selectEnd(ada);
    type(ada, "call");
    expect(ada.text.toString()).toBe("My Agenda\nNext\ncall\n");
    undo(ada.view.state, ada.view.dispatch, ada.view);
    expect(ada.text.toString()).toBe("My Agenda\nNext\n");
  });

  test("gives each of two users who type into it a paragraph", async () => {
    const [ada, ben] = await opened(PAGE, [uniqueIds()]);
    for (const [user, word] of [
      [ada, "ebb"],
      [ben, "flow"],
    ] as const) {
      select(user, 1);
      selectEnd(user);
      type(user, word);
    }
    await sync(ada, ben);
    expect(ada.text.toString()).toMatch(/^Agenda\nNext\n(ebb\nflow|flow\nebb)\n$/);
    expect(ben.view.state.doc.toJSON()).toEqual(ada.view.state.doc.toJSON());
  });

  test("keeps the caret through remote changes and a change of plugins", async () => {
    const [ada, ben] = await opened(PAGE);
    for (const user of [ada, ben]) {
      select(user, 1);
      selectEnd(user);
    }
    type(ben, "flow");
    await sync(ada, ben);
    ada.editor.registerPlugin(new Plugin({}));
    await Promise.resolve();
    expect(ada.doc.version()).toEqual(ben.doc.version());
    type(ada, "ebb");
    expect(ada.text.toString()).toBe("Agenda\nNext\nflow\nebb\n");
  });

  test.each([
    ["Backspace", 'doc(paragraph("Agenda"), heading("Next"))'],
    ["Enter", 'doc(paragraph("Agenda"), heading("Next"), paragraph, paragraph)'],
    ["Mod-Shift-b", 'doc(paragraph("Agenda"), heading("Next"), blockquote(paragraph), paragraph)'],
  ])("takes %s", async (key, page) => {
    const [ada] = await opened(PAGE);
    select(ada, 1);
    selectEnd(ada);
    press(ada, key);
    await Promise.resolve();
    expect([stored(ada).toString(), displays(ada.view.state.doc, stored(ada)), ada.errors]).toEqual([page, true, []]);
  });
});

test("two editors display the same IDs for a page without any, and a block's ID is stored with its first edit", async () => {
  const [ada, ben] = await opened([block("paragraph", "one"), block("paragraph", "two")], [uniqueIds()]);
  const ids = (doc: Node): unknown[] => doc.children.map(({ attrs }) => attrs["id"] as unknown);
  const shown = ids(ada.view.state.doc);
  expect([new Set(shown).size, ids(stored(ada))]).toEqual([2, [null, null]]);
  select(ada, after(ada, "two"));
  type(ada, "!");
  await sync(ada, ben);
  expect([ids(stored(ben)), ids(ben.view.state.doc)]).toEqual([[null, shown[1]], shown]);
});

test("text that a plugin appends to a click or a remote change is taken back, and is stored with an edit", async () => {
  const signing = appending((_, __, { doc, tr }) =>
    doc.textContent.startsWith("draft") ? tr.insertText("A ", 1) : null,
  );
  const [ada, ben] = await opened([block("paragraph", "draft")], [signing]);
  const version = ada.doc.version();
  selectEnd(ben);
  await Promise.resolve();
  expect([ben.doc.version(), linesOf(ada), linesOf(ben)]).toEqual([version, ["draft"], ["draft"]]);
  type(ben, "s");
  expect(ben.text.toString()).toBe("A drafts\n");
});

test("an edit that a command asks of a plugin is stored, and so is an attribute that the app sets outside the history", async () => {
  const dating = appending((all, _, { tr }) =>
    all.some((one) => one.getMeta("date")) ? tr.insertText("Monday: ", 1) : null,
  );
  const [ada] = await opened([block("codeBlock", "ls"), block("paragraph", "")], [dating]);
  ada.view.dispatch(ada.view.state.tr.setNodeAttribute(0, "language", "sh").setMeta("addToHistory", false));
  ada.view.dispatch(ada.view.state.tr.setMeta("date", true));
  expect([stored(ada).textContent, stored(ada).firstChild!.attrs["language"]]).toEqual(["Monday: ls", "sh"]);
});

describe("a plugin's answer to a transaction without steps", () => {
  const toEnd = (tr: Transaction): Transaction => tr.setSelection(Selection.atEnd(tr.doc));
  const answering = (asks: (tr: Transaction) => unknown): AnyExtension =>
    appending((all, _, { tr }) => (all.some((one) => !one.docChanged && asks(one)) ? tr.insertText("!", 1) : null));

  // After a heading, Tiptap answers the same transaction with a trailing paragraph.
  describe.each(["paragraph", "heading"])("in a page that ends in a %s", (last) => {
    test.each<[string, (tr: Transaction) => Transaction]>([
      ["does nothing else", (tr) => tr],
      ["moves the selection", toEnd],
      ["stays out of the history", (tr) => toEnd(tr).setMeta("addToHistory", false)],
    ])("is stored if a command sets a meta and %s", async (_, more) => {
      const [ada] = await opened([block(last, "abc")], [answering((tr) => tr.getMeta("go")), uniqueIds()]);
      ada.view.dispatch(more(ada.view.state.tr).setMeta("go", true));
      await Promise.resolve();
      expect([stored(ada).textContent, ada.view.state.doc.textContent, ada.errors]).toEqual(["!abc", "!abc", []]);
    });
  });

  test.each<[string, (tr: Transaction) => unknown]>([
    ...["pointer", "composition", "selectingCells$", "focus", "blur"].map(
      (meta): [string, (tr: Transaction) => unknown] => [meta, (tr) => tr.getMeta(meta)],
    ),
    ["search", (tr) => tr.selectionSet],
    ["search", () => false],
  ])("is not stored if the selection moves with the meta %s, which asks for no edit", async (meta, asks) => {
    const [ada] = await opened([block("heading", "abc")], [answering(asks), uniqueIds()]);
    const version = ada.doc.version();
    ada.view.dispatch(toEnd(ada.view.state.tr).setMeta(meta, 1));
    await Promise.resolve();
    expect([ada.doc.version(), ada.view.state.doc.textContent]).toEqual([version, "abc"]);
  });
});

test("two users who type into an empty page share its paragraph, and can edit, split and undo in it", async () => {
  for (const next of ["type", "Enter", "delete", "undo"]) {
    const [ada, ben] = [await tiptap(), await tiptap()];
    type(ada, "ebb");
    type(ben, "ebb");
    await sync(ada, ben);
    expect(linesOf(ada)).toEqual(["ebbebb"]);
    select(ada, 4, next === "delete" ? 1 : 4);
    if (next === "type") type(ada, " ");
    else press(ada, { delete: "Backspace", undo: "Mod-z" }[next] ?? next);
    await sync(ada, ben);
    const lines = { type: ["ebb ebb"], Enter: ["ebb", "ebb"] }[next] ?? ["ebb"];
    expect([linesOf(ada), linesOf(ben), ada.errors], next).toEqual([lines, lines, []]);
  }
});

test.each(["", "ni"])("a remote change is displayed although a composition of %j never ends", async (composed) => {
  const [ada, ben] = await opened([block("paragraph", "say")]);
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  selectEnd(ada);
  vi.spyOn(ada.view, "composing", "get").mockReturnValue(true);
  type(ada, composed);
  select(ben, 1);
  type(ben, "I ");
  await sync(ada, ben);
  vi.advanceTimersByTime(composed ? 4_000 : 400);
  expect(linesOf(ada)).toEqual([`say${composed}`]);
  vi.advanceTimersByTime(composed ? 2_000 : 400);
  expect(linesOf(ada)).toEqual([`I say${composed}`]);
});
