// Relays that share a database handle encrypted documents without a key.
import assert from "node:assert/strict";
import { Bucket } from "../bucket.mjs";
import {
  countsALargeDiscard,
  EXPIRE,
  freesAFullQuota,
  freesOnlyDiscardedFiles,
  NAME,
  newVault,
  openOn,
  QUOTA,
  retiresAKey,
  staysSmallWhileThreeUsersType,
  storesNoMarker,
} from "../encryption.mjs";
import { run, until } from "../support.mjs";
import { databaseUrl, prints, readyRelay, readyRelays, refusesToStart, storeFlags, suite, within } from "./support.mjs";

/** @param {import("./support.mjs").Database} database */
const schemaVersion = (database) => database.sql("SELECT version FROM driftwood.meta");

await suite("encrypted documents across relays", 4, (test) => {
  test("a document stays small while three users type", async (t, server) => {
    await staysSmallWhileThreeUsersType(t, await readyRelays(t, 2, (await server.createDatabase()).flags));
  });

  test("a sealed record waits until the schema's version can be raised, and plain ones do not", async (t, server) => {
    const database = await server.createDatabase();
    const owner = await readyRelay(t, [...database.flags, "--plain-prefix", "old.e2ee/"]);
    assert.equal((await owner.write("old.e2ee/plain", 1)).status, 200);
    await prints(["doctor", ...database.flags], /WRONG +`old.e2ee\/plain` is plain/, false);
    const user = database.name;
    await database.sql(
      `CREATE ROLE ${user} LOGIN`,
      `GRANT USAGE ON SCHEMA driftwood TO ${user}`,
      `GRANT ALL ON ALL TABLES IN SCHEMA driftwood TO ${user}`,
      `REVOKE UPDATE ON driftwood.meta FROM ${user}`,
    );
    const relay = await readyRelay(t, storeFlags(databaseUrl([server.port], database.name, user)));
    const saved = (await openOn(t, relay, { vault: newVault() })).text("body").insert(0, "Milk").saved("relay");
    await until("the error", () => relay.log().includes("needs UPDATE on driftwood.meta"));
    assert.equal((await relay.write("plain", 1)).status, 200);
    assert.deepEqual([await schemaVersion(database), await database.rows("records", NAME)], ["1", 0]);
    await database.sql(`GRANT UPDATE ON driftwood.meta TO ${user}`);
    await within("the record is stored", saved);
    await readyRelay(t, database.flags);
    assert.equal(await schemaVersion(database), "2");
    await refusesToStart(t, [...database.flags, "--plain-prefix", "team"], /--plain-prefix.*is encrypted/);
  });

  test("no row or backup holds content, the backup restores, and expiry frees only discarded files", async (t, server) => {
    const [{ env }, database, copy] = [
      await Bucket.start(t),
      await server.createDatabase(),
      await server.createDatabase(),
    ];
    const [flags, copyFlags] = [database, copy].map((it) => [...it.flags, "--attachments", `s3://files/${it.name}`]);
    const backup = await storesNoMarker(
      t,
      await readyRelay(t, flags, env),
      flags,
      async (text) => (await database.holds(text))[0],
      env,
    );
    assert.match((await run(["restore", backup.file, ...copyFlags], env)).output, /2 documents/);
    assert.equal(await schemaVersion(copy), "2");
    await backup.isWholeOn(await readyRelay(t, copyFlags, env));
    await freesOnlyDiscardedFiles(
      t,
      await readyRelays(
        t,
        2,
        [...(await server.createDatabase()).flags, "--attachments", "s3://files/live", ...EXPIRE],
        env,
      ),
    );
  });

  test("the new key alone suffices soon after a reseal", async (t, server) => {
    await retiresAKey(t, await readyRelays(t, 2, (await server.createDatabase()).flags));
  });

  test("a discard frees a full quota", async (t, server) => {
    await freesAFullQuota(t, await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...QUOTA]));
  });

  test("a discard that stays large still counts", async (t, server) =>
    countsALargeDiscard(t, (await server.createDatabase()).flags));
});
