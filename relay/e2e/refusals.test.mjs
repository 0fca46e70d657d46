// Refusals end when their cause does, seen from the npm package.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { open, workspace } from "../../wasm/dist/index.node.js";
import { fileStorage } from "../../wasm/dist/file-storage.js";
import { scratch, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

const DAY_MS = 86_400_000;

/** @param {import("./support.mjs").Test} t @param {import("./support.mjs").Relay} relay */
async function device(t, relay) {
  const notes = await workspace("notes/", { relay: relay.url, storage: fileStorage(scratch()) });
  t.after(() => closeLosingEdits(notes));
  /** @type {string[]} */
  const errors = [];
  notes.on("error", ({ code }) => errors.push(code));
  /** @param {string} name @param {string} text */
  async function write(name, text) {
    const note = await notes.open(name);
    note.text("body").insert(0, text);
    await note.close();
  }
  /** Waits until the workspace has reported that the relay refuses one closed note. @param {string} name @param {string} code */
  async function refuses(name, code) {
    await until("the error event", () => errors.includes("UPLOAD_FAILED"));
    await assert.rejects(notes.synced(), { code: "UPLOAD_FAILED", message: new RegExp(code) });
    assert.deepEqual(
      notes.status.refused.map((it) => [it.name, it.code]),
      [[name, code]],
    );
  }
  const recovers = () =>
    until(
      "a synced workspace",
      () => notes.status.synced && notes.status.refused.length === 0 && notes.status.unsent === 0,
    );
  return { notes, errors, write, refuses, recovers };
}

await test("a refused closed note is uploaded when another device makes room", async (t) => {
  const relay = await startRelay(t, ["--quota", "notes/:bytes=100kB"]);
  const [laptop, phone] = [await device(t, relay), await device(t, relay)];
  await laptop.write("notes/old", randomBytes(60_000).toString("base64"));
  await laptop.notes.synced();
  await phone.write("notes/new", randomBytes(60_000).toString("base64"));
  await phone.refuses("notes/new", "QUOTA_BYTES");
  await laptop.notes.delete("notes/old", { discard: true });
  await phone.recovers();
  assert.equal((await relay.read("notes/new")).status, 200);
  assert.deepEqual(phone.errors, ["UPLOAD_FAILED"]);
});

await test("a note written ten years ahead is refused until the clock is corrected, without a restart", async (t) => {
  const [relay, now] = [await startRelay(t), Date.now];
  const clock = t.mock.method(Date, "now", () => now() + 3_650 * DAY_MS);
  const { notes, write, refuses, recovers } = await device(t, relay);
  await write("notes/diary", "wrong date");
  await refuses("notes/diary", "CLOCK_AHEAD");
  clock.mock.restore();
  await recovers();
  await write("notes/diary", "right date, ");
  await notes.synced();
  assert.deepEqual(JSON.parse((await relay.read("notes/diary")).text), { body: "right date, wrong date" });
});

await test("an open note shows the refusal while the clock is ahead", async (t) => {
  const [relay, now] = [await startRelay(t), Date.now];
  const clock = t.mock.method(Date, "now", () => now() + 3 * DAY_MS);
  const note = await open("notes/diary", { relay: relay.url });
  t.after(() => closeLosingEdits(note));
  await note.synced();
  const write = note.map("meta").set("title", "Diary");
  await assert.rejects(write.saved("relay", { rejectOnRefusal: true }), { code: "CLOCK_AHEAD" });
  assert.equal(note.status.refusal?.code, "CLOCK_AHEAD");
  clock.mock.restore();
  await write.saved("relay", { rejectOnRefusal: false });
  await until("the end of the refusal", () => note.status.state === "online" && !note.status.refusal);
});

await test("a token is renewed within its lifetime although the clock is slow", async (t) => {
  const relay = await startRelay(t);
  let calls = 0;
  function token() {
    const iat = Math.floor((Date.now() + DAY_MS) / 1_000);
    return `e30.${Buffer.from(JSON.stringify({ sub: "ada", iat, exp: iat + 2, jti: ++calls })).toString("base64url")}.`;
  }
  const note = await open("notes/diary", { relay: relay.url, token });
  t.after(() => closeLosingEdits(note));
  await note.synced();
  const before = calls;
  await until("a renewal", () => calls > before);
});
