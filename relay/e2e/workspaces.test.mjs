// Workspace rights and deletions on real relays, seen from the npm package.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { workspace } from "../../wasm/dist/index.node.js";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { checkShares } from "./shares.mjs";
import { run, scratch, service, signingKey, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

const key = signingKey();

/** @param {import("./support.mjs").Test} t @param {import("./support.mjs").Relay} relay @param {string} [token] */
async function device(t, relay, token) {
  const notes = await workspace("notes/", {
    relay: relay.url,
    token,
    namespace: randomUUID(),
    storage: fileStorage(scratch()),
  });
  t.after(() => closeLosingEdits(notes));
  /** @type {string[]} */
  const errors = [];
  notes.on("error", ({ code }) => errors.push(code));
  /** @param {string[]} names */
  const lists = (...names) => until(`the names [${names.join()}]`, () => isDeepStrictEqual(notes.names(), names));
  return { notes, errors, lists };
}

await test("a listing follows rules, the authorization endpoint and revocations", async (t) => {
  let right = "none";
  const app = await service(t, () => ({ right }));
  const relay = await startRelay(t, [
    "--auth-key",
    key.file,
    "--auth-rule",
    "notes/{sub}/*:write",
    "--authorize-url",
    app.url,
    "--authorize-cache-seconds",
    "3600",
  ]);
  for (const name of ["notes/ada/1", "notes/bob/1", "other"]) await relay.write(name, 1, key.admin);
  const { notes, lists } = await device(t, relay, key.token());
  await notes.synced();
  assert.deepEqual(notes.names(), ["notes/ada/1"]);
  assert.deepEqual(
    app.requests.map(({ body }) => JSON.parse(body)),
    [{ user: "ada", prefix: "notes/" }],
  );

  const recheck = () => relay.request("/api/revocations", key.admin, { action: "recheck", prefix: "notes/bob/" });
  right = "read";
  assert.deepEqual(JSON.parse((await recheck()).text), { connections: 1 });
  await lists("notes/ada/1", "notes/bob/1");
  await notes.synced();
  right = "none";
  await recheck();
  await lists("notes/ada/1");
  for (const name of ["notes/bob/2", "notes/ada/2"]) await relay.write(name, 1, key.admin);
  await lists("notes/ada/1", "notes/ada/2");
});

await test("a guest's workspace lists the documents that are shared one by one", (t) =>
  checkShares(t, async (flags) => {
    const relay = await startRelay(t, flags);
    return { first: relay, second: relay };
  }));

await test("an invalid list of shared documents suspends the workspace until the endpoint corrects it", async (t) => {
  let right = "owner";
  const app = await service(t, () => ({ right: "none", documents: [{ name: "notes/1", right }] }));
  const relay = await startRelay(t, ["--auth-key", key.file, "--authorize-url", app.url]);
  await relay.write("notes/1", 1, key.admin);
  const { notes, lists } = await device(t, relay, key.token());
  await assert.rejects(notes.synced(), { code: "ACCESS_UNAVAILABLE" });
  assert.deepEqual(notes.names(), []);
  right = "read";
  await lists("notes/1");
});

await test("a deletion reaches a linked relay, and survives a restart and a backup", async (t) => {
  const [data, restored, backup] = [scratch(), scratch(), scratch()];
  const near = await startRelay(t);
  const far = await startRelay(t, ["--peer", near.url, "--data", data]);
  // The relay merges a log of this length before it sends it.
  for (let value = 1; value <= 12; value++) await near.write("notes/old", value);
  await near.write("notes/kept", 1);
  const [ada, bob] = [await device(t, near), await device(t, far)];
  await ada.notes.synced();
  await bob.lists("notes/kept", "notes/old");
  await ada.notes.delete("notes/old");
  await bob.lists("notes/kept");
  await far.stop();
  assert.ok((await run(["backup", backup, "--data", data])).ok);
  assert.ok((await run(["restore", backup, "--data", restored])).ok);
  for (const folder of [data, restored]) {
    const { notes, lists, errors } = await device(t, await startRelay(t, ["--data", folder]));
    await notes.synced();
    assert.deepEqual([notes.names(), notes.deletedNames()], [["notes/kept"], ["notes/old"]]);
    await notes.restore("notes/old");
    await lists("notes/kept", "notes/old");
    assert.deepEqual(await notes.read("notes/old"), { m: { value: 12 } });
    assert.deepEqual(errors, []);
  }
});
