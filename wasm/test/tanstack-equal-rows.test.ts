/** Rows with the same ID that two devices insert without seeing each other. */
import { createCollection } from "@tanstack/db";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";

import { open, randomId, workspace } from "driftwood-sync";
import { mapCollectionOptions, workspaceCollectionOptions } from "driftwood-sync/tanstack";

import { historyRelay, tokenOf } from "./history-relay.js";

const relay = await historyRelay();
const containers = { heading: "text", goal: "counter", labels: "set", place: "map" };
const record = z.looseObject({ heading: z.string(), goal: z.number().min(0) });
const fields = { heading: "Tuesday", goal: 8, done: false, labels: ["a", "b"], place: { x: 1, y: 2 } };
const reordered = { place: { y: 2, x: 1 }, labels: ["b", "a", "b"], done: false, goal: 8, heading: "Tuesday" };

let devices = 0;
const options = (user: string) => ({
  relay: relay.url,
  token: tokenOf(user, "write"),
  namespace: `equal-${devices++}`,
  storage: "memory",
});

async function started<S extends { close(): Promise<void> }>(source: S, collectionOptions: object) {
  const rows = createCollection(collectionOptions);
  onTestFinished(() => rows.cleanup().then(() => source.close()));
  await rows.preload();
  return { rows, source };
}

async function mapDevice(name: string, user: string, isChecked: boolean) {
  const doc = await open(name, {
    ...options(user),
    ...(isChecked && { schema: z.object({ days: z.record(z.string(), record) }), schemaVersion: 1 }),
  });
  return started(doc, mapCollectionOptions({ map: doc.map("days"), containers }));
}

async function workspaceDevice(name: string, user: string, isChecked: boolean) {
  const days = await workspace(`${name}/`, {
    ...options(user),
    summarize: ({ meta }) => meta,
    ...(isChecked && { schema: z.object({ meta: record }) }),
  });
  return started(days, workspaceCollectionOptions({ workspace: days, map: "meta", containers }));
}

describe.each([
  ["map", mapDevice],
  ["workspace", workspaceDevice],
])("over a %s", (kind, device) => {
  test.each([false, true])(
    "equal rows merge to that row, keep later updates, and do so again after a deletion (schema: %s)",
    async (isChecked) => {
      const both = [
        await device(`${kind}-${isChecked}`, "ada", isChecked),
        await device(`${kind}-${isChecked}`, "bob", isChecked),
      ];
      const [ada, bob] = both.map(({ rows }) => rows);
      const expectRow = async (row: object | undefined): Promise<void> => {
        for (const { source } of both) source.offline(false);
        for (const { source } of both) await source.synced();
        for (const rows of [ada, bob])
          await expect.poll(() => rows.get("today"), { timeout: 60_000 }).toEqual(row && expect.objectContaining(row));
      };
      for (let generation = 0; generation < 2; generation++) {
        for (const { source } of both) source.offline(true);
        await ada.insert({ id: "today", ...fields }).when("settled");
        await ada
          .update("today", (day) => {
            Object.assign(day, { goal: 9, done: true });
          })
          .when("settled");
        await bob.insert({ id: "today", ...reordered }).when("settled");
        await bob
          .update("today", (day) => {
            day.heading += "!";
          })
          .when("settled");
        await expectRow({ ...fields, heading: "Tuesday!", goal: 9, done: true });
        await ada.delete("today").when("settled");
        await expectRow(undefined);
      }
    },
  );
});

async function localDays() {
  const doc = await open("days", { namespace: `equal-${devices++}`, storage: "memory" });
  return started(doc, mapCollectionOptions({ map: doc.map("app").map("days"), containers }));
}

test("undo takes back the rows of one insertion in one step, and no others", async () => {
  const { rows, source: doc } = await localDays();
  await rows.insert({ id: "monday", ...fields }).when("settled");
  const [before, undo] = [doc.toJSON(), doc.undoManager({ groupMs: 0 })];
  await rows
    .insert([
      { id: "tuesday", ...fields },
      { id: "friday", ...fields },
    ])
    .when("settled");
  const after = doc.toJSON();
  expect([undo.undo(), doc.toJSON(), undo.canUndo]).toEqual([true, before, false]);
  expect([undo.redo(), doc.toJSON()]).toEqual([true, after]);
});

test("a row takes no replica ID if its own ID is random or it has nothing to add up, and no row does in a document with many", async () => {
  const { rows, source: doc } = await localDays();
  await rows.insert({ id: "empty", ...fields, heading: "", goal: 0 }).when("settled");
  await rows.insert([randomId(), crypto.randomUUID()].map((id) => ({ id, ...fields }))).when("settled");
  // A version starts with the number of its replica IDs, as a varint.
  expect(doc.version()[0]).toBe(1);
  await rows.insert(Array.from({ length: 2_100 }, (_, index) => ({ id: `${index}`, heading: "Day" }))).when("settled");
  expect([...doc.version().slice(0, 2)]).toEqual([128, 2_048 / 128]);
  expect([rows.size, rows.get("2099").heading]).toEqual([2_103, "Day"]);
});
