/** Editing a page without a DOM: through transforms, through JSON and as plain text. */
import { Node } from "prosemirror-model";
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
const read = ({ text }: Replica): string => nodeOf(schema, text).toString();
const begin = ({ text }: Replica): Transform => new Transform(nodeOf(schema, text));
const shows = (...blocks: Node[]): string => node("doc", ...blocks).toString();

describe("applyToPage", () => {
  test("stores a transaction, and returns the page", async () => {
    const one = await replica(p("ebb flow"));
    const { tr } = EditorState.create({ doc: nodeOf(schema, one.text) });
    const page = applyToPage(one.doc, one.text, tr.split(4).addMark(1, 4, schema.mark("link", { href: "x" })));
    expect([page.toJSON(), nodeOf(schema, one.text).toJSON()]).toEqual([tr.doc.toJSON(), tr.doc.toJSON()]);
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
    ["replaces text that has changed", (one) => {
      const transform = begin(one).insert(9, schema.text("!")).replaceWith(1, 4, schema.text("the"));
      one.text.insert(2, "ac");
      return transform;
    }, "EDIT_CONFLICT"],
    ["has a value that is too large", (one) => begin(one).insert(1, schema.text("a")).insert(1, schema.node("icon", { src: "x".repeat(600_000) })), "LIMIT_VALUE"],
    ["is not a transform", () => PAGE as unknown as Transform, "INVALID_ARGUMENT"],
  ])("writes nothing of an edit that %s", async (_, edit, code) => {
    const one = await replica(p("teh tide"));
    const [transform, version] = [edit(one), one.doc.version()];
    expect(() => applyToPage(one.doc, one.text, transform)).toThrow(expect.objectContaining({ code }));
    expect(one.doc.version()).toEqual(version);
  });
});

describe("updatePage", () => {
  test("fills an empty page from JSON, and writes nothing the second time", async () => {
    const one = await replica();
    updatePage(one.doc, one.text, schema, PAGE.toJSON() as object);
    const version = one.doc.version();
    updatePage(one.doc, one.text, schema, PAGE.toJSON() as object);
    expect([nodeOf(schema, one.text).toJSON(), one.doc.version()]).toEqual([PAGE.toJSON(), version]);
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
    expect(() => updatePage(one.doc, one.text, schema, { type: "doc", content: [{ type: "video" }] })).toThrow(/the content is not a document of this schema/);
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
    const blocks = [p("a"), node("list", node("item", p("b"), list("c", "d")), node("item", p("e"))), node("quote", p("f"), p("g")), node("table", row("h", "i"), row("j", "k"))];
    for (let at = 0; at <= 22; at += 1) {
      const one = await replica(...blocks);
      one.text.insert(at, at % 2 === 0 ? "X\n" : "\nX");
      const page = nodeOf(schema, one.text);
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
    const current = ({ doc, text }: Replica): Node => applyToPage(doc, text, new Transform(pages.get(doc) ?? nodeOf(schema, text)));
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
    expect([page.eq(remote), page.eq(nodeOf(schema, two.text)), page.eq(pages.get(one.doc)!)]).toEqual([true, true, false]);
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
      const edits = [() => transform.insert(at, schema.text("xy")), () => transform.delete(at, at + 3), () => transform.addMark(at, at + 5, schema.mark("link", { href: `${step}` }))];
      pages[who] = applyToPage(doc, text, edits[random(3)]!());
      if (step % 3 > 0) continue;
      meet(one, two);
      [one, two].forEach((each, i) => (pages[i] = applyToPage(each.doc, each.text, new Transform(pages[i]!))));
      for (const page of pages) expect(page.eq(nodeOf(schema, one.text)), `step ${step}`).toBe(true);
    }
    const lengths = reads.flatMap(({ mock }) => mock.calls).flatMap(([start, end]) => (start === undefined ? [] : end! - start));
    expect(Math.max(...lengths)).toBeLessThan(100);
  });
});
