// Expiry on relays that share a database and a bucket.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { workspace } from "../../../wasm/dist/index.node.js";
import {
  deleteNote,
  device,
  expired,
  freesOnlyUnusedFiles,
  hasFile,
  inspects,
  listsNoDiscardedDocumentAsDeleted,
  pausesAndResumes,
  recoversAnOfflineEdit,
  recoversOnceFromSeveralDevices,
} from "../expiry.mjs";
import { until } from "../support.mjs";
import { announced, needsSeaweed, readyRelay, readyRelays, startSeaweed, startServer, suite } from "./support.mjs";
import { closeLosingEdits } from "../teardown.mjs";

const EXPIRE = ["--expire", "notes/:deleted=1s,attachments=3s"];

await suite("expiry across relays", 3, (test) => {
  test("an offline edit returns after an expiry, and recover brings back the rest", async (t, server) => {
    const [first, second] = await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...EXPIRE]);
    await recoversAnOfflineEdit(t, first, second);
  });

  test("recoveries on several devices bring the newest content back once", async (t, server) => {
    await recoversOnceFromSeveralDevices(
      t,
      ...(await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...EXPIRE])),
    );
  });

  test("a discarded document leaves the trash of every device", async (t, server) => {
    await listsNoDiscardedDocumentAsDeleted(t, ...(await readyRelays(t, 2, (await server.createDatabase()).flags)));
  });

  test("an expired document leaves the database and the quota", async (t, server) => {
    const [database, secret] = [await server.createDatabase(), randomBytes(16).toString("hex")];
    const [first, second] = await readyRelays(t, 2, [...database.flags, ...EXPIRE, "--quota", "notes/:documents=1"]);
    const ada = await device(t, first);
    await ada.edit("notes/old", (note) => note.map("m").set("secret", secret).saved("relay"));
    assert.deepEqual(await database.holds(secret), [true]);
    assert.notEqual((await second.write("notes/new", 1)).status, 200);
    await ada.notes.delete("notes/old");
    await expired(second, "notes/old");
    await until("the content leaves the database", async () => !(await database.holds(secret))[0]);
    await until("the quota has room", async () => (await second.write("notes/new", 1)).status === 200);
    await ada.lists("notes/new");
  });

  test("a pause holds for a relay that starts later", async (t, server) => {
    const { flags } = await server.createDatabase();
    await pausesAndResumes(t, flags, () => readyRelay(t, [...flags, ...EXPIRE]));
  });

  test("a note expires after a crash of the database has taken its period", async (t) => {
    const server = await startServer(t);
    const relay = await readyRelay(t, [...server.flags, "--expire", "notes/:deleted=4s"]);
    await (await deleteNote(t, relay)).notes.close();
    await until(
      "the period runs",
      async () =>
        Number(await server.sql("SELECT count(*) FROM driftwood.expiry")) > 2 ||
        (await relay.read("notes/old")).text.trim() === "{}",
    );
    await server.crash();
    await server.start();
    await expired(relay, "notes/old");
  });

  test("the longest period of the running relays applies", async (t, server) => {
    const database = await server.createDatabase();
    const patient = await readyRelay(t, [...database.flags, "--expire", "notes/:deleted=30d"]);
    await announced(database, 1);
    const hasty = await readyRelay(t, [...database.flags, ...EXPIRE]);
    await deleteNote(t, hasty);
    await inspects(database.flags, /30d +deleted document/);
    process.kill(patient.pid);
    await expired(hasty, "notes/old");
  });

  test("periods start again when a dump is restored", async (t, server) => {
    const database = await server.createDatabase();
    // The second rule makes passes frequent.
    const start = () =>
      readyRelay(t, [...database.flags, "--expire", "notes/:deleted=30d", "--expire", "other/:deleted=1s"]);
    const first = await start();
    const ada = await deleteNote(t, first);
    await inspects(database.flags, /30d +deleted document/);
    await Promise.all([ada.notes.close(), first.stop()]);
    await database.sql(
      `update driftwood.expiry set note = regexp_replace(note, '"now_ms":[0-9]+', '"now_ms":${31 * 86_400_000}')`,
    );
    await inspects(database.flags, /next run +deleted document/);
    await (
      await database.dump()
    )();
    const second = await start();
    await until("the warning", () => second.log().includes("retention periods start again"));
    // A pass is over once a later deletion has expired.
    await second.write("other/witness", 1);
    const others = await workspace("other/", { relay: second.url, namespace: randomUUID(), storage: "memory" });
    t.after(() => closeLosingEdits(others));
    await others.synced();
    await others.delete("other/witness");
    await expired(second, "other/witness");
    await inspects(database.flags, /30d +deleted document notes\/old/);
    assert.match((await second.read("notes/old")).text, /Milk/);
  });

  test(
    "an unused file leaves the bucket, and the others stay",
    async (t, server) => {
      const [env, flags] = [await startSeaweed(t), ["--attachments", "s3://files/live"]];
      const [first, second] = await readyRelays(
        t,
        2,
        [...(await server.createDatabase()).flags, ...flags, ...EXPIRE],
        env,
      );
      const { note, unused, kept } = await freesOnlyUnusedFiles(t, first, second);
      // A relay on another database reports what is left in the bucket.
      const observer = await readyRelay(t, [...(await server.createDatabase()).flags, ...flags], env);
      assert.deepEqual(await Promise.all([unused, ...kept].map((ref) => hasFile(observer, note.name, ref))), [
        false,
        true,
        true,
        true,
      ]);
    },
    needsSeaweed(),
  );
});
