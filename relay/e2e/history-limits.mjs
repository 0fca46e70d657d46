// The tests of a history's limits that run on the embedded store and on PostgreSQL.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { open } from "../../wasm/dist/index.node.js";
import { HISTORY, NAME, routes } from "./history.mjs";
import { run, scratch, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */
/** @typedef {{ flags: string[], start: (flags: string[]) => Promise<Relay>, holds: (text: string) => boolean | Promise<boolean> }} Site
 * The flags that select the storage, a way to start a relay on it, and a search of its histories. */

/** With these flags, a history may have a decoded size of 12 MiB. */
export const SMALL = [...HISTORY, "--memory", "64MiB"];

/** Text that hardly compresses. @param {number} length */
export const noise = (length) => randomBytes(length).toString("base64").slice(0, length);

/** @param {Test} t @param {Relay} relay */
export async function connect(t, relay) {
  const doc = await open(NAME, { relay: relay.url, namespace: randomUUID(), storage: "memory" });
  t.after(() => closeLosingEdits(doc));
  await doc.synced();
  return doc;
}

/** @param {Relay} relay @param {string} name @param {number} value */
export const reports = (relay, name, value) =>
  until(`${name} is ${value}`, async () =>
    (await relay.request("/metrics")).text.includes(`\ndriftwood_${name} ${value}\n`),
  );

/** Whether a new backup contains a string. @param {string[]} flags @param {string} text */
export async function backupHolds(flags, text) {
  const file = scratch();
  const { ok, output } = await run(["backup", file, ...flags]);
  assert.ok(ok && output.includes("1 histories"), output);
  return readFileSync(file).includes(text);
}

/** @param {Test} t @param {Site} site */
export async function stopsAloudAndStillErases(t, { flags, start, holds }) {
  const [relay, secret, chapter] = [await start(SMALL), noise(24), noise(400_000)];
  const [doc, history] = [await connect(t, relay), routes(relay)];
  doc.map("m").set("title", "Plan");
  await doc.map("m").set("secret", secret).saved("relay");
  const named = await history.name("Outline");
  // One delta of this size would block the process for seconds, and relays would close the connections of concurrent tests.
  for (let picture = 0; picture < 8; picture++)
    await doc.map("pictures").set(`${picture}`, noise(470_000)).saved("relay");
  await doc.text("body").insert(0, chapter).saved("relay");
  const versions = await history.list();
  await doc.text("body").insert(0, noise(600_000)).saved("relay");

  const listed = await history.call("GET", "");
  assert.deepEqual(listed.versions, versions);
  assert.match(listed.stopped, /raise --memory/);
  for (const request of [
    ["POST", `/versions/${named.id}/restore`],
    ["PUT", "/versions/now/name", {}, { label: "Late" }],
    ["GET", "", { limit: 1 }],
  ]) {
    const { status, code } = await history.call(...request);
    assert.deepEqual([status, code], [507, "HISTORY_TOO_LARGE"], request[1]);
  }
  assert.equal(JSON.parse((await relay.read(NAME)).text).body.length, 1_000_000);
  await reports(relay, "histories_stopped", 1);
  const doctor = await run(["doctor", ...flags, ...SMALL]);
  assert.match(doctor.output, /WRONG +`notes\/plan` gets no new versions.*--memory/);

  assert.ok(await holds(secret));
  await doc.map("m").erase("secret").saved("relay");
  await until("the secret leaves the history", async () => !(await holds(secret)));
  await until("the secret leaves new backups", async () => !(await backupHolds(flags, secret)));
  assert.deepEqual(await history.read(named.id), { m: { title: "Plan" } });

  await doc.text("body").delete(0, 900_000).saved("relay");
  const [newest, ...older] = await history.list();
  assert.deepEqual([older, (await history.read(newest.id)).body.length], [versions, 100_000]);
  assert.ok((await history.read(older[0].id)).body === chapter);
  await reports(relay, "histories_stopped", 0);
}

/** @param {Test} t @param {Site} site */
export async function erasesAfterMemoryIsLowered(t, { start, holds }) {
  const [first, second] = [noise(24), noise(24)];
  let relay = await start([...HISTORY, "--memory", "1GiB"]);
  let doc = await connect(t, relay);
  const restart = async (/** @type {string} */ memory) => {
    await doc.close();
    await relay.stop();
    relay = await start([...HISTORY, "--memory", memory]);
    doc = await connect(t, relay);
  };
  doc.map("m").set("first", first);
  await doc.map("m").set("second", second).saved("relay");
  await routes(relay).list();
  for (let round = 0; round < 9; round++) {
    for (const key of ["left", "right"])
      await doc
        .map("m")
        .set(key, round < 8 ? noise(500_000) : "")
        .saved("relay");
    await routes(relay).list();
  }

  await restart("96MiB");
  await doc.map("m").erase("first").saved("relay");
  await until("the first secret leaves the history", async () => !(await holds(first)));
  assert.equal((await routes(relay).call("GET", "")).code, "HISTORY_TOO_LARGE");
  await restart("1GiB");
  assert.deepEqual([(await routes(relay).list()).length, await holds(second)], [11, true]);

  await restart("64MiB");
  await doc.map("m").erase("second").saved("relay");
  await reports(relay, "histories_deleted", 1);
  assert.deepEqual([await holds(second), (await routes(relay).list()).length], [false, 1]);
  assert.match(relay.log(), /deleted a history/);
}
