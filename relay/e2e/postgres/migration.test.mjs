// Upgrades of the schema that 0.1.1 created.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { root, scratch, until } from "../support.mjs";
import {
  client,
  content,
  databaseUrl,
  prints,
  readyRelay,
  readyRelays,
  refusesToStart,
  startServer,
  storeFlags,
  suite,
} from "./support.mjs";

/** @typedef {import("./support.mjs").Database} Database */

const FIRST_SCHEMA = readFileSync(join(root, "crates/store/src/backend/postgres/schema.sql"), "utf8").replaceAll(
  "\r\n",
  "\n",
);
const CURRENT = "Driftwood schema revision 7";

/** @param {Database} database */
const revision = (database) => database.sql("SELECT obj_description('driftwood.meta'::regclass)");

/** Creates the schema as 0.1.1 does. @param {Database} database */
const createFirstSchema = (database) =>
  database.sql("CREATE SCHEMA driftwood", FIRST_SCHEMA, "UPDATE driftwood.meta SET version = 1");

/** Adds a user that may change rows but not the schema, and returns its flags. @param {{ port: number }} server @param {Database} database */
async function limitedUser(server, database) {
  const user = `user_${database.name}`;
  await database.sql(
    `CREATE ROLE ${user} LOGIN PASSWORD 'secret'`,
    `GRANT USAGE ON SCHEMA driftwood TO ${user}`,
    `GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA driftwood TO ${user}`,
  );
  return storeFlags(databaseUrl([server.port], database.name, `${user}:secret`));
}

await suite("migration", 4, (test) => {
  test("the statements of the first schema are those of 0.1.1", () => {
    const statements = FIRST_SCHEMA.replaceAll(/--.*|\s/g, "");
    assert.equal(
      createHash("sha256").update(statements).digest("hex"),
      "56aef7f7367c9a844354b84278b9402cc44224fce1cead75c954d924bc4e21bb",
    );
  });

  test("relays upgrade the first schema together, while another relay writes", async (t, server) => {
    const database = await server.createDatabase();
    await createFirstSchema(database);
    const limited = await limitedUser(server, database);
    // The upgrade must not depend on rights that PostgreSQL grants by default.
    await database.sql("ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC");
    const running = await readyRelay(t, limited);
    assert.match(running.log(), /cannot upgrade the schema.*owner of its tables/);
    const ada = await client(t, running, "plan");
    await ada.save("early", 1);
    assert.equal(await revision(database), "");
    assert.match((await running.request("/api/documents/plan?hold=1m")).text, /GRANT this user/);

    const progress = { value: 0, isUpgraded: false };
    const writing = (async () => {
      while (!progress.isUpgraded) await ada.save("value", ++progress.value);
    })();
    const relays = await readyRelays(t, 4, database.flags).finally(() => (progress.isUpgraded = true));
    await writing;
    await ada.save("late", 1);
    assert.equal(await revision(database), CURRENT);
    assert.doesNotMatch(running.log(), /request failed|not acknowledged/);
    // Earlier releases start only on version 1 or 2.
    assert.equal(await database.sql("SELECT version FROM driftwood.meta"), "3");
    for (const relay of [...relays, await readyRelay(t, limited)]) {
      assert.deepEqual(await content(relay, "plan"), { m: { early: 1, value: progress.value, late: 1 } });
      assert.doesNotMatch(relay.log(), /cannot upgrade/);
    }
  });

  test("commands use the first schema without upgrading it", async (t, server) => {
    const database = await server.createDatabase();
    await createFirstSchema(database);
    await (await readyRelay(t, await limitedUser(server, database))).write("plan", 1);
    await database.sql("UPDATE driftwood.meta SET version = 1");
    await prints(["inspect", ...database.flags], /plan/);
    await prints(["backup", scratch(), ...database.flags], /1 documents/);
    await prints(["doctor", ...database.flags], /schema is usable but has an upgrade/);
    assert.equal(await revision(database), "");
    assert.equal(await database.sql("SELECT version FROM driftwood.meta"), "1");
  });

  test("the statements of a running earlier relay fail, and change nothing", async (t, server) => {
    const database = await server.createDatabase();
    await (await readyRelay(t, database.flags)).write("plan", 1);
    for (const statement of [
      "SELECT driftwood.durably()",
      "DELETE FROM driftwood.records RETURNING driftwood.durably()",
    ])
      await assert.rejects(database.sql(statement), /upgrade the relay/);
    assert.equal(await database.rows("records", "plan"), 1);
  });

  test("a relay starts only once it can raise the schema's version", async (t, server) => {
    const database = await server.createDatabase();
    await (await readyRelay(t, database.flags)).write("plan", 1);
    const [limited, user] = [await limitedUser(server, database), `user_${database.name}`];
    await database.sql("UPDATE driftwood.meta SET version = 2", `REVOKE UPDATE ON driftwood.meta FROM ${user}`);
    await refusesToStart(t, limited, /GRANT the user UPDATE on driftwood.meta/);
    await database.sql(`GRANT UPDATE ON driftwood.meta TO ${user}`);
    assert.deepEqual(await content(await readyRelay(t, limited), "plan"), { m: { value: 1 } });
    assert.equal(await database.sql("SELECT version FROM driftwood.meta"), "3");
  });

  test("a database that publishes all tables works, whether it has the first schema or none", async (t) => {
    const server = await startServer(t, { settings: { wal_level: "logical" } });
    for (const prepare of [async () => {}, createFirstSchema]) {
      const database = await server.createDatabase();
      await prepare(database);
      await database.sql("CREATE PUBLICATION everything FOR ALL TABLES");
      const relays = await readyRelays(t, 3, database.flags);
      assert.equal(await revision(database), CURRENT);
      assert.equal((await relays[0].write("plan", 1)).status, 200);
      // PostgreSQL checks the replica identity even if no row matches.
      const tables = (await database.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'driftwood'")).split("\n");
      assert.ok(tables.includes("meta"));
      await database.sql(...tables.map((table) => `DELETE FROM driftwood.${table} WHERE false`));
    }
  });

  test("a logical subscriber with the first schema keeps receiving changes", async (t) => {
    const server = await startServer(t, { settings: { wal_level: "logical" } });
    const [source, copy] = [await server.createDatabase(), await server.createDatabase()];
    await Promise.all([source, copy].map(createFirstSchema));
    await copy.sql("DELETE FROM driftwood.meta");
    await source.sql(
      "CREATE PUBLICATION everything FOR ALL TABLES",
      "SELECT pg_create_logical_replication_slot('copy', 'pgoutput')",
    );
    await copy.sql(
      `CREATE SUBSCRIPTION copy CONNECTION '${source.url}' PUBLICATION everything WITH (create_slot = false)`,
    );
    await until(
      "the tables are copied",
      async () => (await copy.sql("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")) === "t",
    );

    const relay = await readyRelay(t, source.flags);
    await source.sql("UPDATE driftwood.meta SET attachments = 's3://files'");
    await relay.write("plan", 1);
    await until("the subscriber has the change", () => copy.rows("records", "plan"));
    assert.equal(await copy.sql("SELECT attachments FROM driftwood.meta"), "s3://files");
  });

  test("a dump that locks the schema postpones the upgrade, not the start", async (t, server) => {
    const database = await server.createDatabase();
    await createFirstSchema(database);
    const dump = assert.rejects(
      database.sql("BEGIN", "LOCK driftwood.meta IN ACCESS SHARE MODE", "SELECT pg_sleep(600)"),
    );
    const sleeper = `FROM pg_stat_activity WHERE datname = '${database.name}' AND wait_event = 'PgSleep'`;
    await until("the dump has its lock", () => server.sql(`SELECT pid ${sleeper}`));
    const relay = await readyRelay(t, database.flags);
    assert.match(relay.log(), /cannot upgrade the schema.*dump/);
    assert.equal((await relay.write("plan", 1)).status, 200);
    await server.sql(`SELECT pg_terminate_backend(pid) ${sleeper}`);
    await dump;
    await readyRelay(t, database.flags);
    assert.equal(await revision(database), CURRENT);
  });

  test("an upgrade can be repeated, and a later revision is left alone", async (t, server) => {
    const database = await server.createDatabase();
    await (await readyRelay(t, database.flags)).write("plan", 1);
    for (const [before, after] of [
      ["", CURRENT],
      ["Driftwood schema revision 99", "Driftwood schema revision 99"],
    ]) {
      await database.sql(`COMMENT ON TABLE driftwood.meta IS '${before}'`);
      assert.deepEqual(await content(await readyRelay(t, database.flags), "plan"), { m: { value: 1 } });
      assert.equal(await revision(database), after);
    }
  });

  test("a user who cannot make a necessary upgrade is told who can", async (t) => {
    const server = await startServer(t, { settings: { fsync: "off" } });
    const database = await server.createDatabase();
    await createFirstSchema(database);
    const limited = [...(await limitedUser(server, database)), "--database-ignore-fsync"];
    await refusesToStart(t, limited, /start a relay once as the owner of its tables/);
    await readyRelay(t, [...database.flags, "--database-ignore-fsync"]);
    assert.equal((await (await readyRelay(t, limited)).write("plan", 1)).status, 200);
  });
});
