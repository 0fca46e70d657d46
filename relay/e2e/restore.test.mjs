// What `restore` and `migrate` carry over and warn about, and the record of the last backup.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { Bucket } from "./bucket.mjs";
import { deleteNote } from "./expiry.mjs";
import { needsPostgres, readyRelay, startServer } from "./postgres/support.mjs";
import { root, run, scratch, signingKey, startRelay, until } from "./support.mjs";

/** @param {string[]} args @param {object} [env] */
async function succeeds(args, env) {
  const { ok, output } = await run(args, env);
  assert.ok(ok, output);
  return output;
}

/** @param {import("./support.mjs").Relay} relay @param {RegExp} line */
const serves = (relay, line) =>
  until(`the metrics have ${line}`, async () => line.test((await relay.request("/metrics")).text));

/** @param {string[]} flags */
const isPaused = async (flags) => (await succeeds(["inspect", ...flags])).includes("expiry is paused");

await describe("restore and migrate", { concurrency: 3 }, () => {
  void it("keep a pause of expiry, and start none", async (t) => {
    const [data, paused, running, restored, migrated, other] = Array.from({ length: 6 }, () => scratch());
    const relay = await startRelay(t, ["--data", data]);
    await deleteNote(t, relay);
    await succeeds(["backup", running, "--data", data]);
    await succeeds(["expiry", "pause", "--data", data]);
    await succeeds(["backup", paused, "--data", data]);
    assert.match(await succeeds(["restore", paused, "--data", restored]), /expiry stays paused/);
    assert.match(await succeeds(["migrate", "--from", restored, "--to", migrated]), /expiry stays paused/);
    const last = await startRelay(t, ["--data", migrated, "--expire", "notes/:deleted=1s"]);
    await serves(last, /^driftwood_expiry_held 1$/m);
    assert.match((await last.read("notes/old")).text, /Milk/);
    await succeeds(["restore", running, "--data", other]);
    assert.equal(await isPaused(["--data", other]), false);
  });

  void it("keep a pause on PostgreSQL, where a backup is recorded too", { skip: needsPostgres() }, async (t) => {
    const server = await startServer(t);
    const [first, second] = [await server.createDatabase(), await server.createDatabase()];
    const [data, file, migrated] = [scratch(), scratch(), scratch()];
    const relay = await startRelay(t, ["--data", data]);
    await relay.write("plan", 1);
    await relay.stop();
    await succeeds(["expiry", "pause", "--data", data]);
    await succeeds(["migrate", "--from", data, "--to", first.url]);
    await succeeds(["backup", file, ...first.flags]);
    await succeeds(["restore", file, ...second.flags]);
    await succeeds(["migrate", "--from", second.url, "--to", migrated]);
    assert.equal(await isPaused(["--data", migrated]), true);
    await serves(await readyRelay(t, first.flags), /^driftwood_backup_age_seconds \d{1,3}$/m);
  });

  void it("restore names the uploads and deletions that the bucket shows, and says what it cannot know", async (t) => {
    const [bucket, data, file] = [await Bucket.start(t), scratch(), scratch()];
    const flags = (/** @type {string} */ folder, name = "files") => ["--data", folder, "--attachments", `s3://${name}`];
    const relay = await startRelay(t, flags(data), bucket.env);
    const upload = async (/** @type {string} */ name) => {
      await relay.write(name, 1);
      const url = `http://${relay.host}/api/attachments/${createHash("sha256").update(name).digest("hex")}?document=${name}&size=${name.length}`;
      assert.equal((await fetch(url, { method: "PUT", body: name })).status, 200);
    };
    for (const name of ["kept", "secret"]) await upload(name);
    await succeeds(["backup", file, ...flags(data)], bucket.env);
    await upload("later");
    await succeeds(["purge", "secret", ...flags(data)], bucket.env);
    await relay.stop();

    const output = await succeeds(["restore", file, ...flags(scratch())], bucket.env);
    assert.match(output, /uploaded after the backup.*: 1 in `later`\n/);
    assert.match(output, /purged or had expired after the backup are back: 1 in `secret`\n/);
    assert.match(
      output,
      /the backup is \d+[sm] old, and a restore cannot know[^]*Revoked users[^]*Purged documents[^]*attachments[^]*pause/,
    );
    assert.doesNotMatch(await succeeds(["restore", file, ...flags(scratch(), "new")], bucket.env), /after the backup/);
    assert.match(
      await succeeds(["restore", join(root, "tests/e2e/fixtures/format-1.backup")]),
      /records neither its time/,
    );
  });

  void it("restore keeps and counts the target's own revocations and purges", async (t) => {
    const [key, data, target, file] = [signingKey(), scratch(), scratch(), scratch()];
    const start = (/** @type {string} */ folder) => startRelay(t, ["--data", folder, "--auth-key", key.file]);
    const eve = key.token({ sub: "eve", docs: [{ prefix: "", right: "read" }] });
    const old = await start(data);
    for (const name of ["plan", "secret"]) await old.write(name, 1, key.admin);
    await succeeds(["backup", file, "--data", data]);
    const empty = await start(target);
    await empty.request("/api/revocations", key.admin, { action: "revoke", user: "eve" });
    await succeeds(["purge", "secret", "--data", target]);
    await empty.stop();

    assert.match(
      await succeeds(["restore", file, "--data", target]),
      /has 1 revocations that the backup lacks.*\n.*has 1 purge records/,
    );
    const relay = await start(target);
    const statuses = [
      await relay.read("plan", eve),
      await relay.read("plan", key.admin),
      await relay.read("secret", key.admin),
    ];
    assert.deepEqual(
      statuses.map(({ status }) => status),
      [401, 200, 410],
    );
  });
});

await it("a damaged expiry-clock.json or last-backup is named with its remedy", async (t) => {
  const data = scratch();
  await (await startRelay(t, ["--data", data])).stop();
  const clock = join(data, "expiry-clock.json");
  writeFileSync(clock, '{"format": 1, "id');
  writeFileSync(join(data, "last-backup"), `${Date.now()}`);
  for (const command of [["inspect"], ["expiry", "forget", "1"]]) {
    const { output } = await run([...command, "--data", data]);
    assert.ok(output.includes(`${clock} is damaged; delete it`), output);
  }
  const relay = await startRelay(t, ["--data", data]);
  await until(
    "both warnings",
    () => relay.log().includes(clock) && relay.log().includes("last-backup must hold a Unix time in seconds"),
  );
  await until("the clock is replaced", () => readFileSync(clock, "utf8").endsWith("}"));
  await succeeds(["inspect", "--data", data]);
  assert.doesNotMatch((await relay.request("/metrics")).text, /backup_age/);
});
