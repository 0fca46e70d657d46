/** Content that Yjs copies, or that two imports write, keeps Driftwood's edits or is reported. */
import { readFileSync } from "node:fs";
import { runInNewContext } from "node:vm";
import { getSchema, Node as Extension } from "@tiptap/core";
import { StarterKit } from "@tiptap/starter-kit";
import { updateYFragment } from "@tiptap/y-tiptap";
import type { Node } from "prosemirror-model";
import { Transform } from "prosemirror-transform";
import { expect, test } from "vitest";
import * as Y from "yjs";

import { applyToPage, nodeOf } from "driftwood-sync/prosemirror";
import { importYjs } from "driftwood-sync/yjs";

import { client, exchange, replica } from "./yjs/support.js";

const schema = getSchema([
  StarterKit,
  Extension.create({ name: "image", group: "block", addAttributes: () => ({ src: { default: null } }) }),
]);
const block =
  (type: string) =>
  (...parts: (Node | string)[]): Node =>
    schema.node(
      type,
      null,
      parts.map((part) => (typeof part === "string" ? schema.text(part) : part)),
    );
const [page, p, h, quote, ul, ol] = [
  block("doc"),
  block("paragraph"),
  block("heading"),
  block("blockquote"),
  block("bulletList"),
  block("orderedList"),
];
const [li, image, bold] = [
  (text: string) => block("listItem")(p(text)),
  (src: string) => schema.node("image", { src }),
  (text: string) => schema.text(text, [schema.mark("bold")]),
];
const [TIDE, CODE, ERASED] = ["High water is at noon", "The door code is 4711 today", "The door code is  today"];

async function switched(...blocks: Node[]) {
  const [ydoc, doc] = [client(7), await replica()];
  const text = doc.text("page");
  const late = async (content: Node[], from = ydoc, to = doc): Promise<string[]> => {
    updateYFragment(from, from.getXmlFragment("page"), page(...content), { mapping: new Map(), isOMark: new Map() });
    return (await importYjs(to, client(1, from), { pages: { page: schema } })).problems.map(({ code }) => code);
  };
  await late(blocks);
  return {
    ydoc,
    doc,
    late,
    other: client(9, ydoc),
    edit: (change: (tr: Transform) => Transform) => applyToPage(doc, text, change(new Transform(nodeOf(schema, text)))),
    erase: (words: string, where = text) => where.erase(where.toString().indexOf(words), words.length),
    shows: (...content: Node[]) => expect(JSON.stringify(nodeOf(schema, text))).toBe(JSON.stringify(page(...content))),
  };
}

test("erased text stays out of a copy's copy, and of another device's copy", async () => {
  const { late, other, erase, shows } = await switched(p(CODE));
  erase("4711");
  for (const type of [h, p, h]) {
    expect(await late([type(CODE)])).toEqual(["CONFLICT"]);
    shows(type(ERASED));
  }
  expect(await late([h(CODE)], other)).toEqual(["DUPLICATE", "CONFLICT"]);
  shows(h(ERASED), h(ERASED));
});

test.each([
  [`${CODE}\n`, "", CODE],
  [CODE.slice(2), "Th\n", CODE.slice(2)],
])("a copy is left out and returned if too little is left after erasing %j", async (words, rest, value) => {
  const { ydoc, doc, late, other, erase } = await switched(p(CODE), p(TIDE));
  erase(words);
  const before = await replica(doc);
  for (const from of [ydoc, other]) {
    expect(await late([h(CODE), p(TIDE)], from)).toEqual(["POSSIBLE_COPY"]);
    expect(await late([h(CODE), p(TIDE)], from)).toEqual([]);
    expect([doc.text("page").toString(), Buffer.from(doc.export()).includes("4711")]).toEqual([
      `${rest}${TIDE}\n`,
      false,
    ]);
  }
  expect((await importYjs(before, ydoc, { pages: { page: schema } })).problems).toMatchObject([{ value }]);
});

const write = (ydoc: Y.Doc, ...content: Node[]) =>
  updateYFragment(ydoc, ydoc.getXmlFragment("page"), page(...content), { mapping: new Map(), isOMark: new Map() });

test.each(["erase", "delete"] as const)("the second of two copies in one import is reported after %s", async (verb) => {
  const { ydoc, other, doc } = await switched(p(CODE), p(TIDE));
  const text = doc.text("page");
  text[verb](CODE.indexOf("4711"), 4);
  write(ydoc, h(CODE), p(TIDE));
  write(other, quote(p(CODE)), p(TIDE));
  const both = client(1, ydoc);
  Y.applyUpdate(both, Y.encodeStateAsUpdate(other));
  expect((await importYjs(doc, both, { pages: { page: schema } })).problems).toMatchObject([
    { code: "CONFLICT", value: "4711" },
    { code: "POSSIBLE_COPY", value: CODE },
  ]);
  expect(text.toString()).toBe(verb === "erase" ? `${ERASED}\n${TIDE}\n` : `${ERASED}\n${CODE}\n${TIDE}\n`);
  expect(await importYjs(doc, both, { pages: { page: schema } })).toMatchObject({ changed: false, problems: [] });
});

test.each<[string, Node[]]>([
  ["a new block", [p(TIDE), quote(p(CODE))]],
  ["a join", [p(TIDE + CODE)]],
])("erased text stays out of %s that copies an original which no import saw", async (_, theirs) => {
  const [ydoc, doc] = [client(7), await replica()];
  write(ydoc, p(TIDE), p(CODE));
  const [other, text] = [client(9, ydoc), doc.text("page")];
  write(ydoc, p(TIDE), h(CODE));
  await importYjs(doc, ydoc, { pages: { page: schema } });
  text.erase(text.toString().indexOf("4711"), 4);
  write(other, ...theirs);
  const { problems } = await importYjs(doc, other, { pages: { page: schema } });
  expect(problems).toMatchObject([{ code: "POSSIBLE_COPY", value: CODE }]);
  expect(text.toString()).toBe(`${TIDE}\n${ERASED}\n`);
});

test("erased text stays out of a copy of a copy that was left out", async () => {
  const { doc, late, other, erase } = await switched(p(TIDE), p(CODE));
  await late([p(TIDE), quote(p(CODE))]);
  erase(CODE);
  expect(await late([p(TIDE), h(CODE)])).toEqual(["POSSIBLE_COPY"]);
  for (const content of [[p(TIDE), h(CODE)], [p(TIDE), p(CODE)], [p(TIDE + CODE)]]) {
    expect(await late(content, other)).toEqual(["POSSIBLE_COPY"]);
    expect(doc.text("page").toString().trim()).toBe(TIDE);
  }
});

test.each([
  ["after the erased word", "The door code is 4711 or so today"],
  ["in the rest", "The door code is 4711 to-day"],
])("imported text stays if Yjs copies it and types %s", async (_, theirs) => {
  const { late, erase, shows } = await switched(p(CODE), p(TIDE));
  erase("4711");
  expect(await late([h(theirs), p(TIDE)])).toEqual(["CONFLICT", "POSSIBLE_COPY"]);
  shows(h(ERASED), p(TIDE));
  expect(await late([h(theirs), p(TIDE)])).toEqual([]);
  shows(h(ERASED), p(TIDE));
});

test("a short block stays beside an erasure if Yjs copies it, and goes if Yjs deletes it", async () => {
  const { late, erase, shows } = await switched(p(CODE), p("ab"), p("gone"));
  erase("4711");
  expect(await late([h(CODE), h("a+b")])).toEqual(["CONFLICT", "POSSIBLE_COPY"]);
  shows(h(ERASED), h("ab"));
});

const leftOut = async (...args: Parameters<typeof importYjs>) =>
  (await importYjs(...args)).problems.map(({ code, value }) => [code, value]);

test.each(["a move", "an undo", "an undo after an import"])(
  "the erased parts of a map in a list stay out after %s",
  async (how) => {
    const [ydoc, doc] = [client(7), await replica()];
    const cards = ydoc.getArray<Y.Map<unknown>>("cards");
    cards.push([new Y.Map(Object.entries({ name: "Ada", pin: "0815", note: new Y.Text("use 4711 now") }))]);
    await importYjs(doc, ydoc);
    doc.list("cards").get(0).erase("pin");
    doc.list("cards").get(0).text("note").erase(4, 5);
    const [undo, copy] = [new Y.UndoManager(cards), cards.get(0).clone()];
    cards.delete(0);
    const isImported = how === "an undo after an import";
    if (isImported) await importYjs(doc, ydoc);
    if (how === "a move") cards.push([copy]);
    else undo.undo();
    expect(await leftOut(doc, ydoc)).toEqual(
      isImported
        ? [["POSSIBLE_COPY", { name: "Ada", pin: "0815", note: "use 4711 now" }]]
        : [
            ["POSSIBLE_COPY", "0815"],
            ["POSSIBLE_COPY", "4711 "],
          ],
    );
    expect(await leftOut(doc, ydoc)).toEqual([]);
    expect(doc.list("cards").toJSON()).toEqual(isImported ? [] : [{ name: "Ada", note: "use now" }]);
  },
);

test("an erased value stays out of another list, and a value that moves with it stays", async () => {
  const [ydoc, doc] = [client(7), await replica()];
  ydoc.getArray("open").push(["kept", "4711"]);
  await importYjs(doc, ydoc);
  doc.list("open").erase(1);
  ydoc.getArray("open").delete(0, 2);
  ydoc.getArray("closed").push(["4711", "kept"]);
  expect(await leftOut(doc, client(1, ydoc))).toEqual([["POSSIBLE_COPY", "4711"]]);
  expect([doc.list("open").toJSON(), doc.list("closed").toJSON()]).toEqual([[], ["kept"]]);
});

test("an erased value stays out of other keys, and an edit of a key arrives", async () => {
  const [ydoc, doc] = [client(7), await replica()];
  const map = ydoc.getMap("m");
  map.set("pin", "4711");
  map.set("title", "old");
  await importYjs(doc, ydoc);
  doc.map("m").erase("pin");
  for (const [from, to] of [
    ["pin", "code"],
    ["code", "key"],
  ] as const) {
    map.set(to, map.get(from));
    map.delete(from);
    map.set("title", to);
    expect(await leftOut(doc, ydoc)).toEqual([["POSSIBLE_COPY", "4711"]]);
    expect(doc.map("m").toJSON()).toEqual({ title: to });
  }
});

test("late typing arrives beside an erasure if Yjs has deleted no text", async () => {
  const { late, erase, shows } = await switched(p(CODE), p(TIDE));
  erase("4711");
  expect(await late([p(CODE), p(`${TIDE}!`)])).toEqual([]);
  shows(p(ERASED), p(`${TIDE}!`));
});

test("late typing arrives if only text from Driftwood was erased", async () => {
  const { doc, late, erase, shows } = await switched(p(CODE), p(TIDE));
  await late([h(CODE), p(TIDE)]);
  doc.text("page").insert(3, "secret");
  erase("secret");
  expect(await late([h(CODE), p(`${TIDE}!`)])).toEqual([]);
  shows(h(CODE), p(`${TIDE}!`));
});

test("late typing, blocks and deletions arrive while Yjs still shows the erased text", async () => {
  const { late, erase, shows } = await switched(p(CODE), p(`${TIDE} or so`));
  await late([p(CODE), h(TIDE)]);
  erase("4711");
  expect(await late([p(CODE), h("High water is at 1"), p("Bring boots"), image("map")])).toEqual([]);
  shows(p(ERASED), h("High water is at 1"), p("Bring boots"), image("map"));
});

test("erased content stays out of a duplicate whose original Yjs keeps", async () => {
  const { doc, late, erase, shows } = await switched(image("secret"), p(CODE), p(TIDE));
  erase("4711");
  doc.text("page").erase(0, 1);
  const theirs = [image("secret"), p(CODE), p(`${TIDE}!`), p(CODE), image("secret"), image("map")];
  expect(await late(theirs)).toEqual(["POSSIBLE_COPY", "POSSIBLE_COPY"]);
  shows(p(ERASED), p(`${TIDE}!`), image("map"));
});

test("the erased value of a key's type stays out of its copy, and other late edits arrive", async () => {
  const [ydoc, doc] = [client(7), await replica()];
  const cards = ydoc.getMap<unknown>("cards");
  const card = cards.set("a", new Y.Map(Object.entries({ name: "Ada", pin: "0815" })));
  await importYjs(doc, ydoc);
  doc.map("cards").map("a").erase("pin");
  cards.set("b", card.clone());
  cards.delete("a");
  cards.set("count", 1);
  ydoc.getArray("log").push(["renamed"]);
  ydoc.getText("note").insert(0, "typed");
  const { problems } = await importYjs(doc, ydoc);
  expect(problems).toMatchObject([
    { path: ["cards", "b", "pin"], value: "0815", message: expect.stringContaining("left out") },
    { path: ["note"], value: "typed", message: expect.stringContaining("was added") },
  ]);
  expect(doc.toJSON()).toEqual({ cards: { b: { name: "Ada" }, count: 1 }, log: ["renamed"], note: "typed" });
});

test.each([
  ["one character inside the passage", 6, 1, "pin  end!"],
  ["its first character", 4, 1, "pin  end"],
  ["two characters", 5, 2, "pin  end"],
])("late typing beside an erasure, after Yjs has deleted %s", async (_, at, length, result) => {
  const [ydoc, doc] = [client(7), await replica()];
  const text = ydoc.getText("note");
  text.insert(0, "pin 4711 end");
  await importYjs(doc, ydoc);
  doc.text("note").erase(4, 4);
  text.delete(at, length);
  text.insert(text.length, "!");
  expect(await leftOut(doc, ydoc)).toEqual([["POSSIBLE_COPY", "!"]]);
  expect(doc.text("note").toString()).toBe(result);
});

test("an erased picture stays out of a copy", async () => {
  const { doc, late, shows } = await switched(image("secret"), p(TIDE));
  doc.text("page").erase(0, 1);
  expect(await late([quote(image("secret")), p(TIDE)])).toEqual(["POSSIBLE_COPY"]);
  shows(p(TIDE));
});

test.each([2, 9])("blocks that two clients retype keep their order, with client %i first", async (first) => {
  const { ydoc, late } = await switched(p(TIDE), p("one"), p("two"), p(CODE));
  const [server, device, doc] = [client(first, ydoc), client(5, ydoc), await replica()];
  await late([p(TIDE), h("one"), p("two"), p(CODE)], server, doc);
  expect(await late([p(TIDE), p("one"), h("two"), p(CODE)], device, doc)).toEqual([]);
  expect(nodeOf(schema, doc.text("page")).toString()).toBe(page(p(TIDE), h("one"), h("two"), p(CODE)).toString());
});

test.each([false, true])(
  "a move that an import stored is no conflict, with an edit elsewhere: %s",
  async (isEdited) => {
    const { doc, late, shows } = await switched(p(TIDE), h(CODE));
    if (isEdited) doc.map("meta").set("seen", true);
    expect(await late([h(CODE), p(TIDE)])).toEqual([]);
    expect(await late([p(CODE), p(TIDE)])).toEqual([]);
    expect(await late([quote(p(CODE)), quote(p(TIDE))])).toEqual([]);
    shows(quote(p(CODE)), quote(p(TIDE)));
  },
);

test.each<[string, Node, (tr: Transform) => Transform, Node, Node, string[]]>([
  [
    "an attribute",
    image("old"),
    (tr) => tr.setNodeAttribute(0, "src", "new"),
    quote(image("old")),
    quote(image("new")),
    [],
  ],
  [
    "a removed mark",
    p(bold("one two"), " six"),
    (tr) => tr.removeMark(1, 5),
    h(bold("one two six")),
    h("one ", bold("two six")),
    [],
  ],
  [
    "a type and a split",
    p("one two"),
    (tr) => tr.setNodeMarkup(0, schema.nodes["heading"]).split(5),
    quote(p("one two")),
    quote(h("one "), h("two")),
    [],
  ],
  [
    "a list item",
    ul(li("one"), li("two")),
    (tr) => tr.insert(8, li("new")),
    ol(li("one"), li("two")),
    ol(li("one"), li("new"), li("two")),
    [],
  ],
  [
    "a wrap",
    p(TIDE),
    (tr) => tr.wrap(tr.doc.resolve(1).blockRange()!, [{ type: quote(p()).type }]),
    h(TIDE),
    h(TIDE),
    ["CONFLICT"],
  ],
  [
    "an unwrap",
    ul(li(TIDE)),
    (tr) => tr.lift(tr.doc.resolve(3).blockRange()!, 0),
    quote(ul(li(TIDE))),
    quote(ul(li(TIDE))),
    ["CONFLICT"],
  ],
  [
    "a join",
    quote(p("one"), p("two")),
    (tr) => tr.join(6),
    ul(li("one"), li("two")),
    ul(li("one"), li("two")),
    ["POSSIBLE_COPY"],
  ],
  [
    "a join of long blocks",
    quote(p(TIDE), p(CODE)),
    (tr) => tr.join(24),
    ul(li(TIDE), li(CODE)),
    ul(li(TIDE), li(CODE)),
    ["CONFLICT"],
  ],
  ["a mark on a short text", p("ab"), (tr) => tr.addMark(1, 3, schema.mark("bold")), h("ab"), h("ab"), ["CONFLICT"]],
])("a late copy repeats or reports %s", async (_, base, ours, theirs, merged, codes) => {
  const { late, edit, shows } = await switched(base);
  edit(ours);
  expect([...new Set(await late([theirs]))]).toEqual(codes);
  shows(merged);
  expect(await late([theirs])).toEqual([]);
});

test("a late deletion and a late split apply in a block that was moved", async () => {
  const { late, edit, shows } = await switched(h(TIDE), p(CODE));
  edit((tr) => tr.delete(TIDE.length + 2, tr.doc.content.size).insert(0, p(CODE)));
  expect(await late([h(TIDE), p(ERASED)])).toEqual([]);
  shows(p(ERASED), h(TIDE));
  expect(await late([h(TIDE), p("The door"), p(" code is  today")])).toEqual([]);
  shows(p("The door"), p(" code is  today"), h(TIDE));
});

test.each<[string, Node[], Node[]]>([
  ["survives a late deletion", [h(TIDE)], [p("short!"), h(TIDE)]],
  ["is not doubled by a late copy", [h(TIDE), h("short")], [h(TIDE), h("short!")]],
])("a block that was moved and typed in %s, with a conflict", async (_, theirs, merged) => {
  const { late, edit, shows } = await switched(h(TIDE), p("short"));
  edit((tr) => tr.delete(TIDE.length + 2, tr.doc.content.size).insert(0, p("short")));
  edit((tr) => tr.insert(6, schema.text("!")));
  expect(await late(theirs)).toEqual(["CONFLICT"]);
  expect(await late(theirs)).toEqual([]);
  shows(...merged);
});

test("a block that an undo restored is not doubled by a late copy", async () => {
  const { doc, late, edit, shows } = await switched(p(TIDE), p(CODE));
  const undo = doc.undoManager();
  edit((tr) => tr.delete(TIDE.length + 2, tr.doc.content.size));
  undo.undo();
  await late([p(TIDE), h(CODE)]);
  shows(p(TIDE), h(CODE));
});

test.each([[[p(TIDE)]], [[p(TIDE), p(ERASED)]]])(
  "a late deletion of what an undo restored is reported (%#)",
  async (content) => {
    const { doc, late, edit, shows } = await switched(p(TIDE), p(CODE));
    const undo = doc.undoManager();
    edit((tr) => tr.delete(TIDE.length + 2, tr.doc.content.size));
    undo.undo();
    expect(await late(content)).toEqual(["CONFLICT"]);
    shows(p(TIDE), p(CODE));
  },
);

test("late typing follows another device's copy", async () => {
  const { late, other, shows } = await switched(p("one two"));
  await late([h("one two")]);
  expect(await late([p("one and two")], other)).toEqual([]);
  shows(h("one and two"));
});

test("a late block in a container that another device has replaced is reported", async () => {
  const { late, other, shows } = await switched(ul(li("one")));
  await late([ol(li("one"))]);
  expect(await late([ul(li("one"), li("two"))], other)).toEqual(["CONFLICT"]);
  shows(ol(li("one")), ul(li("two")));
});

async function importedTwice() {
  const first = await switched(p(TIDE));
  const [second, warnings] = [await replica(first.doc), [] as string[]];
  await first.late([p(TIDE), p(CODE)]);
  await first.late([p(`${TIDE}!`), p(CODE)], first.ydoc, second);
  first.doc.on("warning", ({ code }) => warnings.push(code));
  return { ...first, second, warnings };
}

test.each([0, 1])("the repair of a duplicate keeps typing, and an erasure in copy %i", async (side) => {
  const { doc, second, erase, shows, warnings } = await importedTwice();
  const texts = [doc.text("page"), second.text("page")] as const;
  erase("4711", texts[side]);
  texts[0].insert(texts[0].toString().indexOf("door"), "back ");
  texts[1].insert(texts[1].toString().indexOf("today"), "only ");
  exchange(doc, second);
  shows(p(`${TIDE}!`), p("The back door code is  only today"));
  await Promise.resolve();
  expect(warnings).toEqual([]);
});

test.each([
  [CODE, false],
  ["4711", true],
])("an erasure of %j that a repair cannot repeat gives a warning", async (words, isRepairedFirst) => {
  const { doc, second, erase, warnings } = await importedTwice();
  if (isRepairedFirst) second.import(doc.export());
  erase(words);
  exchange(doc, second);
  await expect.poll(() => warnings).toContain("IMPORT_DUPLICATE");
});

test("an undo in a Y.Text keeps Driftwood's erasure and typing", async () => {
  const [ydoc, doc] = [client(1), await replica()];
  const text = ydoc.getText("t");
  text.insert(0, `😀${CODE}`);
  await importYjs(doc, ydoc);
  doc.text("t").erase(19, 4);
  doc.text("t").insert(6, "back ");
  const undo = new Y.UndoManager(text);
  for (let i = 0; i < 2; i += 1) {
    text.delete(0, text.length);
    undo.undo();
    expect((await importYjs(doc, ydoc)).problems).toMatchObject([{ code: "CONFLICT" }]);
    expect(doc.text("t").toString()).toBe("😀The back door code is  today");
  }
});

const [sample] = /const ydoc = new Y.Doc\(\);\nconst old = [^`]*/.exec(
  readFileSync(new URL("../../docs/guides/from-yjs.md", import.meta.url), "utf8"),
)!;

test("the guide's browser sample leaves what an old tab types meanwhile for its next run", async () => {
  const doc = await replica();
  let stored = client(3);
  class IndexeddbPersistence {
    constructor(_: string, ydoc: Y.Doc) {
      Y.applyUpdate(ydoc, Y.encodeStateAsUpdate(stored));
      stored.getText("t").insert(0, "typed");
    }
    destroy(): void {}
    clearData(): void {
      stored = client(4);
    }
  }
  const context = {
    Y,
    IndexeddbPersistence,
    schema,
    doc: { saved() {} },
    importYjs: (_, ydoc: Y.Doc) => importYjs(doc, ydoc),
  };
  for (let i = 0; i < 2; i += 1) await runInNewContext(`(async () => {${sample}})()`, context);
  expect(doc.text("t").toString()).toBe("typed");
});

test("the guide's browser sample passes over a closed document, and reports a refusal", async () => {
  const errors: unknown[] = [];
  class IndexeddbPersistence {
    destroy(): void {}
  }
  for (const code of ["IMPORT_CLOSED", "FORBIDDEN"]) {
    const console = { error: (error: unknown) => errors.push(error) };
    const context = { Y, IndexeddbPersistence, schema, console, doc: {}, importYjs: () => Promise.reject({ code }) };
    await runInNewContext(`(async () => {${sample}})()`, context);
  }
  expect(errors).toEqual([{ code: "FORBIDDEN" }]);
});
