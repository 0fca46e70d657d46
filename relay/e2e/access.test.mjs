// The authorization endpoint, revocation and quotas, seen from the npm package and the HTTP API.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { open } from "../../wasm/dist/index.node.js";
import { EVERYTHING, run, scratch, service, signingKey, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

/** @typedef {import("./support.mjs").Test} Test */

const key = signingKey();

/** @param {Test} t @param {import("./support.mjs").Relay} relay @param {string} name @param {string} token */
async function client(t, relay, name, token, namespace = randomUUID()) {
  const doc = await open(name, { relay: relay.url, token, namespace });
  t.after(() => closeLosingEdits(doc));
  /** @type {{ code: string, message: string }[]} */
  const errors = [];
  doc.on("error", (error) => errors.push(error));
  return {
    doc,
    map: doc.map("m"),
    errors,
    /** @param {string} code */
    gets: (code) => until(code, () => errors.find((error) => error.code === code)),
    /** @param {unknown} value */
    sees: (value) => until(`the value ${JSON.stringify(value)}`, () => doc.map("m").get("value") === value),
  };
}

/** @param {Test} t @param {(question: object, response: import("node:http").ServerResponse) => unknown} decide */
async function app(t, decide) {
  const server = await service(t, ({ body }, response) => decide(JSON.parse(body), response));
  return { ...server, flags: ["--auth-key", key.file, "--authorize-url", server.url] };
}

/** Two linked relays that both have `plan`. @param {Test} t @param {string[]} nearFlags */
async function linked(t, nearFlags, farFlags = nearFlags) {
  const peer = ["--peer-token", scratch(key.token({ sub: "peer", role: "relay", docs: EVERYTHING }))];
  const near = await startRelay(t, [...nearFlags, ...peer]);
  const far = await startRelay(t, [...farFlags, ...peer, "--peer", near.url]);
  await near.write("plan", 1, key.admin);
  await until("the relays are linked", async () => (await far.read("plan", key.admin)).status === 200);
  return { near, far };
}

await test("answers are cached per token, for a document or a prefix, until a recheck", async (t) => {
  const { flags, requests } = await app(t, ({ document, prefix }) =>
    (document ?? prefix).startsWith("team/") ? { right: "read", prefix: "team/" } : { right: "none" },
  );
  const relay = await startRelay(t, [...flags, "--authorize-cache-seconds", "3600"]);
  const token = key.token();
  for (const name of ["team/a", "team/b", "private"]) await relay.write(name, 1, key.admin);
  for (const [name, status] of [
    ["team/a", 200],
    ["team/b", 200],
    ["private", 403],
    ["private", 403],
  ]) {
    assert.equal((await relay.read(name, token)).status, status);
  }
  assert.equal((await relay.write("team/a", 2, token)).status, 403);
  assert.deepEqual(
    requests.map(({ body }) => JSON.parse(body)),
    ["team/a", "private"].map((document) => ({ user: "ada", document })),
  );
  assert.equal(requests[0].headers.authorization, `Bearer ${token}`);

  await relay.request("/api/revocations", key.admin, { action: "recheck", document: "team/b" });
  assert.equal(JSON.parse((await relay.request("/api/documents?prefix=team/", token)).text).documents.length, 2);
  assert.deepEqual(JSON.parse(requests[2].body), { user: "ada", prefix: "team/" });
  await relay.read("team/a", key.token({ organization: "other" }));
  assert.equal(requests.length, 4);
});

await test("an unusable answer fails closed", async (t) => {
  const answers = {
    500: { right: "write" },
    201: {},
    202: { right: "owner" },
    203: { right: "write", prefix: "other/" },
    403: { right: "write" },
  };
  const { flags } = await app(t, ({ document }, response) => {
    response.statusCode = Number(document);
    return answers[document];
  });
  const relay = await startRelay(t, flags);
  for (const name of Object.keys(answers))
    assert.equal((await relay.write(name, 1, key.token())).status, name === "403" ? 403 : 503);
});

await test("a slow answer holds up no other document, times out and is retried", async (t) => {
  let hangs = true;
  const { flags } = await app(t, ({ document }) =>
    hangs && document === "slow" ? new Promise(() => {}) : { right: "write" },
  );
  const relay = await startRelay(t, flags);
  for (const name of ["slow", "fast"]) await relay.write(name, 1, key.admin);
  const token = key.token();
  const slow = await client(t, relay, "slow", token, "one socket");
  await (await client(t, relay, "fast", token, "one socket")).sees(1);
  await slow.gets("ACCESS_UNAVAILABLE");
  assert.equal(slow.map.get("value"), undefined);
  hangs = false;
  await slow.sees(1);
});

await test("an outage suspends an open document once its answer expires, and loses no edit", async (t) => {
  let down = false;
  const { flags } = await app(t, (_, response) => (down ? void response.destroy() : { right: "write" }));
  const relay = await startRelay(t, [...flags, "--authorize-cache-seconds", "1", "--auth-rule", "handbook:read"]);
  for (const name of ["plan", "handbook"]) await relay.write(name, 1, key.admin);
  const ada = await client(t, relay, "plan", key.token());
  await ada.sees(1);
  down = true;
  await ada.gets("ACCESS_UNAVAILABLE");
  await assert.rejects(ada.map.set("draft", true).saved("relay", { rejectOnRefusal: true }), {
    code: "ACCESS_UNAVAILABLE",
  });
  assert.equal(ada.doc.status.state, "refused");
  await relay.write("plan", 2, key.admin);
  await (await client(t, relay, "handbook", key.token())).sees(1);
  assert.equal(ada.map.get("value"), 1);
  assert.doesNotMatch((await relay.read("plan", key.admin)).text, /draft/);
  down = false;
  await ada.sees(2);
  await until("the edit arrives", async () => (await relay.read("plan", key.admin)).text.includes("draft"));
});

await test("an answer that was in flight during a recheck is not cached", async (t) => {
  const gate = new EventEmitter();
  const { flags, requests } = await app(t, () =>
    requests.length === 1 ? once(gate, "open").then(() => ({ right: "read", prefix: "" })) : { right: "none" },
  );
  const relay = await startRelay(t, flags);
  const token = key.token();
  const early = relay.read("plan", token);
  await until("the app is asked", () => requests.length === 1);
  await relay.request("/api/revocations", key.admin, { action: "recheck", user: "ada" });
  gate.emit("open");
  await early;
  assert.equal((await relay.read("plan", token)).status, 403);
});

await test("recheck and disconnect reach a linked relay", async (t) => {
  const rights = { ada: "write", bob: "write" };
  const { flags } = await app(t, ({ user }) => ({ right: rights[user] }));
  const { near, far } = await linked(t, [...flags, "--authorize-cache-seconds", "3600"]);
  const [ada, bob] = await Promise.all(["ada", "bob"].map((sub) => client(t, far, "plan", key.token({ sub }))));
  await Promise.all([ada.sees(1), bob.sees(1)]);
  rights.bob = "none";
  const start = Date.now();
  await near.request("/api/revocations", key.admin, { action: "recheck", document: "plan" });
  await bob.gets("FORBIDDEN");
  t.diagnostic(`recheck took ${Date.now() - start} ms`);
  await near.write("plan", 2, key.admin);
  await ada.sees(2);
  assert.deepEqual([bob.map.get("value"), ada.errors], [undefined, []]);
  await near.request("/api/revocations", key.admin, { action: "disconnect", prefix: "pl" });
  await ada.gets("UNAUTHENTICATED");
  await near.write("plan", 3, key.admin);
  await ada.sees(3);
});

await test("revoke refuses a user's earlier tokens, on a linked relay and after a restart", async (t) => {
  const flags = ["--auth-key", key.file, "--auth-rule", "*:write"];
  const durable = [...flags, "--data", scratch()];
  const { near, far } = await linked(t, durable, flags);
  const [unused, undated] = [key.token(), key.token({ iat: undefined })];
  const ada = await client(t, far, "plan", undated);
  await ada.sees(1);
  const revoke = { action: "revoke", user: "ada" };
  assert.equal((await near.request("/api/revocations", unused, revoke)).status, 403);
  for (const body of [
    { action: "disconnect" },
    { ...revoke, document: "plan" },
    { ...revoke, usr: "x" },
    { ...revoke, action: "recheck" },
  ]) {
    assert.equal((await near.request("/api/revocations", key.admin, body)).status, 400);
  }
  assert.equal((await near.request("/api/revocations", key.admin, revoke)).status, 200);
  assert.match((await ada.gets("UNAUTHENTICATED")).message, /revoked/);
  for (const token of [unused, undated]) assert.match((await far.read("plan", token)).text, /revoked/);
  assert.equal((await far.read("plan", key.token())).status, 200);
  await far.stop();
  await near.stop();
  assert.match((await (await startRelay(t, durable)).read("plan", unused)).text, /revoked/);
});

await test("deleting a key ends its connections on a linked relay too, until it is restored", async (t) => {
  const leaked = signingKey();
  const flags = ["--auth-key", key.file, "--auth-key"];
  const { near, far } = await linked(t, [...flags, leaked.file], [...flags, scratch(JSON.stringify(leaked.jwk))]);
  const clients = await Promise.all([near, far].map((relay) => client(t, relay, "plan", leaked.admin)));
  for (const each of clients) await each.sees(1);
  const start = Date.now();
  rmSync(leaked.file);
  for (const each of clients) assert.match((await each.gets("UNAUTHENTICATED")).message, /key/);
  t.diagnostic(`key removal took ${Date.now() - start} ms`);
  assert.equal((await far.read("plan", leaked.admin)).status, 401);
  writeFileSync(leaked.file, JSON.stringify(leaked.jwk));
  await until("the key works again", async () => (await far.read("plan", leaked.admin)).status === 200);
  writeFileSync(leaked.file, JSON.stringify({ keys: [] }));
  await until("an empty set removes it too", async () => (await far.read("plan", leaked.admin)).status === 401);
});

await test("a write beyond a quota is refused and kept, and deleting makes room for it", async (t) => {
  const flags = [
    "--auth-key",
    key.file,
    "--data",
    scratch(),
    "--max-document-bytes",
    "50kB",
    "--quota",
    "users/*/:bytes=60kB,documents=2",
  ];
  const relay = await startRelay(t, flags);
  const large = randomBytes(40_000).toString("base64");
  for (const name of ["users/ada/a", "users/bob/a"]) {
    assert.equal(JSON.parse((await relay.write(name, large, key.admin)).text).warnings[0].code, "LIMIT_DOCUMENT_SIZE");
  }
  assert.match((await run(["doctor", ...flags])).output, /warn +`users\/ada\/a` uses \d+ of 50000 bytes/);
  assert.match(
    (await relay.write("big", randomBytes(60_000).toString("base64"), key.admin)).text,
    /LIMIT_DOCUMENT_SIZE/,
  );
  assert.equal((await relay.write("users/ada/b", 1, key.admin)).status, 200);
  assert.match((await relay.write("users/ada/c", 1, key.admin)).text, /QUOTA_DOCUMENTS/);

  const ada = await client(t, relay, "users/ada/b", key.admin);
  ada.map.set("draft", large);
  await ada.gets("QUOTA_BYTES");
  assert.equal(ada.map.get("draft"), large);
  const changes = [{ op: "delete", at: ["m"], key: "value" }];
  assert.equal((await relay.request("/api/documents/users/ada/a", key.admin, { changes })).status, 200);
  await until("the kept edit arrives", async () => (await relay.read("users/ada/b", key.admin)).text.includes(large));
});
