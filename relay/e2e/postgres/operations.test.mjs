// Start-up, TLS, the maintenance commands, and the cost of stored documents.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { certificate, scratch, signingKey, until } from "../support.mjs";
import {
  client,
  content,
  databaseUrl,
  documentId,
  freePort,
  FULL_SCALE,
  metric,
  needsPgBouncer,
  prints,
  readyRelay,
  readyRelays,
  refusesToStart,
  send,
  startPgBouncer,
  startServer,
  storeFlags,
  suite,
} from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */

const key = signingKey();
const AUTHENTICATION = ["--auth-key", key.file, "--auth-rule", "*:write"];
const POLL_MS = 5000;

/** Stores two documents and purges a third. `notes/a` belongs to ada. @param {Test} t @param {import("./support.mjs").Relay} relay */
async function populate(t, relay) {
  const ada = await client(t, relay, "notes/a", key.token());
  for (let value = 1; value <= 3; value++) await ada.save("value", value);
  await ada.doc.close();
  for (const name of ["notes/b", "gone"]) assert.equal((await relay.write(name, name, key.admin)).status, 200);
  assert.equal(
    (await send(relay, "DELETE", "/api/documents/gone", { headers: { authorization: `Bearer ${key.admin}` } })).status,
    200,
  );
}

/** @param {import("./support.mjs").Relay} relay */
async function assertPopulated(relay) {
  assert.deepEqual(await content(relay, "notes/a", key.admin), { m: { value: 3 } });
  assert.deepEqual(await content(relay, "notes/b", key.admin), { m: { value: "notes/b" } });
  assert.equal((await relay.read("gone", key.admin)).status, 410);
}

/** Copies the rows of the document `original` to the names `copy/FIRST` to `copy/LAST`. @param {import("./support.mjs").Database} database */
async function cloneOriginal(database, /** @type {number} */ first, /** @type {number} */ last) {
  const name = "convert_to('copy/' || number, 'UTF8')";
  const replaced = { name, id: `substring(sha256('driftwood document'::bytea || '\\x00'::bytea || ${name}) FOR 16)` };
  for (const table of ["documents", "records"]) {
    const columns = (
      await database.sql(
        `SELECT column_name FROM information_schema.columns WHERE table_schema = 'driftwood' AND table_name = '${table}' AND is_generated = 'NEVER'`,
      )
    ).split("\n");
    const values = columns.map((column) => replaced[column] ?? column);
    await database.sql(
      `INSERT INTO driftwood.${table} (${columns.join()}) SELECT ${values.join()} FROM driftwood.${table}, generate_series(${first}, ${last}) number WHERE id = ${documentId("original")}`,
    );
  }
  await database.sql("ANALYZE");
}

await suite("operations", 4, (test) => {
  test("a relay's memory does not grow with the stored documents", async (t, server) => {
    const database = await server.createDatabase();
    const author = await readyRelay(t, database.flags);
    await author.write("original", "content");
    await author.stop();

    /** @param {number} documents */
    async function residentBytes(documents) {
      assert.equal(await database.sql("SELECT count(*) FROM driftwood.documents"), `${documents}`);
      const start = performance.now();
      const relay = await readyRelay(t, database.flags);
      const readyMs = performance.now() - start;
      await (await client(t, relay, `copy/${documents - 1}`)).sees("value", "content");
      assert.equal(JSON.parse((await relay.request("/api/documents?prefix=copy/&limit=10")).text).documents.length, 10);
      // The measurement includes one round of the relay's periodic work.
      await sleep(POLL_MS + 500);
      assert.equal(await metric(relay, "documents_tracked"), 1);
      const bytes = 1024 * Number(execFileSync("ps", ["-o", "rss=", "-p", `${relay.pid}`], { encoding: "utf8" }));
      await relay.stop();
      t.diagnostic(
        `${documents} documents: ready in ${readyMs.toFixed(0)} ms, ${(bytes / 1e6).toFixed(1)} MB resident`,
      );
      return bytes;
    }
    const many = FULL_SCALE ? 1_000_000 : 50_000;
    await cloneOriginal(database, 1, 999);
    const small = await residentBytes(1000);
    await cloneOriginal(database, 1000, many - 1);
    const large = await residentBytes(many);
    assert.ok(large - small < 20e6, `memory grew by ${large - small} bytes`);
  });

  test("relays that start together create the schema once, and no data folder", async (t, server) => {
    for (let round = 0; round < 3; round++) {
      const [database, data] = [await server.createDatabase(), scratch()];
      const relays = await readyRelays(t, 4, database.flags, { DRIFTWOOD_DATA: data });
      assert.equal(await database.sql("SELECT count(version) FROM driftwood.meta"), "1");
      await relays[0].write("plan", round);
      for (const relay of relays) assert.deepEqual(await content(relay, "plan"), { m: { value: round } });
      assert.equal(existsSync(data), false);
      await Promise.all(relays.map((relay) => relay.stop()));
    }
  });

  test("a wrong URL, password or right stops the start, and no output has the password", async (t, server) => {
    const database = await server.createDatabase();
    await server.sql("CREATE ROLE limited LOGIN PASSWORD 'right-hunter2'");
    const url = (password = "right-hunter2", port = server.port, name = database.name) =>
      databaseUrl([port], name, `limited:${password}`);
    const closedPort = await freePort();
    const outputs = await Promise.all([
      refusesToStart(t, ["--store", "postgres"], /--database-url/),
      refusesToStart(
        t,
        storeFlags("postgres://limited:right-hunter2@127.0.0.1:no-port/name"),
        /invalid database URL.*`port`/,
      ),
      refusesToStart(t, storeFlags(url(undefined, closedPort)), /refused/i),
      refusesToStart(t, storeFlags(url(undefined, undefined, "absent")), /"absent" does not exist/),
      refusesToStart(t, storeFlags(url("wrong-hunter2")), /password/),
      refusesToStart(t, storeFlags(url()), /permission denied/),
      prints(["doctor", ...storeFlags(url("wrong-hunter2"))], /WRONG.*password/, false),
    ]);

    // The schema exists, but the user may only read it.
    await (await readyRelay(t, database.flags)).stop();
    await database.sql(
      "GRANT USAGE ON SCHEMA driftwood TO limited",
      "GRANT SELECT ON ALL TABLES IN SCHEMA driftwood TO limited",
    );
    outputs.push(await refusesToStart(t, storeFlags(url()), /permission|privilege|right/));

    await database.sql("GRANT INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA driftwood TO limited");
    const relay = await readyRelay(t, storeFlags(url()));
    assert.equal((await relay.write("plan", 1)).status, 200);
    outputs.push(
      relay.log(),
      await prints(["doctor", ...storeFlags(url())], /^ok/m),
      await prints(["--print-config", ...storeFlags(url()), "--bus-url", url()], /database-url/),
    );
    for (const output of outputs) assert.doesNotMatch(output, /hunter2/);
  });

  test("a newer schema, --peer, strict isolation and `fsync = off` stop the start", async (t, server) => {
    const database = await server.createDatabase();
    const relay = await readyRelay(t, database.flags);
    await refusesToStart(t, [...database.flags, "--peer", relay.url], /--peer/);
    await relay.stop();
    await database.sql("UPDATE driftwood.meta SET version = version + 100");
    await refusesToStart(t, database.flags, /newer|upgrade/);
    await prints(["inspect", ...database.flags], /newer|upgrade/, false);

    const strict = await server.createDatabase();
    await server.sql(`ALTER DATABASE ${strict.name} SET default_transaction_isolation = serializable`);
    await refusesToStart(t, strict.flags, /read committed/);

    const unsafe = await startServer(t, { settings: { fsync: "off" } });
    await refusesToStart(t, unsafe.flags, /fsync/);
    await prints(["doctor", ...unsafe.flags], /WRONG.*fsync/, false);
  });

  test("a host that never answers is skipped", async (t, server) => {
    const database = await server.createDatabase();
    const frozen = createServer((socket) => socket.on("error", () => {}).resume());
    await once(frozen.listen(0, "127.0.0.1"), "listening");
    t.after(() => frozen.close());
    const relay = await readyRelay(
      t,
      storeFlags(`${databaseUrl([frozen.address().port, server.port], database.name)}?connect_timeout=2`),
    );
    await until("a write succeeds", async () => (await relay.write("plan", 1)).status === 200);
    assert.ok((await database.rows("records", "plan")) > 0);
  });

  test(
    "PgBouncer in transaction mode needs a direct --bus-url",
    async (t, server) => {
      const [database, pooler] = [await server.createDatabase(), await startPgBouncer(t, server)];
      const pooled = databaseUrl([pooler.port], database.name);
      await Promise.all(
        [[], ["--bus-url", pooled]].map((bus) => refusesToStart(t, [...storeFlags(pooled), ...bus], /--bus-url/)),
      );
      const [relay] = await readyRelays(t, 2, [...storeFlags(pooled), "--bus-url", database.url]);
      await relay.write("plan", 1);
      await prints(["verify", ...storeFlags(pooled)], /^1 documents in \d+ deltas, 0 damaged/m);
    },
    needsPgBouncer(),
  );

  test("sslmode and sslrootcert work as in libpq", async (t, plain) => {
    const [own, other] = [await certificate(), await certificate()];
    const server = await startServer(t, {
      settings: { ssl: "on", listen_addresses: "localhost" },
      files: {
        "server.crt": readFileSync(own.cert),
        "server.key": readFileSync(own.key),
        "pg_hba.conf": "hostssl all all samehost trust\n",
      },
    });
    // The certificate names 127.0.0.1, but not localhost.
    const flags = (/** @type {string} */ query, host = "127.0.0.1") =>
      storeFlags(`${server.url.replace("127.0.0.1", host)}${query}`);
    const accepted = [
      flags(""),
      flags("?sslmode=require"),
      flags(`?sslmode=verify-full&sslrootcert=${own.cert}`),
      flags(`?sslmode=verify-ca&sslrootcert=${own.cert}`, "localhost"),
    ];
    accepted.push(
      flags(
        `?sslmode=verify-full&sslrootcert=${scratch(Buffer.from(`\ufeff${readFileSync(own.cert, "utf8")}`, "utf16le"))}`,
      ),
    );
    for (const each of accepted) {
      const relay = await readyRelay(t, each);
      assert.equal((await relay.write("plan", 1)).status, 200);
      await relay.stop();
    }
    await Promise.all([
      ...["require", "verify-ca", "verify-full"].map((mode) =>
        refusesToStart(t, flags(`?sslmode=${mode}&sslrootcert=${other.cert}`), /certificate/),
      ),
      refusesToStart(t, flags(`?sslmode=verify-full&sslrootcert=${own.cert}`, "localhost"), /certificate/),
      refusesToStart(t, flags(`?sslmode=verify-full&sslrootcert=${scratch()}`), /sslrootcert/),
      refusesToStart(t, flags("?sslmode=disable"), /no encryption/),
      refusesToStart(t, storeFlags(`${plain.url}?sslmode=require`), /TLS/),
    ]);
  });

  test("doctor, inspect and verify read the database, and find damage", async (t, server) => {
    const database = await server.createDatabase();
    const relay = await readyRelay(t, [...database.flags, ...AUTHENTICATION]);
    await populate(t, relay);
    assert.doesNotMatch(await prints(["doctor", ...database.flags], /^ok .*(PostgreSQL|database)/m), /WRONG/);
    await prints(["inspect", ...database.flags], /notes\/a\n.*notes\/b\n.*bytes in 2 documents, 1 purged/);
    await prints(["inspect", "notes/a", ...database.flags], /changes +4\n[^]*replica +\w{16} +4 +ada/);
    await prints(["inspect", "absent", ...database.flags], /there is no document/, false);
    await prints(["verify", ...database.flags], /2 documents in \d+ deltas, 0 damaged/);

    await database.sql(`UPDATE driftwood.records SET deltas = '\\xffffff' WHERE id = ${documentId("notes/b")}`);
    await prints(["verify", ...database.flags], /notes\/b[^]*1 damaged/, false);
    const fresh = await readyRelay(t, database.flags);
    assert.equal((await fresh.read("notes/b")).status, 500);
    assert.equal((await fresh.write("notes/a", 4)).status, 200);
  });

  test("a backup restores into an empty database or a folder", async (t, server) => {
    const [source, target, file, folder] = [
      await server.createDatabase(),
      await server.createDatabase(),
      scratch(),
      scratch(),
    ];
    await populate(t, await readyRelay(t, [...source.flags, ...AUTHENTICATION]));
    await prints(["backup", file, ...source.flags], /2 documents/);
    await prints(["verify", file], /2 documents/);
    await prints(["restore", file, ...source.flags], /has documents/, false);
    for (const flags of [target.flags, ["--data", folder]]) {
      await prints(["restore", file, ...flags], /2 documents/);
      await assertPopulated(await readyRelay(t, flags));
    }
    // A mistyped database name must not produce an empty backup that looks valid.
    await prints(["backup", scratch(), ...(await server.createDatabase()).flags], /./, false);
  });

  test("migrate copies documents, owners and purges into a database and back", async (t, server) => {
    const [database, before, after] = [await server.createDatabase(), scratch(), scratch()];
    const original = await readyRelay(t, ["--data", before, ...AUTHENTICATION]);
    await populate(t, original);
    await original.stop();
    const details = async (/** @type {string[]} */ flags) =>
      (await prints(["inspect", "notes/a", ...flags], /ada/)).match(/^(digest|replica).*/gm);
    const expected = await details(["--data", before]);

    await prints(["migrate", "--from", before, "--to", database.url], /2 documents/);
    await prints(["migrate", "--from", before, "--to", database.url], /has documents/, false);
    const relay = await readyRelay(t, database.flags);
    await assertPopulated(relay);
    assert.deepEqual(await details(database.flags), expected);
    await relay.write("notes/c", "added");

    await prints(["migrate", "--from", database.url, "--to", after], /3 documents/);
    assert.deepEqual(await details(["--data", after]), expected);
    const last = await readyRelay(t, ["--data", after]);
    await assertPopulated(last);
    assert.deepEqual(await content(last, "notes/c"), { m: { value: "added" } });
  });
});
