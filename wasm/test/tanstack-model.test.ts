import { createCollection } from "@tanstack/db";
import { describe, expect, onTestFinished, test } from "vitest";
import { z } from "zod";

import { open, workspace } from "driftwood-sync";
import { mapCollectionOptions, workspaceCollectionOptions } from "driftwood-sync/tanstack";

import { dice } from "./dice.js";
import { historyRelay, tokenOf } from "./history-relay.js";

const SEEDS = Number(process.env.DRIFTWOOD_SEEDS ?? 6);
const IDS = ["a", "b", "c"];

const relay = await historyRelay();
const containers = { notes: "text", labels: "set", votes: "counter", place: "map" };
const record = z.object({
  title: z.string().max(12),
  notes: z.string().max(12),
  labels: z.array(z.string()),
  votes: z.number().min(0).max(10),
  place: z.record(z.string(), z.number()),
});

let devices = 0;
const options = () => ({
  relay: relay.url,
  token: tokenOf("ada", "write"),
  namespace: `model-${devices++}`,
  storage: "memory",
});

async function started(source, collectionOptions, read) {
  const rows = createCollection(collectionOptions);
  onTestFinished(() => rows.cleanup().then(() => source.close()));
  await Promise.all([rows.preload(), source.synced()]);
  return { rows, read };
}

async function mapDevice(name) {
  const doc = await open(name, { ...options(), schema: z.object({ rows: z.record(z.string(), record) }) });
  return started(doc, mapCollectionOptions({ map: doc.map("rows"), containers }), () => doc.map("rows").toJSON());
}

async function workspaceDevice(name) {
  const all = await workspace(`${name}/`, {
    ...options(),
    schema: z.object({ meta: record }),
    summarize: ({ meta }) => meta,
  });
  const entry = async (document) => [document.slice(name.length + 1), (await all.read(document))?.meta];
  return started(all, workspaceCollectionOptions({ workspace: all, map: "meta", containers }), async () =>
    Object.fromEntries(await Promise.all(all.names().map(entry))),
  );
}

const plain = ({ title, notes, labels, votes, place }) => ({
  title,
  notes,
  labels: labels?.toSorted(),
  votes,
  place: { ...place },
});
const plainRows = (entries) => Object.fromEntries(entries.map(([id, row]) => [id, plain(row)]));

/** Some of the values are too long or out of range. */
function randomFields(random) {
  const words = () => Array.from({ length: random(4) }, () => ["tea", "milk", "oats"][random(3)]).join(" ");
  return {
    title: words(),
    notes: words(),
    labels: ["bug", "ui"].filter(() => random(2)),
    votes: random(13) - 1,
    place: { x: random(2), y: random(2) },
  };
}

/** Makes one mutation, and applies it to the model as a plain table would. Returns its transaction and the expected outcome. */
function mutate(rows, model, random) {
  const [id, config, fields] = [IDS[random(IDS.length)], { optimistic: random(3) > 0 }, randomFields(random)];
  const store = (row) => (record.safeParse(row).success ? model.set(id, row) && "stored" : "INVALID_EDIT");
  if (!rows.has(id)) return [rows.insert({ id, ...fields }, config), model.has(id) ? "ROW_EXISTS" : store(fields)];
  if (random(6) === 0 && model.has(id)) return [rows.delete(id, config), model.delete(id) && "stored"];
  const assigned = Object.entries(fields).filter(() => random(2));
  const transaction = rows.update(id, config, (row) => {
    Object.assign(row, structuredClone(Object.fromEntries(assigned)));
  });
  // TanStack DB drops an assignment of the value that the row shows.
  const [mutation] = transaction.mutations;
  if (mutation === undefined) return [transaction, "stored"];
  return [
    transaction,
    model.has(id)
      ? store({ ...model.get(id), ...Object.fromEntries(assigned.filter(([field]) => field in mutation.changes)) })
      : "ROW_MISSING",
  ];
}

describe.each([
  ["map", mapDevice],
  ["workspace", workspaceDevice],
])("a collection over a %s", (kind, device) => {
  test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
    "equals a plain table on two devices, with seed %i",
    async (seed) => {
      const [random, model] = [dice(seed), new Map()];
      const both = [await device(`${kind}-${seed}`), await device(`${kind}-${seed}`)];
      for (let round = 0; round < 6; round++) {
        const { rows } = both[random(2)];
        const outcomes: Promise<string>[] = [];
        const expected = [];
        for (let step = 0; step < 10; step++) {
          const [transaction, outcome] = mutate(rows, model, random);
          outcomes.push(
            transaction.when("settled").then(
              () => "stored",
              ({ code }) => code,
            ),
          );
          expected.push(outcome);
          // Later mutations meet earlier ones that are queued, written or settled.
          if (random(3) === 0) await outcomes[random(outcomes.length)];
        }
        expect(await Promise.all(outcomes), `round ${round}`).toEqual(expected);
        const table = plainRows([...model]);
        for (const { rows: shown, read } of both) {
          const state = async () => [plainRows([...shown.entries()]), plainRows(Object.entries(await read()))];
          await expect
            .poll(state, { timeout: 60_000, interval: 10, message: `round ${round}` })
            .toEqual([table, table]);
        }
      }
    },
  );
});
