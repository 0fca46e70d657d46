// One Hocuspocus instance of a cluster: node hocuspocus-cluster.mjs PORT DATABASE_URL REDIS_PORT
// Redis carries updates between instances, and PostgreSQL stores documents. Both extensions keep their defaults.
import { Database } from "@hocuspocus/extension-database";
import { Redis } from "@hocuspocus/extension-redis";
import { Server } from "@hocuspocus/server";
import pg from "pg";

const [port, connectionString, redisPort] = process.argv.slice(2);
// Idle connections stay open, so that the measurement does not include reconnecting.
const pool = new pg.Pool({ connectionString, idleTimeoutMillis: 0 });
await pool.query("CREATE TABLE IF NOT EXISTS documents (name text PRIMARY KEY, data bytea NOT NULL)");

/** @type {import("@hocuspocus/extension-database").DatabaseConfiguration} */
const storage = {
  async fetch({ documentName }) {
    const { rows } = await pool.query("SELECT data FROM documents WHERE name = $1", [documentName]);
    return rows[0]?.data ?? null;
  },
  async store({ documentName, state }) {
    const upsert = "INSERT INTO documents VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET data = excluded.data";
    await pool.query(upsert, [documentName, state]);
  },
};

const server = new Server({
  port: Number(port),
  address: "127.0.0.1",
  quiet: true,
  stopOnSignals: true,
  // The generator's readers send no keep-alive messages, and the default would disconnect them after 60 seconds.
  timeout: 600_000,
  extensions: [new Redis({ host: "127.0.0.1", port: Number(redisPort) }), new Database(storage)],
});
await server.listen();
