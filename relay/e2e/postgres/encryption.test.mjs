// Relays that share a database handle encrypted documents without a key.
import assert from "node:assert/strict";
import { Bucket } from "../bucket.mjs";
import {
  countsALargeDiscard,
  EXPIRE,
  freesAFullQuota,
  freesOnlyDiscardedFiles,
  newVault,
  openOn,
  QUOTA,
  retiresAKey,
  staysSmallWhileThreeUsersType,
  storesNoMarker,
} from "../encryption.mjs";
import { run } from "../support.mjs";
import { prints, readyRelay, readyRelays, refusesToStart, suite, within } from "./support.mjs";

await suite("encrypted documents across relays", 4, (test) => {
  test("a document stays small while three users type", async (t, server) => {
    await staysSmallWhileThreeUsersType(t, await readyRelays(t, 2, (await server.createDatabase()).flags));
  });

  test("a plain prefix covers a plain document, but no encrypted one", async (t, server) => {
    const database = await server.createDatabase();
    const owner = await readyRelay(t, [...database.flags, "--plain-prefix", "old.e2ee/"]);
    assert.equal((await owner.write("old.e2ee/plain", 1)).status, 200);
    await prints(["doctor", ...database.flags], /WRONG +`old.e2ee\/plain` is plain/, false);
    const doc = await openOn(t, await readyRelay(t, database.flags), { vault: newVault() });
    await within("the record is stored", doc.text("body").insert(0, "Milk").saved("relay"));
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
