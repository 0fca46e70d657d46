// A relay frees nothing while a peer is unheard, an operator has paused it, or its store was rolled back.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { describe, it } from "node:test";
import { deleteNote, device, expired, hasFile, inspects, pausesAndResumes } from "./expiry.mjs";
import { routes } from "./history.mjs";
import { replicated, run, scratch, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

const EXPIRE = ["--expire", "notes/:deleted=1s"];
const body = async (relay) => JSON.parse((await relay.read("notes/old")).text).body;

/** Two relays that hold the deleted note, and have stopped. The second one dials the first. */
async function stoppedMesh(t) {
  const [main, spare] = [
    ["--data", scratch()],
    ["--data", scratch()],
  ];
  const first = await startRelay(t, main);
  const second = await startRelay(t, [...spare, "--peer", first.url]);
  const ada = await deleteNote(t, first);
  await ada.edit("notes/old", replicated);
  await until("the first relay knows its peer", () => {
    try {
      return readFileSync(`${main[1]}/expiry-clock.json`);
    } catch {
      return false;
    }
  });
  await second.stop();
  return { main, spare, first, ada };
}

await describe("expiry on doubtful evidence", { concurrency: 3 }, () => {
  void it("a relay waits for its --peer, and then learns of a restore", async (t) => {
    const { main, spare, first, ada } = await stoppedMesh(t);
    await ada.notes.restore("notes/old");
    await ada.notes.synced();
    await Promise.all([ada.notes.close(), first.stop()]);
    const second = await startRelay(t, [...spare, ...EXPIRE, "--peer", first.url]);
    await until("the warning", () => second.log().includes(`expiry waits for the changes of ${first.url}`));
    await inspects(spare, /next run +deleted document notes\/old\n[^]*expiry waits for/);
    assert.match((await second.request("/metrics")).text, /^driftwood_expiry_held 1$/m);

    const again = await startRelay(t, [...main, "--listen", first.host]);
    await until("the wait ends", () => second.log().includes("expiry continues"));
    await deleteNote(t, again, "notes/witness");
    await until("the witness arrives", async () => (await second.read("notes/witness")).status === 200);
    await expired(second, "notes/witness");
    assert.deepEqual([await body(again), await body(second)], ["Milk", "Milk"]);
  });

  void it("a relay waits for a peer that used to connect, until the operator forgets it", async (t) => {
    const { main, first, ada } = await stoppedMesh(t);
    await Promise.all([ada.notes.close(), first.stop()]);
    const relay = await startRelay(t, [...main, ...EXPIRE]);
    const [, id] = await inspects(main, /next run[^]*expiry waits for the changes of relay (\w{16})/);
    await until("the warning", () => relay.log().includes(`expiry waits for the changes of relay ${id}`));
    assert.equal(await body(relay), "Milk");
    const doctor = await run(["doctor", ...main, "--expire", "notes/:deleted=6m"]);
    assert.match(doctor.output, new RegExp(`WRONG +relay ${id} used to connect[^]*freed after 6 minutes`));
    assert.match((await run(["expiry", "forget", "../typo", ...main])).output, /does not know a relay/);
    assert.ok((await run(["expiry", "forget", id, ...main])).ok);
    await expired(relay, "notes/old");
  });

  void it("inspect shows the deadlines under the rules of the latest start", async (t) => {
    const main = ["--data", scratch()];
    const first = await startRelay(t, main);
    await (await deleteNote(t, first)).notes.close();
    await first.stop();
    for (const period of ["30d", "90d", "20d"]) {
      const relay = await startRelay(t, [...main, "--expire", `notes/:deleted=${period}`]);
      await inspects(main, new RegExp(` ${period} +deleted document notes/old`));
      await relay.stop();
    }
  });

  void it("a relay waits for a peer whose link is silent but still open", async (t) => {
    const main = ["--data", scratch()];
    const [first, sockets] = [await startRelay(t, [...main, ...EXPIRE]), []];
    assert.ok((await run(["expiry", "pause", ...main])).ok);
    const line = createServer((inner) => {
      const outer = connect(Number(first.host.split(":")[1]), "127.0.0.1");
      for (const [from, to] of [
        [inner, outer],
        [outer, inner],
      ])
        from.on("error", () => {}).pipe(to);
      sockets.push(inner, outer);
    });
    await new Promise((resolve) => {
      line.listen(0, "127.0.0.1", resolve);
    });
    t.after(() => {
      for (const socket of sockets) socket.destroy();
    });
    const second = await startRelay(t, ["--peer", `ws://127.0.0.1:${line.address().port}/sync`]);
    const ada = await deleteNote(t, second);
    await inspects(main, /next run +deleted document notes\/old\n/);
    line.close();
    for (const socket of sockets) socket.unpipe().pause();
    await ada.notes.restore("notes/old");
    assert.ok((await run(["expiry", "resume", ...main])).ok);
    await until("the link times out", () => first.log().includes("expiry waits for the changes of relay"));
    assert.equal(await body(first), "Milk");
  });

  void it("a relay does not wait for its own address", async (t) => {
    const probe = await startRelay(t);
    await probe.stop();
    const relay = await startRelay(t, [...EXPIRE, "--listen", probe.host, "--peer", probe.url]);
    await deleteNote(t, relay);
    await expired(relay, "notes/old");
  });

  void it("a pause outlasts a restart", async (t) => {
    const flags = ["--data", scratch()];
    assert.match((await run(["expiry", "pause", ...flags])).output, /there is no store/);
    await pausesAndResumes(t, flags, () => startRelay(t, [...flags, ...EXPIRE]));
  });

  void it("periods start again in a copy of the folder, and after those of version 0.1.2", async (t) => {
    const flags = (folder) => ["--data", folder, "--expire", "notes/:deleted=30d"];
    const [folder, copy] = [scratch(), scratch()];
    const first = await startRelay(t, flags(folder));
    const ada = await deleteNote(t, first);
    const read = (path) => {
      try {
        return readFileSync(`${path}/expiry.json`, "utf8");
      } catch {
        return "";
      }
    };
    await until("the note is stored", () => read(folder));
    await Promise.all([ada.notes.close(), first.stop()]);
    // The period has ended in both folders: on the stored clock in the copy, and by the Unix times of format 1 in the original.
    cpSync(folder, copy, { recursive: true, filter: (path) => !path.endsWith(".sock") });
    const clock = readFileSync(`${copy}/expiry-clock.json`, "utf8");
    writeFileSync(`${copy}/expiry-clock.json`, clock.replace(/"now_ms":\d+/, `"now_ms":${31 * 86_400_000}`));
    await inspects(["--data", copy], /next run/);
    writeFileSync(
      `${folder}/expiry.json`,
      read(folder)
        .replace(`"format":2`, `"format":1`)
        .replace(/"clock":\d+,/, ""),
    );
    for (const path of [copy, folder]) {
      const before = read(path);
      // The second rule makes passes frequent.
      const relay = await startRelay(t, [...flags(path), "--expire", "other/:deleted=1s"]);
      await until("the note is rewritten", () => read(path) !== before);
      await inspects(["--data", path], /30d +deleted document notes\/old/);
      assert.equal(await body(relay), "Milk");
    }
  });

  for (const isOpen of [true, false]) {
    void it(`a file is uploaded again if its reference arrives after the period, from ${isOpen ? "an open" : "a closed"} document`, async (t) => {
      const flags = ["--data", scratch()];
      const strict = await startRelay(t, [
        ...flags,
        "--max-document-bytes",
        "64KiB",
        "--expire",
        "notes/:attachments=1s",
      ]);
      const { notes } = await device(t, strict);
      notes.on("error", () => {});
      const note = await notes.open("notes/album");
      t.after(() => closeLosingEdits(note));
      note.on("error", () => {});
      await note.text("body").insert(0, "Title").saved("relay");
      // The relay refuses this change, and all that follow it.
      note.text("body").insert(0, randomBytes(100_000).toString("base64"));
      const ref = await note.attach(new Blob(["scan"]));
      await note.map("files").set("scan", ref).saved("local");
      await until("the file is freed", () => strict.log().includes("deleted an unused attachment"));
      if (!isOpen) await note.close();
      await strict.stop();
      const relay = await startRelay(t, [...flags, "--listen", strict.host]);
      await until("the file returns", () => hasFile(relay, "notes/album", ref));
    });
  }
});

await it("undo does not take apart a record that was recovered after an expiry", async (t) => {
  const relay = await startRelay(t, ["--expire", "notes/:deleted=1s"]);
  const [name, ada, ben] = ["notes/board", await device(t, relay), await device(t, relay)];
  const board = await ada.notes.open(name);
  t.after(() => closeLosingEdits(board));
  const [shape, undo] = [board.map("shapes").map("a"), board.undoManager({ groupMs: 0 })];
  await shape.assign({ type: "box", x: 1 }).saved("relay");
  await ben.lists(name);
  ada.notes.offline(true);
  shape.set("x", 2);
  await ben.notes.delete(name);
  await expired(relay, name);
  ada.notes.offline(false);
  await until("the offer", async () => (await ada.notes.expiredNames()).length === 1);
  await ada.notes.recover(name);
  while (undo.undo());
  assert.deepEqual(shape.toJSON(), { type: "box", x: 2 });
});

await it("a late offline recovery brings back nothing that users have erased, in the document or in a version", async (t) => {
  const relay = await startRelay(t, ["--expire", "notes/:deleted=1s", "--history", "notes/"]);
  const [name, ada, first, late] = [
    "notes/keys",
    ...(await Promise.all([relay, relay, relay].map((it) => device(t, it)))),
  ];
  await ada.edit(name, (note) => note.text("body").insert(0, "Door 4711").saved("relay"));
  for (const other of [first, late]) {
    await other.shows(name, "Door 4711");
    other.notes.offline(true);
    await other.edit(name, (note) => void note.set("readers").add(note.replica));
  }
  await ada.notes.delete(name);
  await expired(relay, name);
  for (const { notes } of [first, late]) {
    notes.offline(false);
    await until("the offer", async () => (await notes.expiredNames()).length === 1);
    await notes.synced();
  }
  late.notes.offline(true);
  assert.equal(await first.notes.recover(name), true);
  await ada.shows(name, "Door 4711");
  await ada.edit(name, (note) => {
    note.text("body").erase(5, 4);
    return note.text("body").insert(5, "open").saved("relay");
  });
  assert.equal(await late.notes.recover(name), true);
  late.notes.offline(false);
  await late.shows(name, "Door open");
  await late.notes.synced();
  await ada.shows(name, "Door open");
  const history = routes(relay, undefined, name);
  const versions = await history.list();
  assert.ok(versions.length > 0);
  for (const { id } of versions) assert.doesNotMatch(JSON.stringify(await history.read(id)), /4711/);
});
