// Attachments in buckets that are slow, or stricter than Amazon S3.
import assert from "node:assert/strict";
import { createHash, randomBytes, randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { open } from "../../wasm/dist/index.node.js";
import { Bucket } from "./bucket.mjs";
import { run, scratch, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */

const PART = 1 << 20;

/** @param {Buffer} bytes */
const sha256 = (bytes) => createHash("sha256").update(bytes).digest("hex");

/** A random file of the document "trip". @param {Relay} relay @param {number} size */
function upload(relay, size, hash = "") {
  const bytes = randomBytes(size);
  const name = hash || sha256(bytes);
  /** @param {Omit<RequestInit, "headers"> & { headers?: Record<string, string> }} init */
  const call = async (init) => {
    const response = await fetch(`http://${relay.host}/api/attachments/${name}?document=trip&size=${size}`, {
      ...init,
      headers: { connection: "close", ...init.headers },
    });
    return { status: response.status, retryAfter: response.headers.get("retry-after"), ...(await response.json()) };
  };
  /** @param {number} start @param {number} end @param {AbortSignal} [signal] */
  const put = (start, end, signal) =>
    call({ method: "PUT", headers: { "upload-offset": String(start) }, body: bytes.subarray(start, end), signal });
  const last = Math.floor((size - 1) / PART) * PART;
  return {
    bytes,
    name,
    last,
    resume: () => call({ method: "POST" }),
    whole: () => put(0, size),
    stage: () => put(0, last),
    /** @param {AbortSignal} [signal] */
    finish: (signal) => put(last, size, signal),
  };
}

/** A relay whose assemblies cannot read their parts until `release`. @param {Test} t @param {string[]} args */
async function slowRelay(t, args = []) {
  const bucket = await Bucket.start(t);
  const relay = await startRelay(t, ["--attachments", "s3://files", ...args], bucket.env);
  const gate = new EventEmitter();
  const opened = once(gate, "open");
  let reads = 0;
  bucket.before = async ({ method, path }) => {
    if (method !== "GET" || !/-\w+\/\d+$/.test(path)) return undefined;
    reads += 1;
    return (await opened)[0];
  };
  return {
    bucket,
    relay,
    reads: () => reads,
    /** @param {number} [status] Fails the reads. */
    release: (status) => gate.emit("open", status),
    assembles: () => until("the assembly starts", () => reads > 0),
    defers: () =>
      until("the relay answers early", async () => (await relay.request("/metrics")).text.includes("NOT_STORED_YET")),
    /** @param {string} name */
    stored: (name) => [...bucket.objects].find(([path]) => path.endsWith(name))?.[1],
  };
}

await test("a slow assembly", { concurrency: true }, async (suite) => {
  await Promise.all([
    suite.test("is answered early, and does not delay the document's other uploads", async (t) => {
      const { relay, bucket, release, assembles, stored } = await slowRelay(t);
      const [file, script] = [upload(relay, 7 * PART + 1), upload(relay, 2 * PART)];
      await file.stage();
      const whole = script.whole();
      await assembles();
      const answer = await file.finish();
      assert.deepEqual([answer.status, answer.code, answer.retryAfter], [429, "NOT_STORED_YET", "1"]);
      assert.equal((await upload(relay, 5).whole()).stored, true);
      const polled = file.resume();
      release();
      assert.equal((await polled).stored, true);
      assert.equal((await whole).stored, true, "a request with a whole file waits");
      assert.ok(stored(file.name).equals(file.bytes));
      assert.equal(bucket.objects.size, 4, "three files and the document's name");
    }),

    suite.test("makes the client poll, without an error or a second upload", async (t) => {
      const { relay, release, defers, stored } = await slowRelay(t);
      const spare = await startRelay(t);
      // The client tries relays in the order of their URLs.
      const doc = await open("trip", {
        relay: [relay.url, spare.url.replace("127.0.0.1", "localhost")],
        namespace: randomUUID(),
      });
      t.after(() => closeLosingEdits(doc));
      const errors = [];
      doc.on("error", (error) => errors.push(error));
      const bytes = randomBytes(2 * PART);
      await doc.attach(new Blob([bytes]));
      await defers();
      release();
      await doc.saved("relay");
      assert.ok(stored(sha256(bytes)).equals(bytes));
      assert.deepEqual(errors, []);
      assert.match(
        (await relay.request("/metrics")).text,
        new RegExp(`attachment_received_bytes_total ${bytes.length}\n`),
      );
      assert.match((await spare.request("/metrics")).text, /attachment_received_bytes_total 0\n/);
    }),

    suite.test("makes a linked relay poll", async (t) => {
      const { relay, release, defers } = await slowRelay(t);
      const peer = await startRelay(t, ["--peer", relay.url]);
      const file = upload(peer, 2 * PART);
      await file.whole();
      await defers();
      release();
      await until("the file is replicated", async () => (await file.resume()).replicated);
      assert.doesNotMatch(peer.log(), /cannot replicate/);
    }),

    suite.test("reports a wrong hash to the next request", async (t) => {
      const { relay, bucket, release } = await slowRelay(t);
      const file = upload(relay, 2 * PART, "0".repeat(64));
      await file.stage();
      assert.equal((await file.finish()).status, 429);
      release();
      assert.equal((await file.resume()).code, "HASH_MISMATCH");
      assert.equal((await file.resume()).offset, 0);
      assert.equal(bucket.multiparts.size, 0);
    }),

    suite.test("reports a failure of the bucket to the next request, and keeps the parts", async (t) => {
      const { relay, bucket, release } = await slowRelay(t);
      const file = upload(relay, 2 * PART);
      await file.stage();
      assert.equal((await file.finish()).status, 429);
      release(403);
      assert.equal((await file.resume()).code, "UNAVAILABLE");
      bucket.before = () => undefined;
      assert.equal((await file.resume()).offset, file.last);
      assert.equal((await file.finish()).stored, true);
    }),

    suite.test("is one of at most four, which each read five parts at once", async (t) => {
      const { relay, release, reads } = await slowRelay(t);
      const files = Array.from({ length: 5 }, () => upload(relay, 6 * PART + 1));
      for (const file of files) await file.stage();
      for (const { status } of await Promise.all(files.map((file) => file.finish()))) assert.equal(status, 429);
      await until("four assemblies read", () => reads() >= 20);
      assert.equal(reads(), 20);
      release();
      const waiting = [];
      for (const file of files) if (!(await file.resume()).stored) waiting.push(file);
      assert.equal(waiting.length, 1, "the queued request has dropped its part");
      assert.equal((await waiting[0].finish()).stored, true);
    }),

    suite.test("survives a dropped request", async (t) => {
      const { relay, release, assembles, stored } = await slowRelay(t);
      const [file, abort] = [upload(relay, 2 * PART), new AbortController()];
      await file.stage();
      const finished = file.finish(abort.signal);
      await assembles();
      abort.abort();
      await assert.rejects(finished);
      await relay.request("/healthz");
      release();
      assert.ok((await until("the file is stored", () => stored(file.name))).equals(file.bytes));
    }),

    suite.test("neither delays nor outlives a purge", async (t) => {
      const { relay, bucket } = await slowRelay(t);
      const file = upload(relay, 2 * PART);
      const gate = new EventEmitter();
      // All parts have been read by now, so only the check for a purge can stop the file.
      bucket.before = ({ url }) => url.searchParams.has("partNumber") && once(gate, "open");
      const whole = file.whole();
      await until("a part is sent", () => gate.listenerCount("open") > 0);
      await until(
        "the purge is done",
        async () => (await (await fetch(`http://${relay.host}/api/documents/trip`, { method: "DELETE" })).json()).done,
      );
      gate.emit("open");
      assert.equal((await whole).code, "PURGED");
      assert.deepEqual([bucket.objects.size, bucket.multiparts.size], [0, 0]);
      assert.ok(
        !bucket.calls.some(({ method, url }) => method === "POST" && url.searchParams.has("uploadId")),
        "the file was never published",
      );
    }),
  ]);
});

await test("migrate between buckets sends parts of equal size", async (t) => {
  const [bucket, data] = [await Bucket.start(t), scratch()];
  const relay = await startRelay(t, ["--attachments", "s3://old", "--data", data], bucket.env);
  const files = [upload(relay, 16 * PART + 1), upload(relay, 10 * PART)];
  for (const file of files) assert.equal((await file.whole()).stored, true);
  await relay.stop();
  const { ok, output } = await run(
    ["migrate", "--from", data, "--to", scratch(), "--attachments", "s3://new"],
    bucket.env,
  );
  assert.ok(ok, output);
  for (const { name, bytes } of files) {
    const parts = bucket.calls.filter(
      ({ path, url }) => path.startsWith("new/") && path.endsWith(name) && url.searchParams.has("partNumber"),
    );
    assert.equal(parts.length, Math.ceil(bytes.length / (5 * PART)));
    assert.ok(bucket.objects.get(parts[0].path).equals(bytes));
  }
});

await test("a bucket can have a virtual-hosted address", async (t) => {
  const bucket = await Bucket.start(t);
  // The stand-in is also the proxy, so the name is never resolved.
  const env = {
    ...bucket.env,
    AWS_ENDPOINT_URL: "http://storage.test",
    HTTP_PROXY: bucket.url,
    AWS_VIRTUAL_HOSTED_STYLE_REQUEST: "true",
  };
  const relay = await startRelay(t, ["--attachments", "s3://files/live"], env);
  assert.equal((await upload(relay, PART + 1).whole()).stored, true);
  assert.deepEqual(new Set(bucket.calls.map(({ headers }) => headers.host)), new Set(["files.storage.test"]));
  assert.deepEqual(
    [...bucket.objects.keys()].map((path) => path.startsWith("files/live/")),
    [true, true],
  );
  for (const [url, changed, problem] of [
    ["s3://files", { AWS_ENDPOINT_URL: bucket.url }, /needs a host name/],
    ["s3://files", { AWS_VIRTUAL_HOSTED_STYLE_REQUEST: "maybe" }, /must be true or false/],
    ["s3://Files", {}, /cannot be part of a host name/],
  ])
    await assert.rejects(startRelay(t, ["--attachments", url], Object.assign({}, env, changed)), problem);
});
