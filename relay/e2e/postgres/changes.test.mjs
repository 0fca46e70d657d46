// The change feed and webhooks on relays that share a database.
import assert from "node:assert/strict";
import {
  deliversWebhooksAfterAKill,
  flags,
  keepsTheCursorOfAListing,
  key,
  missesNoChangeAcrossKills,
  obeysRightsErasuresAndPurges,
  reader,
} from "../changes.mjs";
import { until } from "../support.mjs";
import { readyRelay, readyRelays, suite } from "./support.mjs";

/** @param {import("./support.mjs").Test} t @param {import("./support.mjs").Server} server */
async function cluster(t, server) {
  const database = await server.createDatabase();
  return { database, start: (/** @type {string[]} */ more) => readyRelay(t, [...database.flags, ...more]) };
}

await suite("changes", 4, (test) => {
  test("a reader misses no change across kills", async (t, server) =>
    missesNoChangeAcrossKills((await cluster(t, server)).start));

  test("the feed obeys rights, erasures, purges and new rules", async (t, server) => {
    const { database, start } = await cluster(t, server);
    const holds = async (/** @type {string} */ text) =>
      (await database.sql(`SELECT count(*) FROM driftwood.catalog WHERE position('${text}' in fields) > 0`)) !== "0";
    await obeysRightsErasuresAndPurges(t, start, holds);
  });

  test("webhooks are delivered after a kill, and a purged name goes with its delivery", async (t, server) => {
    const { database, start } = await cluster(t, server);
    await deliversWebhooksAfterAKill(t, start);
    await until("the name leaves the catalog", async () => (await database.rows("catalog", "purged")) === 0);
  });

  test("the cursor of a listing works on another relay", async (t, server) =>
    keepsTheCursorOfAListing((await cluster(t, server)).start));

  test("a cursor works on every relay, until the database is restored", async (t, server) => {
    const database = await server.createDatabase();
    const [[first, second], backend] = [await readyRelays(t, 2, [...database.flags, ...flags()]), reader()];
    await backend.read(first);
    const waiting = backend.read(second, "&wait=50");
    await first.write("issues/1", 1, key.admin);
    assert.equal((await waiting).changes[0].name, "issues/1");
    const restore = await database.dump();
    await restore();
    await until("the cursor is gone", async () => (await backend.request(second)).code === "CURSOR_GONE");
  });
});
