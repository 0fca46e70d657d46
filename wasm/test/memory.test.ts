import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect, onTestFinished, test } from "vitest";

import { open } from "driftwood-sync";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc");
const nextTask = () => new Promise((resolve) => setTimeout(resolve));

let count = 0;

async function fresh() {
  const doc = await open(`memory/${count++}`, { storage: "memory" });
  onTestFinished(() => doc.close());
  return doc;
}

/** Adds and deletes so many records that the document looks for deleted ones. */
async function churn(doc) {
  for (let index = 0; index < 2_500; index++) {
    doc.map("churn").map(`${count++}`).set("done", false);
    doc.map("churn").delete(`${count - 1}`);
  }
  await nextTask();
}

const kinds = {
  map: [(doc) => doc.map("records").map("a"), (doc) => doc.map("records").delete("a")],
  list: [(doc) => doc.list("records").insertMap(0), (doc) => doc.list("records").delete(0)],
  tree: [
    (doc) => doc.tree("records").data(doc.tree("records").create()),
    (doc) => doc.tree("records").delete(doc.tree("records").children()[0]),
  ],
};

test("a closed document can be read as before", async () => {
  const doc = await fresh();
  const body = doc.map("note").text("body");
  body.insert(0, "Milk and bread");
  doc.list("tags").push("a", "b");
  const [cursor, before] = [body.cursor(9), doc.version()];
  doc.list("tags").delete(0);
  const read = () => [doc.version(), doc.export(), body.resolve(cursor), doc.replica];
  const [earlier, changes] = [read(), doc.changesSince(before)];
  await doc.close();
  expect(doc.changesSince(before)).toEqual(changes);
  await nextTask();
  expect(doc.status.state).toBe("local");
  expect(read()).toEqual(earlier);
  expect(doc.toJSON()).toEqual({ note: { body: "Milk and bread" }, tags: ["b"] });
});

test.each(Object.keys(kinds))("the deleted record of a %s is collected", async (kind) => {
  const [doc, [create, remove]] = [await fresh(), kinds[kind]];
  const record = new WeakRef(create(doc));
  record.deref().text("title").insert(0, "Print");
  doc.toJSON();
  remove(doc);
  await churn(doc);
  await expect.poll(() => (collect(), record.deref() === undefined)).toBe(true);
  await nextTask();
  await churn(doc);
  create(doc).set("title", "Scan");
  const copy = await fresh();
  copy.import(doc.export());
  expect(doc.toJSON()).toEqual(copy.toJSON());
});

test.each(Object.keys(kinds))(
  "the deleted record of a %s works when it returns, if the app has kept it",
  async (kind) => {
    const [doc, [create, remove]] = [await fresh(), kinds[kind]];
    const [record, other] = [create(doc), await fresh()];
    const [title, seen] = [record.text("title"), []];
    title.insert(0, "Print");
    other.import(doc.export());
    doc.toJSON();
    const undo = doc.undoManager({ scope: [doc[kind]("records")] });
    remove(doc);
    await churn(doc);
    collect();
    await nextTask();
    const root = other[kind]("records");
    const same = kind === "tree" ? root.data(root.children()[0]) : root.map(kind === "map" ? "a" : 0);
    same.text("title").insert(0, "Now");
    doc.import(other.export());
    undo.undo();
    title.subscribe((text) => seen.push(text));
    expect([record.toJSON(), record.text("title") === title]).toEqual([{ title: "NowPrint" }, true]);
    remove(doc);
    expect([title.toString(), seen]).toEqual(["", [""]]);
  },
);
