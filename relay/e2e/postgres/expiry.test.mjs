// Expiry on relays that share a database and a bucket.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { device, expired, freesOnlyUnusedFiles, hasFile, recoversAnOfflineEdit } from "../expiry.mjs";
import { until } from "../support.mjs";
import { needsSeaweed, readyRelay, readyRelays, startSeaweed, suite } from "./support.mjs";

const EXPIRE = ["--expire", "notes/:deleted=1s,attachments=3s"];

await suite("expiry across relays", 3, (test) => {
  test("an offline edit returns after an expiry, and recover brings back the rest", async (t, server) => {
    const [first, second] = await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...EXPIRE]);
    await recoversAnOfflineEdit(t, first, second);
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

  test("an unused file leaves the bucket, and the others stay", async (t, server) => {
    const [env, flags] = [await startSeaweed(t), ["--attachments", "s3://files/live"]];
    const [first, second] = await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...flags, ...EXPIRE], env);
    const { note, unused, kept } = await freesOnlyUnusedFiles(t, first, second);
    // A relay on another database reports what is left in the bucket.
    const observer = await readyRelay(t, [...(await server.createDatabase()).flags, ...flags], env);
    assert.deepEqual(await Promise.all([unused, ...kept].map((ref) => hasFile(observer, note.name, ref))), [false, true, true, true]);
  }, needsSeaweed());
});
