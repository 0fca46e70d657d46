// The behaviour that the npm package and the Rust client share. Every test runs on both, against a relay process.
import assert from "node:assert/strict";
import { cpSync, lstatSync, rmSync } from "node:fs";
import { describe, it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { FULL_SCALE, installed, missing, scratch, until } from "../support.mjs";
import { becomes, namesOf, noise, referenceTo, startSite, tokenFor } from "./support.mjs";

/** The documented differences between the clients. The tests branch on nothing else. */
const CLIENTS = {
  node: {
    /** The code with which `synced()` and the error event report that the relay refuses a closed note. @param {string} _cause */
    uploadError: (_cause) => "UPLOAD_FAILED",
    /** Whether the client promises not to upload an edit that it cannot store. */
    withholdsUnstored: false,
    /** Whether a workspace can keep a summary of each note. */
    hasSummaries: true,
    /** Whether a call waits for the upload of closed notes if no workspace is open. An app of the package polls `unsent()`. */
    syncsWithoutWorkspace: false,
  },
  rust: {
    uploadError: (/** @type {string} */ cause) => cause,
    withholdsUnstored: true,
    hasSummaries: false,
    syncsWithoutWorkspace: true,
  },
};

const MANY = 300;
const SYNCED = { state: "online", isSynced: true, unsentCount: 0, refused: {} };
const [A, B, C] = ["notes/a", "notes/b", "notes/c"];
const READ_ONLY = { "notes/": "read" };

/** @typedef {import("./support.mjs").App} App */
/** @typedef {import("./support.mjs").Site} Site */
/** @typedef {typeof CLIENTS.node} Client */
/** @typedef {(site: Site, client: Client) => Promise<void>} Body */
/** @type {{ title: string, body: Body, flags: string[], skip?: string | false }[]} */
const tests = [];

/** Adds a test for both clients. @param {string} title @param {Body} body @param {{ quota?: string, skip?: string | false }} [options] */
function contract(title, body, { quota, skip } = {}) {
  tests.push({ title, body, skip, flags: quota ? ["--quota", `notes/:${quota}`] : [] });
}

/** Lets a test ask whether a promise has settled. @param {Promise<unknown>} promise */
function watch(promise) {
  const watched = { promise, isSettled: false };
  const settle = () => (watched.isSettled = true);
  promise.then(settle, settle);
  return watched;
}

/** Asserts that `synced()` fails because the relay refuses a closed note. @param {App} app @param {Client} client @param {string} cause */
const isRefused = (app, client, cause) =>
  assert.rejects(app.synced(), { code: client.uploadError(cause), message: new RegExp(cause) });

/** Edits a note, and closes it before the relay can see the edit. @param {App} app @param {string} name @param {string} text */
async function writeClosed(app, name, text) {
  app.goOffline();
  await app.reaches({ state: "offline" });
  await app.write(name, text);
  app.goOnline();
}

/** Waits until a device that was started with `summaries` lists exactly these notes. @param {App} app @param {Client} client @param {Record<string, string>} texts */
async function lists(app, client, texts) {
  await app.reaches({ listed: Object.keys(texts), ...(client.hasSummaries && { summaries: texts }) });
  await becomes(() => app.texts(...Object.keys(texts)), Object.values(texts));
}

/** Starts a device, and uploads notes that contain their own names. @param {Site} site @param {string[]} names @param {import("./support.mjs").StartOptions} [options] */
async function authorOf(site, names, options) {
  const author = await site.device(options);
  await author.call("writeNames", { names });
  await author.synced();
  return author;
}

/** A killed process may leave the socket of a lock behind, which cannot be copied. */
function copyFolder(from, to) {
  cpSync(from, to, { recursive: true, preserveTimestamps: true, filter: (path) => !lstatSync(path).isSocket() });
}

// Tokens and logins. The renewal comes first because it takes longest.

contract("login: a token is renewed before it expires, on the same connection", async (site) => {
  const app = await authorOf(site, [A]);
  await app.call("stop");
  const exp = Math.floor(Date.now() / 1000) + 16;
  await app.start({ token: tokenFor(undefined, { exp }) });
  await app.synced();
  await app.call("offerToken", { token: tokenFor() });
  const connections = app.connections();
  await until("the first token has expired", () => Date.now() > (exp + 2) * 1000);
  await app.write(A, "renewed ");
  await app.synced();
  assert.deepEqual([await site.texts(A), app.connections(), app.errors()], [[`renewed ${A}`], connections, []]);
});

contract("login: a refused login keeps the edits, and a new token uploads them", async (site) => {
  const app = await site.device({ token: "invalid" });
  await app.call("open", { name: A });
  await app.write(A, "kept");
  await app.reaches({ state: "refused", isSynced: false, unsentCount: 1 });
  await assert.rejects(app.synced(), { code: "UNAUTHENTICATED" });
  await assert.rejects(app.call("saved", { name: A }), { code: "UNAUTHENTICATED" });

  await app.call("token", { token: tokenFor() });
  await app.call("saved", { name: A });
  assert.deepEqual(await site.texts(A), ["kept"]);
  await app.reaches(SYNCED);
});

contract("login: a refused device without notes asks its token callback again", async (site) => {
  const app = await site.device({ token: "invalid" });
  await app.reaches({ state: "refused" });
  await app.call("offerToken", { token: tokenFor() });
  await app.reaches(SYNCED);
  await app.synced();
});

contract("login: an expired token is a refusal, and a new token ends it", async (site) => {
  const app = await authorOf(site, [A]);
  await app.call("token", { token: tokenFor(undefined, { exp: Math.floor(Date.now() / 1000) + 2 }) });
  await app.reaches({ state: "refused", isSynced: false });
  await assert.rejects(app.synced(), { code: "UNAUTHENTICATED", message: /expired/ });
  await app.call("token", { token: tokenFor() });
  await app.reaches(SYNCED);
});

// Other relays and addresses.

contract("move: an unrelated relay gets no note and gives none, until the app confirms it", async (site) => {
  const [app, other] = [await authorOf(site, [A]), await site.another()];
  await authorOf(other, [B]);
  const relay = await other.newAddress();
  await app.call("stop");
  await app.restart({ relay });
  await assert.rejects(app.synced(), { code: "UNRELATED_RELAY" });
  await app.write(A, "kept ");
  await app.shows({ state: "refused", listed: [A] });

  await app.restart();
  await app.synced();
  assert.deepEqual(await site.texts(A, B), [`kept ${A}`, undefined]);
  assert.deepEqual(await other.texts(A, B), [undefined, B]);

  await app.restart({ relay, newRelay: true });
  await app.synced();
  await becomes(() => other.texts(A), [`kept ${A}`]);
  await app.call("stop");
  await app.restart({ relay });
  await app.synced();
});

for (const isRestored of [false, true]) {
  contract(`move: a ${isRestored ? "restored" : "running"} relay at a new address gets the edits`, async (site) => {
    const app = await authorOf(site, [A, B]);
    await app.call("stop");
    if (isRestored) await (await site.backup())();
    app.goOffline();
    await app.restart();
    await app.write(A, "offline ");
    await app.restart({ relay: await site.newAddress() });
    await app.synced();
    assert.deepEqual([await site.texts(A), app.errors()], [[`offline ${A}`], []]);
  });
}

contract("move: a restored relay at a new address is related by notes that were never opened", async (site) => {
  const app = await site.device();
  // A connected client uploads a bulk edit without opening its notes.
  await app.synced();
  await app.call("writeNames", { names: [A, B] });
  await app.synced();
  await app.call("stop");
  const restore = await site.backup();
  await restore();
  await app.restart({ relay: await site.newAddress() });
  await app.synced();
  await app.write(A, "moved ");
  await app.synced();
  assert.deepEqual([await site.texts(A), app.errors()], [[`moved ${A}`], []]);
});

// Whether a workspace is synced.

contract("status: an offline workspace is not synced, and synced() waits for the upload", async (site) => {
  const app = await authorOf(site, [A]);
  await app.shows(SYNCED);
  app.goOffline();
  await app.reaches({ state: "offline", isSynced: false, unsentCount: 0 });
  const synced = watch(app.synced());
  await app.write(B, "offline");
  await app.shows({ isSynced: false, unsentCount: 1, listed: [A, B] });
  assert.equal(synced.isSettled, false);

  app.goOnline();
  await synced.promise;
  assert.deepEqual(await site.texts(B), ["offline"]);
  await app.shows(SYNCED);
});

contract("status: a workspace with pending downloads is not synced", async (site) => {
  const [author, text] = [await site.device(), noise(300_000)];
  await author.write(A, text);
  await author.synced();
  const app = await site.newDevice();
  app.stallAfter(20_000);
  await app.start();
  const synced = watch(app.synced());
  await app.reaches({ state: "online", listed: [A] });
  await app.shows({ isSynced: false, documentCount: 1, storedCount: 0 });
  assert.equal(synced.isSettled, false);

  await until("the download has stalled", () => app.hasStalled());
  app.goOnline();
  await synced.promise;
  await app.shows({ ...SYNCED, storedCount: 1 });
  assert.ok((await app.texts(A))[0] === text);
});

contract("status: a refused listing fails synced(), until a token allows it", async (site) => {
  await authorOf(site, [A]);
  const app = await site.device({ token: tokenFor({ "other/": "write" }) });
  await assert.rejects(app.synced(), { code: "FORBIDDEN" });
  await app.shows({ isSynced: false, listed: [] });
  await app.call("token", { token: tokenFor() });
  await app.reaches({ ...SYNCED, listed: [A], storedCount: 1 });
});

contract("status: a reader's edit is refused and kept, and a better token uploads it", async (site, client) => {
  const app = await site.device({ token: tokenFor(READ_ONLY), isOffline: true });
  await app.write(A, "kept");
  app.goOnline();
  await isRefused(app, client, "FORBIDDEN");
  await app.shows({ isSynced: false, unsentCount: 1, refused: { [A]: "FORBIDDEN" } });
  await app.call("token", { token: tokenFor() });
  await app.reaches(SYNCED);
  assert.deepEqual(await site.texts(A), ["kept"]);
});

for (const [who, isSameDevice] of [
  ["the device", true],
  ["another device", false],
]) {
  contract(
    `status: a note beyond the quota is uploaded when ${who} makes room`,
    async (site, client) => {
      const [app, text] = [await site.device(), noise(60_000)];
      const other = isSameDevice ? app : await site.device();
      await other.write(A, noise(60_000));
      await other.synced();
      await writeClosed(app, B, text);
      await isRefused(app, client, "QUOTA_BYTES");
      await app.shows({ isSynced: false, unsentCount: 1, refused: { [B]: "QUOTA_BYTES" } });

      await other.call("discard", { name: A });
      await app.reaches(SYNCED);
      assert.ok((await site.texts(B))[0] === text);
      await until("the note arrives", async () => (await other.texts(B))[0] === text);
      assert.deepEqual(app.errors(), [client.uploadError("QUOTA_BYTES")]);
    },
    { quota: "bytes=100kB" },
  );
}

/** Uploads one note, has a second refused by the quota, and discards that. @type {(...args: Parameters<Body>) => Promise<App>} */
async function discardRefusedNote(site, client) {
  const app = await authorOf(site, [A]);
  await writeClosed(app, B, "one too many");
  await isRefused(app, client, "QUOTA_DOCUMENTS");
  await app.shows({ refused: { [B]: "QUOTA_DOCUMENTS" } });
  await becomes(() => app.errors(), [client.uploadError("QUOTA_DOCUMENTS")]);
  await app.call("discard", { name: B });
  await app.synced();
  await app.shows(SYNCED);
  await app.call("stop");
  return app;
}

contract(
  "status: discarding a refused note ends the error, until the note is edited again",
  async (site, client) => {
    const app = await discardRefusedNote(site, client);
    await app.restart();
    await app.synced();
    await app.shows({ ...SYNCED, listed: [A] });
    assert.deepEqual(app.errors(), []);
    await assert.rejects(app.call("saved", { name: B }), { code: "QUOTA_DOCUMENTS" });

    await writeClosed(app, B, "again");
    await isRefused(app, client, "QUOTA_DOCUMENTS");
    await app.shows({ unsentCount: 1, refused: { [B]: "QUOTA_DOCUMENTS" } });
    await until("the error event", () => app.errors().includes(client.uploadError("QUOTA_DOCUMENTS")));
  },
  { quota: "documents=1" },
);

// The device's storage.

contract(
  "storage: a failed write is not saved, and is retried",
  async (site, client) => {
    const app = await authorOf(site, [A]);
    await app.call("open", { name: A });
    await app.setDiskFull(true);
    await assert.rejects(app.write(A, "retried "), { code: /^STORAGE_(FAILED|FULL)$/ });
    await app.reaches({ hasStorageFailed: true });
    if (client.withholdsUnstored) assert.deepEqual(await site.texts(A), [A]);

    await app.setDiskFull(false);
    await becomes(() => site.texts(A), [`retried ${A}`]);
    await app.reaches(SYNCED);
    // The npm package has uploaded the edit without storing it. Writes keep their order.
    await app.write(B, "later");
    app.goOffline();
    await app.restart();
    assert.deepEqual(await app.texts(A), [`retried ${A}`]);
  },
  { skip: missing({ "prlimit (util-linux)": installed("--version", "prlimit") }) },
);

contract(
  "storage: closing rejects while an edit is stored nowhere",
  async (site) => {
    const [app, failure] = [await authorOf(site, [A]), { code: /^STORAGE_(FAILED|FULL)$/ }];
    await app.call("open", { name: A });
    app.goOffline();
    await app.reaches({ state: "offline" });
    await app.setDiskFull(true);
    await assert.rejects(app.write(A, "unstored "), failure);
    // Only the package reports the failure when a single note closes.
    await app.call("close", { name: A }).catch(() => undefined);
    await assert.rejects(app.call("stop"), failure);
  },
  { skip: missing({ "prlimit (util-linux)": installed("--version", "prlimit") }) },
);

/** Waits until the relay and the devices agree on a note that has all these words. @param {Site} site @param {App[]} apps @param {string[]} words */
async function converge(site, apps, words) {
  for (const app of apps) await app.synced();
  const [text] = await site.texts(A);
  assert.deepEqual(text.split(" ").toSorted(), words.toSorted());
  for (const app of apps) await becomes(() => app.texts(A), [text]);
  assert.deepEqual(
    apps.flatMap((app) => app.errors()),
    [],
  );
}

contract("saving: the wait for a reader's edit rejects, and the edit stays", async (site) => {
  await authorOf(site, [A]);
  const app = await site.device({ token: tokenFor(READ_ONLY) });
  await app.synced();
  await app.call("open", { name: A });
  await app.write(A, "mine ");
  await assert.rejects(app.call("saved", { name: A }), { code: "FORBIDDEN" });
  assert.deepEqual(await app.texts(A), [`mine ${A}`]);
});

contract("saving: a relay without peers fails the wait for replication, of writers and readers", async (site) => {
  for (const app of [await authorOf(site, [A]), await site.device({ token: tokenFor(READ_ONLY) })]) {
    await app.call("open", { name: A });
    await app.call("download", { name: A });
    await assert.rejects(app.call("replicated", { name: A }), { code: "NOT_REPLICATED" });
  }
});

contract("saving: a bulk edit rejects if one name fails, and edits the others", async (site) => {
  const app = await site.device();
  await assert.rejects(app.call("writeNames", { names: [A, "elsewhere"] }), { code: "INVALID_ARGUMENT" });
  assert.deepEqual(await app.texts(A), [A]);
});

contract("saving: a local copy with unsent edits or files is removed only on request", async (site) => {
  const app = await authorOf(site, [A, B, C]);
  app.goOffline();
  await app.reaches({ state: "offline" });
  await app.write(A, "unsent ");
  await app.write(B, "photo", "pixels");
  for (const name of [A, B]) await assert.rejects(app.call("destroy", { name }), { code: "UNSENT_CHANGES" });
  await app.call("destroy", { name: B, discardUnsent: true });
  await app.call("destroy", { name: C });
  app.goOnline();
  await app.synced();
  assert.deepEqual(await site.texts(A, B), [`unsent ${A}`, B]);
});

for (const [op, what] of [
  ["download", "a note"],
  ["synced", "a workspace"],
]) {
  contract(`waiting: synced() of ${what} that is idle covers a change on its way`, async (site) => {
    const [author, app] = [await authorOf(site, [A]), await site.device()];
    await app.call("open", { name: A });
    await app.call(op, { name: A });
    await app.synced();
    app.stallAfter(1);
    // Only the first change gets through.
    for (const text of ["1", "2"]) {
      await author.write(A, text);
      await author.synced();
      await until("the connection has stalled", app.hasStalled);
    }
    const waiting = watch(app.call(op, { name: A }));
    await app.call("status");
    assert.equal(waiting.isSettled, false);
    app.goOnline();
    await waiting.promise;
    assert.equal((await app.call("report", { names: [] })).open[A], `21${A}`);
  });
}

contract("fork: a folder and its copy both edit offline, and lose nothing", async (site) => {
  const [original, copy] = [await authorOf(site, [A]), await site.newDevice()];
  await original.call("stop");
  await original.kill();
  copyFolder(original.folder, copy.folder);
  for (const [app, text] of [
    [original, "original "],
    [copy, "copy "],
  ]) {
    app.goOffline();
    await app.start();
    await app.write(A, text);
  }
  for (const app of [original, copy]) app.goOnline();
  await converge(site, [original, copy], ["original", "copy", A]);
});

contract("fork: a folder that is restored from a backup edits offline, and gets its later edit back", async (site) => {
  const [app, backup] = [await authorOf(site, [A]), scratch()];
  await app.call("stop");
  await app.kill();
  copyFolder(app.folder, backup);
  await app.start();
  await app.write(A, "before ");
  await app.synced();
  await app.kill();
  rmSync(app.folder, { recursive: true });
  copyFolder(backup, app.folder);

  app.goOffline();
  await app.start();
  await app.write(A, "after ");
  app.goOnline();
  await converge(site, [app], ["before", "after", A]);
});

// Closed documents.

contract("downloads: a bulk download survives a kill, works offline, and catches up", async (site) => {
  const names = namesOf(FULL_SCALE ? 10_000 : MANY);
  await site.create("outside");
  const [author, app] = [await authorOf(site, names), await site.device({ token: tokenFor({ "": "write" }) })];
  await app.synced();
  app.goOffline();
  await app.restart();
  await app.shows({
    listed: names,
    documentCount: names.length,
    storedCount: names.length,
    unsentCount: 0,
    isSynced: false,
  });
  assert.deepEqual(await app.texts(...names), names);
  await app.call("open", { name: names.at(-1) });
  assert.deepEqual((await app.call("report", { names: [] })).open, { [names.at(-1)]: names.at(-1) });
  await assert.rejects(app.call("open", { name: "outside" }), { code: "INVALID_ARGUMENT" });

  await author.write(names[7], "new ");
  await author.synced();
  await site.restart();
  app.goOnline();
  await app.synced();
  assert.deepEqual([await app.texts(names[7]), app.errors()], [[`new ${names[7]}`], []]);
});

contract("uploads: offline edits and deletions of closed notes are uploaded after a kill", async (site) => {
  const [app, names] = [await authorOf(site, [A]), namesOf(MANY)];
  app.goOffline();
  await app.reaches({ state: "offline" });
  await app.call("writeNames", { names });
  await app.call("delete", { name: A });
  await app.restart();
  await app.shows({ listed: names, unsentCount: MANY + 1, isSynced: false });

  app.goOnline();
  await app.synced();
  await app.kill();
  const reader = await site.device();
  await reader.synced();
  await reader.shows({ listed: names });
  assert.deepEqual(await reader.texts(...names), names);
});

// Deletion.

contract("deletion: delete keeps the content for restore, and discard does not", async (site) => {
  const [here, there] = [await authorOf(site, [A, B, C]), await site.device()];
  await there.synced();
  await here.call("delete", { name: A });
  await here.call("discard", { name: B });
  await here.shows({ listed: [C] });
  await there.reaches({ ...SYNCED, listed: [C], deleted: [A, B] });

  await there.call("restore", { name: A });
  await here.reaches({ ...SYNCED, listed: [A, C], restored: [A] });
  for (const app of [here, there]) {
    await becomes(() => app.texts(A, B), [A, ""]);
    assert.deepEqual(app.errors(), []);
  }
});

contract(
  "deletion: an offline edit restores a deleted note whole, and a discarded note alone",
  async (site, client) => {
    const [here, there] = [
      await authorOf(site, [A, B, C], { summaries: true }),
      await site.device({ summaries: true }),
    ];
    await there.synced();
    there.goOffline();
    for (const name of [A, B]) await there.write(name, "offline ");
    await here.call("delete", { name: A });
    await here.call("discard", { name: B });
    await here.call("delete", { name: C });
    await here.synced();
    await here.shows({ listed: [] });

    await there.restart({ summaries: true });
    there.goOnline();
    await here.reaches({ restored: [A, B] });
    for (const app of [there, here]) {
      await app.synced();
      await app.shows({ listed: [A, B] });
      assert.deepEqual(await app.texts(A, B), [`offline ${A}`, "offline "]);
      await lists(app, client, { [A]: `offline ${A}`, [B]: "offline " });
    }
  },
);

contract(
  "deletion: a reader lists only permitted notes, cannot delete them, and sees them deleted",
  async (site, client) => {
    const [writer, shared] = [await authorOf(site, [A, B]), `${A}2`];
    const reader = await site.device({ token: tokenFor({ [A]: "read" }, { sub: "bob" }), summaries: true });
    await reader.synced();
    await reader.shows({ listed: [A] });
    await writer.write(C, "hidden");
    await writer.write(shared, "shared");
    await lists(reader, client, { [A]: A, [shared]: "shared" });
    await assert.rejects(reader.call("delete", { name: A }), { code: "FORBIDDEN" });

    await writer.call("discard", { name: A });
    await lists(reader, client, { [shared]: "shared" });
    await writer.call("delete", { name: shared });
    await reader.reaches({ ...SYNCED, listed: [], deleted: [A, shared] });
  },
);

// Purges and revocations.

contract(
  "revocation: a revoked user is refused and keeps their edits, and a later token uploads them",
  async (site) => {
    const app = await authorOf(site, [A]);
    await site.revoke("ada");
    const revokedAt = Math.floor(Date.now() / 1000);
    await app.reaches({ state: "refused", isSynced: false });
    await app.write(A, "kept ");
    await assert.rejects(app.synced(), { code: "UNAUTHENTICATED" });
    assert.deepEqual(await site.texts(A), [A]);

    await until("a new token is later than the revocation", () => Date.now() >= (revokedAt + 1) * 1000);
    await app.call("token", { token: tokenFor() });
    await app.reaches(SYNCED);
    assert.deepEqual(await site.texts(A), [`kept ${A}`]);
  },
);

contract("revocation: a note leaves the listing with the right to it, and returns with that right", async (site) => {
  const [author, app] = [await authorOf(site, [A, B]), await site.device()];
  await app.synced();
  await app.call("token", { token: tokenFor({ [A]: "write" }) });
  await app.reaches({ listed: [A] });
  for (const name of [B, A]) await author.write(name, "later ");
  await author.synced();
  await becomes(() => app.texts(A), [`later ${A}`]);
  await becomes(() => app.texts(B), [""]);

  await app.call("token", { token: tokenFor() });
  await app.reaches({ ...SYNCED, listed: [A, B] });
  await becomes(() => app.texts(B), [`later ${B}`]);
});

// A relay that has lost data.

for (const [source, method] of [
  ["a backup", "backup"],
  ["a copy of its folder", "copyFolder"],
]) {
  contract(
    `refill: a relay that is restored from ${source} gets back later edits, notes, deletions and files`,
    async (site) => {
      const [app, file] = [await authorOf(site, [A, B]), noise(100)];
      const restore = await site[method]();
      await app.write(A, "later ");
      await app.call("delete", { name: B });
      await app.write(C, "new", file);
      await app.synced();
      app.goOffline();
      await app.reaches({ state: "offline" });
      await restore();
      // Another device's writes must not hide the loss.
      const others = namesOf(5);
      const other = await authorOf(site, others);
      assert.deepEqual(await site.texts(A, C), [A, undefined]);

      app.goOnline();
      await app.synced();
      assert.deepEqual(
        [await site.texts(A, C), await site.files(C)],
        [[`later ${A}`, "new"], [referenceTo(file).sha256]],
      );
      await other.reaches({ listed: [...others, A, C] });
    },
  );
}

contract("refill: an erased file stays out, from its author and from a reader", async (site) => {
  const [author, reader, erased, kept] = [await site.device(), await site.device(), noise(100), noise(100)];
  await author.write(A, "secret", erased);
  await author.synced();
  await reader.fetches(A, erased);
  await author.call("erase", { name: A });
  await author.write(A, "kept", kept);
  await author.synced();
  await becomes(async () => (await reader.call("report", { names: [A] })).stored[A], "kept");
  await reader.fetches(A, kept);
  reader.goOffline();
  for (const app of [author, reader]) {
    await site.empty();
    app.goOnline();
    await becomes(async () => (await site.files(A)).includes(referenceTo(kept).sha256), true);
    await app.synced();
    assert.deepEqual(await site.files(A), [referenceTo(kept).sha256]);
    app.goOffline();
  }
});

contract(
  "refill: a note that was discarded after its refusal does not count as unsent",
  async (site, client) => {
    const app = await discardRefusedNote(site, client);
    await site.empty();
    await app.restart();
    await app.synced();
    await app.synced();
    await app.shows(SYNCED);
    assert.deepEqual([await site.texts(A), app.errors()], [[A], []]);
  },
  { quota: "documents=1" },
);

for (const withoutWorkspace of [false, true]) {
  const [options, mode] = [{ withoutWorkspace }, withoutWorkspace ? "without a workspace" : "with a workspace"];

  /** Waits for a device's uploads, after which `read` must return `expected`. @param {App} app @param {Client} client @param {() => Promise<unknown>} read @param {unknown} expected */
  const uploads = async (app, client, read, expected) => {
    await app.synced();
    if (withoutWorkspace && !client.syncsWithoutWorkspace) {
      await becomes(read, expected);
      await becomes(() => app.call("unsent"), []);
    }
    assert.deepEqual(await read(), expected);
  };

  contract(`refill: an emptied relay gets every closed note, ${mode}`, async (site, client) => {
    const [app, names] = [await site.device(options), namesOf(MANY)];
    for (let start = 0; start < names.length; start += 50)
      await Promise.all(names.slice(start, start + 50).map((name) => app.write(name, name)));
    await uploads(app, client, () => site.texts(names.at(-1)), [names.at(-1)]);
    await app.call("stop");
    await site.empty();
    await app.restart(options);
    await uploads(app, client, () => site.texts(names.at(-1)), [names.at(-1)]);
    await app.kill();
    const reader = await site.device();
    await reader.synced();
    await reader.shows({ storedCount: names.length });
    assert.deepEqual(await reader.texts(...names), names);
  });

  contract(`refill: a device uploads a file that it has only downloaded, ${mode}`, async (site, client) => {
    const [author, holder, file] = [await site.device(), await site.device(options), noise(100)];
    await author.write(A, "photo", file);
    await author.synced();
    await author.kill();
    await holder.call("download", { name: A });
    await holder.fetches(A, file);
    await holder.call("stop");
    await site.empty();
    await holder.restart(options);
    await uploads(holder, client, () => site.files(A), [referenceTo(file).sha256]);
    await (await site.device(options)).fetches(A, file);
  });

  contract(
    `refill: a device asks again for a copy of a file that the relay had made, ${mode}`,
    async (site, client) => {
      const [author, copier, file] = [await site.device(options), await site.device(options), noise(100)];
      const reference = referenceTo(file);
      await author.write(A, "photo", file);
      await uploads(author, client, () => site.files(A), [reference.sha256]);
      await copier.call("refer", { name: B, key: "photo", reference });
      await uploads(copier, client, () => site.files(B), [reference.sha256]);
      await copier.call("evict", { name: B });
      await copier.synced();
      for (const app of [author, copier]) await app.call("stop");
      await site.empty();
      for (const [app, name] of [
        [author, A],
        [copier, B],
      ]) {
        await app.restart(options);
        await uploads(app, client, () => site.files(name), [reference.sha256]);
      }
      await (await site.device(options)).fetches(B, file);
    },
  );
}

// Attachments.

contract(
  "attachments: a file that is attached offline is uploaded after a kill, and a waiting reader gets it",
  async (site) => {
    const [author, reader, file] = [await site.device({ isOffline: true }), await site.device(), noise(2_000_000)];
    await author.write(A, "photo", file);
    await author.restart();
    await author.shows({ isSynced: false, unsentCount: 1 });
    const download = watch(reader.fetches(A, file));
    await reader.synced();
    assert.equal(download.isSettled, false);

    author.goOnline();
    await author.synced();
    assert.deepEqual(await site.files(A), [referenceTo(file).sha256]);
    await download.promise;
    reader.goOffline();
    await reader.restart();
    await reader.fetches(A, file);
  },
);

contract("attachments: a workspace keeps the files of closed notes on request", async (site) => {
  const [author, first, second] = [await site.device(), noise(100), noise(1_200_000)];
  await author.write(A, "photo", first);
  await author.synced();
  const app = await site.device({ keepAttachments: true });
  await app.synced();
  await author.write(B, "photo", second);
  await author.synced();
  await becomes(() => app.texts(B), ["photo"]);
  await app.synced();
  app.goOffline();
  await app.restart();
  await app.fetches(A, first);
  await app.fetches(B, second);
});

/** @typedef {(app: App) => Promise<unknown>} Removal */
/** @type {Removal} */
const removeReference = (app) => app.call("refer", { name: A, key: "photo" });
/** @type {Removal} */
const discardNote = (app) => app.call("discard", { name: A });

for (const { when, remove, restarts, isRemote } of [
  { when: "its author discards the note", remove: discardNote },
  { when: "its author restarts and removes the reference", remove: removeReference, restarts: true },
  { when: "another device discards the note", remove: discardNote, isRemote: true },
  { when: "another device removes the reference", remove: removeReference, isRemote: true },
]) {
  contract(
    `attachments: the refusal of a file ends when ${when}`,
    async (site) => {
      const app = await site.device();
      await app.write(A, "photo", noise(150_000));
      await assert.rejects(app.synced(), { code: "QUOTA_BYTES", message: new RegExp(A) });
      await becomes(() => site.texts(A), ["photo"]);
      if (restarts) await app.restart();
      await app.shows({ isSynced: false, unsentCount: 1 });

      const remover = isRemote ? await site.device() : app;
      if (isRemote) await remover.synced();
      await remove(remover);
      await (isRemote ? app.reaches(SYNCED) : app.synced());
      await app.shows({ unsentCount: 0 });
      assert.deepEqual(await app.call("unsent"), []);
      await app.call("stop");
      await app.restart();
      await app.synced();
      await app.shows(SYNCED);
      assert.deepEqual(await app.call("unsent"), []);
    },
    { quota: "bytes=100KB" },
  );
}

for (const withoutWorkspace of [false, true]) {
  const opener = withoutWorkspace ? "open" : "a workspace's open";

  contract(`${opener} gives a new device the relay's content, and tells an empty note from it`, async (site) => {
    const text = noise(300_000);
    await site.post(A, text);
    const app = await site.device({ withoutWorkspace });
    assert.ok(isDeepStrictEqual(await app.call("glance", { name: A }), { text, isLoaded: true }));
    assert.deepEqual(await app.call("glance", { name: B }), { text: "", isLoaded: true });
    await site.post(B, "later");
    assert.deepEqual(await app.call("glance", { name: B }), { text: "later", isLoaded: true });
  });

  contract(`${opener} resolves as not loaded if the relay is unreachable, refuses or is silent`, async (site) => {
    await site.post(A, "hidden");
    const notLoaded = { text: "", isLoaded: false };
    for (const options of [{ isOffline: true }, { token: tokenFor({ "other/": "write" }) }, { token: "forged" }]) {
      const app = await site.device({ withoutWorkspace, ...options });
      assert.deepEqual(await app.call("glance", { name: A }), notLoaded);
    }
    const app = await site.newDevice();
    await app.holdConnections(async () => {
      await app.start({ withoutWorkspace });
      for (const waitForDownload of [false, true])
        assert.deepEqual(await app.call("glance", { name: A, waitForDownload }), notLoaded);
    });
    await becomes(() => app.call("glance", { name: A }), { text: "hidden", isLoaded: true });
  });
}

contract("a workspace opens with the relay's list on a new device, and as not loaded without a relay", async (site) => {
  await site.post(A, "a");
  await (await site.device({ waitsForList: true })).shows({ listed: [A], isLoaded: true });
  await (await site.device({ waitsForList: true, isOffline: true })).shows({ listed: [], isLoaded: false });
  const app = await site.newDevice();
  await app.holdConnections(() => app.start({ waitsForList: true }).then(() => app.shows({ isLoaded: false })));
});

contract("a bulk edit sees a note that a backend has just created, even if it is open and empty", async (site) => {
  const app = await site.device();
  await app.synced();
  const names = namesOf(8);
  for (const [index, name] of names.entries()) {
    if (index % 2 === 1) await app.call("open", { name });
    await site.post(name, "backend");
    await app.call("insert", { name, index: "backend".length, text: ", app" });
  }
  await app.synced();
  assert.deepEqual(await site.texts(...names), Array(names.length).fill("backend, app"));
});

await describe("the contract of the clients", { concurrency: true }, () => {
  for (const [profile, client] of Object.entries(CLIENTS)) {
    void describe(profile, { concurrency: 3 }, () => {
      for (const { title, body, flags, skip } of tests) {
        void it(title, { skip, timeout: FULL_SCALE ? 1_800_000 : 180_000 }, async (t) =>
          body(await startSite(t, profile, flags), client),
        );
      }
    });
  }
});
