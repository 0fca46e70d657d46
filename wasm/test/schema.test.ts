import { fileURLToPath } from "node:url";
import { build } from "rolldown";
import * as v from "valibot";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";

import { open, workspace } from "driftwood-sync";
import { schemaStatus } from "driftwood-sync/schema";

const zodTodo = z.object({ title: z.string().min(1), done: z.boolean() });
const valibotTodo = v.object({ title: v.pipe(v.string(), v.minLength(1)), done: v.boolean() });
const validators = {
  Zod: z.strictObject({
    todos: z.record(z.string(), zodTodo),
    queue: z.array(zodTodo).max(2),
    body: z.string().max(5),
    labels: z.array(z.enum(["bug", "idea"])),
    stock: z.number().min(0),
    outline: z.array(z.object({ children: z.array(z.object({ data: zodTodo.partial() })) })),
  }),
  Valibot: v.strictObject({
    todos: v.record(v.string(), valibotTodo),
    queue: v.pipe(v.array(valibotTodo), v.maxLength(2)),
    body: v.pipe(v.string(), v.maxLength(5)),
    labels: v.array(v.picklist(["bug", "idea"])),
    stock: v.pipe(v.number(), v.minValue(0)),
    outline: v.array(v.object({ children: v.array(v.object({ data: v.partial(valibotTodo) })) })),
  }),
};

let devices = 0;

/** Opens a document that shares nothing with any other, and collects its errors. */
async function device(options) {
  const doc = await open("doc", { namespace: `device ${devices++}`, storage: "memory", ...options });
  onTestFinished(() => doc.close());
  const errors = [];
  doc.on("error", (error) => errors.push(error));
  return Object.assign(doc, { errors, codes: () => errors.map(({ code }) => code) });
}

function sync(...docs) {
  const exports = docs.map((doc) => doc.export());
  for (const doc of docs) for (const bytes of exports) doc.import(bytes);
}

/** Waits for the events that are already scheduled. */
const events = () =>
  new Promise((resolve) => {
    setTimeout(resolve);
  });

function expectRefusal(doc, code, edit) {
  const before = doc.export();
  expect(edit, String(edit)).toThrow(expect.objectContaining({ code }));
  expect(doc.export()).toEqual(before);
}

function addTodo(doc, id) {
  doc.map("todos").map(id).set("title", "Milk");
  doc.map("todos").map(id).set("done", false);
}

describe.each(Object.entries(validators))("with %s", (_name, schema) => {
  test("an invalid write to any container is refused and changes nothing", async () => {
    const doc = await device({ schema });
    addTodo(doc, "a");
    doc.list("queue").push({ title: "Tea", done: true });
    const element = doc.list("queue").insertMap(1);
    element.set("title", "Jam");
    element.set("done", true);
    doc.text("body").insert(0, "Hello");
    doc.set("labels").add("bug");
    doc.counter("stock").add(1);
    const node = doc.tree("outline").data(doc.tree("outline").create(doc.tree("outline").create()));
    node.set("done", true);
    for (const edit of [
      () => doc.map("todos").map("a").set("done", "yes"),
      () => doc.map("todos").map("a").delete("title"),
      () => doc.map("todos").set("b", { title: "Incomplete" }),
      () => doc.map("unknown").set("a", 1),
      () => doc.list("queue").push({ title: "Third", done: true }),
      () => element.set("title", ""),
      () => doc.text("body").insert(5, "!"),
      () => doc.text("body").update("Hello, world"),
      () => doc.text("body").applyDelta([{ insert: "!" }]),
      () => doc.text("body").embed(0, { image: "a.png" }),
      () => doc.set("labels").add("other"),
      () => doc.counter("stock").add(-2),
      () => node.set("done", 1),
      () => doc.transact(() => element.set("done", 1)),
    ])
      expectRefusal(doc, "INVALID_EDIT", edit);
    expect(() => element.set("done", 1)).toThrow(
      expect.objectContaining({
        message: expect.stringContaining("queue.1.done"),
        cause: [{ path: ["queue", 1, "done"], message: expect.any(String) }],
      }),
    );
    doc.text("body").update("World");
    await events();
    expect(doc.errors).toEqual([]);
  });

  test("an invalid merge is kept and reported once, and can be repaired step by step", async () => {
    const [ann, ben] = [await device({ schema }), await device({ schema })];
    const undo = ann.undoManager();
    addTodo(ann, "a");
    sync(ann, ben);
    // The undo of a record's creation leaves the fields that others write.
    undo.undo();
    ben.map("todos").map("a").set("done", true);
    for (const doc of [ann, ben]) doc.text("body").insert(0, "four");
    sync(ann, ben);
    await events();
    expect(ann.toJSON()).toEqual({ todos: { a: { done: true } }, body: "fourfour" });
    expect(ann.errors[0].cause.map(({ path }) => path)).toEqual([["todos", "a", "title"], ["body"]]);

    addTodo(ann, "b");
    ann.text("body").delete(0, 1);
    expectRefusal(ann, "INVALID_EDIT", () => ann.map("todos").map("a").set("title", ""));
    await events();
    ann.text("body").delete(0, 3);
    ann.map("todos").map("a").set("title", "Milk");
    await events();
    expect([ann.codes(), schemaStatus(ann)]).toEqual([["INVALID_CONTENT"], { issues: [], outdated: false }]);
  });

  test("an invalid element does not block edits that shift it", async () => {
    const [doc, unchecked] = [await device({ schema }), await device()];
    unchecked.list("queue").push({ title: 1 });
    sync(doc, unchecked);
    doc.list("queue").insert(0, { title: "Tea", done: true });
    doc.list("queue").delete(0);
    expect(doc.list("queue").toJSON()).toEqual([{ title: 1 }]);
  });
});

const isHttps = (url) => new URL(url).protocol === "https:";
const hasRoom = ({ plan, guests }) => guests.length <= plan.seats;
const ruled = {
  Zod: {
    trip: z
      .object({
        plan: z.object({ seats: z.number() }),
        guests: z.array(z.string()),
        title: z.string().min(1),
        views: z.number(),
        owner: z.object({ name: z.string() }),
      })
      .refine(hasRoom),
    link: z.object({ body: z.string().max(5), meta: z.object({ url: z.url().refine(isHttps) }) }),
    shapes: z.object({
      shapes: z.record(
        z.string(),
        z.union(["radius", "width"].map((size) => z.object({ x: z.number(), y: z.number(), [size]: z.number() }))),
      ),
    }),
    integers: z.object({ ids: z.object({ small: z.array(z.number()), large: z.bigint() }).partial() }),
  },
  Valibot: {
    trip: v.pipe(
      v.object({
        plan: v.object({ seats: v.number() }),
        guests: v.array(v.string()),
        title: v.pipe(v.string(), v.minLength(1)),
        views: v.number(),
        owner: v.object({ name: v.string() }),
      }),
      v.check(hasRoom),
    ),
    link: v.object({
      body: v.pipe(v.string(), v.maxLength(5)),
      meta: v.object({ url: v.pipe(v.string(), v.url(), v.check(isHttps)) }),
    }),
    shapes: v.object({
      shapes: v.record(
        v.string(),
        v.union(["radius", "width"].map((size) => v.object({ x: v.number(), y: v.number(), [size]: v.number() }))),
      ),
    }),
    integers: v.object({ ids: v.partial(v.object({ small: v.array(v.number()), large: v.bigint() })) }),
  },
};

describe.each(Object.entries(ruled))("the rules of %s", (_name, schemas) => {
  test("apply to the whole document while a text, a list or a counter is unwritten", async () => {
    const doc = await device({ schema: schemas.trip });
    doc.map("owner").set("name", "Ann");
    doc.map("plan").set("seats", 0);
    expectRefusal(doc, "INVALID_EDIT", () => doc.list("guests").push("first"));
    doc.map("plan").set("seats", 1);
    doc.list("guests").push("first");
    expectRefusal(doc, "INVALID_EDIT", () => doc.list("guests").push("second"));
    await events();
    expect(doc.errors).toEqual([]);
  });

  test.each([
    ["first write", undefined],
    ["repair", 1],
  ])("do not block the %s that lets the validator run them", async (_write, name) => {
    const [doc, unchecked] = [await device({ schema: schemas.trip }), await device()];
    unchecked.map("plan").set("seats", 0);
    unchecked.list("guests").push("first");
    if (name !== undefined) unchecked.map("owner").set("name", name);
    sync(doc, unchecked);
    doc.map("owner").set("name", "Ann");
    expect(schemaStatus(doc).issues).toEqual([{ path: [], message: expect.any(String) }]);
  });

  test("still check other containers while one of them throws", async () => {
    const [doc, unchecked] = [await device({ schema: schemas.link }), await device()];
    expectRefusal(doc, "INVALID_ARGUMENT", () => doc.transact(() => doc.map("meta").set("url", "no URL")));
    unchecked.map("meta").set("url", "no URL");
    sync(doc, unchecked);
    doc.text("body").insert(0, "Boots");
    expectRefusal(doc, "INVALID_EDIT", () => doc.text("body").insert(0, "!"));
    await events();
    expect(doc.errors).toMatchObject([{ code: "INVALID_CONTENT", cause: [{ path: ["meta"] }] }]);
    doc.map("meta").set("url", "https://example.org");
    expect(schemaStatus(doc).issues).toEqual([]);
  });

  test("let a record of a union grow field by field, and keep it complete", async () => {
    const doc = await device({ schema: schemas.shapes });
    const shape = doc.map("shapes").map("a");
    for (const field of ["x", "y", "width"]) shape.set(field, 1);
    for (const edit of [
      () => shape.set("x", "left"),
      () => shape.delete("width"),
      () => doc.map("shapes").set("b", { x: 1 }),
    ])
      expectRefusal(doc, "INVALID_EDIT", edit);
    await events();
    expect([doc.toJSON(), doc.errors]).toEqual([{ shapes: { a: { x: 1, y: 1, width: 1 } } }, []]);
  });

  test("see a bigint as it will be read", async () => {
    const doc = await device({ schema: schemas.integers });
    expectRefusal(doc, "INVALID_EDIT", () => doc.map("ids").set("large", 5n));
    doc.map("ids").set("large", 2n ** 53n);
    doc.map("ids").set("small", [5n]);
    expect([doc.toJSON(), schemaStatus(doc).issues]).toEqual([{ ids: { large: 2n ** 53n, small: [5] } }, []]);
  });
});

test("an incomplete record of a Zod union takes no invalid value", async () => {
  const doc = await device({ schema: ruled.Zod.shapes });
  const shape = doc.map("shapes").map("a");
  expectRefusal(doc, "INVALID_EDIT", () => shape.set("x", "left"));
  shape.set("x", 1);
  expectRefusal(doc, "INVALID_EDIT", () => shape.set("y", "top"));
});

test("a transaction may pass through invalid states, and an invalid result is refused", async () => {
  const doc = await device({
    schema: z.object({ trip: z.object({ from: z.number(), to: z.number() }).refine(({ from, to }) => from <= to) }),
  });
  const trip = doc.map("trip");
  trip.set("from", 1);
  trip.set("to", 2);
  expectRefusal(doc, "INVALID_EDIT", () => trip.set("from", 5));
  doc.transact(() => [trip.set("from", 5), trip.set("to", 6)]);
  await events();
  expect(doc.codes()).toEqual([]);
  expectRefusal(doc, "INVALID_EDIT", () => doc.transact(() => trip.set("from", 9)));
});

test("a higher version makes older clients read-only, and their unsent edits still merge", async () => {
  const [old, next] = [
    await device({ schema: validators.Zod }),
    await device({ schema: validators.Zod, schemaVersion: 1 }),
  ];
  const undo = old.undoManager();
  expect(next.toJSON()).toEqual({});
  old.text("body").insert(0, "old");
  addTodo(next, "a");
  sync(old, next);
  await events();
  expect([old.codes(), schemaStatus(old).outdated, next.codes(), next.toJSON().body]).toEqual([
    ["SCHEMA_TOO_NEW"],
    true,
    [],
    "old",
  ]);
  for (const edit of [
    () => old.text("body").insert(1, "!"),
    () => old.map("todos").erase("a"),
    () => old.tree("outline").create(),
    () => undo.undo(),
  ])
    expectRefusal(old, "SCHEMA_TOO_NEW", edit);
});

test("the version travels in the first edit's delta, and undo does not remove it", async () => {
  const [old, next] = [await device({ schemaVersion: 1 }), await device({ schemaVersion: 2 })];
  const [undo, deltas] = [next.undoManager(), []];
  next.on("delta", (delta) => deltas.push(delta));
  next.transact(() => next.text("body").insert(0, "new"));
  old.import(deltas[0]);
  undo.undo();
  expect([schemaStatus(old).outdated, next.toJSON(), undo.canUndo]).toEqual([true, { "driftwood:schema": [2] }, false]);
});

test("reverting to a state from before an upgrade keeps the version", async () => {
  const [old, next] = [await device({ schemaVersion: 1 }), await device({ schemaVersion: 2, journal: true })];
  old.text("body").insert(0, "old");
  sync(old, next);
  next.journal.name("before");
  next.text("body").update("new");
  sync(old, next);
  next.revert("before");
  sync(old, next);
  expect([old.toJSON(), schemaStatus(old).outdated]).toEqual([{ "driftwood:schema": [1, 2], body: "old" }, true]);
});

test("a rename by upgrading on read loses nothing when two devices and an old client work offline", async () => {
  const upgrade = ({ name, title, ...others }) => ({ ...others, title: title ?? name });
  const schema = z.object({
    todos: z.record(z.string(), z.object({ name: z.string(), title: z.string(), done: z.boolean() }).partial()),
  });
  const docs = [
    await device({ schemaVersion: 1 }),
    await device({ schema, schemaVersion: 2 }),
    await device({ schema, schemaVersion: 2 }),
  ];
  const [old, ann, ben] = docs;
  for (const id of ["a", "b", "c"]) old.map("todos").map(id).set("name", id);
  sync(...docs);
  ann.map("todos").map("a").set("title", "by Ann");
  ben.map("todos").map("a").set("done", true);
  old.map("todos").map("b").set("name", "by the old client");
  sync(...docs);
  for (const doc of [ann, ben]) {
    expect(Object.values(doc.toJSON().todos).map(upgrade)).toEqual([
      { title: "by Ann", done: true },
      { title: "by the old client" },
      { title: "c" },
    ]);
  }
});

test("a workspace checks the documents that it opens, and reports those that others made invalid or newer", async () => {
  const all = await workspace("", { storage: "memory", schema: validators.Zod });
  onTestFinished(() => all.close());
  const errors = [];
  all.on("error", (error) => errors.push(error));
  const doc = await all.open("checked");
  expectRefusal(doc, "INVALID_EDIT", () => doc.set("labels").add("other"));
  await doc.close();
  for (const [name, options] of [["invalid"], ["invalid"], ["newer", { schemaVersion: 1 }]]) {
    const other = await open(name, { storage: "memory", ...options });
    other.text("body").insert(0, "Too long");
    await other.close();
    await all.synced();
  }
  await events();
  expect(errors).toMatchObject([
    { code: "INVALID_CONTENT", message: expect.stringContaining('"invalid"') },
    { code: "SCHEMA_TOO_NEW", message: expect.stringContaining('"newer"') },
  ]);
  expect(await all.read("invalid")).toEqual({ body: "Too longToo long" });
});

test("invalid schema options name their cause", async () => {
  for (const schema of [{}, null]) await expect(open("a", { schema })).rejects.toThrow("Standard Schema");
  await expect(workspace("", { schemaVersion: 1.5 })).rejects.toThrow("schemaVersion must be");
  const doc = await device({ schema: v.objectAsync({}) });
  expect(() => doc.counter("a").add()).toThrow("synchronously");
});

test("a browser bundle has the schema code only if it imports it", async () => {
  const dist = (file) => JSON.stringify(fileURLToPath(new URL(`../dist/${file}`, import.meta.url)));
  const bundle = async (code) => {
    const plugin = {
      name: "app",
      resolveId: (id) => (id === "app" ? id : null),
      load: (id) => (id === "app" ? code : null),
    };
    return (await build({ input: "app", plugins: [plugin], write: false })).output[0].code;
  };
  const app = `export * from ${dist("index.js")};`;
  expect(await bundle(app)).not.toContain("INVALID_EDIT");
  const withSchemas = await bundle(`import ${dist("schema.js")}; ${app}`);
  expect(withSchemas).toContain("INVALID_EDIT");
  expect(withSchemas).not.toContain("HASH_MISMATCH");
});
