// Authenticated users restore each other's changes after the database has been rolled back.
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { open, workspace } from "../../../wasm/dist/index.node.js";
import { fileStorage } from "../../../wasm/dist/file-storage.js";
import { run, scratch, signingKey, until } from "../support.mjs";
import { client, freePort, readyRelay, startPair, startServer, storeFlags, suite } from "./support.mjs";
import { closeLosingEdits } from "../teardown.mjs";

const key = signingKey();
const AUTHENTICATION = ["--auth-key", key.file, "--auth-rule", "*:write"];
const WARNING = "the store was restored, copied or failed over";

/** Three users, each on a relay of their own. They take turns, so that their changes depend on each other. */
async function startTeam(t, url) {
  const ports = [await freePort(), await freePort(), await freePort()];
  const start = (at = url) =>
    Promise.all(
      ports.map((port) => readyRelay(t, [...storeFlags(at), ...AUTHENTICATION, "--listen", `127.0.0.1:${port}`])),
    );
  let relays = await start();
  const users = await Promise.all(
    relays.map((relay, index) => client(t, relay, "plan", key.token({ sub: `user${index}` }))),
  );
  const m = {};
  return {
    users,
    async takeTurns() {
      for (const user of users) {
        const turn = `turn${Object.keys(m).length}`;
        await user.save(turn, (m[turn] = 1));
        for (const other of users) await other.sees(turn, 1);
      }
    },
    async restartAround(action, at) {
      for (const relay of relays) await relay.stop();
      await action();
      relays = await start(at);
    },
    warnings: () => relays.filter((relay) => relay.log().includes(WARNING)).length,
    isRestored: () =>
      until("the database has every turn", async () =>
        isDeepStrictEqual(JSON.parse((await relays[0].read("plan", key.admin)).text), { m }),
      ),
  };
}

/** The last user restores all changes while the authors are away. The authors then return and write on. */
async function assertRecoveryWithoutAuthors(team) {
  team.users[2].doc.offline(false);
  await team.isRestored();
  await until("every relay warns", () => team.warnings() === 3);
  for (const { doc } of team.users) doc.offline(false);
  await team.takeTurns();
  await team.isRestored();
}

function leave(team) {
  for (const { doc } of team.users) doc.offline(true);
}

await suite("rollback", 3, (test) => {
  for (const isRunning of [false, true]) {
    test(`one user restores what a dump lacks, with relays ${isRunning ? "running" : "restarted"}`, async (t, server) => {
      const database = await server.createDatabase();
      const team = await startTeam(t, database.url);
      await team.takeTurns();
      const restore = await database.dump();
      await team.takeTurns();
      leave(team);
      await (isRunning ? restore() : team.restartAround(restore));
      await assertRecoveryWithoutAuthors(team);
    });
  }

  test("a connected device refills closed documents after a dump is restored under a running relay", async (t, server) => {
    const database = await server.createDatabase();
    const relay = await readyRelay(t, database.flags);
    const restore = await database.dump();
    const options = { relay: relay.url, storage: fileStorage(scratch()) };
    const notes = await workspace("notes/", options);
    t.after(() => closeLosingEdits(notes));
    const names = ["notes/listed", "outside"];
    for (const name of names) {
      const doc = await open(name, options);
      await doc.map("m").set("value", 1).saved("relay");
      await doc.close();
    }
    await notes.synced();
    await restore();
    for (const name of names) await until(`${name} is back`, async () => (await relay.read(name)).status === 200);
    await notes.synced();
  });

  test("one user restores what a backup lacks", async (t, server) => {
    const [database, restored, file] = [await server.createDatabase(), await server.createDatabase(), scratch()];
    const team = await startTeam(t, database.url);
    await team.takeTurns();
    assert.ok((await run(["backup", file, ...database.flags])).ok);
    await team.takeTurns();
    leave(team);
    await team.restartAround(async () => assert.ok((await run(["restore", file, ...restored.flags])).ok), restored.url);
    await assertRecoveryWithoutAuthors(team);
  });

  test("one user restores what a promoted standby lacks, although no relay saw the failover", async (t) => {
    const { primary, standby, url } = await startPair(t, "async");
    const team = await startTeam(t, url);
    await team.takeTurns();
    await catchUp(primary, standby);
    await standby.crash();
    await team.takeTurns();
    leave(team);
    await team.restartAround(async () => {
      await primary.crash();
      await standby.start();
      await standby.promote();
    });
    await assertRecoveryWithoutAuthors(team);
  });

  test("the authors restore what a disk snapshot lacks, each through their own relay", async (t) => {
    const server = await startServer(t);
    const team = await startTeam(t, server.url);
    await team.takeTurns();
    const restore = await server.snapshot();
    await team.takeTurns();
    await team.restartAround(restore);
    await team.isRestored();
    await team.takeTurns();
    assert.equal(team.warnings(), 0, "a snapshot leaves no trace");
  });

  test("crashes, restarts and vacuuming are no rollback", async (t) => {
    const server = await startServer(t);
    const team = await startTeam(t, server.url);
    await team.takeTurns();
    await team.restartAround(async () => {
      await server.sql("VACUUM FREEZE", "VACUUM FULL", "CHECKPOINT", "SELECT pg_switch_wal()");
      await server.crash();
      await server.start();
    });
    await team.takeTurns();
    const identity = await server.sql(
      "SELECT seq, convert_from(principal, 'UTF8') FROM driftwood.owners WHERE id = 'identity'",
    );
    assert.match(identity, /^0\|.*"system".*"timeline"/);
    assert.equal(team.warnings(), 0);
  });
});

async function catchUp(primary, standby) {
  const position = await primary.sql("SELECT pg_current_wal_lsn()");
  await until(
    "the standby catches up",
    async () => (await standby.sql(`SELECT pg_last_wal_replay_lsn() >= '${position}'`)) === "t",
  );
}
