import { execFileSync } from "node:child_process";
import { open } from "driftwood-sync";
import { describe, expect, onTestFinished, test } from "vitest";

async function newDoc(options = {}) {
  const doc = await open(`records-${crypto.randomUUID()}`, { storage: "memory", ...options });
  onTestFinished(() => doc.close());
  return doc;
}

describe("insertMaps", () => {
  const BLOCKS = [{ kind: "p", text: "Grüße 😀", style: { text: "", size: { px: 12 } } }, {}, { text: 5, tags: ["a"] }];

  test("makes maps and texts that merge like those made one by one", async () => {
    const [doc, other] = [await newDoc(), await newDoc()];
    const page = doc.list("page");
    page.push("first", "last");
    page.insertMaps(1, BLOCKS, { depth: 1, texts: ["text"] });
    expect(page.toJSON()).toEqual(["first", ...BLOCKS, "last"]);
    expect(page.map(1).map("style").get("text").kind).toBe("text");
    expect(page.map(1).map("style").get("size")).toEqual({ px: 12 });
    other.import(doc.export());
    other.list("page").map(1).text("text").insert(0, "> ");
    page.map(1).text("text").insert(5, "!");
    doc.import(other.export());
    expect(page.toJSON()[1].text).toBe("> Grüße! 😀");
  });

  test("is one change for subscribers, observers and undo", async () => {
    const doc = await newDoc();
    const [page, heard] = [doc.list("page"), []];
    const undo = doc.undoManager();
    page.subscribe((_, { patches }) => heard.push(patches));
    page.observe(({ changes }) => heard.push(changes));
    page.insertMaps(0, []);
    page.insertMaps(0, BLOCKS, { texts: ["text"] });
    expect(heard).toEqual([
      [{ type: "splice", path: [], at: 0, deleted: 0, inserted: BLOCKS }],
      [{ at: 0, deleted: 0, inserted: 3 }],
    ]);
    undo.undo();
    expect(page.toJSON()).toEqual([]);
  });

  const nested = (levels) => (levels === 0 ? {} : { a: nested(levels - 1) });
  test.each([
    ["INVALID_ARGUMENT", 0, [{}, "text"], {}],
    ["INVALID_ARGUMENT", 0, {}, {}],
    ["INVALID_ARGUMENT", 0, [{}], { texts: "text" }],
    ["OUT_OF_RANGE", 1, [{}], {}],
    ["INVALID_VALUE", 0, [{}, { at: new Date() }], {}],
    ["SPLIT_SURROGATE", 0, [{}, { text: "\ud800" }], { texts: ["text"] }],
    ["LIMIT_KEY", 0, [{}, { ["k".repeat(2_000)]: 1 }], {}],
    ["LIMIT_VALUE", 0, [{}, { a: Array.from({ length: 3 }, () => "x".repeat(200_000)) }], { depth: 2 }],
    ["LIMIT_DEPTH", 0, [{}, nested(63)], { depth: 99 }],
  ])("inserts nothing after %s", async (code, index, records, options) => {
    const doc = await newDoc();
    const version = doc.version();
    expect(() => doc.list("page").insertMaps(index, records, options)).toThrow(expect.objectContaining({ code }));
    expect([doc.toJSON(), doc.version()]).toEqual([{}, version]);
  });
});

test("assign moves and replaces a list's records by ID, so concurrent edits stay with their record", async () => {
  const [ada, ben] = [await newDoc(), await newDoc()];
  const items = (doc) => doc.map("form").list("items");
  items(ada).insertMaps(0, [{ id: 1 }, { id: 2 }, { id: 3 }, { id: 4 }]);
  ben.import(ada.export());
  ada.map("form").assign({ items: [{ id: 4, note: "first" }, { id: 1 }, { id: 5 }, { id: 3 }] });
  for (const index of [1, 3]) items(ben).map(index).set("done", true);
  ada.import(ben.export());
  items(ada).map(2).set("note", "new");
  expect(items(ada).toJSON()).toEqual([
    { id: 4, note: "first", done: true },
    { id: 1 },
    { id: 5, note: "new" },
    { id: 3 },
  ]);
});

test("a seed has the same operations whether it assigns a record or sets its keys", async () => {
  const [assigned, set] = [await newDoc(), await newDoc()];
  const fields = { z: 1, a: { b: 2 }, m: "text" };
  assigned.seed("first", (seed) => void seed.map("shapes").map("box").assign(fields));
  set.seed("first", (seed) => {
    for (const [key, value] of Object.entries(fields)) seed.map("shapes").map("box").set(key, value);
  });
  expect(assigned.export()).toEqual(set.export());
});

test("a subscriber gets all keys of a remote transaction, whatever their length", async () => {
  const [writer, reader] = [await newDoc(), await newDoc()];
  writer.on("delta", (delta) => reader.import(delta));
  writer.transact(() => writer.map("shape").set("first", 0));
  const heard = [];
  reader.map("shape").subscribe((_, { keys }) => heard.push([...keys]));
  const written = [240, 241, 242, 243, 244].map((length) => ["", "k".repeat(length), "😀"]);
  for (const keys of written)
    writer.transact(() => keys.forEach((key) => writer.map("shape").set(key, keys.join().length)));
  expect(heard).toEqual(written);
  expect(reader.toJSON()).toEqual(writer.toJSON());
});

test("snapshots of records with equal keys share V8's hidden class, also after an update", () => {
  const script = `
    import { open } from ${JSON.stringify(new URL("../dist/index.node.js", import.meta.url).href)};
    const doc = await open("a");
    const shapes = doc.map("shapes");
    for (const size of [3, 15, 16, 24, 200]) {
      const fields = Object.fromEntries(Array.from({ length: size }, (_, index) => [size + "field" + index, index]));
      const [first, second] = ["a", "b"].map((id) => shapes.map(id + size));
      for (const shape of [first, second]) shape.assign(fields);
      const before = [first.toJSON(), second.toJSON()];
      second.set(size + "field0", 7);
      console.log(%HaveSameMap(before[0], before[1]) && %HaveSameMap(before[0], second.toJSON()));
    }
    const fields = shapes.map("a24").toJSON();
    for (let index = 0; index < 20; index++) shapes.map("many").map("s" + index).assign(fields);
    const copy = await open("b");
    copy.import(doc.export());
    console.log(Object.values(copy.map("shapes").map("many").toJSON()).every((shape) => %HaveSameMap(shape, fields)));`;
  const output = execFileSync(process.execPath, ["--allow-natives-syntax", "--input-type=module", "--eval", script]);
  expect(String(output)).toBe("true\n".repeat(6));
});

describe("a board of records", () => {
  const shape = (index: number, size = 24) =>
    Object.fromEntries(
      Array.from({ length: size }, (_, field) => [`field${(field * 7) % size}`, field === 0 ? index : field]),
    );

  test("is smaller if one assign or transaction wrote it, because those have one timestamp", async () => {
    const shapes = Object.fromEntries(Array.from({ length: 300 }, (_, index) => [`s${index}`, shape(index)]));
    const [assigned, transacted, separate] = [await newDoc(), await newDoc(), await newDoc()];
    const write = (doc: typeof assigned) => {
      for (const [id, fields] of Object.entries(shapes))
        for (const [key, value] of Object.entries(fields)) doc.map("shapes").map(id).set(key, value);
    };
    assigned.map("shapes").assign(shapes, { depth: 1 });
    transacted.transact(() => write(transacted));
    write(separate);
    for (const doc of [assigned, transacted]) expect(doc.export().length).toBeLessThan(0.75 * separate.export().length);
  });

  test("reads back with many layouts, special keys and nested records", async () => {
    const record = (index: number) => ({
      [`only${index % 80}`]: index,
      ["__proto__"]: 1,
      7: "",
      "": null,
      inner: shape(index, 3),
    });
    const shapes = Object.fromEntries(
      Array.from({ length: 200 }, (_, index) => [`s${index}`, index % 9 ? record(index) : {}]),
    );
    const [doc, other] = [await newDoc(), await newDoc()];
    doc.map("shapes").assign(shapes, { depth: 2 });
    other.import(doc.export());
    const read = other.map("shapes").toJSON();
    expect(read).toEqual(shapes);
    expect(Object.values(read).every(Object.isFrozen)).toBe(true);
  });
});
