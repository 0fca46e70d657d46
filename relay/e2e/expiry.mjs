// The tests of expiry that run on the embedded store, in a mesh and on PostgreSQL.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import "../../wasm/dist/attachments.js";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { workspace } from "../../wasm/dist/index.node.js";
import { run, scratch, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

export async function device(t, relay, storage = fileStorage(scratch()), token) {
  const notes = await workspace("notes/", { relay: relay.url, namespace: randomUUID(), storage, token });
  t.after(() => closeLosingEdits(notes));
  return {
    notes,
    lists: (...names) => until(`the names [${names.join()}]`, () => isDeepStrictEqual(notes.names(), names)),
    shows: (name, text) => until(`"${text}" in ${name}`, async () => (await notes.read(name))?.body === text),
    edit: async (name, change) => {
      const note = await notes.open(name);
      const result = await change(note);
      await note.close();
      return result;
    },
  };
}

export async function expired(relay, name) {
  await until(`${name} expires`, async () => (await relay.read(name)).text.trim() === "{}");
}

/** Writes "Milk" into a note and deletes it. Returns the device. */
export async function deleteNote(t, relay, name = "notes/old") {
  const ada = await device(t, relay);
  await ada.edit(name, (note) => note.text("body").insert(0, "Milk").saved("relay"));
  await ada.notes.delete(name);
  await ada.notes.synced();
  return ada;
}

/** Waits until the output of `inspect` matches, and returns the match. */
export function inspects(flags, pattern) {
  return until(`inspect prints ${pattern}`, async () => pattern.exec((await run(["inspect", ...flags])).output));
}

/** `flags` select the store. `start` starts a relay on it with `--expire notes/:deleted=1s`. */
export async function pausesAndResumes(t, flags, start) {
  const first = await start();
  assert.ok((await run(["expiry", "pause", ...flags])).ok);
  await deleteNote(t, first);
  await inspects(
    flags,
    /next run +deleted document notes\/old\n +\d+ bytes would be freed by the next run\nexpiry is paused/,
  );
  await first.stop();
  const second = await start();
  await until("the warning", () => second.log().includes("expiry is paused"));
  assert.match((await second.read("notes/old")).text, /Milk/);
  assert.ok((await run(["expiry", "resume", ...flags])).ok);
  await expired(second, "notes/old");
}

export async function hasFile(relay, name, { sha256 }) {
  const response = await fetch(`http://${relay.host}/api/attachments/${sha256}?document=${name}`, {
    method: "HEAD",
    headers: { connection: "close" },
  });
  return response.status === 200;
}

/** The relays need `--expire notes/:deleted=1s`. */
export async function recoversAnOfflineEdit(t, first, second, storage) {
  const [ada, bob] = [await device(t, first), await device(t, second, storage)];
  await ada.edit("notes/plan", (note) => note.text("body").insert(0, "Milk and bread").saved("relay"));
  await bob.shows("notes/plan", "Milk and bread");
  const announced = [];
  bob.notes.on("expired", (name) => announced.push(name));
  bob.notes.offline(true);
  await bob.edit("notes/plan", (note) => void note.text("body").insert(4, ", eggs"));
  await ada.notes.delete("notes/plan");
  for (const relay of [first, second]) await expired(relay, "notes/plan");
  await ada.shows("notes/plan", undefined);
  await assert.rejects(ada.notes.restore("notes/plan"), { code: "DISCARDED" });

  bob.notes.offline(false);
  await ada.lists("notes/plan");
  for (const it of [ada, bob]) await it.shows("notes/plan", ", eggs");
  await until("the event", () => announced.length > 0);
  assert.deepEqual(
    [announced, await bob.notes.expiredNames(), await ada.notes.expiredNames()],
    [["notes/plan"], ["notes/plan"], []],
  );
  assert.equal(await ada.notes.recover("notes/plan"), false);
  await ada.edit("notes/plan", (note) => note.text("body").insert(6, "!").saved("relay"));
  assert.equal(await bob.notes.recover("notes/plan"), true);
  for (const it of [ada, bob]) await it.shows("notes/plan", "Milk, eggs! and bread");
  assert.deepEqual([await bob.notes.expiredNames(), await bob.notes.recover("notes/plan")], [[], false]);
}

/** The relays need `--expire notes/:deleted=1s`. */
export async function recoversOnceFromSeveralDevices(t, first, second) {
  const [name, ada, old, bob, cy] = [
    "notes/soup",
    ...(await Promise.all([first, first, first, second].map((relay) => device(t, relay)))),
  ];
  for (const [index, text, others] of [
    [0, "Leeks.", [old]],
    [5, " and salt", [bob, cy]],
  ]) {
    await ada.edit(name, (note) => {
      note.text("body").insert(index, text);
      note.counter("likes").add(2);
    });
    for (const other of others) {
      await other.shows(name, index === 0 ? "Leeks." : "Leeks and salt.");
      other.notes.offline(true);
      await other.edit(name, (note) => void note.set("cooks").add(note.replica));
    }
  }
  await ada.notes.delete(name);
  for (const relay of [first, second]) await expired(relay, name);
  const isOffered = ({ notes }) => until("the offer", async () => (await notes.expiredNames()).length === 1);
  old.notes.offline(false);
  await isOffered(old);
  await ada.lists(name);
  await ada.edit(name, (note) => note.counter("likes").add(30).saved("relay"));
  assert.equal(await old.notes.recover(name), true);
  await ada.shows(name, "Leeks.");
  for (const other of [bob, cy]) {
    other.notes.offline(false);
    await other.shows(name, "Leeks.");
    await isOffered(other);
    other.notes.offline(true);
  }
  for (const other of [bob, cy]) assert.equal(await other.notes.recover(name), true);
  for (const other of [bob, cy]) other.notes.offline(false);
  for (const other of [bob, cy]) await other.notes.synced();
  for (const { notes } of [ada, old, bob, cy]) {
    await until("the content returns once", async () => {
      const { body, likes } = await notes.read(name);
      return body === "Leeks and salt." && likes === 34 && (await notes.expiredNames()).length === 0;
    });
  }
}

export async function listsNoDiscardedDocumentAsDeleted(t, first, second) {
  const [ada, bob] = [await device(t, first), await device(t, second)];
  for (const name of ["notes/gone", "notes/kept"])
    await ada.edit(name, (note) => void note.text("body").insert(0, "Draft"));
  await bob.lists("notes/gone", "notes/kept");
  ada.notes.offline(true);
  for (const name of ada.notes.names()) await ada.notes.delete(name);
  await ada.notes.delete("notes/gone", { discard: true });
  assert.deepEqual(ada.notes.deletedNames(), ["notes/kept"]);
  ada.notes.offline(false);
  await until(
    "the trash",
    () => bob.notes.names().length === 0 && isDeepStrictEqual(bob.notes.deletedNames(), ["notes/kept"]),
  );
  const { notes } = await device(t, second);
  await notes.synced();
  assert.deepEqual([notes.names(), notes.deletedNames()], [[], ["notes/kept"]]);
}

/** The relays need `--expire notes/:attachments=3s`. Returns the references of the unused file and of those that stay. */
export async function freesOnlyUnusedFiles(t, first, second) {
  const { notes } = await device(t, first);
  const note = await notes.open("notes/album");
  t.after(() => closeLosingEdits(note));
  const attach = () => note.attach(new Blob([randomBytes(100)]));
  const everywhere = (ref, wanted) =>
    until(
      `the file is ${wanted ? "stored" : "gone"}`,
      async () =>
        (await hasFile(first, note.name, ref)) === wanted && (await hasFile(second, note.name, ref)) === wanted,
    );

  // The reference to this file reaches the relay before the file.
  const late = { bytes: randomBytes(100) };
  late.sha256 = Buffer.from(await crypto.subtle.digest("SHA-256", late.bytes)).toString("hex");
  note.text("body").insert(0, `see ${late.sha256}`);
  notes.offline(true);
  const [unused, mapped, picture] = [await attach(), await attach(), await attach()];
  note.map("files").set("unused", unused);
  note.map("files").set("mapped", mapped);
  note.text("body").embed(0, { image: `attachment:${picture.sha256}?size=100&type=image%2Fpng` });
  notes.offline(false);
  await everywhere(unused, true);
  await note.attach(new Blob([late.bytes]));
  await note.map("files").delete("unused").saved("relay");
  await everywhere(unused, false);
  for (const ref of [mapped, picture, late]) await everywhere(ref, true);
  return { note, unused, kept: [mapped, picture, late], everywhere };
}
