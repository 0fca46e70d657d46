// Revocations on a database, and what backups and migrations carry between all kinds of store.
import assert from "node:assert/strict";
import { run, scratch, signingKey, until } from "../support.mjs";
import { filePath, stalledDownload, stalledUpload, storeFile } from "../transfers.mjs";
import {
  client,
  content,
  needsSeaweed,
  readyRelay,
  readyRelays,
  responds,
  send,
  startSeaweed,
  suite,
} from "./support.mjs";

const key = signingKey();
const AUTHENTICATION = ["--auth-key", key.file, "--auth-rule", "*:write"];

/** @param {string[]} args */
async function succeeds(...args) {
  const { ok, output } = await run(args);
  assert.ok(ok, output);
  return output;
}

/** @param {import("../support.mjs").Relay} relay */
const revokeEve = async (relay) =>
  assert.equal((await relay.request("/api/revocations", key.admin, { action: "revoke", user: "eve" })).status, 200);

await suite("revocations", 4, (test) => {
  // This test comes first, because it waits 30 seconds for the relay's audit.
  test("a running relay saves the revocations that the database has lost", async (t, server) => {
    const database = await server.createDatabase();
    const [flags, eve] = [[...database.flags, ...AUTHENTICATION], key.token({ sub: "eve" })];
    await revokeEve(await readyRelay(t, flags));
    await database.sql("DELETE FROM driftwood.revocations");
    await responds(await readyRelay(t, flags), "/api/documents", 401, eve);
    await until(
      "the row is back",
      async () => (await database.sql("SELECT count(*) FROM driftwood.revocations")) === "1",
    );
  });

  for (const kind of ["log", "redb", "postgres"]) {
    test(`backups and migrations of ${kind} carry revocations, owners and purges into every store`, async (t, server) => {
      /** @param {string} store */
      const create = async (store) => {
        const place = store === "postgres" ? (await server.createDatabase()).url : scratch();
        return { place, flags: ["--store", store, store === "postgres" ? "--database-url" : "--data", place] };
      };
      const source = await create(kind);
      const relay = await readyRelay(t, [...source.flags, ...AUTHENTICATION]);
      const [dated, undated] = [key.token({ sub: "eve" }), key.token({ sub: "eve", iat: undefined })];
      const authors = [await client(t, relay, "plan", undated), await client(t, relay, "gone", key.token())];
      for (const author of authors) await author.save("value", 1);
      await send(relay, "DELETE", "/api/documents/gone", { headers: { authorization: `Bearer ${key.admin}` } });
      await revokeEve(relay);
      for (const { doc } of authors) await doc.close();
      const [online, offline] = [scratch(), scratch()];
      const totals =
        /^1 documents in \d+ deltas, 1 ownership records, 1 purge records, 2 revocations\n(from the .+\n)?$/;
      assert.match(await succeeds("backup", online, ...source.flags), totals);
      await relay.stop();
      assert.match(await succeeds("backup", offline, ...source.flags), totals);
      const owner = async (/** @type {string[]} */ flags) =>
        /^replica.* eve$/m.exec(await succeeds("inspect", "plan", ...flags))[0];
      const expected = await owner(source.flags);

      for (const store of ["log", "redb", "postgres"]) {
        for (const backup of [online, offline, undefined]) {
          const { place, flags } = await create(store);
          const args = backup
            ? ["restore", backup, ...flags]
            : ["migrate", "--from", source.place, "--to", place, "--store", store];
          const [report, age] = (await succeeds(...args)).split("warning: the backup is ");
          assert.match(report, totals);
          assert.equal(age === undefined, backup === undefined);
          assert.equal(await owner(flags), expected);
          const copy = await readyRelay(t, [...flags, ...AUTHENTICATION]);
          for (const token of [dated, undated])
            assert.match((await copy.read("plan", token)).text, /revoked/, args.join(" "));
          assert.deepEqual(await content(copy, "plan", key.token({ sub: "eve" })), { m: { value: 1 } });
          assert.equal((await copy.read("gone", key.admin)).status, 410);
          await copy.stop();
        }
      }
    });
  }

  test("revoke ends a stalled request on another relay, also without the bus", async (t, server) => {
    const [database, otherBus] = [await server.createDatabase(), await server.createDatabase()];
    const flags = [...database.flags, ...AUTHENTICATION];
    const [first, second] = await readyRelays(t, 2, flags);
    const deaf = await readyRelay(t, [...flags, "--bus-url", otherBus.url]);
    const changes = await Promise.all(
      [second, deaf].map((relay) =>
        stalledUpload(t, relay, "POST /api/documents/plan", key.token({ sub: "eve" }), 100),
      ),
    );
    const [start, posted] = [Date.now(), revokeEve(first)];
    for (const change of changes) assert.match(await change.response(), /^HTTP.1.1 401/);
    t.diagnostic(`the requests ended after ${Date.now() - start} ms`);
    await posted;
  });

  test(
    "revoke ends stalled transfers of a bucket on another relay",
    async (t, server) => {
      const flags = [...(await server.createDatabase()).flags, ...AUTHENTICATION, "--attachments", "s3://files/live"];
      const [first, second] = await readyRelays(t, 2, flags, await startSeaweed(t));
      await storeFile(first, "plan", key.admin);
      const eve = key.token({ sub: "eve" });
      const [download, upload] = [
        await stalledDownload(t, second, filePath("plan"), eve),
        await stalledUpload(t, second, `PUT ${filePath("draft")}`, eve),
      ];
      await revokeEve(first);
      await download.isCut();
      assert.match(await upload.response(), /^HTTP.1.1 401/);
    },
    needsSeaweed(),
  );
});
