// The change feed and webhooks on a data folder.
import assert from "node:assert/strict";
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import {
  deliversWebhooksAfterAKill,
  flags,
  keepsTheCursorOfAListing,
  key,
  missesNoChangeAcrossKills,
  obeysRightsErasuresAndPurges,
  purge,
  reader,
} from "./changes.mjs";
import { run, scratch, startRelay, until } from "./support.mjs";

/** @param {import("./support.mjs").Test} t */
function folder(t, data = scratch(), store = "log") {
  return {
    data,
    start: (/** @type {string[]} */ more) => startRelay(t, ["--data", data, "--store", store, ...more]),
    holds: (/** @type {string} */ text) => readFileSync(join(data, "catalog")).includes(text),
  };
}

await describe("changes", { concurrency: 3 }, () => {
  for (const store of ["log", "redb"])
    void it(`a reader misses no change across kills on ${store}`, (t) =>
      missesNoChangeAcrossKills(folder(t, scratch(), store).start));

  void it("the feed obeys rights, erasures, purges and new rules", (t) => {
    const { start, holds } = folder(t);
    return obeysRightsErasuresAndPurges(t, start, holds);
  });

  void it("webhooks are delivered after a kill, and a purged name goes with its delivery", async (t) => {
    const { start, holds } = folder(t);
    await deliversWebhooksAfterAKill(t, start);
    await until("the name leaves the catalog", () => !holds("purged"));
  });

  void it("a purge leaves no name before the first reader, and reaches a stopped relay's catalog", async (t) => {
    const { data, start, holds } = folder(t);
    const [relay, backend] = [await start(flags()), reader()];
    for (const name of ["issues/1", "issues/2"]) await relay.write(name, "secret", key.admin);
    await until("the rows are stored", () => holds("issues/2"));
    await purge(relay, "issues/1");
    assert.equal(holds("issues/1"), false);
    await backend.read(relay);
    await relay.stop();
    assert.ok((await run(["purge", "issues/2", "--data", data])).ok);
    assert.equal(holds("secret"), false);
    const { changes } = await backend.read(await start(flags()));
    assert.deepEqual(changes, [{ name: "issues/2", version: null, state: "purged" }]);
  });

  void it("the cursor of a listing survives a kill", (t) => keepsTheCursorOfAListing(folder(t).start));

  void it("a cursor is gone in a copied or restored folder", async (t) => {
    const [original, copy, restored, file] = [folder(t), folder(t), folder(t), scratch()];
    const [relay, backend] = [await original.start(flags()), reader()];
    await relay.write("issues/1", 1, key.admin);
    await backend.until(relay, "the row", () => backend.seen.size);
    assert.ok((await run(["backup", file, "--data", original.data])).ok);
    await relay.stop();
    cpSync(original.data, copy.data, { recursive: true, filter: (path) => !path.endsWith(".sock") });
    assert.ok((await run(["restore", file, "--data", restored.data])).ok);
    for (const { start } of [copy, restored]) {
      const [other, again] = [await start(flags()), reader()];
      const { status, code } = await backend.request(other);
      assert.deepEqual([status, code], [410, "CURSOR_GONE"]);
      await again.until(other, "the row is back", () => again.seen.size);
    }
  });
});
