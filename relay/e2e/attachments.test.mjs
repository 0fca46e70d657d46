// What becomes of attachments in the npm package when references are copied or removed, and when a relay loses its files.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { discardAttachment, evictAttachments, prefetchAttachments } from "../../wasm/dist/attachments.js";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { destroy, onSaving, open, unsent, workspace } from "../../wasm/dist/index.node.js";
import { scratch, signingKey, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */

const key = signingKey();
const QUOTA = ["--quota", "notes/:bytes=100KB"];
const file = (size = 1_000) => new Blob([randomBytes(size)]);

/** @param {Test} t @param {Relay} relay @param {object} [options] */
async function device(t, relay, options) {
  const notes = await workspace("notes/", { relay: relay.url, storage: fileStorage(scratch()), ...options });
  t.after(() => closeLosingEdits(notes));
  return notes;
}

/** Attaches a file to a note that is closed afterwards. @param {{ open: Function }} notes @param {string} name @param {Blob} blob */
async function attach(notes, name, blob) {
  const note = await notes.open(name);
  const ref = await note.attach(blob);
  note.map("files").set("photo", ref);
  await note.close();
  return ref;
}

/** The hashes of a document's files on a relay. @param {Relay} relay @param {string} name @param {string} [token] */
async function hashesOn(relay, name, token) {
  const { attachments } = JSON.parse((await relay.request(`/api/attachments?document=${name}`, token)).text);
  return attachments.map((/** @type {{ sha256: string }} */ { sha256 }) => sha256);
}

await test("a workspace's status counts a file as soon as it is attached", async (t) => {
  const notes = await device(t, await startRelay(t));
  const note = await notes.open("notes/a");
  t.after(() => closeLosingEdits(note));
  await notes.synced();
  await note.attach(file());
  assert.deepEqual([notes.status.unsent, notes.status.synced], [1, false]);
});

await test("a stalled upload does not delay the same file for another client of the process", async (t) => {
  const [slow, fast, blob] = [await startRelay(t), await startRelay(t), file()];
  const [{ fetch }, stalled, resumed] = [globalThis, Promise.withResolvers(), Promise.withResolvers()];
  t.mock.method(globalThis, "fetch", async (url, options) => {
    if (options?.method === "PUT" && new URL(url).port === new URL(slow.url).port) {
      stalled.resolve();
      await resumed.promise;
    }
    return fetch(url, options);
  });
  try {
    await attach(await device(t, slow), "notes/a", blob);
    await stalled.promise;
    const { sha256 } = await attach(await device(t, fast), "notes/a", blob);
    await until("the other relay has the file", async () => (await hashesOn(fast, "notes/a")).includes(sha256));
  } finally {
    resumed.resolve();
  }
});

await test("prefetchAttachments reports a referenced file that is not uploaded yet, and waits for it on request", async (t) => {
  const relay = await startRelay(t);
  const [author, reader] = [await device(t, relay), await device(t, relay)];
  author.offline(true);
  const ref = await attach(author, "notes/a", file());
  const note = await reader.open("notes/a");
  t.after(() => closeLosingEdits(note));
  await note.map("files").set("copy", ref).saved("relay");
  const warnings = [];
  note.on("warning", ({ code, message }) => warnings.push(`${code}: ${message}`));
  await prefetchAttachments(note);
  assert.ok(
    warnings.some((warning) => warning.startsWith(`ATTACHMENT_MISSING: attachment ${ref.sha256} was not prefetched`)),
    warnings.join(),
  );
  const prefetch = prefetchAttachments(note, undefined, { wait: true });
  author.offline(false);
  await prefetch;
  reader.offline(true);
  assert.equal((await note.attachment(ref, { wait: false })).size, ref.size);
});

await test("undoing the removal of a refused file queues it again", async (t) => {
  const note = await (await device(t, await startRelay(t, QUOTA))).open("notes/a");
  t.after(() => closeLosingEdits(note));
  const files = note.map("files");
  await assert.rejects(files.set("photo", await note.attach(file(200_000))).saved("relay"), { code: "QUOTA_BYTES" });
  const undo = note.undoManager();
  await files.delete("photo").saved("relay");
  undo.undo();
  await assert.rejects(note.saved("relay"), { code: "QUOTA_BYTES" });
});

await test("a reference that is copied offline carries its file, also if the original is gone before the upload", async (t) => {
  const relay = await startRelay(t);
  const notes = await device(t, relay);
  notes.offline(true);
  const ref = await attach(notes, "notes/a", file(2_500_000));
  const copy = await notes.open("notes/b");
  copy.text("body").embed(0, { picture: `attachment:${ref.sha256}?size=${ref.size}&type=` });
  await copy.close();
  const [original, reopened] = [await notes.open("notes/a"), await notes.open("notes/b")];
  await discardAttachment(original, ref);
  assert.equal((await reopened.attachment(ref, { wait: false })).size, ref.size);
  await Promise.all([original.close(), reopened.close()]);
  notes.offline(false);
  await notes.synced();
  assert.deepEqual([await hashesOn(relay, "notes/a"), await hashesOn(relay, "notes/b")], [[], [ref.sha256]]);
});

await test("the relay copies a file that the device lacks, but only from a document that the user may read", async (t) => {
  const relay = await startRelay(t, ["--auth-key", key.file]);
  const author = await device(t, relay, { token: key.admin });
  const [shared, secret] = [
    await attach(author, "notes/shared/a", file(2_500_000)),
    await attach(author, "notes/secret", file()),
  ];
  await author.synced();
  const notes = await device(t, relay, { token: key.token({ docs: [{ prefix: "notes/shared/", right: "write" }] }) });
  const copy = await notes.open("notes/shared/b");
  t.after(() => closeLosingEdits(copy));
  /** @type {string[]} */
  const warnings = [];
  copy.on("warning", ({ code }) => warnings.push(code));
  await copy.map("files").set("both", [shared, secret]).saved("relay");
  assert.deepEqual(await hashesOn(relay, "notes/shared/b", key.admin), [shared.sha256]);
  assert.deepEqual(warnings, ["ATTACHMENT_MISSING"]);
});

await test("eviction keeps a file offline, and uploads one that the relay lacks", async (t) => {
  const data = scratch();
  const relay = await startRelay(t, [], { DRIFTWOOD_DATA: data });
  const note = await (await device(t, relay)).open("notes/a");
  t.after(() => closeLosingEdits(note));
  const ref = await note.attach(file());
  await note.saved("relay");
  note.offline(true);
  await evictAttachments(note);
  await note.attachment(ref, { wait: false });
  await relay.stop();
  rmSync(join(data, "attachments"), { recursive: true });
  const restarted = await startRelay(t, [], { DRIFTWOOD_DATA: data, DRIFTWOOD_LISTEN: relay.host });
  note.offline(false);
  await until("the connection", () => note.status.state === "online");
  await evictAttachments(note);
  await note.saved("relay");
  assert.deepEqual(await hashesOn(restarted, "notes/a"), [ref.sha256]);
});

await test("a device without a workspace refills an emptied relay with the files of its closed documents, and no others", async (t) => {
  const [relay, other, storage] = [await startRelay(t), await startRelay(t), fileStorage(scratch())];
  const author = await device(t, relay);
  const ref = await attach(author, "notes/a", file());
  await author.synced();
  await author.close();
  const [note, foreign] = [
    await open("notes/a", { relay: relay.url, storage }),
    await open("foreign", { relay: other.url, storage }),
  ];
  await note.synced();
  await note.attachment(ref);
  await foreign
    .map("files")
    .set("photo", await foreign.attach(file()))
    .saved("relay");
  await Promise.all([note.close(), foreign.close(), relay.stop()]);

  const emptied = await startRelay(t, [], { DRIFTWOOD_LISTEN: relay.host });
  const home = await open("home", { relay: relay.url, storage });
  t.after(() => closeLosingEdits(home));
  await until("the file", async () => (await hashesOn(emptied, "notes/a")).includes(ref.sha256));
  await until("the end of all uploads", async () => (await unsent({ storage })).length === 0);
  assert.deepEqual(await hashesOn(emptied, "foreign"), []);
});

await test("an unsent file that is moved to another note survives the removal of its source", async (t) => {
  const [relay, storage] = [await startRelay(t), fileStorage(scratch())];
  const notes = await device(t, relay, { storage });
  const removals = {
    destroy: async (source) => {
      await source.close();
      await destroy(source.name, { storage, discardUnsent: true });
    },
    discard: (source, ref) => discardAttachment(source, ref),
  };
  for (const [name, remove] of Object.entries(removals)) {
    notes.offline(true);
    const [source, target] = [await notes.open(`notes/${name}/source`), await notes.open(`notes/${name}/target`)];
    const ref = await source.attach(file(2_500_000));
    target.map("files").set("photo", ref);
    await remove(source, ref);
    notes.offline(false);
    await target.saved("relay");
    assert.deepEqual(await hashesOn(relay, target.name), [ref.sha256], name);
    await Promise.all([source.close(), target.close()]);
  }
});

await test("a copied reference is saved locally only once its file is", async (t) => {
  const notes = await device(t, await startRelay(t));
  notes.offline(true);
  const [ref, copy] = [await attach(notes, "notes/a", file(2_500_000)), await notes.open("notes/b")];
  t.after(() => closeLosingEdits(copy));
  await copy.map("files").set("photo", ref).saved("local");
  assert.equal((await copy.attachment(ref, { wait: false })).size, ref.size);
});

await test("reading a copied reference fetches a file whose source was uploaded after the copy", async (t) => {
  const relay = await startRelay(t);
  const [author, copier] = [await device(t, relay), await device(t, relay)];
  author.offline(true);
  const [ref, copy] = [await attach(author, "notes/a", file()), await copier.open("notes/b")];
  t.after(() => closeLosingEdits(copy));
  copy.on("warning", () => undefined);
  await copy.map("files").set("photo", ref).saved("relay");
  author.offline(false);
  await author.synced();
  assert.equal((await copy.attachment(ref, { wait: false })).size, ref.size);
});

await test("the workspace and the save indicator report a refused file", async (t) => {
  const notes = await device(t, await startRelay(t, QUOTA));
  const [note, errors, states] = [await notes.open("notes/a"), [], []];
  t.after(() => closeLosingEdits(note));
  note.on("error", () => undefined);
  notes.on("error", ({ code }) => errors.push(code));
  t.after(onSaving(note, (state) => states.push(state)));
  note.map("files").set("photo", await note.attach(file(200_000)));
  await until("the refusal", () => states.at(-1) === "refused" && notes.status.refused.length > 0 && errors.length > 0);
  assert.deepEqual(
    [errors, notes.status.refused.map(({ name, code }) => [name, code])],
    [["UPLOAD_FAILED"], [["notes/a", "QUOTA_BYTES"]]],
  );
  note.map("files").delete("photo");
  await until("the end of the refusal", () => states.at(-1) === "saved" && notes.status.refused.length === 0);
});
