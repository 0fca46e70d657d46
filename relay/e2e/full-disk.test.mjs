// A relay whose file system is really full.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { device } from "./expiry.mjs";
import { HISTORY, NAME, routes } from "./history.mjs";
import { MIB, needsSmallDisk, relayOnSmallDisk } from "./small-disk.mjs";
import { run, signingKey, until } from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */

const key = signingKey();

/** Stores two notes of 1.8 MB on disk, whose records alternate in the log. @param {Test} t */
async function populated(t) {
  const site = await relayOnSmallDisk(t, ["--auth-key", key.file]);
  const values = Array.from({ length: 6 }, () => randomBytes(300_000).toString("base64"));
  for (const [index, value] of values.entries()) {
    for (const name of ["notes/old", "notes/kept"]) {
      const { status } = await site.relay.request(`/api/documents/${name}`, key.admin, {
        changes: [{ op: "set", at: ["m"], key: `${index}`, value }],
      });
      assert.equal(status, 200);
    }
  }
  await until("the ballast exists", () => existsSync(join(site.data, "ballast")));
  return {
    ...site,
    /** @param {number} status */
    isReady: (status) =>
      until(`/readyz responds with ${status}`, async () => (await site.relay.request("/readyz")).status === status),
    keepsTheOtherNote: async () => {
      const { m } = JSON.parse((await site.relay.read("notes/kept", key.admin)).text);
      assert.ok(Object.values(m).join() === values.join());
      assert.ok((await run(["verify", "--data", site.data])).ok);
    },
  };
}

await describe("a full disk", { skip: needsSmallDisk, concurrency: 2 }, () => {
  for (const [state, left, ballast] of [
    ["within the relay's reserve", 63.875 * MIB, 0],
    ["to the last byte", 0, 16 * MIB],
  ]) {
    void it(`filled ${state} fails /readyz and refuses edits, but a discard frees space`, async (t) => {
      const { relay, free, leave, clear, isReady, keepsTheOtherNote } = await populated(t);
      const { notes } = await device(t, relay, undefined, key.admin);
      await notes.synced();
      leave(left);
      await isReady(503);
      assert.match((await relay.request("/readyz")).text, /the disk is full/);
      assert.match((await relay.write("notes/kept", 1, key.admin)).text, /STORAGE_FULL/);

      await notes.delete("notes/old", { discard: true });
      await until("the note's space is free", () => free() > left + ballast + 1.5 * MIB);
      assert.equal((await relay.read("notes/old", key.admin)).text.trim(), "{}");
      await keepsTheOtherNote();
      if (left === 0) clear();
      await isReady(200);
      await until("an edit is stored", async () => (await relay.write("notes/new", 1, key.admin)).status === 200);
    });

    void it(`filled ${state} allows a purge, which frees the document and its files`, async (t) => {
      const { relay, data, free, leave, isReady, keepsTheOtherNote } = await populated(t);
      const body = randomBytes(2 * MIB);
      const url = `http://${relay.host}/api/attachments/${createHash("sha256").update(body).digest("hex")}?document=notes/old&size=${body.length}`;
      assert.equal(
        (await fetch(url, { method: "PUT", body, headers: { authorization: `Bearer ${key.admin}` } })).status,
        200,
      );
      leave(left);
      await isReady(503);
      const { ok, output } = await run(["purge", "notes/old", "--data", data]);
      assert.ok(ok, output);
      await until("the space is free", () => free() > left + ballast + 3.5 * MIB);
      await keepsTheOtherNote();
    });
  }

  void it("serves a history's stored versions, and records the later edit once there is space", async (t) => {
    const { relay, leave, clear } = await relayOnSmallDisk(t, HISTORY);
    await relay.write(NAME, 1);
    await routes(relay).name("First");
    await relay.write(NAME, 2);
    leave(0);
    const { status, versions, stopped } = await routes(relay).call("GET", "");
    assert.deepEqual([status, versions.map(({ label }) => label), typeof stopped], [200, ["First"], "string"]);
    clear();
    assert.equal((await routes(relay).list()).length, 2);
  });

  void it("lets an upload finish although the parts of others have filled the disk", async (t) => {
    const { relay, leave } = await relayOnSmallDisk(t, []);
    const { part_bytes: partBytes } = JSON.parse((await relay.request("/api/attachments")).text);
    const files = Array.from({ length: 5 }, () => randomBytes(2 * partBytes));
    const put = async (file, part) => {
      const url = `http://${relay.host}/api/attachments/${createHash("sha256").update(file).digest("hex")}?document=notes/a&size=${file.length}`;
      const [first, end] = [part * partBytes, (part + 1) * partBytes];
      return (
        await fetch(url, {
          method: "PUT",
          body: file.subarray(first, end),
          headers: { connection: "close", "upload-offset": String(first) },
        })
      ).ok;
    };
    for (const file of files) assert.ok(await put(file, 0));
    leave(128 * MIB);
    const finished = [];
    for (const file of files) finished.push(await put(file, 1));
    assert.deepEqual([finished[0], finished.includes(true)], [false, true]);
  });

  void it("without a byte or a ballast refuses a purge, and keeps the relay running", async (t) => {
    const { relay, data, leave, isReady } = await populated(t);
    leave(100 * MIB);
    rmSync(join(data, "ballast"));
    leave(0);
    await isReady(503);
    const { ok, output } = await run(["purge", "notes/old", "--data", data]);
    assert.ok(!ok && output.includes("no room for the purge record"), output);
    assert.equal((await relay.read("notes/old", key.admin)).status, 200);
  });
});
