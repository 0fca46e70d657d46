// The tests of HTTP writes against a base that run on the embedded store and on PostgreSQL.
// Each takes the relay that a script reads from, and the one that it writes to.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { open } from "../../wasm/dist/index.node.js";
import { device } from "./expiry.mjs";
import { FULL_SCALE, scratch, signingKey, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */

const key = signingKey();
const schema = scratch(JSON.stringify({ properties: { body: { maxLength: 10 } } }));
const rules = scratch(`[[documents]]\nnames = "short/*"\nschema = '${schema}'`);
const AUTH = ["--auth-key", key.file, "--auth-rule", "*:admin"];
export const FLAGS = [...AUTH, "--rules", rules, "--max-document-bytes", "65536"];
/** All holds may take 4 MiB, and one user's 1 MiB. */
export const LOW_MEMORY = [...AUTH, "--memory", "64MiB"];
export const GONE = { status: 409, code: "BASE_GONE" };

/** @param {string} value */
export const assign = (value) => [{ op: "assign", at: ["body"], kind: "text", value }];
/** @param {number} index @param {string} text */
export const insert = (index, text) => [{ op: "text", at: ["body"], index, insert: text }];
/** @param {{ status: number, code?: string }} response */
export const outcome = ({ status, code }) => ({ status, code });

/** One user's requests for a document. @param {Relay} relay @param {string} name */
export function script(relay, name, sub = "script") {
  const authorization = `Bearer ${key.token({ sub })}`;
  /** @param {string} method @param {string} query @param {object} [body] @param {object} [more] */
  async function call(method, query, body, more) {
    const headers = { connection: "close", "content-type": "application/json", authorization, ...more };
    const url = `http://${relay.host}/api/documents/${name}${query}`;
    const response = await fetch(url, { method, headers, body: body && JSON.stringify(body) });
    return {
      status: response.status,
      tag: response.headers.get("etag"),
      ...JSON.parse((await response.text()) || "{}"),
    };
  }
  return {
    /** @param {object} [headers] */
    get: (query = "", headers) => call("GET", query, undefined, headers),
    /** @param {unknown} base @param {object[]} changes @param {object} [headers] */
    post: (base, changes, headers) => call("POST", "", { base, changes }, headers),
    purge: () => call("DELETE", ""),
  };
}

/** Opens a document as a user, and types its first text. @param {Test} t @param {Relay} relay @param {string} name @param {string} text */
async function typist(t, relay, name, text) {
  const doc = await open(name, { relay: relay.url, token: key.token(), namespace: randomUUID(), storage: "memory" });
  t.after(() => closeLosingEdits(doc));
  await doc.text("body").insert(0, text).saved("relay");
  return doc;
}

/** @param {Test} t @param {Relay} first @param {Relay} second */
export async function keepsTypingAcrossCheckpoints(t, first, second) {
  const [reader, writer] = [script(first, "typed"), script(second, "typed")];
  const doc = await typist(t, first, "typed", "Bring teh old ladder.");
  const body = doc.text("body");
  const { tag } = await reader.get();
  // A response without a body holds the version too.
  assert.equal((await reader.get("?hold=10m", { "if-none-match": tag })).status, 304);
  await body.delete(10, 4).saved("relay");
  let typed = "";
  for (let checkpoints = 0; checkpoints < (FULL_SCALE ? 10 : 3); checkpoints++) {
    const unheld = await reader.get();
    assert.equal((await writer.post(unheld.tag, [])).status, 200);
    await until("a checkpoint", async () => {
      // Typing alone takes a thousand changes for a checkpoint. A log that reaches the size limit gets one at once.
      if (!FULL_SCALE) await doc.map("m").set("filler", randomBytes(12_000)).saved("relay");
      for (let count = 0; count < (FULL_SCALE ? 100 : 3); count++) {
        await body.insert(typed.length, `${count % 10}`).saved("relay");
        typed += count % 10;
      }
      return (await writer.post(unheld.tag, [])).code === GONE.code;
    });
  }
  // The hyphen is anchored inside the deleted word.
  assert.equal((await writer.post(tag, [...assign("Bring the old ladder."), ...insert(12, "-")])).changed, true);
  const expected = `${typed}Bring the -ladder.`;
  assert.equal((await reader.get()).body, expected);
  await until("the user has the edit", () => body.toString() === expected);
}

/** @param {Test} t @param {Relay} first @param {Relay} second */
export async function appliesEachRequestOnce(t, first, second) {
  const [one, two] = [script(first, "once"), script(second, "once")];
  const doc = await typist(t, first, "once", "ac");
  const { tag } = await one.get();
  await doc.text("body").insert(0, "<").saved("relay");
  assert.equal((await one.post(undefined, insert(3, ">"))).status, 200);
  const repeats = await Promise.all([one, two, one, two].map((it) => it.post(tag, insert(1, "b"))));
  assert.deepEqual(repeats.map((it) => `${it.changed}`).sort(), ["false", "false", "false", "true"]);
  assert.equal(new Set(repeats.map((it) => it.tag)).size, 1);
  // The tag of a response does not vouch for edits that the script has not read.
  assert.equal((await two.post(undefined, assign("abc"), { "if-match": repeats[0].tag })).status, 412);

  const deletion = [{ op: "text", at: ["body"], index: 1, delete: 1 }];
  assert.equal((await two.post(tag, deletion, { "if-match": tag })).status, 412);
  assert.equal((await two.post(`W/${tag}`, deletion, { "if-match": (await two.get()).tag })).changed, true);
  assert.equal((await one.post(tag, insert(1, "b"))).changed, false);
  assert.equal((await one.post(tag, insert(3, "beyond the base"))).status, 422);
  assert.equal((await one.get()).body, "<ab>");

  const replicas = async () => {
    await until("the user has all", async () => doc.text("body").toString() === (await one.get()).body);
    // An encoded version starts with its number of entries.
    return doc.version()[0];
  };
  // Each relay takes a replica ID for its first write against a base, and then reuses it.
  const counts = new Set();
  for (let round = 0; round < 5; round++) {
    const read = await one.get("?hold=1m");
    await doc.text("body").insert(0, "u").saved("relay");
    assert.equal((await one.post(read.tag, assign(`${read.body}s`))).changed, true);
    counts.add(await replicas());
  }
  assert.equal((await one.get()).body, "uuuuu<ab>sssss");
  assert.equal(counts.size, 1);

  for (const base of [null, 7, "", "*", '"abc"']) assert.match((await one.post(base, [])).error, /`base` must be/);
  for (const hold of ["", "10", "0s", "61m"]) assert.match((await one.get(`?hold=${hold}`)).error, /`hold` must be/);
  assert.deepEqual(outcome(await one.post("0123456789abcdef", assign("x"))), GONE);
  assert.deepEqual(outcome(await script(second, "missing").post(tag, assign("x"))), GONE);
}

/** @param {Test} t @param {Relay} first @param {Relay} second */
export async function judgesTheMergedResult(t, first, second) {
  const writer = script(second, "short/title");
  const doc = await typist(t, first, "short/title", "1234");
  const { tag } = await writer.get("?hold=1m");
  await doc.text("body").insert(0, "abcd").saved("relay");
  assert.equal((await writer.post(tag, insert(4, "567"))).code, "RULE_REFUSED");
  assert.equal((await writer.post(tag, insert(4, "5"))).changed, true);
  // The next write takes the dots of a refused one, whose repeat must not pass for stored.
  const next = (await writer.get()).tag;
  assert.equal((await writer.post(next, insert(9, "67"))).code, "RULE_REFUSED");
  assert.equal((await writer.post(next, [...insert(9, "6"), { op: "count", at: ["edits"], by: 1 }])).changed, true);
  assert.equal((await writer.post(next, insert(9, "67"))).code, "RULE_REFUSED");
  assert.equal((await writer.get()).body, "abcd123456");
}

/** @param {Test} t @param {Relay} first @param {Relay} second */
export async function yieldsToRemovals(t, first, second) {
  const { notes, edit } = await device(t, first, "memory", key.token());
  /** @type {Record<string, (name: string) => Promise<unknown>>} */
  const removals = {
    erased: (name) => edit(name, (note) => note.text("body").erase(4, 4).saved("relay")),
    deleted: (name) => notes.delete(name),
    discarded: (name) => notes.delete(name, { discard: true }),
    purged: (name) => script(first, name).purge(),
  };
  for (const [way, remove] of Object.entries(removals)) {
    const name = `notes/${way}`;
    const [reader, writer] = [script(first, name), script(second, name)];
    await edit(name, (note) => note.text("body").insert(0, "PIN 4471").saved("relay"));
    const { tag } = await reader.get("?hold=1h");
    await remove(name);
    await until(`the note is ${way}`, async () => (await writer.get()).body !== "PIN 4471");
    // Neither an empty change nor an invalid one may reveal what the base had.
    for (const changes of [assign("4471 is the PIN"), assign("PIN 4471"), insert(99, "x")])
      assert.deepEqual(outcome(await writer.post(tag, changes)), GONE, way);
  }
  const erased = script(second, "notes/erased");
  assert.equal((await erased.post((await erased.get("?hold=1h")).tag, assign("PIN gone"))).changed, true);
}

/** @param {Test} t @param {Relay} first @param {Relay} second */
export async function boundsTheHolds(t, first, second) {
  const store = async (/** @type {string} */ name, /** @type {string} */ field) =>
    (await typist(t, first, name, "x")).map("m").set(field, randomBytes(450_000)).saved("relay");
  for (const name of ["a", "b"]) for (const field of ["x", "y"]) await store(name, field);
  /** @param {string} name @param {string} user */
  async function hold(name, user, relay = first) {
    const { get } = script(relay, name, user);
    // The wildcard spares the relay the JSON.
    return get("?hold=1h", { "if-none-match": "*" });
  }
  const { tag } = await hold("a", "ada");
  assert.equal((await hold("a", "ada", second)).status, 304);
  assert.equal((await hold("b", "ada", second)).status, 429);
  assert.equal((await script(second, "a", "ada").post(tag, [])).status, 200);
  assert.equal((await hold("b", "ada")).status, 304);

  const statuses = [];
  for (const user of ["ben", "cy", "dee", "eve"]) statuses.push((await hold("a", user)).status);
  assert.deepEqual(statuses, [304, 304, 304, 503]);
  await store("a", "z");
  assert.equal((await hold("a", "eve")).status, 507);
}
