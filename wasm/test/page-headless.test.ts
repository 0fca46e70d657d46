/** Editing a page without a DOM: through transforms, through JSON and as plain text. */
import { Node, Schema } from "prosemirror-model";
import { EditorState } from "prosemirror-state";
import { Transform } from "prosemirror-transform";
import { afterEach, describe, expect, test, vi } from "vitest";

import { open, type Doc, type DocText } from "driftwood-sync";
import { applyToPage, nodeOf, seedPage, updatePage } from "driftwood-sync/prosemirror";
import { dice } from "./dice.js";
import { meet } from "./editors.js";
import { PAGE, node, p, row, schema } from "./intent/commands.js";

interface Replica {
  readonly doc: Doc;
  readonly text: DocText;
}

let count = 0;
const docs: Doc[] = [];
afterEach(async () => {
  vi.restoreAllMocks();
  for (const doc of docs.splice(0)) await doc.close();
});

async function replica(...blocks: Node[]): Promise<Replica> {
  const doc = await open(`headless-${count++}`);
  docs.push(doc);
  if (blocks.length > 0) seedPage(doc, doc.text("page"), schema, node("doc", ...blocks));
  return { doc, text: doc.text("page") };
}

const list = (...items: string[]): Node => node("list", ...items.map((text) => node("item", p(text))));
/** With a schema of its own, `nodeOf` reads the stored text instead of the page that the writing calls keep. */
const twin = new Schema(schema.spec);
const stored = ({ text }: Replica): Node => schema.nodeFromJSON(nodeOf(twin, text).toJSON());
const read = (one: Replica): string => stored(one).toString();
const begin = ({ text }: Replica): Transform => new Transform(nodeOf(schema, text));
const shows = (...blocks: Node[]): string => node("doc", ...blocks).toString();

describe("applyToPage", () => {
  test("stores a transaction, and returns the page", async () => {
    const one = await replica(p("ebb flow"));
    const { tr } = EditorState.create({ doc: nodeOf(schema, one.text) });
    const page = applyToPage(one.doc, one.text, tr.split(4).addMark(1, 4, schema.mark("link", { href: "x" })));
    expect([page.toJSON(), stored(one).toJSON()]).toEqual([tr.doc.toJSON(), tr.doc.toJSON()]);
  });

  test("rebases a transform over what was typed since it began", async () => {
    const one = await replica(p("top"), p("teh tide"));
    const transform = begin(one).replaceWith(6, 9, schema.text("the"));
    one.text.insert(3, " line");
    one.text.insert(one.text.length - 1, " turns");
    applyToPage(one.doc, one.text, transform);
    expect(read(one)).toBe(shows(p("top line"), p("the tide turns")));
  });

  test.each<[string, (one: Replica) => Transform, string]>([
    [
      "replaces text that has changed",
      (one) => {
        const transform = begin(one).insert(9, schema.text("!")).replaceWith(1, 4, schema.text("the"));
        one.text.insert(2, "ac");
        return transform;
      },
      "EDIT_CONFLICT",
    ],
    [
      "sets the markup of a block whose type has changed",
      (one) => {
        const transform = begin(one).setNodeMarkup(0, null, { align: "right" });
        applyToPage(one.doc, one.text, begin(one).setNodeMarkup(0, schema.nodes["heading"]));
        return transform;
      },
      "EDIT_CONFLICT",
    ],
    [
      "is already stored in part",
      (one) => {
        const transform = begin(one).insert(1, schema.text("a "));
        applyToPage(one.doc, one.text, transform);
        return transform.insert(1, schema.text("b "));
      },
      "INVALID_ARGUMENT",
    ],
    [
      "has a value that is too large",
      (one) =>
        begin(one)
          .insert(1, schema.text("a"))
          .insert(1, schema.node("icon", { src: "x".repeat(600_000) })),
      "LIMIT_VALUE",
    ],
    ["is not a transform", () => PAGE as unknown as Transform, "INVALID_ARGUMENT"],
  ])("writes nothing of an edit that %s", async (_, edit, code) => {
    const one = await replica(p("teh tide"));
    const [transform, version] = [edit(one), one.doc.version()];
    expect(() => applyToPage(one.doc, one.text, transform)).toThrow(expect.objectContaining({ code }));
    expect(one.doc.version()).toEqual(version);
  });
});

/** The position of the first occurrence of some words. */
function at(page: Node, words: string): number {
  const found: number[] = [];
  page.descendants((block, pos) => {
    if (block.isTextblock && block.textContent.includes(words)) found.push(pos + 1 + block.textContent.indexOf(words));
  });
  return found[0]!;
}

describe("applyToPage, after a user's edits have arrived", () => {
  type Edit = (transform: Transform) => Transform;
  const CONFLICT = "EDIT_CONFLICT";
  const table = (...rows: string[]): Node => node("table", ...rows.map((cells) => row(...cells.split("|"))));
  const type =
    (before: string, words: string, offset = 0): Edit =>
    (tr) =>
      tr.insert(at(tr.doc, before) + offset, schema.text(words));
  const erase =
    (words: string): Edit =>
    (tr) =>
      tr.delete(at(tr.doc, words), at(tr.doc, words) + words.length);
  const setAll =
    (...blocks: Node[]): Edit =>
    (tr) =>
      tr.replaceWith(0, tr.doc.content.size, blocks);
  const removeFirst: Edit = (tr) => tr.delete(0, tr.doc.child(0).nodeSize);
  const moveDown: Edit = (tr) => removeFirst(tr).insert(tr.doc.child(0).nodeSize, tr.before.child(0));
  const set: Edit = (tr) => tr.replaceWith(at(tr.doc, "100"), at(tr.doc, "100") + 3, schema.text("250"));
  const prefix = type("100", "EUR ");
  const link = schema.mark("link", { href: "x" });
  const mark: Edit = (tr) => tr.addMark(at(tr.doc, "100"), at(tr.doc, "100") + 3, link);
  const align: Edit = (tr) => tr.setNodeAttribute(0, "align", "right");
  const [ann, bob, end] = [p("Ann owes 100"), p("Bob owes 100"), p("end")];
  const many = Array.from({ length: 300 }, () => type("end", "x"));

  /** The page after the bot's edit, or the code of its error. `copy` stands for what the bot does to the page that it read. */
  async function outcome(
    blocks: Node[],
    edits: Edit[],
    edit: Edit,
    copy = (page: Node): Node => page,
  ): Promise<string> {
    const [bot, user] = [await replica(...blocks), await replica()];
    meet(bot, user);
    const transform = edit(new Transform(copy(nodeOf(schema, bot.text))));
    for (const each of edits) {
      applyToPage(user.doc, user.text, each(begin(user)));
      meet(bot, user);
    }
    const version = bot.doc.version();
    try {
      applyToPage(bot.doc, bot.text, transform);
    } catch (error) {
      expect(bot.doc.version()).toEqual(version);
      return (error as { code?: string }).code ?? String(error);
    }
    meet(bot, user);
    return read(user);
  }

  test.each<[string, Node[], Edit[], Edit, Node[]]>([
    [
      "replaces in a paragraph that was swapped with a similar one",
      [ann, bob],
      [moveDown],
      set,
      [bob, p("Ann owes 250")],
    ],
    [
      "inserts in a moved paragraph",
      [ann, p("second"), end],
      [moveDown],
      prefix,
      [p("second"), p("Ann owes EUR 100"), end],
    ],
    ["marks in a moved paragraph", [ann, bob], [moveDown], mark, [bob, p("Ann owes ", schema.text("100", [link]))]],
    [
      "replaces in a paragraph that was moved and edited",
      [ann, end],
      [moveDown, type("owes", "still ")],
      set,
      [end, p("Ann still owes 250")],
    ],
    [
      "replaces between two insertions",
      [ann],
      [type("100", "about "), type("100", " now", 3)],
      set,
      [p("Ann owes about 250 now")],
    ],
    [
      "replaces after another word was corrected",
      [p("Ann stil owes 100")],
      [erase("stil"), type(" owes", "now")],
      set,
      [p("Ann now owes 250")],
    ],
    [
      "replaces the original of repeated words",
      [ann],
      [type("Ann", "Ann owes 100. ")],
      set,
      [p("Ann owes 100. Ann owes 250")],
    ],
    ["replaces in the second half of a split paragraph", [ann], [(tr) => tr.split(5)], set, [p("Ann "), p("owes 250")]],
    ["replaces in a joined paragraph", [end, ann], [(tr) => tr.join(5)], set, [p("endAnn owes 250")]],
    [
      "replaces after a long burst of typing",
      [ann, end],
      [type("owes", "still "), ...many, type("100", "!", 3)],
      set,
      [p("Ann still owes 250!"), p(`${"x".repeat(300)}end`)],
    ],
    [
      "replaces in a row whose other cell was extended",
      [table("Ann|100", "Bob|100")],
      [type("Ann", "ie", 3)],
      set,
      [table("Annie|250", "Bob|100")],
    ],
    ["keeps an insertion with its word", [ann], [type("100", "about ")], prefix, [p("Ann owes about EUR 100")]],
    [
      "applies steps that build on each other",
      [ann, bob],
      [moveDown],
      (tr) => erase("UR")(prefix(set(tr).insert(1, schema.text("100 ")))),
      [bob, p("E 100 Ann owes 250")],
    ],
    [
      "changes the type of a moved paragraph",
      [ann, bob],
      [moveDown],
      (tr) => tr.setBlockType(1, 1, schema.nodes["heading"]!),
      [bob, node("heading", "Ann owes 100")],
    ],
    [
      "wraps a paragraph that was edited",
      [ann],
      [type("owes", "still ")],
      (tr) => tr.wrap(tr.doc.resolve(1).blockRange()!, [{ type: schema.nodes["quote"]! }]),
      [node("quote", p("Ann still owes 100"))],
    ],
    [
      "appends a block",
      [ann],
      [type("100", "!", 3)],
      (tr) => tr.insert(tr.doc.content.size, end),
      [p("Ann owes 100!"), end],
    ],
    [
      "adds a row to a table that was typed in",
      [table("a|b")],
      [type("a", "x")],
      (tr) => tr.insert(tr.doc.content.size - 1, row("c", "d")),
      [table("xa|b", "c|d")],
    ],
  ])("%s", async (_, blocks, edits, edit, wanted) => {
    expect(await outcome(blocks, edits, edit)).toBe(shows(...wanted));
  });

  describe.each<[string, Edit]>([
    ["a replacement", set],
    ["an insertion", prefix],
    ["a mark", mark],
  ])("%s", (_, edit) => {
    test.each<[string, Node[], Edit[]]>([
      [
        "its paragraph was deleted and a similar one was written",
        [ann, end],
        [removeFirst, (tr) => tr.insert(0, p("Bob paid 100"))],
      ],
      ["its paragraph was overwritten in one step", [ann, end], [setAll(p("Bob paid 100"), end)]],
      ["its paragraph was deleted before a similar one", [ann, bob], [removeFirst]],
      [
        "its row was deleted",
        [table("Ann|100", "Bob|200")],
        [(tr) => tr.delete(1, 1 + tr.doc.child(0).child(0).nodeSize)],
      ],
      ["its word was deleted", [ann], [erase("100")]],
    ])("is refused if %s", async (_name, blocks, edits) => {
      expect(await outcome(blocks, edits, edit)).toBe(CONFLICT);
    });

    test.each<[string, (value: Node) => Node[], (value: Node) => Node[]]>([
      [
        "paragraphs",
        (value) => [p("Ann still owes ", ...value.children), p("Bob still owes 100")],
        (value) => [p("Bob still owes 100"), p("Ann still owes ", ...value.children)],
      ],
      [
        "rows",
        (value) => [node("table", cells(p("Ann"), value), row("Bob", "100"))],
        (value) => [node("table", row("Bob", "100"), cells(p("Ann"), value))],
      ],
      [
        "columns",
        (value) => [node("table", row("Owes", "Paid"), cells(value, p("100")))],
        (value) => [node("table", row("Paid", "Owes"), cells(p("100"), value))],
      ],
    ])("follows its value or is refused if %s were swapped by setting the whole page", async (_name, before, after) => {
      const edited = edit(new Transform(node("doc", p("100")))).doc.child(0);
      expect([CONFLICT, shows(...after(edited))]).toContain(
        await outcome(before(p("100")), [setAll(...after(p("100")))], edit),
      );
    });
  });

  function cells(...blocks: Node[]): Node {
    return node("table_row", ...blocks.map((block) => node("table_cell", block)));
  }

  test.each<[string, Node[], Edit[], Edit]>([
    ["a replacement of a number that has grown", [ann], [type("100", "0", 3)], set],
    ["an insertion before a number that has grown", [ann], [type("100", "2")], prefix],
    ["a mark on a number that has grown", [ann], [type("100", "0", 3)], mark],
    ["an attribute of a deleted block", [ann, bob], [removeFirst], align],
    ["the deletion of a block that was typed in", [ann, end], [type("100", "!", 3)], removeFirst],
    ["a block between two blocks that were swapped", [ann, bob], [moveDown], (tr) => tr.insert(ann.nodeSize, end)],
    [
      "a row for a table that has gained a column",
      [table("a|b")],
      [setAll(table("a|new|b"))],
      (tr) => tr.insert(tr.doc.content.size - 1, row("c", "d")),
    ],
  ])("refuses %s", async (_, blocks, edits, edit) => {
    expect(await outcome(blocks, edits, edit)).toBe(CONFLICT);
  });

  test("refuses an edit of a block that was overwritten by one with another ID", async () => {
    const withIds = new Schema({
      nodes: {
        doc: { content: "paragraph+" },
        paragraph: { content: "text*", attrs: { id: { default: null } } },
        text: {},
      },
    });
    const page = (id: string, words: string): Node =>
      withIds.node("doc", null, withIds.node("paragraph", { id }, withIds.text(words)));
    const { doc, text } = await replica();
    const transform = new Transform(updatePage(doc, text, withIds, page("a", "Ann still owes 100"))).replaceWith(
      16,
      19,
      withIds.text("250"),
    );
    updatePage(doc, text, withIds, page("b", "Bob still owes 100"));
    expect(() => applyToPage(doc, text, transform)).toThrow(expect.objectContaining({ code: CONFLICT }));
  });

  test("follows a transform that began from a copy of the page", async () => {
    expect(
      await outcome([ann, bob], [moveDown, type("Ann", "So ")], set, (page) => schema.nodeFromJSON(page.toJSON())),
    ).toBe(shows(bob, p("So Ann owes 250")));
  });

  test("edits only unchanged blocks if the transform began from a node of unknown origin", async () => {
    const unknown = (): Node => node("doc", ann, bob);
    expect(await outcome([ann, bob, end], [moveDown], set, unknown)).toBe(shows(bob, p("Ann owes 250"), end));
    expect(await outcome([ann, bob, end], [removeFirst], set, unknown)).toBe(CONFLICT);
  });
});

describe("updatePage", () => {
  test.each<[string, Node, RegExp]>([
    [
      "half a surrogate pair",
      p("a\ud800"),
      /^the edit was refused and nothing was written, because its text contains half a surrogate pair; repair/,
    ],
    [
      "a value that is too large",
      p(schema.node("icon", { src: "x".repeat(600_000) })),
      /^the edit was refused and nothing was written, because node "icon" cannot be stored/,
    ],
  ])("says that it refused content with %s", async (_, block, message) => {
    const one = await replica(p("x"));
    expect(() => updatePage(one.doc, one.text, schema, node("doc", block))).toThrow(message);
    expect(read(one)).toBe(shows(p("x")));
  });

  test("fills an empty page from JSON, and writes nothing the second time", async () => {
    const one = await replica();
    updatePage(one.doc, one.text, schema, PAGE.toJSON() as object);
    const version = one.doc.version();
    updatePage(one.doc, one.text, schema, PAGE.toJSON() as object);
    expect([stored(one).toJSON(), one.doc.version()]).toEqual([PAGE.toJSON(), version]);
  });

  test("keeps what others type in the words that it leaves", async () => {
    const [bot, ada] = [await replica(p("teh high tide"), list("a", "b")), await replica()];
    meet(bot, ada);
    updatePage(bot.doc, bot.text, schema, node("doc", node("heading", "The high tide"), list("a", "new", "b")));
    ada.text.insert("teh high".length, "est");
    meet(bot, ada);
    expect(read(ada)).toBe(shows(node("heading", "The highest tide"), list("a", "new", "b")));
  });

  test("refuses content of another schema", async () => {
    const one = await replica();
    expect(() => updatePage(one.doc, one.text, schema, { type: "doc", content: [{ type: "video" }] })).toThrow(
      /the content is not a document of this schema/,
    );
  });
});

describe("a line that is inserted as plain text", () => {
  test.each<[number, string, Node]>([
    ["one\ntwo\n".length, "NEW\n", list("one", "two", "NEW", "three")],
    ["one\ntwo".length, "\nNEW", list("one", "two", "NEW", "three")],
    ["one".length, "\nNEW\nNEXT", list("one", "NEW", "NEXT", "two", "three")],
    ["one\ntwo\nthree".length, "\nNEW", list("one", "two", "three", "NEW")],
  ])("at offset %i of a list becomes an item in that place", async (at, inserted, wanted) => {
    const one = await replica(list("one", "two", "three"));
    one.text.insert(at, inserted);
    expect(read(one)).toBe(shows(wanted));
  });

  test("is displayed in the order of the text, wherever it is", async () => {
    const blocks = [
      p("a"),
      node("list", node("item", p("b"), list("c", "d")), node("item", p("e"))),
      node("quote", p("f"), p("g")),
      node("table", row("h", "i"), row("j", "k")),
    ];
    for (let at = 0; at <= 22; at += 1) {
      const one = await replica(...blocks);
      one.text.insert(at, at % 2 === 0 ? "X\n" : "\nX");
      const page = stored(one);
      expect(`${page.textBetween(0, page.content.size, "\n")}\n`, `offset ${at}`).toBe(one.text.toString());
    }
  });
});

describe("the cost of an edit", () => {
  const lines = Array.from({ length: 100 }, (_, i) => `line ${i}`);

  test.each<[string, () => Node[]]>([
    ["paragraphs", () => lines.map((line) => p(line))],
    ["a list", () => [list(...lines)]],
    ["a table", () => [node("table", ...lines.map((line) => row(line)))]],
  ])("does not grow with %s: Enter builds only the nodes around it, on both replicas", async (_, blocks) => {
    const [one, two] = [await replica(...blocks()), await replica()];
    meet(one, two);
    const pages = new Map<Doc, Node>();
    const current = ({ doc, text }: Replica): Node =>
      applyToPage(doc, text, new Transform(pages.get(doc) ?? nodeOf(schema, text)));
    for (const each of [one, two]) pages.set(each.doc, current(each));
    let middle = 0;
    pages.get(one.doc)!.descendants(({ text }, pos) => {
      if (text === "line 50") middle = pos + 4;
    });
    const copies = vi.spyOn(Node.prototype, "copy");
    const page = applyToPage(one.doc, one.text, new Transform(pages.get(one.doc)!).split(middle));
    meet(one, two);
    const remote = current(two);
    expect(copies.mock.calls.length).toBeLessThan(50);
    expect([page.eq(remote), page.eq(stored(two)), page.eq(pages.get(one.doc)!)]).toEqual([true, true, false]);
  });

  test("does not grow with a long line: only the changed part is read, and the result equals a full read", async () => {
    const [one, two] = [await replica(p("ebb and flow ".repeat(200))), await replica()];
    meet(one, two);
    const random = dice(1);
    const pages = [one, two].map((each) => applyToPage(each.doc, each.text, begin(each)));
    const reads = [one, two].map(({ text }) => vi.spyOn(text, "toDelta"));
    for (let step = 0; step < 30; step += 1) {
      const who = random(2);
      const [{ doc, text }, transform, at] = [[one, two][who]!, new Transform(pages[who]!), 1_000 + random(20)];
      const edits = [
        () => transform.insert(at, schema.text("xy")),
        () => transform.delete(at, at + 3),
        () => transform.addMark(at, at + 5, schema.mark("link", { href: `${step}` })),
      ];
      pages[who] = applyToPage(doc, text, edits[random(3)]!());
      if (step % 3 > 0) continue;
      meet(one, two);
      [one, two].forEach((each, i) => (pages[i] = applyToPage(each.doc, each.text, new Transform(pages[i]!))));
      for (const page of pages) expect(page.eq(stored(one)), `step ${step}`).toBe(true);
    }
    const lengths = reads
      .flatMap(({ mock }) => mock.calls)
      .flatMap(([start, end]) => (start === undefined ? [] : end! - start));
    expect(Math.max(...lengths)).toBeLessThan(100);
  });
});
