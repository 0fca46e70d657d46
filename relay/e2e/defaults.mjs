// What a relay shows and refuses under default settings. The tests run on the embedded store and on PostgreSQL.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { get } from "node:http";
import { join } from "node:path";
import "../../wasm/dist/attachments.js";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { open, workspace } from "../../wasm/dist/index.node.js";
import { withInflatedRows } from "../../wasm/test/stored-rows.ts";
import { scratch, signingKey, until } from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */

export const key = signingKey();
const SECRET = "would go up to 95,000";

/** @param {string} sub @param {"read" | "write"} right */
const tokenOf = (sub, right) => key.token({ sub, docs: [{ prefix: "", right }] });

/** A new device. `opener` is `open` or `workspace`. @param {Test} t @param {Relay} relay @param {string} name */
async function device(t, relay, name, options = {}, opener = open) {
  const opened = await opener(name, { relay: relay.url, namespace: randomUUID(), storage: "memory", ...options });
  t.after(() => opened.close());
  return opened;
}

/** Types the secret and deletes it. @param {import("../../wasm/dist/index.node.js").Doc} doc */
async function typeAndDelete(doc) {
  await doc.text("body").insert(0, SECRET).saved("relay");
  await doc.map("terms").set("limit", SECRET).saved("relay");
  await doc.text("body").delete(0, SECRET.length).saved("relay");
  await doc.map("terms").set("limit", "none").saved("relay");
}

/** @param {Test} t @param {Relay} relay */
export async function sendsNewReadersNoDeletedContent(t, relay) {
  const seed = (doc) => doc.seed("template", (draft) => void draft.text("title").insert(0, "Offer"));
  /** Each way of getting a document returns it as JSON. */
  const ways = {
    async open(name, options) {
      const doc = await device(t, relay, name, options);
      await doc.synced();
      await doc.saved("local");
      return doc.toJSON();
    },
    async seeded(name, options) {
      const local = await device(t, relay, name, { ...options, relay: undefined });
      seed(local);
      await local.saved("local");
      await local.close();
      return ways.open(name, options);
    },
    async workspace(name, options) {
      const notes = await device(t, relay, `${name.split("/")[0]}/`, options, workspace);
      await notes.synced();
      return notes.read(name);
    },
  };
  // The relay treats short logs, cached states and large documents differently.
  for (const bytes of [0, 4_000, 200_000]) {
    const name = `size-${bytes}/offer`;
    const writer = await device(t, relay, name);
    seed(writer);
    await writer.map("terms").set("annex", randomBytes(bytes).toString("base64")).saved("relay");
    // The second `open` meets a cached state.
    for (const way of ["open", "seeded", "workspace", "open"]) {
      await typeAndDelete(writer);
      const folder = scratch();
      const options = { storage: fileStorage(folder), namespace: "reader" };
      assert.deepEqual(await ways[way](name, options), writer.toJSON(), `${way} of ${name}`);
      const files = readdirSync(folder, { recursive: true, withFileTypes: true }).filter((it) => it.isFile());
      const stored = Buffer.concat(files.map((it) => withInflatedRows(readFileSync(join(it.parentPath, it.name)))));
      assert.ok(stored.length > 0 && !stored.includes(SECRET), `${way} of ${name} stores deleted content`);
    }
  }
}

/** The relay needs `--auth-key` and `--history kept/`. @param {Test} t @param {Relay} relay */
export async function servesOnlyReferencedFiles(t, relay) {
  const [reader, writer] = [tokenOf("ben", "read"), tokenOf("ada", "write")];
  for (const name of ["trip", "kept/trip"]) {
    const doc = await device(t, relay, name, { token: writer });
    const refs = {};
    for (const text of ["shown", "replaced", "erased"]) {
      refs[text] = await doc.attach(new Blob([text]));
      await doc.map("files").set(text, refs[text]).saved("relay");
    }
    const downloads = async (token) => {
      const paths = Object.values(refs).map(({ sha256 }) => `/api/attachments/${sha256}?document=${name}`);
      const responses = await Promise.all(paths.map((path) => relay.request(path, token)));
      assert.ok(responses.every(({ status }) => status === 200 || status === 404));
      return responses.flatMap(({ status, text }) => (status === 200 ? [text] : [])).join();
    };
    assert.equal(await downloads(reader), "shown,replaced,erased");
    const hasHistory = name.startsWith("kept/");
    // Listing the history ends a version.
    if (hasHistory) assert.equal((await relay.request(`/api/history?document=${name}`, writer)).status, 200);
    doc.map("files").set("replaced", "nothing");
    doc.map("files").erase("erased");
    await doc.saved("relay");

    await until("a reader gets only the shown file", async () => (await downloads(reader)) === "shown");
    assert.equal(await downloads(writer), hasHistory ? "shown,replaced" : "shown");
    assert.equal(await downloads(key.admin), "shown,replaced,erased");
    const { attachments } = JSON.parse((await relay.request(`/api/attachments?document=${name}`, reader)).text);
    assert.deepEqual(attachments, [{ sha256: refs.shown.sha256, size: 5 }]);

    const copy = await device(t, relay, name, { token: reader });
    await copy.synced();
    await assert.rejects(copy.attachment(refs.replaced, { wait: false }), { code: "ATTACHMENT_MISSING" });
    const awaited = copy.attachment(refs.replaced);
    await doc.map("files").set("again", refs.replaced).saved("relay");
    assert.equal(await (await awaited).text(), "replaced");
  }
}

/** @param {Test} t @param {Relay} relay */
export async function hidesDeletedDocuments(t, relay) {
  const notes = await device(t, relay, "notes/", {}, workspace);
  const names = ["a", "b", "c", "d", "e"].map((it) => `notes/${it}`);
  for (const name of [...names, "other"]) await relay.write(name, name);
  await until("the listing", () => notes.names().length === names.length);
  for (const name of names.slice(0, 3)) await notes.delete(name);
  await notes.synced();

  const list = async (query) => JSON.parse((await relay.request(`/api/documents?prefix=notes/&${query}`)).text);
  const summary = ({ documents, next }) => [documents.map(({ name }) => name), next];
  assert.deepEqual(summary(await list("limit=1")), [["notes/d"], "notes/d"]);
  assert.deepEqual(summary(await list("limit=1&after=notes/d&deleted=hide")), [["notes/e"], null]);
  assert.deepEqual(
    (await list("deleted=show")).documents.map(({ deleted }) => deleted),
    [true, true, true, false, false],
  );
  const read = (query) => relay.request(`/api/documents/notes/a${query}`);
  const responses = await Promise.all(["", "?deleted=hide", "?deleted=show", "?deleted=yes"].map(read));
  assert.deepEqual(
    responses.map(({ status }) => status),
    [404, 404, 200, 400],
  );

  const trashed = await device(t, relay, "notes/a");
  await trashed.synced();
  assert.deepEqual(trashed.toJSON(), { m: { value: "notes/a" } });
  await notes.restore("notes/a");
  await notes.synced();
  assert.equal((await read("")).status, 200);
}

/** @param {Test} t @param {Relay} relay */
export async function deletesAFullDocument(t, relay) {
  const gathered = await open("gathered", { storage: "memory" });
  t.after(() => gathered.close());
  // Each seed takes a replica ID. Small documents make them faster.
  for (let batch = 0; batch < 64; batch++) {
    const part = await open(`part ${batch}`, { storage: "memory" });
    for (let run = 0; run < 512; run++)
      part.seed(`${batch} ${run}`, (draft) => void draft.map("runs").set(`${batch} ${run}`, true));
    gathered.import(part.export());
    await part.close();
  }
  const log = await device(t, relay, "notes/log");
  log.import(gathered.export());
  await log.saved("relay");
  assert.equal((await relay.write("notes/log", 1)).status, 422, "the document takes no further writer");

  const notes = await device(t, relay, "notes/", {}, workspace);
  await notes.synced();
  const statusAfter = async (change) => {
    await change;
    await notes.synced();
    return (await relay.request("/api/documents/notes/log")).status;
  };
  assert.equal(await statusAfter(notes.delete("notes/log")), 404);
  assert.equal(await statusAfter(notes.restore("notes/log")), 200);
  assert.equal(await statusAfter(notes.delete("notes/log", { discard: true })), 404);
  assert.equal((await relay.request("/api/documents/notes/log?deleted=show")).text.trim(), "{}");
}

/** The relay needs `--history '*'`. @param {Relay} relay */
export async function refusesAmbiguousOffsets(relay) {
  const splice = (fields) =>
    relay.request("/api/documents/note", undefined, { changes: [{ op: "text", at: ["page", "body"], ...fields }] });
  await splice({ index: 0, insert: "A 🎉 on Monday" });
  for (const fields of [{ index: 8, delete: 6 }, { index: 0, delete: 3 }, { index: 14 }]) {
    const { status, text } = await splice({ ...fields, insert: "!" });
    assert.deepEqual([status, /`unit`/.test(text)], [422, true], text);
  }
  for (const fields of [
    { index: 8, delete: 6, insert: "Friday", unit: "utf16" },
    { index: 4, delete: 2, insert: "by", unit: "chars" },
    { index: 0, delete: 2, insert: "No " },
  ])
    assert.equal((await splice(fields)).status, 200);
  assert.equal(JSON.parse((await relay.read("note")).text).page.body, "No 🎉 by Friday");

  const blame = (query) => relay.request(`/api/history/blame?document=note&path=["page","body"]${query}`);
  assert.deepEqual([(await blame("")).status, (await blame("&unit=utf16")).status], [400, 200]);
}

/** @param {Relay} relay */
export async function refusesForeignHostsWithoutKeys(relay) {
  const statusOf = async (path, headers) => {
    const [response] = await once(get(`http://${relay.host}${path}`, { headers, agent: false }), "response");
    return response.resume().statusCode;
  };
  const host = "relay.example";
  for (const path of ["/sync", "/metrics", "/api/documents", "/api/attachments?document=a"])
    assert.equal(await statusOf(path, { host, origin: "http://localhost:5173" }), 403, path);
  assert.equal(await statusOf("/healthz", { host }), 200);
  assert.equal(await statusOf("/api/documents", { host: `localhost:${relay.port}` }), 200);
}

/** The relay needs `--auth-key`. @param {Relay} relay */
export async function refusesRevokedTokensWithoutIssueTime(relay) {
  const list = (claims) => relay.request("/api/documents", key.token({ docs: [], ...claims }));
  await relay.request("/api/revocations", key.admin, { action: "revoke", user: "ben" });
  const { status, text } = await list({ sub: "ben", iat: undefined });
  assert.deepEqual([status, /`iat`/.test(text)], [401, true]);
  assert.equal((await list({ sub: "ada", iat: undefined })).status, 200);
  await until("a newer token is accepted", async () => (await list({ sub: "ben" })).status === 200);
}

/**
 * Checks that a device uploads a closed document that a restored snapshot lacks.
 * @param {Test} t @param {Relay} relay Its address must survive a restart.
 * @param {() => Promise<() => Promise<void>>} snapshot Takes a snapshot, and returns a function that restores it.
 */
export async function refillsARestoredSnapshot(t, relay, snapshot) {
  const options = { storage: fileStorage(scratch()), namespace: "device" };
  const write = async (name) => {
    const doc = await device(t, relay, name, options);
    await doc.map("m").set("value", 1).saved("relay");
    await doc.close();
  };
  await write("monday");
  const restore = await snapshot();
  await write("tuesday");
  await restore();
  await until("the relay is back", async () => (await relay.read("monday")).status === 200);
  assert.equal((await relay.read("tuesday")).status, 404);
  await device(t, relay, "monday", options);
  await until("the lost document is back", async () => (await relay.read("tuesday")).status === 200);
}
