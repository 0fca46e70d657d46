// @vitest-environment happy-dom
/** The writes that a schema checks by their result: transactions, moves, trees, undo, seeds and reverts. */
import { EditorView } from "@codemirror/view";
import * as v from "valibot";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";

import { type Doc, open, type UndoManager, workspace } from "driftwood-sync";
import { driftwood } from "driftwood-sync/codemirror";
import { schemaStatus } from "driftwood-sync/schema";

import { dice } from "./dice.js";

const SEEDS = Number(process.env.DRIFTWOOD_SEEDS ?? 20);

const isAscending = (ranks: readonly number[]): boolean =>
  ranks.every((rank, index) => index === 0 || ranks[index - 1] <= rank);
const validators = {
  Zod: z.object({
    shelves: z.record(z.string(), z.number().min(0)),
    meta: z.object({ title: z.string(), notes: z.string().max(8).optional() }),
    body: z.string().max(8),
    ranks: z.array(z.number()).refine(isAscending),
    cards: z.array(z.object({ name: z.string(), done: z.boolean() })).max(3),
    lines: z.array(z.string().min(1)),
    tags: z.array(z.string()).max(2),
    outline: z
      .array(
        z.object({
          data: z.object({ label: z.string().optional() }),
          children: z.array(z.object({ children: z.array(z.unknown()).max(0) })),
        }),
      )
      .max(3),
  }),
  Valibot: v.object({
    shelves: v.record(v.string(), v.pipe(v.number(), v.minValue(0))),
    meta: v.object({ title: v.string(), notes: v.optional(v.pipe(v.string(), v.maxLength(8))) }),
    body: v.pipe(v.string(), v.maxLength(8)),
    ranks: v.pipe(v.array(v.number()), v.check(isAscending)),
    cards: v.pipe(v.array(v.object({ name: v.string(), done: v.boolean() })), v.maxLength(3)),
    lines: v.array(v.pipe(v.string(), v.minLength(1))),
    tags: v.pipe(v.array(v.string()), v.maxLength(2)),
    outline: v.pipe(
      v.array(
        v.object({
          data: v.object({ label: v.optional(v.string()) }),
          children: v.array(v.object({ children: v.pipe(v.array(v.unknown()), v.maxLength(0)) })),
        }),
      ),
      v.maxLength(3),
    ),
  }),
};

let devices = 0;

async function device(options = {}): Promise<Doc> {
  const doc = await open("doc", { namespace: `device ${devices++}`, storage: "memory", ...options });
  onTestFinished(() => doc.close());
  doc.on("error", () => undefined);
  return doc;
}

function expectRefusal(doc: Doc, edit: () => unknown): void {
  const before = [doc.export(), doc.toJSON()];
  expect(edit, String(edit)).toThrow(expect.objectContaining({ code: "INVALID_EDIT" }));
  expect([doc.export(), doc.toJSON()]).toEqual(before);
}

function addCard(doc: Doc, index: number): void {
  const card = doc.list("cards").insertMap(index);
  card.text("name").insert(0, "Tea");
  card.set("done", false);
}

/** One write, which the schema may refuse. */
function randomWrite(doc: Doc, random: (n: number) => number): void {
  const [ranks, cards, outline, body] = [doc.list("ranks"), doc.list("cards"), doc.tree("outline"), doc.text("body")];
  const nodes = outline.children().flatMap((id) => [id, ...outline.children(id)]);
  const [node, parent] = [nodes[random(nodes.length || 1)], nodes[random(nodes.length + 1)] ?? null];
  const writes = [
    () =>
      doc
        .map("shelves")
        .counter("ab"[random(2)])
        .add(random(7) - 3),
    () => doc.map("meta").set("title", `title ${random(3)}`),
    () => doc.map("meta")[random(2) ? "delete" : "erase"](random(3) ? "notes" : "title"),
    () => doc.map("meta").text("notes").insert(0, "abc"),
    () => body.insert(random(body.length + 1), "xyz"),
    () => body.length > 1 && body[random(2) ? "delete" : "erase"](random(body.length - 1), 2),
    () => ranks.insert(random(ranks.length + 1), random(9)),
    () => ranks.length > 0 && ranks.move(random(ranks.length), random(ranks.length)),
    () => ranks.length > 0 && ranks.delete(random(ranks.length)),
    () => doc.transact(() => addCard(doc, random(cards.length + 1))),
    () => cards.length > 0 && cards.delete(random(cards.length)),
    () => cards.length > 0 && cards.map(random(cards.length)).set("done", random(2) === 0),
    () => doc.set("tags")[random(3) ? "add" : "delete"]("abcd"[random(4)]),
    () => outline.data(outline.create(parent)).set("label", "new"),
    () => node && node !== parent && (parent === null || outline.parent(parent) === null) && outline.move(node, parent),
    () => node && outline.delete(node),
  ];
  writes[random(writes.length)]();
}

/** A transaction of writes, undos and redos, which the seed decides. */
function randomTransaction(doc: Doc, undo: UndoManager, seed: number): void {
  const random = dice(seed);
  doc.transact(() => {
    for (let steps = random(4); steps >= 0; steps--) {
      if (random(6) > 0) randomWrite(doc, random);
      else undo[random(3) > 0 ? "undo" : "redo"]();
    }
  });
}

/** Node IDs name their replica. */
const withoutIds = (doc: Doc): string =>
  JSON.stringify(doc.toJSON(), (key, value: unknown) => (key === "id" ? undefined : value));

describe.each(Object.entries(validators))("with %s", (_name, schema) => {
  test("an invalid transaction, move, tree edit, erasure or seed is refused and changes nothing", async () => {
    const doc = await device({ schema });
    const [outline, back] = [doc.tree("outline"), doc.map("shelves").counter("back")];
    const [top, other] = [outline.create(), outline.create(), outline.create()];
    const child = outline.create(top);
    back.add(2);
    doc.map("meta").set("title", "Trip");
    doc.list("ranks").push(1, 2);
    for (const index of [0, 1, 2]) addCard(doc, index);
    for (const edit of [
      () => doc.transact(() => [back.add(-5), doc.map("shelves").counter("front").add(5)]),
      () => doc.transact(() => doc.map("meta").delete("title")),
      () => doc.transact(() => [doc.list("cards").move(0, 2), doc.list("cards").map(2).delete("name")]),
      () => doc.transact(() => [back.add(-5), doc.export()]),
      () => doc.transact(() => [back.add(-5), doc.offline(true)]),
      () => doc.transact(() => [back.add(-5), doc.setToken("other")]),
      () => doc.transact(() => [back.add(-5), doc.map("meta").set("title", 1)]),
      () => doc.list("ranks").move(0, 1),
      () => doc.transact(() => addCard(doc, 0)),
      () => doc.list("lines").insertMap(0),
      () => outline.create(),
      () => outline.create(child),
      () => outline.move(top, other),
      () => doc.map("meta").erase("title"),
      () => doc.erase(doc.list("cards").map(0).text("name")),
      () => doc.seed("welcome", (seed) => seed.text("body").insert(0, "Far too long")),
    ])
      expectRefusal(doc, edit);
  });

  test("a new element may start empty, and a transaction may leave a new record incomplete", async () => {
    const doc = await device({ schema });
    addCard(doc, 0);
    doc.list("lines").insertText(0).insert(0, "First");
    doc.transact(() => doc.list("cards").insertMap(0).set("name", "Jam"));
    doc.list("cards").map(0).set("done", true);
    expect(schemaStatus(doc).issues).toEqual([]);
  });

  test("an undo, a redo or a revert that would make the content invalid is refused, and works once there is room", async () => {
    const [doc, other] = [await device({ schema, journal: true }), await device()];
    const [undo, shelf] = [doc.undoManager(), doc.map("shelves").counter("a")];
    shelf.add(5);
    other.import(doc.export());
    other.map("shelves").counter("a").add(-3);
    doc.import(other.export());
    expectRefusal(doc, () => undo.undo());
    doc.transact(() => shelf.add(3), { undo: false });
    expect([undo.undo(), shelf.value]).toEqual([true, 0]);

    other.text("body").insert(0, "Far too long");
    doc.import(other.export());
    doc.journal.name("invalid");
    doc.text("body").delete(0, 8);
    expectRefusal(doc, () => doc.revert("invalid"));
  });

  test("an invalid value rolls its transaction back, unless the callback catches the error", async () => {
    const doc = await device({ schema });
    const [valid, invalid] = [
      () => doc.map("meta").set("title", "Trip"),
      () => doc.map("meta").set("notes", "Far too long"),
    ];
    expectRefusal(doc, () => doc.transact(() => [valid(), invalid()]));
    doc.transact(() => [valid(), expect(invalid).toThrow("the schema refuses")]);
    expectRefusal(doc, () => doc.map("meta").assign({ title: "Tour", notes: "Far too long" }));
    expect(doc.toJSON()).toEqual({ meta: { title: "Trip" } });
  });

  test("an undo does not excuse the deletion of a required key in the same transaction", async () => {
    const doc = await device({ schema });
    doc.map("meta").set("title", "Trip");
    const undo = doc.undoManager();
    doc.map("meta").set("notes", "Tent");
    expectRefusal(doc, () => doc.transact(() => [undo.undo(), doc.map("meta").delete("title")]));
    expectRefusal(doc, () => doc.transact(() => [doc.map("meta").delete("title"), undo.redo()]));
  });

  test("invalid content blocks no transaction and no move", async () => {
    const [doc, other] = [await device({ schema }), await device()];
    const top = other.tree("outline").create();
    other.tree("outline").data(other.tree("outline").create()).set("label", 1);
    other.list("cards").push({ name: 1 }, { name: "Tea", done: true });
    other.text("body").insert(0, "Far too long");
    doc.import(other.export());
    doc.list("cards").move(0, 1);
    doc.tree("outline").move(top, null, 1);
    doc.transact(() => [addCard(doc, 0), doc.text("body").delete(0, 1)]);
    expect(doc.list("cards").length).toBe(3);
  });

  test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
    "only valid content leaves, and a refusal leaves no trace, with seed %i",
    async (seed) => {
      const random = dice(seed);
      const [doc, peer] = [await device({ schema, journal: seed % 2 === 0 }), await device({ schema })];
      // The twin has no schema, and makes only the transactions that were accepted.
      const twin = await device();
      for (const it of [doc, twin]) it.map("meta").set("title", "Trip");
      peer.import(doc.export());
      const [undo, twinUndo] = [doc, twin].map((it) => it.undoManager({ groupMs: 0 }));
      let [notifications, refusals, shown] = [0, 0, doc.toJSON()];
      doc.on("delta", (delta) => {
        try {
          peer.import(delta);
        } catch (error) {
          expect(error).toMatchObject({ code: "NEED_SKELETON" });
          peer.import(doc.export());
        }
      });
      doc.observe(() => {
        notifications += 1;
      });
      doc.subscribe((snapshot) => {
        [notifications, shown] = [notifications + 1, snapshot];
      });
      for (let round = 0; round < 60; round++) {
        const trace = (): unknown[] => [doc.version(), doc.toJSON(), notifications, undo.canUndo, undo.canRedo];
        const [before, choices] = [trace(), random(2 ** 30)];
        try {
          randomTransaction(doc, undo, choices);
          randomTransaction(twin, twinUndo, choices);
        } catch (error) {
          expect(error, `round ${round}`).toMatchObject({ code: "INVALID_EDIT" });
          expect(trace(), `round ${round}`).toEqual(before);
          refusals += 1;
        }
        expect(withoutIds(doc), `round ${round}`).toBe(withoutIds(twin));
        // Sometimes the next transaction meets edits that are not committed yet.
        if (random(2) === 0) continue;
        await expect.poll(() => peer.version(), { interval: 1 }).toEqual(doc.version());
        expect([doc.toJSON(), shown], `round ${round}`).toEqual([peer.toJSON(), peer.toJSON()]);
        // An undo may return to a record that lacks a field.
        expect(
          schemaStatus(peer).issues.filter(({ path }) => path.join() !== "meta,title"),
          `round ${round}`,
        ).toEqual([]);
      }
      expect(refusals).toBeGreaterThan(0);
    },
  );
});

test("an editor returns to the shared text when the schema refuses its edit", async () => {
  const doc = await device({ schema: validators.Zod });
  const view = new EditorView({ parent: document.body, extensions: driftwood(doc, doc.text("body")) });
  onTestFinished(() => view.destroy());
  view.dispatch({ changes: { from: 0, insert: "Short" } });
  view.dispatch({ changes: { from: 5, insert: " and long" } });
  await expect.poll(() => view.state.doc.toString()).toBe("Short");
  expectRefusal(doc, () => doc.transact(() => view.dispatch({ changes: { from: 0, insert: "Not so " } })));
  await expect.poll(() => view.state.doc.toString()).toBe("Short");
  view.dispatch({ changes: { from: 5, insert: "er" } });
  expect(doc.toJSON()).toEqual({ body: "Shorter" });
});

test("a refused first transaction creates no document, and later edits are stored", async () => {
  const all = await workspace("", {
    namespace: `device ${devices++}`,
    storage: "memory",
    schema: validators.Zod,
    summarize: ({ body }) => body,
  });
  onTestFinished(() => all.close());
  const write = (text: string) => all.update(["a"], (doc) => doc.transact(() => doc.text("body").insert(0, text)));
  await expect(write("Far too long")).rejects.toMatchObject({ failed: [{ error: { code: "INVALID_EDIT" } }] });
  await all.synced();
  expect([all.names(), all.revision("a")]).toEqual([[], undefined]);
  await write("Short");
  expect(await all.read("a")).toEqual({ body: "Short" });
});

test("a workspace or another document does not commit an invalid transaction when it changes the connection", async () => {
  const all = await workspace("", { namespace: `device ${devices++}`, storage: "memory", schema: validators.Zod });
  const [doc, other] = [await all.open("a"), await all.open("b")];
  onTestFinished(() => Promise.all([doc.close(), other.close(), all.close()]));
  for (const change of [
    () => all.offline(true),
    () => all.setToken("other"),
    () => other.offline(true),
    () => other.setToken("other"),
  ]) {
    expectRefusal(doc, () => doc.transact(() => [doc.map("shelves").counter("back").add(-5), change()]));
  }
});
