// Version history on relays that share a database.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { erasesAfterMemoryIsLowered, stopsAloudAndStillErases } from "../history-limits.mjs";
import {
  AUTH,
  creditsEveryKindOfWrite,
  dropsTheVersionsOfAReusedName,
  erasesAndPurgesEveryVersion,
  HISTORY,
  keepsTheFilesOfNamedVersions,
  losesNoConfirmedName,
  NAME,
  refillsADocumentFromItsHistory,
  restoresOnce,
  routes,
} from "../history.mjs";
import { scratch, until } from "../support.mjs";
import {
  FULL_SCALE,
  announced,
  metric,
  needsSeaweed,
  prints,
  readyRelay,
  readyRelays,
  refusesToStart,
  startSeaweed,
  startServer,
  suite,
} from "./support.mjs";

const FLAGS = [...AUTH.slice(0, 4), ...HISTORY];

/** @param {import("../support.mjs").Test} t @param {Awaited<ReturnType<typeof startServer>>} server */
async function site(t, server) {
  const database = await server.createDatabase();
  return {
    flags: database.flags,
    start: (/** @type {string[]} */ more) => readyRelay(t, [...database.flags, ...more]),
    holds: async (/** @type {string} */ text) =>
      Number(
        await database.sql(`SELECT count(*) FROM driftwood.histories WHERE position('${text}'::bytea IN content) > 0`),
      ) > 0,
  };
}

await suite("version history across relays", 3, (test) => {
  test("the author of every kind of write is named, also after restore and migrate", async (t, server) => {
    const [database, restored, backup, folder] = [
      await server.createDatabase(),
      await server.createDatabase(),
      scratch(),
      scratch(),
    ];
    const [first, second] = await readyRelays(t, 2, [...database.flags, ...FLAGS]);
    const blame = await creditsEveryKindOfWrite(t, first, second);
    const versions = await routes(first).list();
    await prints(["backup", backup, ...database.flags], /1 histories/);
    await prints(["restore", backup, ...restored.flags], /1 histories/);
    await prints(["migrate", "--from", database.url, "--to", folder], /1 histories/);
    for (const flags of [restored.flags, ["--data", folder]]) {
      await refusesToStart(t, flags, /--history-drop/);
      const history = routes(await readyRelay(t, [...flags, ...FLAGS]));
      assert.deepEqual([await history.blame(), await history.list()], [blame, versions]);
    }
  });

  test("no relay's flags delete the versions that another one keeps", async (t, server) => {
    const database = await server.createDatabase();
    const keeper = await readyRelay(t, [...database.flags, ...HISTORY]);
    await announced(database, 1);
    const hasty = await readyRelay(t, [...database.flags, ...HISTORY, "--history-keep", "all=1s"]);
    for (const value of [1, 2, 3]) {
      await hasty.write(NAME, value);
      assert.equal((await routes(hasty).list()).length, value);
      if (value === 2) await sleep(1500);
    }
    await refusesToStart(t, [...database.flags, "--history-drop"], /another relay on this database keeps/);

    process.kill(keeper.pid);
    await until("the shorter schedule applies", async () => (await routes(hasty).list()).length === 1);
    process.kill(hasty.pid);
    await until("both relays stop", () => keeper.hasExited() && hasty.hasExited());
    const last = await readyRelay(t, [...database.flags, "--history-drop"]);
    assert.equal(await database.sql("SELECT count(*) FROM driftwood.histories"), "0");
    await until("the stored documents are counted", async () => (await metric(last, "documents")) === 1);
  });

  test("concurrent restores are stored once", async (t, server) => {
    await restoresOnce(t, ...(await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...FLAGS])));
  });

  test("erasing and purging reach every version", async (t, server) => {
    const database = await server.createDatabase();
    const [first, second] = await readyRelays(t, 2, [...database.flags, ...FLAGS]);
    await erasesAndPurgesEveryVersion(t, first, second, async (text) => (await database.holds(text))[0]);
    assert.deepEqual([await database.rows("histories", NAME), await database.rows("owners", NAME)], [0, 0]);
  });

  test("a discarded document's versions are dropped when its name was reused offline", async (t, server) => {
    await dropsTheVersionsOfAReusedName(t, await readyRelay(t, [...(await server.createDatabase()).flags, ...HISTORY]));
  });

  test("a document gets the changes that only its history has", async (t, server) => {
    const [database, restored, backup] = [await server.createDatabase(), await server.createDatabase(), scratch()];
    const relay = await readyRelay(t, [...database.flags, ...HISTORY]);
    await refillsADocumentFromItsHistory(relay, async (edit) => {
      await prints(["backup", backup, ...database.flags], /1 documents/);
      await edit(relay);
      await prints(["restore", backup, ...restored.flags], /1 documents/);
      const row = await database.sql(
        "select format('%L, %L, %s, %L', id, name, stamp, content) from driftwood.histories",
      );
      await restored.sql(`delete from driftwood.histories; insert into driftwood.histories values (${row})`);
      return readyRelay(t, [...restored.flags, ...HISTORY]);
    });
  });

  // The gate runs it on a data folder.
  if (FULL_SCALE)
    test("a history stops aloud at the memory limit, still erases, and resumes", async (t, server) =>
      stopsAloudAndStillErases(t, await site(t, server)));

  test("a history that an erasure cannot reach leaves the database", async (t, server) =>
    erasesAfterMemoryIsLowered(t, await site(t, server)));

  test("--database-ignore-fsync covers histories", async (t) => {
    const { flags } = await startServer(t, { settings: { fsync: "off" } });
    const relay = await readyRelay(t, [...flags, ...HISTORY, "--database-ignore-fsync"]);
    await relay.write(NAME, 1);
    const named = await routes(relay).name("First");
    assert.deepEqual(await routes(relay).list(), [named]);
  });

  test("no confirmed name is lost when relays are killed", async (t, server) => {
    const { flags } = await server.createDatabase();
    await losesNoConfirmedName(t, 2, (_, port) =>
      readyRelay(t, [...flags, ...HISTORY, "--listen", `127.0.0.1:${port}`]),
    );
  });

  test(
    "the files of named versions stay in the bucket",
    async (t, server) => {
      const [env, flags] = [
        await startSeaweed(t),
        ["--attachments", "s3://files/live", "--expire", "notes/:attachments=1s", ...HISTORY],
      ];
      await keepsTheFilesOfNamedVersions(
        t,
        ...(await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...flags], env)),
      );
    },
    needsSeaweed(),
  );
});
