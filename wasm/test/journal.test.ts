import { afterEach, beforeEach, expect, test } from "vitest";
import { open, type Doc } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";

let serial = 0;
let doc: Doc;
const code = (value: string) => expect.objectContaining({ code: value });

beforeEach(async () => { doc = await open(`journal ${serial += 1}`, { journal: true, storage: "memory" }); });
afterEach(() => doc.close());

test("every version that was asked for is known, however much one task writes", () => {
  const versions = [1, 2, 3].map((n) => {
    doc.map("m").set("n", n);
    return doc.version();
  });
  expect(versions.map((version) => doc.journal.at(version))).toEqual([1, 2, 3].map((n) => ({ m: { n } })));
});

test("a named version is read and brought back, as a change like any other", async () => {
  doc.text("body").insert(0, "first draft");
  doc.list("todos").push("tent");
  doc.tree("outline").create();
  const then = doc.toJSON();
  const { label, version, time } = doc.journal.name("draft");
  expect(label).toBe("draft");
  expect(version).toEqual(doc.version());
  expect(Math.abs(Date.now() - time)).toBeLessThan(120_000);
  doc.text("body").replace(0, 5, "second");
  doc.list("todos").delete(0);
  doc.map("meta").set("a", 1);
  expect(doc.journal.at("draft")).toEqual({ body: "first draft", todos: ["tent"], outline: then["outline"] });
  expect(Object.isFrozen(doc.journal.at(version))).toBe(true);
  expect(doc.journal.names()).toEqual([{ label, version, time }]);

  const heard: unknown[] = [];
  doc.on("change", ({ origin, paths }) => heard.push([origin, paths.length > 0]));
  const before = doc.version();
  doc.revert("draft");
  expect(heard).toEqual([["local", true]]);
  expect(doc.text("body").toString()).toBe("first draft");
  expect(doc.list("todos").toJSON()).toEqual(then["todos"]);
  expect(doc.map("meta").toJSON()).toEqual({});

  const other = await open(`journal ${serial += 1}`, { storage: "memory" });
  other.import(doc.export());
  expect(other.toJSON()).toEqual(doc.toJSON());
  await other.close();
  doc.revert(before);
  expect(doc.text("body").toString()).toBe("second draft");
  expect(doc.map("meta").toJSON()).toEqual({ a: 1 });
});

test("what others did is in it, and what is erased is not", async () => {
  const other = await open(`journal ${serial += 1}`, { storage: "memory" });
  other.text("body").insert(0, "from afar");
  other.map("meta").set("secret", "s3cr3t");
  doc.import(other.export());
  doc.journal.name("as it came");
  expect(doc.journal.at("as it came")).toEqual({ body: "from afar", meta: { secret: "s3cr3t" } });
  other.map("meta").erase("secret");
  doc.import(other.export({ since: doc.version() }));
  expect(JSON.stringify(doc.journal.at("as it came"))).not.toContain("s3cr3t");
  expect(doc.journal.at("as it came")).toMatchObject({ body: "from afar" });
  await other.close();
});

test("asks for what it has", async () => {
  expect(() => doc.journal.at("nothing")).toThrow(code("NOT_RECORDED"));
  expect(() => doc.revert("nothing")).toThrow(code("NOT_RECORDED"));
  expect(() => doc.journal.at(new Uint8Array([255]))).toThrow(code("BAD_BYTES"));
  expect(() => doc.journal.name("x".repeat(2_000))).toThrow(code("LIMIT_KEY"));
  const plain = await open(`journal ${serial += 1}`, { storage: "memory" });
  plain.text("body").insert(0, "x");
  expect(() => plain.journal.name("a")).toThrow(code("INVALID_ARGUMENT"));
  expect(() => plain.revert(plain.version())).toThrow(code("INVALID_ARGUMENT"));
  expect(() => doc.revert(plain.version())).toThrow(code("NOT_RECORDED"));
  await plain.close();
});

test("what came before a name can be forgotten", () => {
  for (const label of ["one", "two", "three"]) {
    doc.text("body").insert(0, label);
    doc.journal.name(label);
  }
  const [first] = doc.journal.names();
  doc.journal.forget("two");
  expect(doc.journal.names().map(({ label }) => label)).toEqual(["two", "three"]);
  expect(doc.journal.at("two")).toEqual({ body: "twoone" });
  expect(() => doc.journal.at(first!.version)).toThrow(code("NOT_RECORDED"));
  doc.journal.forget(doc.version());
  doc.text("body").delete(0, 5);
  doc.revert("three");
  expect(doc.toJSON()).toEqual({ body: "threetwoone" });
});

test("a past version has the form of toJSON, with the IDs of tree nodes", () => {
  const tree = doc.tree("outline");
  const child = tree.create(tree.create());
  tree.data(child).set("title", "Tent");
  doc.map("meta").tree("nested").create();
  doc.counter("count").add(2);
  doc.set("tags").add("trip");
  const [then, version] = [doc.toJSON(), doc.version()];
  tree.delete(child);
  expect(doc.journal.at(version)).toEqual(then);
  expect(doc.journal.at(version)).toMatchObject({ outline: [{ children: [{ id: child }] }] });
});

/** Stores a document with a journal and the named version "empty". Then opens it without the journal. */
async function withClosedJournal(storage: ReturnType<typeof fileStorage>): Promise<Doc> {
  const first = await open("closed journal", { storage, journal: true });
  first.journal.name("empty");
  await first.close();
  return open("closed journal", { storage });
}

test("local and imported changes while the journal is closed are each a version", async () => {
  const storage = fileStorage(temporaryFolder());
  const plain = await withClosedJournal(storage);
  const states = [];
  for (let round = 0; round < 5; round++) {
    await plain.map("own").set("round", round).saved();
    states.push({ version: plain.version(), content: plain.toJSON() });
    const since = doc.version();
    doc.map("remote").set("round", round);
    await plain.import(doc.export({ since })).saved();
    states.push({ version: plain.version(), content: plain.toJSON() });
  }
  await plain.close();
  const again = await open("closed journal", { storage, journal: true });
  for (const { version, content } of states) expect(again.journal.at(version)).toEqual(content);
  await again.close();
});

test("a compaction while the journal is closed keeps its versions and names, and removes erased content", async () => {
  const storage = fileStorage(temporaryFolder());
  const plain = await withClosedJournal(storage);
  await plain.map("meta").set("secret", "s3cr3t").saved();
  const versions = [];
  for (const status of ["todo", "doing", "done"]) {
    await plain.map("meta").set("status", status).saved();
    versions.push(plain.version());
  }
  // Closing a document after an erasure compacts it.
  plain.map("meta").erase("secret");
  await plain.close();
  const again = await open("closed journal", { storage, journal: true });
  expect(versions.map((version) => again.journal.at(version))).toEqual(["todo", "doing", "done"].map((status) => ({ meta: { status } })));
  expect(again.journal.at("empty")).toEqual({});
  await again.close();
});
