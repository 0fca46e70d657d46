// A workspace never mistakes a document that it does not know yet for an empty one, and removals reach its running operations.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, it } from "node:test";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { list, open, wipe, workspace } from "../../wasm/dist/index.node.js";
import { scratch, signingKey, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

const key = signingKey();

const stored = () => ({ namespace: randomUUID(), storage: fileStorage(scratch()) });
const purge = (relay, name) =>
  fetch(`http://${relay.host}/api/documents/${name}`, { method: "DELETE", headers: { connection: "close" } });
const outcome = (promise) =>
  promise.then(
    (value) => value,
    ({ code }) => code,
  );

async function device(t, relay, options = stored()) {
  const notes = await workspace("notes/", { relay: relay.url, ...options });
  t.after(() => closeLosingEdits(notes));
  return notes;
}

/** Returns the text that a bulk edit sees in each document, or the code of its failure. */
async function seenByUpdate(notes, names) {
  const seen = {};
  const { failed } = await notes
    .update(names, (note, name) => {
      seen[name] = note.text("body").toString();
    })
    .catch((error) => error);
  for (const { name, error } of failed) seen[name] = error.code;
  return names.map((name) => seen[name]);
}

await describe("what a device knows", { concurrency: 3 }, () => {
  void it("update and read give the content or fail, for every state of a document", async (t) => {
    const relay = await startRelay(t);
    const author = await device(t, relay);
    const names = ["live", "deleted", "discarded", "absent"].map((name) => `notes/${name}`);
    await author.update(names.slice(0, 3), (note) => note.text("body").insert(0, "Text"));
    await author.delete(names[1]);
    await author.delete(names[2], { discard: true });
    await author.synced();

    for (const options of [stored(), { ...stored(), keep: "opened" }, { namespace: randomUUID() }]) {
      assert.deepEqual(
        await seenByUpdate(await device(t, relay, { ...options, waitForDownload: false }), names),
        ["Text", "Text", "", ""],
        "before the listing",
      );
    }
    for (const [isOffline, updated, read] of [
      [false, ["Text", "Text", "", ""], { body: "Text" }],
      [true, ["OFFLINE", "OFFLINE", "", ""], "OFFLINE"],
    ]) {
      const [editor, reader] = [
        await device(t, relay, { ...stored(), keep: "opened" }),
        await device(t, relay, { ...stored(), keep: "opened" }),
      ];
      for (const notes of [editor, reader]) {
        await notes.synced();
        notes.offline(isOffline);
      }
      assert.deepEqual(await seenByUpdate(editor, names), updated);
      assert.deepEqual([await outcome(reader.read(names[1])), await reader.read(names[3])], [read, undefined]);
    }
  });

  void it("update fails for a purged document, and an open one reports the purge as a refusal", async (t) => {
    const relay = await startRelay(t);
    const notes = await device(t, relay);
    await notes.update(["notes/closed", "notes/open"], (note) => note.text("body").insert(0, "Text"));
    await notes.synced();
    const note = await notes.open("notes/open");
    t.after(() => closeLosingEdits(note));
    await note.synced();
    for (const name of notes.names()) await purge(relay, name);
    await until("the purges arrive", () => notes.names().length === 0 && note.status.refusal?.code === "PURGED");
    assert.equal(await outcome(note.synced()), "PURGED");
    for (const isOffline of [false, true]) {
      notes.offline(isOffline);
      assert.deepEqual(await seenByUpdate(notes, ["notes/closed"]), ["PURGED"]);
    }
  });

  void it("a wipe during a bulk edit leaves no document, and ends the status of an open one", async (t) => {
    const [relay, account] = [await startRelay(t), stored()];
    const notes = await device(t, relay, account);
    // Up to 256 documents are edited before the first report of progress, and the wipe must come before the last.
    const names = Array.from({ length: 1000 }, (_, index) => `notes/${index}`);
    await notes.update(names, (note) => note.counter("edits").add(1));
    const note = await notes.open("notes/open");
    await note.synced();
    let shown = note.status;
    const wipes = [];
    note.on("status", (status) => {
      shown = status;
    });
    const { failed } = await notes
      .update(names, (it) => it.counter("edits").add(1), {
        onProgress() {
          wipes[0] ??= wipe({ ...account, discardUnsent: true });
        },
      })
      .catch((error) => error);
    await Promise.all(wipes);
    assert.ok(failed.length > 0);
    assert.deepEqual([await list(account), shown.synced], [[], false]);
  });

  void it("a workspace without storage uploads a deletion before it returns, and borrows replica IDs", async (t) => {
    const [relay, replicas] = [await startRelay(t), new Set()];
    for (let run = 0; run < 5; run++) {
      const notes = await device(t, relay, { namespace: randomUUID() });
      await notes.synced();
      await notes.update(["notes/job"], (note) => {
        note.counter("runs").add(1);
        replicas.add(note.replica);
      });
      if (run === 4) {
        await notes.delete("notes/job");
        assert.deepEqual(
          [(await relay.request("/api/documents/notes/job")).status, JSON.parse((await relay.read("notes/job")).text)],
          [404, { runs: 5 }],
        );
      }
      await notes.close();
    }
    // A run can begin before the relay has received the previous run's ID.
    assert.ok(replicas.size < 5, `${replicas.size} replica IDs`);
  });

  void it("saved rejects on a refusal only if the app asks for that", async (t) => {
    const relay = await startRelay(t, ["--auth-key", key.file]);
    const tokenWith = (right) => key.token({ docs: [{ prefix: "", right }] });
    const doc = await open("plan", { relay: relay.url, token: tokenWith("read"), ...stored() });
    t.after(() => closeLosingEdits(doc));
    const write = doc.text("body").insert(0, "Text");
    const [patient, options] = [write.saved("relay", { rejectOnRefusal: false }), { rejectOnRefusal: true }];
    assert.deepEqual(
      await Promise.all(
        [write.saved("relay", options), doc.saved("relay", options), write.saved("local", options)].map(outcome),
      ),
      ["FORBIDDEN", "FORBIDDEN", undefined],
    );
    assert.equal(await outcome(doc.saved("relay", { reject: true })), "INVALID_ARGUMENT");
    doc.setToken(tokenWith("write"));
    await patient;
    await write.saved("relay", options);
  });
});
