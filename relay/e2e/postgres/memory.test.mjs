// Memory limits on a shared database: decoded sizes, and documents that are set aside for all relays.
import assert from "node:assert/strict";
import { until } from "../support.mjs";
import { client, metric, prints, readyRelay, send, suite } from "./support.mjs";

const BLANK = new Uint8Array(250_000);

/** Saves blank frames until one is refused, and returns how many were saved. */
async function fill(writer, prefix, max) {
  const refused = new Promise((done) => writer.doc.on("error", () => done(false)));
  for (let saved = 0; saved < max; saved++) {
    if (
      !(await Promise.race([
        writer.save(`${prefix}${saved}`, BLANK).then(
          () => true,
          () => false,
        ),
        refused,
      ]))
    )
      return saved;
  }
  return max;
}

await suite("memory", 3, (test) => {
  test("a quota counts content that compresses well", async (t, server) => {
    const { flags } = await server.createDatabase();
    const writer = await client(
      t,
      await readyRelay(t, [...flags, "--quota", "users/*/:bytes=256KiB"]),
      "users/ada/frames",
    );
    assert.equal(await fill(writer, "frame", 100), 8);
    await writer.gets("QUOTA_BYTES");
  });

  test("the decoded size includes what other relays have accepted", async (t, server) => {
    const flags = [...(await server.createDatabase()).flags, "--memory", "64MiB"];
    assert.equal(await fill(await client(t, await readyRelay(t, flags), "frames"), "first", 20), 20);
    const second = await client(t, await readyRelay(t, flags), "frames");
    await second.synced();
    assert.equal(await fill(second, "second", 100), 5);
    assert.match((await second.gets("LIMIT_DOCUMENT_SIZE")).message, /12582912 bytes/);
  });

  test("an oversized document is set aside for every relay, and is still served", async (t, server) => {
    const database = await server.createDatabase();
    const large = await readyRelay(t, [...database.flags, "--memory", "8GiB"]);
    const writer = await client(t, large, "frames");
    assert.equal(await fill(writer, "frame", 40), 40);
    await writer.doc.close();
    await large.stop();
    // The log now awaits the checkpoint that removes erased content.
    await database.sql("UPDATE driftwood.documents SET erased = head");

    const flags = [...database.flags, "--memory", "64MiB"];
    const first = await readyRelay(t, flags);
    await until("the document is set aside", async () => (await metric(first, "documents_set_aside")) === 1);
    const second = await readyRelay(t, flags);
    assert.equal(await metric(second, "documents_set_aside"), 1);
    await prints(["doctor", ...flags], /`frames` is set aside: its checkpoint needs more than the 36 MiB/, false);
    assert.equal((await second.read("frames")).status, 507);
    await (await client(t, second, "frames")).sees("frame39", BLANK);
    assert.equal((await second.write("notes", "other documents work")).status, 200);

    assert.equal((await send(second, "DELETE", "/api/documents/frames")).status, 200);
    assert.equal(await database.rows("set_aside", "frames"), 0);
  });

  test("a relay with more memory retries a document that is set aside, without a write", async (t, server) => {
    const database = await server.createDatabase();
    const first = await readyRelay(t, [...database.flags, "--memory", "64MiB"]);
    assert.equal((await first.write("frames", "small")).status, 200);
    await first.stop();
    const record = JSON.stringify({ state: "too-large", attempts: 1, since_ms: 0, budget: 1 << 20 });
    await database.sql(`INSERT INTO driftwood.set_aside SELECT id, '${record}' FROM driftwood.documents`);
    assert.equal(await database.rows("set_aside", "frames"), 1);

    const second = await readyRelay(t, [...database.flags, "--memory", "64MiB"]);
    await until("the record is removed", async () => (await database.rows("set_aside", "frames")) === 0);
    assert.equal((await second.read("frames")).status, 200);
  });
});
