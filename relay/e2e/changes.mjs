// Scenarios of the change feed and of webhooks, for every kind of store.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { on, once } from "node:events";
import { writeFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { WebSocket } from "ws";
import { open } from "../../wasm/dist/index.node.js";
import { FULL_SCALE, scratch, service, signingKey, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

/** @typedef {import("./support.mjs").Relay} Relay */
/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {(flags: string[]) => Promise<Relay>} Start Starts another relay on the same store. */

const KILLS = FULL_SCALE ? 100 : 3;

const [HELLO, SUBSCRIBE, LISTING] = [1, 0x19, 0x1b];
const PROTOCOL_VERSION = 9;
const [COMPLETE, NEED_SYMBOLS] = [1, 2];
const CURSOR_BYTES = 20;

export const key = signingKey();
const summary = (/** @type {string} */ root) => `[[documents]]\nnames = "issues/*"\nsummary = ["${root}"]`;
export const flags = (rules = scratch(summary("m"))) => ["--auth-key", key.file, "--rules", rules];

/** @param {Relay} relay @param {string} name */
export async function purge(relay, name) {
  const headers = { authorization: `Bearer ${key.admin}` };
  assert.ok((await fetch(`http://${relay.host}/api/documents/${name}`, { method: "DELETE", headers })).ok);
}

/** A backend that keeps the latest change of each document under `issues/`. */
export function reader(token = key.admin) {
  const self = {
    /** @type {Map<string, { name: string, version: string | null, state: string, fields?: { m?: object } }>} */
    seen: new Map(),
    /** @type {string | undefined} */
    after: undefined,
    /** @param {Relay} relay */
    async request(relay, query = "") {
      const path = `/api/changes?prefix=issues/${self.after ? `&after=${self.after}` : ""}${query}`;
      const { status, text } = await relay.request(path, token);
      return { status, ...JSON.parse(text) };
    },
    /** @param {Relay} relay */
    async read(relay, query = "") {
      const page = await self.request(relay, query);
      assert.equal(page.status, 200, page.error);
      self.after = page.next;
      for (const change of page.changes) self.seen.set(change.name, change);
      return page;
    },
    /** @param {Relay} relay @param {string} what @param {() => unknown} condition */
    until: (relay, what, condition) => until(what, async () => (await self.read(relay)) && condition()),
  };
  return self;
}

/** @param {Start} start */
export async function missesNoChangeAcrossKills(start) {
  const [backend, values] = [reader(), new Map()];
  let relay = await start(flags());
  for (let kill = 0; kill < KILLS; kill++) {
    for (let write = 0; write < 8; write++) {
      const [name, value] = [`issues/${write % 2 ? write : randomUUID()}`, `${kill} ${write}`];
      assert.equal((await relay.write(name, value, key.admin)).status, 200);
      values.set(name, value);
      if (write === 3) await until("a change is read", async () => (await backend.read(relay, "&limit=2")).changes[0]);
    }
    await relay.stop();
    relay = await start(flags());
  }
  const hasAll = () => [...values].every(([name, value]) => backend.seen.get(name)?.fields.m.value === value);
  await backend.until(relay, "the reader has every change", hasAll);
  const { documents } = JSON.parse((await relay.request("/api/documents", key.admin)).text);
  for (const { name, version } of documents) assert.equal(backend.seen.get(name).version, version);

  await purge(relay, "issues/1");
  await relay.stop();
  const { changes } = await backend.read(await start(flags()));
  assert.deepEqual(changes, [{ name: "issues/1", version: null, state: "purged" }]);
}

/** @param {Test} t @param {Start} start @param {(text: string) => Promise<boolean> | boolean} holds Searches the stored catalog. */
export async function obeysRightsErasuresAndPurges(t, start, holds) {
  const rules = scratch(summary("m"));
  const relay = await start(flags(rules));
  const [erased, purged] = [randomBytes(12).toString("hex"), randomBytes(12).toString("hex")];
  const [backend, eve] = [reader(), reader(key.token({ sub: "eve", docs: [{ name: "issues/1", right: "read" }] }))];
  const doc = await open("issues/1", { relay: relay.url, token: key.admin, namespace: randomUUID() });
  t.after(() => closeLosingEdits(doc));
  await doc.map("m").set("secret", erased).saved("relay");
  await relay.write("issues/2", purged, key.admin);
  await backend.until(relay, "both rows", () => backend.seen.size === 2);
  assert.deepEqual([await holds(erased), await holds(purged)], [true, true]);
  const { changes, more } = await eve.read(relay, "&limit=1");
  assert.deepEqual([changes.map(({ fields }) => fields), more], [[{ m: { secret: erased } }], false]);
  assert.notEqual((await eve.read(relay)).next, (await eve.read(relay)).next, "equal cursors would show a quiet store");
  assert.equal((await relay.request("/api/changes")).status, 401);

  const waiting = eve.read(relay, "&wait=50");
  await purge(relay, "issues/2");
  assert.equal(await holds(purged), false);
  await backend.until(relay, "the purge", () => backend.seen.get("issues/2").state === "purged");
  await doc.map("m").erase("secret").saved("relay");
  assert.deepEqual(
    (await waiting).changes.map(({ name }) => name),
    ["issues/1"],
  );
  await until("the erased value leaves the catalog", async () => !(await holds(erased)));

  await doc.map("other").set("bytes", Uint8Array.of(1)).saved("relay");
  writeFileSync(rules, summary("other"));
  const hasNewFields = () => isDeepStrictEqual(eve.seen.get("issues/1").fields, { other: { bytes: [1] } });
  await eve.until(relay, "the fields of the new rules", hasNewFields);
  const tagged = (await reader().read(relay, "&values=tagged")).changes.find(({ fields }) => fields);
  assert.deepEqual(tagged.fields, { other: { bytes: { $bytes: "AQ==" } } });

  const revoked = until("the long poll ends", async () => {
    const { status, next } = await eve.request(relay, "&wait=50");
    eve.after = next;
    return status === 401;
  });
  await relay.request("/api/revocations", key.admin, { action: "revoke", user: "eve" });
  await revoked;
}

/** @param {Test} t @param {Start} start */
export async function deliversWebhooksAfterAKill(t, start) {
  const heard = [];
  let isUp = true;
  const hook = await service(t, ({ body }, response) => {
    if (isUp) heard.push(...JSON.parse(body).documents);
    else response.statusCode = 503;
  });
  const webhook = ["--webhook", hook.url, "--webhook-key", scratch(JSON.stringify(key.privateJwk))];
  const relay = await start(webhook);
  await relay.write("purged", 1);
  await until("the first change is delivered", () => heard.length > 0);
  isUp = false;
  await relay.write("late", 1);
  await purge(relay, "purged");
  await relay.stop();
  isUp = true;
  await start(webhook);
  const has = (/** @type {object} */ entry) => heard.some((it) => isDeepStrictEqual(it, entry));
  await until("the last changes are delivered", () => has({ name: "late" }) && has({ name: "purged", purged: true }));
}

/**
 * Lists all documents. With a cursor, it sends a sketch that cannot be solved. The package would hide what the relay answers.
 * @param {Relay} relay @param {Buffer} [cursor]
 */
async function list(relay, cursor) {
  const socket = new WebSocket(new URL("/sync", relay.url));
  const messages = on(socket, "message");
  await once(socket, "open");
  const sketch = cursor ? [1, ...randomBytes(12), cursor.length, ...cursor] : [0, 0];
  const subscribe = () => socket.send(Buffer.from([SUBSCRIBE, 1, 0, ...randomBytes(8), ...sketch]));
  socket.send(Buffer.from([HELLO, PROTOCOL_VERSION, PROTOCOL_VERSION, 0, ...randomBytes(8), 0, 0]));
  subscribe();
  for await (const [message] of messages) {
    const [tag, , status, , count] = message;
    if (tag !== LISTING) continue;
    if (status === COMPLETE || status === NEED_SYMBOLS) {
      socket.terminate();
      return { status, count, cursor: message.subarray(-CURSOR_BYTES - 1, -1) };
    }
    subscribe();
  }
}

/** @param {Start} start */
export async function keepsTheCursorOfAListing(start) {
  const first = await start([]);
  for (const name of ["a", "b", "c"]) await first.write(name, 1);
  const cursor = await until("a cursor covers all changes", async () => {
    const listed = await list(first);
    const again = await list(first, listed.cursor);
    return again.status === COMPLETE && again.count === 0 && listed.cursor;
  });
  await first.write("b", 2);
  await first.stop();
  const { status, count } = await list(await start([]), cursor);
  assert.deepEqual([status, count], [COMPLETE, 1]);
}
