// What a history does at its limits, on the embedded store.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import {
  backupHolds,
  connect,
  erasesAfterMemoryIsLowered,
  noise,
  reports,
  SMALL,
  stopsAloudAndStillErases,
} from "./history-limits.mjs";
import { HISTORY, routes } from "./history.mjs";
import { run, scratch, startRelay, until } from "./support.mjs";

/** @param {import("./support.mjs").Test} t */
function site(t) {
  const data = scratch();
  const [flags, folder] = [["--data", data], join(data, "history")];
  const files = () =>
    readdirSync(folder)
      .filter((name) => /^[0-9a-f]{32}$/.test(name))
      .map((name) => join(folder, name));
  return {
    flags,
    files,
    start: (/** @type {string[]} */ more) => startRelay(t, [...flags, ...more]),
    holds: (/** @type {string} */ text) => files().some((path) => readFileSync(path).includes(text)),
  };
}

await describe("the limits of a history", { concurrency: 2 }, () => {
  void it("stops aloud at the memory limit, still erases, and resumes", (t) => stopsAloudAndStillErases(t, site(t)));

  void it("keeps its versions when --memory is lowered, and is deleted only if an erasure cannot reach it", (t) =>
    erasesAfterMemoryIsLowered(t, site(t)));

  void it("keeps today's versions at the size limit, and resumes after forget", async (t) => {
    const { flags, start } = site(t);
    const limits = [...HISTORY, "--max-document-bytes", "1MiB"];
    const relay = await start(limits);
    const [doc, history] = [await connect(t, relay), routes(relay)];
    for (let round = 0; round < 4; round++) {
      await doc
        .map("m")
        .set("picture", new Uint8Array(Buffer.from(noise(400_000), "base64")))
        .saved("relay");
      await history.list();
    }
    const { versions, stopped } = await history.call("GET", "");
    assert.deepEqual([versions.length, stopped.includes("--max-document-bytes")], [3, true]);
    await relay.stop();
    assert.match(
      (await run(["doctor", ...flags, ...limits])).output,
      /WRONG .*gets no new versions.*--max-document-bytes/,
    );
    const again = routes(await start(limits));
    await again.forget(versions[0].id);
    assert.equal((await again.call("GET", "", { limit: 1 })).status, 200);
    assert.equal((await again.list()).length, 2);
  });

  void it("does not count values that were overwritten between two versions", async (t) => {
    const relay = await site(t).start(SMALL);
    const [doc, history] = [await connect(t, relay), routes(relay)];
    await doc.map("m").set("picture", noise(200_000)).saved("relay");
    await history.name("First");
    for (let round = 0; round < 14; round++) await doc.map("m").set("picture", noise(500_000)).saved("relay");
    const { id } = await history.name("Last");
    assert.ok((await history.read(id)).m.picture === doc.map("m").get("picture"));
  });

  void it("keeps erased content out of backups while its file cannot be written", async (t) => {
    const [{ flags, files, start, holds }, secret] = [site(t), noise(24)];
    const relay = await start(HISTORY);
    const [doc, history] = [await connect(t, relay), routes(relay)];
    doc.map("m").set("title", "Plan");
    await doc.map("m").set("secret", secret).saved("relay");
    const { id } = await history.name("Outline");
    const obstacle = `${files()[0]}.new`;
    mkdirSync(obstacle);
    await doc.map("m").erase("secret").saved("relay");
    await reports(relay, "histories_stopped", 1);
    await until("the secret leaves new backups", async () => !(await backupHolds(flags, secret)));
    assert.deepEqual([holds(secret), (await history.call("GET", `/versions/${id}`)).status], [true, 503]);
    assert.match((await run(["doctor", ...flags, ...HISTORY])).output, /WRONG .*gets no new versions/);
    rmdirSync(obstacle);
    assert.deepEqual([await history.read(id), holds(secret)], [{ m: { title: "Plan" } }, false]);
  });

  void it("refuses differences that can never fit in memory with 507", async (t) => {
    const relay = await site(t).start(SMALL);
    const [doc, history] = [await connect(t, relay), routes(relay)];
    let map = doc.map("m");
    for (let level = 0; level < 20; level++) map = map.map("k".repeat(1000));
    doc.transact(() => {
      for (let key = 0; key < 1000; key++) map.set(`${key}`, true);
    });
    await doc.saved("relay");
    const [{ id }] = await history.list();
    const { status, code } = await history.call("GET", "/diff", { to: id });
    assert.deepEqual([status, code], [507, "HISTORY_TOO_LARGE"]);
  });
});
