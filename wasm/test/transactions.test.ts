/** A transaction that throws keeps nothing and notifies nobody. */
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";

import { type Doc, open, workspace } from "driftwood-sync";
import "driftwood-sync/schema";

import { dice } from "./dice.js";

const SEEDS = Number(process.env.DRIFTWOOD_SEEDS ?? 25);
const FAILURE = new Error("the app has a bug");

let documents = 0;

async function openDoc(options: object = {}): Promise<Doc> {
  const doc = (await open(`transactions-${documents++}`, { storage: "memory", ...options })) as Doc;
  onTestFinished(() => doc.close());
  return doc;
}

function fail(doc: Doc, write: () => void, options?: { tag: string }): void {
  const run = (): never => {
    write();
    throw FAILURE;
  };
  expect(() => doc.transact(run, options)).toThrow(FAILURE);
}

/** Collects all that the document's listeners are told. Tree nodes are left out, because their IDs differ between replicas. */
function listen(doc: Doc): unknown[] {
  const log: unknown[] = [];
  const note = (...told: unknown[]): void =>
    void log.push(JSON.parse(JSON.stringify(told, (_, value) => (value instanceof Set ? [...value] : value))));
  // Which deleted containers `paths` lists depends on the handles that exist.
  doc.subscribe((_, { origin, paths }) => note(origin, new Set(paths.map(([root]) => root))));
  for (const container of [doc.map("map"), doc.list("list"), doc.text("text"), doc.set("set")]) {
    container.subscribe(note);
    container.observe(note);
  }
  return log;
}

type Write = (doc: Doc) => unknown;

function randomWrite(below: (bound: number) => number): Write {
  const [a, b] = [below(1000), below(1000)];
  const key = "abc"[a % 3];
  const inList = (doc: Doc, number: number): number => number % Math.max(1, doc.list("list").length);
  const inText = (doc: Doc): number => a % Math.max(1, doc.text("text").length - 1);
  const node = (doc: Doc): string => doc.tree("tree").toJSON().at(-1)?.id ?? doc.tree("tree").create();
  const writes: Write[] = [
    (doc) => doc.map("map").set(`value ${key}`, b),
    (doc) => doc.map("map").map(key).set("rank", b),
    (doc) => doc.map("map").map(key).text("notes").insert(0, "né"),
    (doc) => doc.map("map").map(key).counter("votes").add(2),
    (doc) => doc.map("map").assign({ [key]: { rank: b } }, { depth: 1 }),
    (doc) => doc.map("map").delete(key),
    (doc) => doc.map("map").has(key) && doc.map("map").erase(key),
    (doc) => doc.list("list").insertMap(inList(doc, a)).set("rank", b),
    (doc) => doc.list("list").length > 0 && doc.list("list").map(inList(doc, a)).set("done", b),
    (doc) => doc.list("list").length > 0 && doc.list("list").delete(inList(doc, a), 1),
    (doc) => doc.list("list").length > 0 && doc.list("list").move(inList(doc, a), inList(doc, b)),
    (doc) => doc.text("text").insert(inText(doc), "drift"),
    (doc) => doc.text("text").length > 1 && doc.text("text").delete(inText(doc), 2),
    (doc) =>
      doc.text("text").length > 1 && doc.text("text").mark(inText(doc), inText(doc) + 2, "bold", b % 2 === 0 || null),
    (doc) => (b % 2 === 0 ? doc.set("set").add(key) : doc.set("set").delete(key)),
    (doc) => doc.tree("tree").create(b % 2 === 0 ? node(doc) : undefined),
    (doc) => doc.tree("tree").data(node(doc)).set("rank", b),
    (doc) => doc.tree("tree").delete(node(doc)),
    (doc) => [doc.toJSON(), doc.map("map").map(key).toJSON(), doc.text("text").toDelta()],
  ];
  return writes[below(writes.length)];
}

const content = (doc: Doc): unknown =>
  JSON.parse(
    JSON.stringify([doc.toJSON(), doc.text("text").toDelta()], (key, value) => (key === "id" ? undefined : value)),
  );

test.each([
  ["without a schema", {}],
  ["with a schema", { schema: z.looseObject({}) }],
])("%s, snapshots, events and undo equal those of a document without the failed transactions", async (_, options) => {
  for (let seed = 0; seed < SEEDS; seed++) {
    const below = dice(seed);
    const [doc, twin, peer] = [await openDoc(options), await openDoc(options), await openDoc()];
    const [log, expected] = [listen(doc), listen(twin)];
    const [undo, twinUndo] = [doc, twin].map((it) => it.undoManager({ groupMs: 0 }));
    const someWrites = (): Write[] => Array.from({ length: below(4) }, () => randomWrite(below));
    const apply = (to: Doc, writes: readonly Write[]): void => writes.forEach((write) => write(to));
    const failSomehow = (): void =>
      fail(doc, () => {
        apply(doc, someWrites());
        if (below(3) === 0) doc.transact(() => apply(doc, someWrites()), { tag: "inner" });
        if (below(3) === 0) undo.undo();
        if (below(3) === 0) failSomehow();
        apply(doc, someWrites());
      });
    for (let round = 0; round < 12; round++) {
      const [before, after] = [someWrites(), someWrites()];
      failSomehow();
      expect(content(doc), `seed ${seed}`).toEqual(content(twin));
      doc.transact(() => (apply(doc, before), failSomehow(), apply(doc, after)));
      twin.transact(() => apply(twin, [...before, ...after]));
      expect(log.splice(0), `seed ${seed}`).toEqual(expected.splice(0));
    }
    peer.import(doc.export());
    expect(peer.toJSON(), `seed ${seed}`).toEqual(doc.toJSON());
    while (twinUndo.undo()) {
      expect(undo.undo()).toBe(true);
      expect(content(doc), `seed ${seed}`).toEqual(content(twin));
    }
    expect(undo.canUndo).toBe(false);
  }
});

test("a failed transaction sends no delta, keeps the redo stack, and its writes are never reported as saved", async () => {
  const doc = await openDoc();
  const [undo, deltas] = [doc.undoManager(), [] as Uint8Array[]];
  doc.text("text").insert(0, "Hello");
  undo.undo();
  await Promise.resolve();
  doc.on("delta", (delta) => deltas.push(delta));
  let saved: Promise<void> | undefined;
  fail(doc, () => {
    saved = doc.map("map").set("a", 1).saved();
    doc.seed("defaults", (seed) => seed.map("map").set("b", 2));
  });
  expect(undo.canRedo).toBe(true);
  await expect(saved).rejects.toMatchObject({ code: "DISCARDED", cause: FAILURE });
  expect([deltas, doc.map("map").toJSON()]).toEqual([[], {}]);
});

test("a failed transaction leaves the snapshots of other containers identical", async () => {
  const doc = await openDoc();
  doc.map("map").assign({ a: { rank: 1 }, b: { rank: 2 } }, { depth: 1 });
  const before = doc.map("map").toJSON();
  fail(doc, () => doc.map("map").delete("a"));
  expect(doc.map("map").toJSON()).toEqual(before);
  expect(doc.map("map").toJSON().b).toBe(before.b);
});

test("an export commits the writes so far, and later writes are still rolled back", async () => {
  const [doc, peer] = [await openDoc(), await openDoc()];
  const told: unknown[] = [];
  doc.map("map").subscribe((_, { keys }) => told.push([...keys]));
  fail(doc, () => {
    doc.map("map").set("exported", 1);
    peer.import(doc.export());
    doc.map("map").set("later", 2);
  });
  expect(told).toEqual([["exported"]]);
  doc.map("map").set("next", 3);
  peer.import(doc.export({ since: peer.version() }));
  expect([doc.toJSON(), peer.toJSON()]).toEqual(Array(2).fill({ map: { exported: 1, next: 3 } }));
});

test.each([
  ["without a schema", {}],
  ["with a schema", { schema: z.looseObject({}) }],
])("%s, a workspace's update leaves a document unchanged if the function throws", async (_, options) => {
  const notes = await workspace("", { namespace: `device ${documents++}`, storage: "memory", ...options });
  onTestFinished(() => notes.close());
  const docs = (await Promise.all(["a", "b"].map((name) => notes.open(name)))) as Doc[];
  const update = notes.update(
    docs.map(({ name }) => name),
    (doc, name) => {
      (doc as Doc).map("meta").set("title", "Trip");
      if (name === "a") throw FAILURE;
    },
  );
  await expect(update).rejects.toMatchObject({ failed: [{ error: FAILURE }] });
  expect(docs.map((doc) => doc.toJSON())).toEqual([{}, { meta: { title: "Trip" } }]);
});

test("a record that gets the ID of a rolled-back one shows its own fields", async () => {
  const doc = await open("reused element", { storage: "memory" });
  onTestFinished(() => doc.close());
  const list = doc.list("cards");
  list.push(0);
  list.toJSON();
  expect(() =>
    doc.transact(() => {
      list.insertMap(0).assign({ old: 1 });
      throw FAILURE;
    }),
  ).toThrow(FAILURE);
  expect(list.toJSON()).toEqual([0]);
  list.insertMaps(0, [{ title: "Milk" }, { title: "Eggs" }]);
  expect(list.toJSON()).toEqual([{ title: "Milk" }, { title: "Eggs" }, 0]);
});
