// Revocations end running requests, reach relays that were away, and survive a restore.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { EVERYTHING, root, run, scratch, service, signingKey, startRelay, until } from "./support.mjs";
import { begin, filePath, stalledDownload, stalledUpload, storeFile } from "./transfers.mjs";

/** @typedef {import("./support.mjs").Relay} Relay */

const key = signingKey();
const PEER = [
  "--auth-key",
  key.file,
  "--peer-token",
  scratch(key.token({ sub: "peer", role: "relay", docs: EVERYTHING })),
];
const OPEN = [...PEER, "--auth-rule", "*:write"];

/** @param {Relay} relay @param {object} body */
const post = async (relay, body) =>
  assert.equal((await relay.request("/api/revocations", key.admin, body)).status, 200);
/** @param {Relay} relay @param {string} token */
const status = async (relay, token) => (await relay.request("/api/documents", token)).status;
/** @param {string[]} args */
async function succeeds(...args) {
  const { ok, output } = await run(args);
  assert.ok(ok, output);
  return output;
}

await test("revoke ends a user's stalled transfers on both relays, and nobody else's", async (t) => {
  const near = await startRelay(t, OPEN);
  const far = await startRelay(t, [...OPEN, "--peer", near.url]);
  await storeFile(near, "plan", key.admin);
  await until(
    "the file is replicated",
    async () => JSON.parse((await far.request(filePath("plan", "/status"), key.admin)).text).stored,
  );
  const [eve, undated] = [key.token({ sub: "eve" }), key.token({ sub: "eve", iat: undefined })];
  const downloads = [
    await stalledDownload(t, near, filePath("plan"), eve),
    await stalledDownload(t, far, filePath("plan"), undated),
  ];
  const uploads = await Promise.all(
    [near, far].map((relay) => stalledUpload(t, relay, `PUT ${filePath("draft")}`, eve)),
  );
  const bystander = await stalledDownload(t, far, filePath("plan"), key.token());
  const start = Date.now();
  const posted = post(near, { action: "revoke", user: "eve" });
  for (const download of downloads) await download.isCut();
  for (const upload of uploads)
    assert.match(await upload.response(), /^HTTP.1.1 401[^]*allow-origin: \*[^]*UNAUTHENTICATED.*revoked/);
  t.diagnostic(`the transfers ended after ${Date.now() - start} ms`);
  await posted;
  await bystander.completes();
  for (const relay of [near, far])
    await until("the token without iat cannot resume", async () => (await status(relay, undated)) === 401);
});

await test("revoke ends a long poll, a large read, and changes whose bodies are still arriving", async (t) => {
  const relay = await startRelay(t, OPEN);
  // JSON spells each of these characters with six bytes.
  for (let part = 0; part < 16; part++) {
    const changes = [{ op: "set", at: ["m"], key: `${part}`, value: "\u0001".repeat(170_000) }];
    assert.equal((await relay.request("/api/documents/large", key.admin, { changes })).status, 200);
  }
  const eve = key.token({ sub: "eve", docs: EVERYTHING });
  const poll = begin(t, relay, `GET ${filePath("plan", "/status")}&wait=stored`, eve);
  const read = await stalledDownload(t, relay, "/api/documents/large", eve);
  const changes = await Promise.all(
    ["documents/plan", "revocations"].map((path) => stalledUpload(t, relay, `POST /api/${path}`, eve, 100)),
  );
  await post(relay, { action: "revoke", user: "eve" });
  await read.isCut();
  assert.match(String(await poll.rest()), /^HTTP.1.1 401/);
  for (const change of changes) assert.match(await change.response(), /^HTTP.1.1 401/);
});

await test("an admin who revokes their own tokens gets the response, and a finished download is left alone", async (t) => {
  const relay = await startRelay(t, OPEN);
  await storeFile(relay, "plan", key.admin);
  const headers = { authorization: `Bearer ${key.admin}` };
  await (await fetch(`http://${relay.host}${filePath("plan")}`, { headers })).arrayBuffer();
  await post(relay, { action: "revoke", user: "backend" });
  await relay.stop();
  assert.equal(relay.log().match(/ended an HTTP request/g).length, 1, "only the call itself was running");
});

await test("recheck ends the transfers that lost their right, and disconnect those that it selects", async (t) => {
  const rights = { ada: "write", bob: "write", eve: "write", kim: "write" };
  const app = await service(t, ({ body }) => ({ right: rights[JSON.parse(body).user] }));
  const relay = await startRelay(t, [...PEER, "--authorize-url", app.url, "--authorize-cache-seconds", "3600"]);
  await storeFile(relay, "plan", key.admin);
  const download = (/** @type {string} */ sub) => stalledDownload(t, relay, filePath("plan"), key.token({ sub }));
  const upload = (/** @type {string} */ sub) => stalledUpload(t, relay, `PUT ${filePath("draft")}`, key.token({ sub }));
  const [ada, bob, eve, kim] = await Promise.all(Object.keys(rights).map(download));
  const [admin, bobsUpload] = [await stalledDownload(t, relay, filePath("plan"), key.admin), await upload("bob")];
  Object.assign(rights, { bob: "read", eve: "none", kim: "unusable" });
  await post(relay, { action: "recheck", prefix: "" });
  await Promise.all([eve.isCut(), kim.isCut()]);
  assert.match(await bobsUpload.response(), /^HTTP.1.1 403[^]*FORBIDDEN/);
  await Promise.all([bob.completes(), admin.completes()]);

  const adasUpload = await upload("ada");
  await post(relay, { action: "disconnect", document: "draft" });
  assert.match(await adasUpload.response(), /^HTTP.1.1 503[^]*UNAVAILABLE/);
  await ada.completes();
  const again = await download("ada");
  await post(relay, { action: "disconnect", user: "ada" });
  await again.isCut();
});

await test("removing a key ends the transfers of its tokens", async (t) => {
  const leaked = signingKey();
  const relay = await startRelay(t, [...OPEN, "--auth-key", leaked.file]);
  await storeFile(relay, "plan", key.admin);
  const download = await stalledDownload(t, relay, filePath("plan"), leaked.token());
  writeFileSync(leaked.file, '{"keys": []}');
  await download.isCut();
});

await test("relays catch up on stored revocations through each other, keep them, and accept newer tokens", async (t) => {
  const [origin, last] = [scratch(), scratch()];
  const old = key.token({ sub: "eve" });
  const before = await startRelay(t, [...OPEN, "--data", origin]);
  await post(before, { action: "revoke", user: "eve" });
  // The restart drops the notices that a relay replays for ten minutes.
  await before.stop();
  const middle = await startRelay(t, OPEN);
  const far = await startRelay(t, [...OPEN, "--data", last, "--peer", middle.url]);
  const fresh = key.token({ sub: "eve" });
  const [ended, kept] = [
    await stalledUpload(t, far, `PUT ${filePath("a")}`, old),
    await stalledUpload(t, far, `PUT ${filePath("b")}`, fresh, 1 << 20),
  ];
  await startRelay(t, [...OPEN, "--data", origin, "--peer", middle.url]);
  assert.match(await ended.response(), /^HTTP.1.1 401/);
  kept.socket.write(Buffer.alloc(1 << 20));
  assert.match(await kept.response(), /^HTTP.1.1 200/);
  for (const relay of [middle, far])
    assert.deepEqual([await status(relay, old), await status(relay, fresh)], [401, 200]);
  await until("the revocation is stored", async () =>
    (await succeeds("backup", scratch(), "--data", last)).includes("1 revocations"),
  );
  await far.stop();
  const alone = await startRelay(t, [...OPEN, "--data", last]);
  assert.deepEqual([await status(alone, old), await status(alone, fresh)], [401, 200]);
});

await test("a relay that is restored from an older backup gets its later revocations back from a peer", async (t) => {
  const [data, peerData, backup, restored] = [scratch(), scratch(), scratch(), scratch()];
  const eve = key.token({ sub: "eve" });
  const relay = await startRelay(t, [...OPEN, "--data", data]);
  const peer = await startRelay(t, [...OPEN, "--data", peerData, "--peer", relay.url]);
  await succeeds("backup", backup, "--data", data);
  await post(relay, { action: "revoke", user: "eve" });
  await until("the peer stores it", async () =>
    (await succeeds("backup", scratch(), "--data", peerData)).includes("1 revocations"),
  );
  await Promise.all([relay.stop(), peer.stop()]);
  await succeeds("restore", backup, "--data", restored);
  const again = await startRelay(t, [...OPEN, "--data", restored]);
  assert.equal(await status(again, eve), 200);
  await startRelay(t, [...OPEN, "--data", peerData, "--peer", again.url]);
  await until("the token is refused again", async () => (await status(again, eve)) === 401);
});

await test("a damaged revocations.json stops the relay and a backup, with its cause", async (t) => {
  const data = scratch();
  await (await startRelay(t, [...OPEN, "--data", data])).stop();
  const text = '{"users": {"eve": 1,}, "tokens": []}';
  writeFileSync(join(data, "revocations.json"), text);
  for (const args of [
    [...OPEN, "--listen", "127.0.0.1:0"],
    ["backup", scratch()],
    ["migrate", "--from", data, "--to", scratch()],
  ]) {
    const { ok, output } = await run([...args, "--data", data]);
    assert.ok(!ok && /revocations.json.*line 1 has a trailing comma/.test(output), output);
  }
  assert.equal(readFileSync(join(data, "revocations.json"), "utf8"), text);
});

await test("backups of formats 1 and 2, written by a released relay, restore whole and with a warning", async (t) => {
  for (const format of [1, 2]) {
    const [file, data] = [join(root, `tests/e2e/fixtures/format-${format}.backup`), scratch()];
    assert.ok(readFileSync(file, "latin1").startsWith(`driftwood-backup ${format}\n`));
    assert.match(await succeeds("restore", file, "--data", data), /^1 documents[^]*warning: .*without revocations/);
    const relay = await startRelay(t, ["--data", data]);
    assert.deepEqual(JSON.parse((await relay.read("plan")).text), { m: { value: "kept" } });
    assert.equal((await relay.read("gone")).status, 410);
    const photo = await relay.request(
      `/api/attachments/${createHash("sha256").update("photo").digest("hex")}?document=plan`,
    );
    assert.equal(photo.text === "photo", format === 2);
  }
});
