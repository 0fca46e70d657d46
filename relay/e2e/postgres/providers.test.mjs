// Servers with the settings, certificates, URLs and limits of hosted databases.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { certificate, execute, scratch, signingKey, until } from "../support.mjs";
import {
  client,
  databaseUrl,
  documentId,
  metric,
  needsPgBouncer,
  needsRecentPostgres,
  prints,
  readyRelay,
  refusesToStart,
  responds,
  startBalancer,
  startPgBouncer,
  startServer,
  storeFlags,
  suite,
  within,
} from "./support.mjs";

/** @typedef {import("./support.mjs").Test} Test */

const key = signingKey();
const NEON = {
  fsync: "off",
  synchronous_standby_names: "walproposer",
  "neon.timeline_id": "0123456789abcdef0123456789abcdef",
};

/** A private CA, and a certificate from it. That of version 3 names 127.0.0.1. @param {1 | 3} version */
async function issuedCertificate(version) {
  const cwd = scratch();
  mkdirSync(cwd);
  writeFileSync(join(cwd, "config"), "[req]\ndistinguished_name=name\n[name]\n[names]\nsubjectAltName=IP:127.0.0.1\n");
  const openssl = (/** @type {string} */ args) => execute("openssl", args.split(" "), { cwd });
  const hasVersion = async () =>
    (await openssl("x509 -in server.crt -noout -text")).stdout.includes(`Version: ${version}`);
  await openssl(
    "req -config config -x509 -newkey rsa:2048 -nodes -subj /CN=root -addext basicConstraints=CA:TRUE -keyout ca.key -out ca.crt",
  );
  await openssl("req -config config -newkey rsa:2048 -nodes -subj /CN=database -keyout server.key -out server.csr");
  const signing = "-in server.csr -CA ca.crt -CAkey ca.key -set_serial 1 -out server.crt";
  await openssl(`x509 -req ${signing}${version === 3 ? " -extfile config -extensions names" : ""}`);
  // From OpenSSL 3.2, version 1 needs a flag.
  if (!(await hasVersion())) await openssl(`req -config config -x509v1 ${signing}`);
  assert.ok(await hasVersion());
  return { ca: join(cwd, "ca.crt"), cert: join(cwd, "server.crt"), key: join(cwd, "server.key") };
}

/** A server that accepts only TLS. @param {Test} t @param {{ cert: string, key: string }} identity */
function startTlsServer(t, { cert, key }, recent = false) {
  const access = "hostssl all postgres samehost trust\nhostssl all all samehost scram-sha-256\n";
  const settings = { ssl: "on", listen_addresses: "localhost", password_encryption: "scram-sha-256" };
  return startServer(t, {
    recent,
    settings,
    files: { "server.crt": readFileSync(cert), "server.key": readFileSync(key), "pg_hba.conf": access },
  });
}

/** Checks that a relay starts and stores a change. @param {Test} t @param {string} url @param {object} [env] */
async function works(t, url, env) {
  const relay = await readyRelay(t, storeFlags(url), env);
  assert.equal((await relay.write("plan", 1)).status, 200, url);
  return relay;
}

/**
 * Creates a database whose owner may open `limit` connections, and counts those connections in a proxy.
 * @param {Test} t @param {import("./support.mjs").Server} server @param {number} limit
 */
async function limitedDatabase(t, server, limit) {
  const { name, whileLocked } = await server.createDatabase();
  await server.sql(`CREATE ROLE ${name} LOGIN CONNECTION LIMIT ${limit}`, `ALTER DATABASE ${name} OWNER TO ${name}`);
  const seen = { connectionsMax: 0, refusals: 0 };
  const proxy = await startBalancer(t, [server], (bytes) => {
    seen.connectionsMax = Math.max(seen.connectionsMax, proxy.connections());
    if (bytes.includes("too many connections")) seen.refusals++;
  });
  const url = databaseUrl([Number(new URL(proxy.url).port)], name, name);
  return {
    flags: [...storeFlags(url), "--auth-key", key.file, "--auth-rule", "*:write"],
    seen,
    connections: proxy.connections,
    whileLocked,
  };
}

/**
 * Starts requests that each need a connection, and returns their statuses. A relay runs four HTTP reads at once, two for each
 * user. Further ones would wait for a turn instead of a connection.
 * @param {import("./support.mjs").Relay} relay
 */
const burst = (relay) =>
  Promise.all(
    ["ada", "ada", "bob", "bob"].map(async (sub) => (await relay.request("/api/documents", key.token({ sub }))).status),
  );
const ALL_SERVED = [200, 200, 200, 200];

await suite("providers", 4, (test) => {
  test("`fsync = off` is accepted with Neon's settings, while commits wait for its storage", async (t) => {
    const { synchronous_standby_names: names, ...settings } = NEON;
    const server = await startServer(t, { settings });
    /** @param {string} value */
    async function setStandbys(value) {
      await server.sql(`ALTER SYSTEM SET synchronous_standby_names = '${value}'`, "SELECT pg_reload_conf()");
      await until("the setting applies", async () => (await server.sql("SHOW synchronous_standby_names")) === value);
    }
    await refusesToStart(t, server.flags, /fsync = off/);
    await startServer(t, { primary: server, settings: { cluster_name: names } });
    await setStandbys(names);
    const relay = await readyRelay(t, server.flags);
    await (await client(t, relay, "plan")).save("value", 1, "replicated");
    assert.doesNotMatch(await prints(["doctor", ...server.flags], /commits are durable/), /WRONG/);
    await setStandbys("");
    await responds(relay, "/readyz", 503);
  });

  test("a standby alone does not excuse `fsync = off`", async (t) => {
    const server = await startServer(t, { settings: { ...NEON, "neon.timeline_id": "" } });
    await refusesToStart(t, server.flags, /fsync = off.*--database-ignore-fsync/);
  });

  test(
    "--database-ignore-fsync covers relays and commands, also through a pooler",
    async (t) => {
      const server = await startServer(t, { settings: { fsync: "off" } });
      const [pooler, target, file] = [await startPgBouncer(t, server), await server.createDatabase(), scratch()];
      const flags = [...storeFlags(databaseUrl([pooler.port])), "--bus-url", server.url, "--database-ignore-fsync"];
      const ada = await client(t, await readyRelay(t, flags), "plan");
      await ada.save("value", 1);
      await assert.rejects(ada.save("value", 2, "replicated"), { code: "NOT_REPLICATED" });
      await prints(["doctor", ...flags], /--database-ignore-fsync is set/);
      await prints(["backup", file, ...flags], /1 documents/);
      await prints(["restore", file, ...target.flags, "--database-ignore-fsync"], /1 documents/);
      await prints(["purge", "plan", ...flags], /purged/);
      await refusesToStart(t, [...server.flags, "--database-replicated-storage"], /fsync = off/);
    },
    needsPgBouncer(),
  );

  test("--database-replicated-storage makes `replicated` available without a standby", async (t, server) => {
    const database = await server.createDatabase();
    const first = await readyRelay(t, [...database.flags, "--database-replicated-storage"]);
    const second = await readyRelay(t, [
      ...database.flags,
      "--config",
      scratch("database-replicated-storage = true\n"),
    ]);
    const [ada, bob] = [await client(t, first, "plan"), await client(t, second, "plan")];
    await ada.save("value", 1, "replicated");
    await bob.sees("value", 1);
    await within("the other relay reports the change as replicated", bob.doc.saved("replicated"));
    assert.doesNotMatch(
      await prints(["doctor", ...database.flags, "--database-replicated-storage"], /declared replicated/),
      /can lose/,
    );
    await prints(["doctor", ...database.flags], /can lose.*--database-replicated-storage/);
  });

  test("a certificate of X.509 version 1 works unverified or pinned, with both TLS versions", async (t) => {
    const identity = await issuedCertificate(1);
    const server = await startTlsServer(t, identity);
    await server.sql("CREATE ROLE bound LOGIN SUPERUSER PASSWORD 'secret'");
    for (const [query, version] of [
      ["", "TLSv1.3"],
      ["sslmode=require&ssl_max_protocol_version=TLSv1.2", "TLSv1.2"],
      [`sslmode=verify-ca&sslrootcert=${identity.cert}`, "TLSv1.3"],
    ]) {
      const { name } = await server.createDatabase();
      await works(t, `${databaseUrl([server.port], name, "bound:secret")}?channel_binding=require&${query}`);
      assert.equal(
        await server.sql(
          `SELECT DISTINCT version FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE datname = '${name}' AND ssl AND usename = 'bound'`,
        ),
        version,
      );
    }
    for (const query of [
      "sslmode=verify-full",
      `sslrootcert=${identity.ca}`,
      `sslrootcert=${(await certificate()).cert}`,
    ]) {
      await refusesToStart(t, storeFlags(`${server.url}?${query}`), /reissue it as X.509 version 3/);
    }
  });

  test("a private CA comes from a file or a variable, and a refusal names the remedy", async (t) => {
    const [identity, other] = [await issuedCertificate(3), await issuedCertificate(3)];
    const url = `${(await startTlsServer(t, identity)).url}?sslmode=verify-full`;
    await works(t, `${url}&sslrootcert=${identity.ca}`);
    await works(t, `${url}&sslrootcert=env:DATABASE_CA`, { DATABASE_CA: readFileSync(identity.ca, "utf8") });
    await Promise.all([
      refusesToStart(t, storeFlags(url), /UnknownIssuer.*add sslrootcert=FILE/),
      refusesToStart(t, storeFlags(`${url}&sslrootcert=env:DATABASE_CA`), /sslrootcert env:DATABASE_CA.*unset/, {
        DATABASE_CA: "",
      }),
      refusesToStart(t, storeFlags(`${url}&sslrootcert=env:DATABASE_CA`), /certificate/, {
        DATABASE_CA: readFileSync(other.ca, "utf8"),
      }),
      refusesToStart(
        t,
        storeFlags(`${url.replace("127.0.0.1", "localhost")}&sslrootcert=${identity.ca}`),
        /subjectAltName.*verify-ca/,
      ),
    ]);
  });

  test(
    "sslnegotiation=direct works",
    async (t) => {
      const identity = await issuedCertificate(3);
      const server = await startTlsServer(t, identity, true);
      for (const query of ["sslmode=require", `sslmode=verify-full&sslrootcert=${identity.ca}`])
        await works(t, `${server.url}?sslnegotiation=direct&${query}`);
    },
    needsRecentPostgres(),
  );

  test("sslnegotiation=direct on a server without it names the cause", async (t, server) => {
    await refusesToStart(
      t,
      storeFlags(`${server.url}?sslmode=require&sslnegotiation=direct`),
      /needs PostgreSQL 17 or later, with TLS on/,
    );
  });

  test("the parameters of providers and of libpq are honoured, ignored or refused by name", async (t, server) => {
    const database = await server.createDatabase();
    const ignored =
      "supa=base-pooler.x&pgbouncer=true&schema=public&connection_limit=1&gssencmode=disable&client_encoding=LATIN1";
    await works(
      t,
      `${database.url}?${ignored}&sslmode=allow&target_session_attrs=primary&keepalives_count=3&fallback_application_name=ada@example`,
    );
    assert.equal(
      await server.sql(
        `SELECT DISTINCT application_name FROM pg_stat_activity WHERE datname = '${database.name}' AND application_name LIKE '%@%'`,
      ),
      "ada@example",
    );
    await works(
      t,
      `postgres://localhost/absent?host=127.0.0.1&port=${server.port}&dbname=${database.name}&user=postgres`,
    );
    assert.equal(await database.sql(`SELECT count(*) FROM driftwood.documents WHERE id = ${documentId("plan")}`), "1");
    await Promise.all([
      ...["ssl=true", "sslmode=no-verify", "sslmode=disable&sslmode=verify-full"].map((query) =>
        refusesToStart(t, storeFlags(`${database.url}?${query}`), /server does not support TLS/),
      ),
      refusesToStart(t, storeFlags(`${database.url}?gssencmode=require`), /`gssencmode`.*not supported/),
      refusesToStart(t, storeFlags(`${database.url}?sslmod=require`), /`sslmod` is unknown/),
    ]);
  });

  test("idle connections are closed, so that another relay can start", async (t, server) => {
    const database = await limitedDatabase(t, server, 7);
    const relay = await readyRelay(t, database.flags);
    await relay.write("plan", 1, key.admin);
    let statuses = Promise.resolve([]);
    await database.whileLocked("records", async (waiting) => {
      statuses = burst(relay);
      await until("the relay uses every connection", async () => (await waiting()) >= 4);
      await refusesToStart(t, database.flags, /too many connections.*--database-connections/);
    });
    await statuses;
    // An idle relay keeps a fourth connection while its periodic queries overlap.
    await until("the idle connections are closed", () => database.connections() <= 4);
    // The first relay may need another connection for a moment.
    const second = await until("another relay starts", () => readyRelay(t, database.flags).catch(() => undefined));
    assert.equal((await second.write("plan", 2, key.admin)).status, 200);
  });

  for (const { title, limit, flags } of [
    { title: "--database-connections", limit: -1, flags: ["--database-connections", "4"] },
    { title: "the server's connection limit", limit: 4, flags: [] },
  ]) {
    test(`requests queue at ${title}`, async (t, server) => {
      const { seen, ...database } = await limitedDatabase(t, server, limit);
      const relay = await readyRelay(t, [...database.flags, ...flags]);
      await relay.write("plan", 1, key.admin);
      let statuses = Promise.resolve([]);
      await database.whileLocked("records", async (waiting) => {
        statuses = burst(relay);
        await until("the pool is busy", async () => (await waiting()) === 2);
        const { refusals } = seen;
        if (limit > 0) await until("the server refuses a further connection", () => seen.refusals > refusals);
      });
      assert.deepEqual(await statuses, ALL_SERVED);
      assert.equal(await metric(relay, "database_errors_total"), 0);
      if (limit < 0) assert.equal(seen.connectionsMax, 4);
    });
  }

  test("a relay needs three connections", async (t, server) => {
    const database = await server.createDatabase();
    assert.equal(
      (await (await readyRelay(t, [...database.flags, "--database-connections", "3"])).write("plan", 1)).status,
      200,
    );
    await refusesToStart(
      t,
      [...server.flags, "--database-connections", "2"],
      /--database-connections must be at least 3/,
    );
  });
});
