import { createCollection } from "@tanstack/db";
import { expect, onTestFinished, test } from "vitest";

import { randomId, workspace } from "driftwood-sync";
import { mapCollectionOptions, workspaceCollectionOptions } from "driftwood-sync/tanstack";

import { historyRelay, tokenOf } from "./history-relay.js";
import { closeLosingEdits } from "./teardown.js";

const relay = await historyRelay();
const done = (transaction) => transaction.when("settled");
const eventually = (read) => expect.poll(read, { timeout: 60_000 });
const fails = (transaction, code) => expect(done(transaction)).rejects.toMatchObject({ code });

let devices = 0;

async function started(options) {
  const rows = createCollection(options);
  onTestFinished(() => rows.cleanup());
  await rows.preload();
  return rows;
}

async function device(prefix, right, options = {}) {
  const documents = await workspace(prefix, {
    relay: relay.url,
    token: tokenOf(right, right),
    namespace: `rows-${devices++}`,
    storage: "memory",
    summarize: ({ meta }) => meta,
    ...options,
  });
  onTestFinished(() => closeLosingEdits(documents));
  await documents.synced();
  return { documents, rows: await started(workspaceCollectionOptions({ workspace: documents, map: "meta" })) };
}

test("a workspace collection refuses a reader's mutations before it writes", async () => {
  const writer = await device("shared/", "write");
  await done(
    writer.rows.insert([
      { id: "a", title: "Milk" },
      { id: "gone", title: "Tea" },
    ]),
  );
  await done(writer.rows.delete("gone"));
  await writer.documents.synced();
  const { documents, rows } = await device("shared/", "read");
  await eventually(() => rows.size).toBe(1);
  await fails(
    rows.update("a", (row) => {
      row.title = "Mine";
    }),
    "FORBIDDEN",
  );
  await fails(rows.insert({ id: "gone", title: "Mine" }), "FORBIDDEN");
  await fails(rows.delete("a"), "FORBIDDEN");
  await documents.synced();
  expect([rows.toArray.map(({ title }) => title), await documents.read("shared/a")]).toEqual([
    ["Milk"],
    { meta: { title: "Milk" } },
  ]);

  // Only the relay's answer tells the access to a new document, and a fresh ID does not wait for that.
  const id = randomId();
  await done(rows.insert({ id, title: "Mine" }));
  await eventually(() => documents.status.refused).toMatchObject([{ name: `shared/${id}`, code: "FORBIDDEN" }]);
  await fails(
    rows.update(id, (row) => {
      row.title = "Still mine";
    }),
    "FORBIDDEN",
  );
});

test("a map collection refuses a reader's mutations before it writes", async () => {
  const writer = await relay.join("board", "ada");
  writer.map("todos").map("a").set("title", "Milk");
  await writer.saved("relay");
  const reader = await relay.join("board", "guest", "read");
  await reader.synced();
  const rows = await started(mapCollectionOptions({ map: reader.map("todos") }));
  await fails(
    rows.update("a", (row) => {
      row.title = "Mine";
    }),
    "FORBIDDEN",
  );
  await fails(rows.insert({ id: "b", title: "Mine" }), "FORBIDDEN");
  await fails(rows.delete("a"), "FORBIDDEN");
  expect([reader.version(), rows.toArray.map(({ title }) => title)]).toEqual([writer.version(), ["Milk"]]);
});

test.each(["all", "opened"])(
  "with keep: %s, a new device downloads a deleted document before it inserts its ID",
  async (keep) => {
    const first = await device(`${keep}/`, "write");
    await done(first.rows.insert({ id: "a", name: "Ann", phone: "555" }));
    await done(first.rows.delete("a"));
    await first.documents.synced();
    const { documents, rows } = await device(`${keep}/`, "write", { keep });
    documents.offline(true);
    await fails(rows.insert({ id: "a", name: "Bob" }), "OFFLINE");
    documents.offline(false);
    await documents.synced();
    await done(rows.insert({ id: "a", name: "Bob" }));
    await documents.synced();
    await eventually(() => first.documents.summaries().get(`${keep}/a`)).toEqual({ name: "Bob" });
  },
);

test("a row that is deleted while its insertion runs stays deleted", async () => {
  const { documents, rows } = await device("brief/", "write");
  await Promise.all([done(rows.insert({ id: "a", title: "Milk" })), documents.delete("brief/a")]);
  await documents.synced();
  expect((await device("brief/", "read")).documents.names()).toEqual([]);
});
