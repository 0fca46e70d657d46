// Long-lived workspaces on real relays, seen from the npm package: replica IDs, expiry and freed space.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync, rmSync } from "node:fs";
import { describe, it } from "node:test";
import { open } from "../../wasm/dist/index.node.js";
import {
  device,
  expired,
  freesOnlyUnusedFiles,
  hasFile,
  recoversAnOfflineEdit,
  recoversOnceFromSeveralDevices,
} from "./expiry.mjs";
import { replicated, run, scratch, startRelay, until } from "./support.mjs";

const PROCESSES = process.env.DRIFTWOOD_FULL_SCALE ? 5_000 : 30;
const EXPIRE = ["--expire", "notes/:deleted=1s,attachments=3s"];

async function replicaIds(relay, name) {
  const doc = await open(name, { relay: relay.url, namespace: randomUUID(), storage: "memory" });
  await doc.synced();
  // An encoded version starts with its number of entries.
  const [replicas] = doc.version();
  await doc.close();
  return replicas;
}

await describe("long-lived workspaces", { concurrency: 3 }, () => {
  void it("successive clients without storage share few replica IDs", async (t) => {
    const relay = await startRelay(t);
    for (let number = 0; number < PROCESSES; number++) {
      const doc = await open("jobs", { relay: relay.url, namespace: randomUUID(), storage: "memory" });
      await doc.synced();
      await doc.counter("runs").add(1).saved("relay");
      await doc.close();
    }
    assert.deepEqual(JSON.parse((await relay.read("jobs")).text), { runs: PROCESSES });
    const count = await replicaIds(relay, "jobs");
    t.diagnostic(`${PROCESSES} clients used ${count} replica IDs`);
    assert.ok(count <= 10, `${count} replica IDs`);
  });

  void it("deleting, discarding and restoring a document many times uses few replica IDs", async (t) => {
    const relay = await startRelay(t);
    const [ada, bob] = [await device(t, relay), await device(t, relay)];
    for (let round = 0; round < 20; round++) {
      await ada.edit("notes/a", (note) => note.map("m").set("round", round).saved("relay"));
      await ada.notes.delete("notes/a", { discard: round % 2 === 0 });
      await ada.notes.synced();
      await until(
        "the deletion",
        () => bob.notes.names().length === 0 && bob.notes.deletedNames().length === round % 2,
      );
      await ada.notes.restore("notes/a");
      await bob.lists("notes/a");
    }
    const count = await replicaIds(relay, "notes/a");
    assert.ok(count <= 13, `${count} replica IDs`);
  });

  void it("a document that two unlinked relays expire stays deleted, and leaves their backups", async (t) => {
    const [folders, secret] = [[scratch(), scratch()], randomBytes(16).toString("hex")];
    const start = (index, flags) => startRelay(t, ["--data", folders[index], ...flags]);
    const backupHasSecret = async (folder) => {
      const [file, restored] = [scratch(), scratch()];
      assert.ok((await run(["backup", file, "--data", folder])).ok);
      assert.ok((await run(["restore", file, "--data", restored])).ok);
      const { text } = await (await startRelay(t, ["--data", restored])).read("notes/old");
      return text.includes(secret) || readFileSync(file).includes(secret);
    };
    let near = await start(0, []);
    let far = await start(1, ["--peer", near.url]);
    const ada = await device(t, near);
    await ada.edit("notes/old", (note) => replicated(note.map("m").set("secret", secret)));
    await ada.notes.delete("notes/old");
    await ada.edit("notes/old", (note) => note.saved("replicated"));
    await Promise.all([ada.notes.close(), near.stop(), far.stop()]);
    assert.ok(await backupHasSecret(folders[1]));

    // The first relay would wait for the second one, which this file lists.
    rmSync(`${folders[0]}/expiry-clock.json`, { force: true });
    [near, far] = await Promise.all([start(0, EXPIRE), start(1, EXPIRE)]);
    for (const relay of [near, far]) await expired(relay, "notes/old");
    await far.stop();
    far = await start(1, [...EXPIRE, "--peer", near.url]);
    for (const relay of [near, far]) {
      const { notes, edit } = await device(t, relay);
      await edit("notes/old", async (note) => {
        await note.synced();
        await replicated(note);
      });
      await notes.synced();
      assert.deepEqual([notes.names(), notes.deletedNames(), await notes.read("notes/old")], [[], [], {}]);
    }
    for (const folder of folders)
      await until("the content leaves the backup", async () => !(await backupHasSecret(folder)));
  });

  for (const storage of [undefined, "memory"]) {
    void it(`an offline edit returns after an expiry, and recover brings back the rest, with ${storage ?? "file"} storage`, async (t) => {
      const near = await startRelay(t, EXPIRE);
      await recoversAnOfflineEdit(t, near, await startRelay(t, [...EXPIRE, "--peer", near.url]), storage);
    });
  }

  void it("an unused file leaves two linked relays, stays gone, and returns with its reference", async (t) => {
    const [near, folder] = [await startRelay(t, EXPIRE), scratch()];
    const far = await startRelay(t, [...EXPIRE, "--peer", near.url, "--data", folder]);
    const { note, unused, kept } = await freesOnlyUnusedFiles(t, near, far);
    await far.stop();
    // A new link compares all files. This one shows when it has.
    const witness = await note.attach(new Blob(["witness"]));
    await note.map("files").set("witness", witness).saved("relay");
    const linked = await startRelay(t, [...EXPIRE, "--peer", near.url, "--data", folder]);
    await until("the comparison", () => hasFile(linked, note.name, witness));
    for (const relay of [near, linked]) {
      assert.deepEqual(await Promise.all([unused, ...kept].map((ref) => hasFile(relay, note.name, ref))), [
        false,
        true,
        true,
        true,
      ]);
    }
    await note.map("files").set("again", unused).saved("relay");
    await until("the file returns", () => hasFile(linked, note.name, unused));
  });

  void it("a file whose reference was deleted before its upload is still uploaded", async (t) => {
    const relay = await startRelay(t);
    const { notes, edit } = await device(t, relay);
    notes.offline(true);
    const ref = await edit("notes/a", async (note) => {
      const photo = await note.attach(new Blob(["photo"]));
      await note.map("files").set("photo", photo).saved("local");
      note.map("files").delete("photo");
      return photo;
    });
    notes.offline(false);
    await notes.synced();
    assert.ok(await hasFile(relay, "notes/a", ref));
  });

  void it("recoveries on several devices bring the newest content back once", async (t) => {
    const near = await startRelay(t, EXPIRE);
    await recoversOnceFromSeveralDevices(t, near, await startRelay(t, [...EXPIRE, "--peer", near.url]));
  });

  void it("a new device downloads a deleted document only when it reads or opens it", async (t) => {
    const relay = await startRelay(t);
    const ada = await device(t, relay);
    for (const name of ["notes/1", "notes/2"]) {
      await ada.edit(name, (note) => note.text("body").insert(0, name).saved("relay"));
      await ada.notes.delete(name);
    }
    await ada.notes.synced();
    const { notes, edit } = await device(t, relay);
    await notes.synced();
    assert.deepEqual(
      [notes.deletedNames(), notes.revision("notes/1"), notes.status.bytes],
      [["notes/1", "notes/2"], undefined, 0],
    );
    assert.deepEqual(await notes.read("notes/1"), { body: "notes/1" });
    assert.equal(await edit("notes/2", (note) => note.text("body").toString()), "notes/2");
    assert.deepEqual(notes.names(), []);
  });

  void it("a new device never lists a deleted document while it opens it", async (t) => {
    const relay = await startRelay(t);
    const ada = await device(t, relay);
    const names = ["notes/1", "notes/2", "notes/3"];
    for (const name of names) {
      await ada.edit(name, (note) => note.text("body").insert(0, name).saved("relay"));
      await ada.notes.delete(name);
    }
    await ada.notes.synced();
    const visit = async () => {
      const { notes, edit } = await device(t, relay);
      await notes.synced();
      const listed = [];
      notes.on("change", () => listed.push(...notes.names()));
      for (const name of names) {
        assert.equal(await edit(name, (note) => note.text("body").toString()), name);
        listed.push(...notes.names());
      }
      await notes.synced();
      assert.deepEqual([listed, notes.deletedNames()], [[], names]);
    };
    await Promise.all(Array.from({ length: 6 }, visit));
  });

  void it("a discard frees the quota of documents and of bytes", async (t) => {
    const relay = await startRelay(t, ["--quota", "notes/:documents=1,bytes=300KiB"]);
    const { notes, edit } = await device(t, relay);
    for (const name of ["notes/1", "notes/2", "notes/3"]) {
      await edit(name, async (note) => {
        note.on("error", () => {});
        note.map("files").set("photo", await note.attach(new Blob([randomBytes(200_000)])));
        await until(`${name} is accepted`, () =>
          note.saved("relay").then(
            () => true,
            () => false,
          ),
        );
      });
      await notes.delete(name, { discard: true });
      await notes.synced();
    }
    assert.deepEqual([notes.names(), notes.deletedNames()], [[], []]);
  });

  void it("inspect shows what is due, and a restart keeps the period", async (t) => {
    const flags = ["--data", scratch(), "--expire", "notes/:deleted=30d"];
    const relay = await startRelay(t, flags);
    const { notes, edit } = await device(t, relay);
    await edit("notes/old", (note) => note.text("body").insert(0, "Milk").saved("relay"));
    await notes.delete("notes/old");
    const isListed = async () =>
      /(29|30) ?d.*deleted document notes\/old/.test((await run(["inspect", ...flags.slice(0, 2)])).output);
    await until("the report", isListed);
    await until("the note is stored", () => {
      try {
        return readFileSync(`${flags[1]}/expiry.json`);
      } catch {
        return false;
      }
    });
    await relay.stop();
    assert.ok(await isListed());
  });
});
