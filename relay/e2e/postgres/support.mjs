// Starts PostgreSQL, PgBouncer, SeaweedFS and relays in temporary folders, on loopback.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { createHash, randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { chownSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, describe, it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { open } from "../../../wasm/dist/index.node.js";
import { execute, FULL_SCALE, installed, missing, run, startRelay, temporaryRoot, until } from "../support.mjs";
import { closeLosingEdits } from "../teardown.mjs";

/** @typedef {import("../support.mjs").Test} Test */
/** @typedef {import("../support.mjs").Relay} Relay */
/** @typedef {Awaited<ReturnType<typeof startServer>>} Server */
/** @typedef {ReturnType<typeof database>} Database */

const binaries = process.env.DRIFTWOOD_POSTGRES_BIN ?? "";
const postgres = installed("--version", join(binaries, "initdb"));
const pgbouncer = installed("--version", process.env.DRIFTWOOD_PGBOUNCER ?? "pgbouncer");

export { FULL_SCALE } from "../support.mjs";
export const needsPostgres = () =>
  missing({ "PostgreSQL (or set DRIFTWOOD_POSTGRES_BIN to the folder of initdb)": postgres });
export const needsPgBouncer = () => missing({ "PgBouncer (or set DRIFTWOOD_PGBOUNCER to its binary)": pgbouncer });
const recentBinaries = process.env.DRIFTWOOD_RECENT_POSTGRES_BIN ?? binaries;
export function needsRecentPostgres() {
  if (!FULL_SCALE) return "runs only at full scale";
  const initdb = installed("--version", join(recentBinaries, "initdb"));
  const version = initdb && Number(/\d+/.exec(execFileSync(initdb, ["--version"], { encoding: "utf8" }))?.[0]);
  return missing({
    "PostgreSQL 17 or later (or set DRIFTWOOD_RECENT_POSTGRES_BIN to the folder of its initdb)": version >= 17,
  });
}
const weed = process.env.DRIFTWOOD_WEED ?? "weed";
export const needsSeaweed = () =>
  missing({ "SeaweedFS (or set DRIFTWOOD_WEED to its binary)": installed("version", weed) });

// PostgreSQL and PgBouncer refuse to run as root.
const idOfNobody = (/** @type {string} */ flag) => Number(execFileSync("id", [flag, "nobody"], { encoding: "utf8" }));
const account = process.getuid?.() === 0 ? { uid: idOfNobody("-u"), gid: idOfNobody("-g") } : undefined;
const serverEnv = { PATH: process.env.PATH, LC_ALL: "C" };

/** @type {Set<() => void>} */
const running = new Set();
/** @type {string[]} */
const folders = [];
process.on("exit", () => {
  for (const stop of running) stop();
  for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

/** A temporary folder that belongs to the servers' account. */
function serverFolder(parent = temporaryRoot) {
  const folder = mkdtempSync(join(parent, "driftwood-pg-"));
  folders.push(folder);
  if (account) chownSync(folder, account.uid, account.gid);
  return folder;
}

/** @param {string} folder @param {string} name @param {string | Buffer} content */
function writeServerFile(folder, name, content) {
  writeFileSync(join(folder, name), content, { mode: 0o600 });
  if (account) chownSync(join(folder, name), account.uid, account.gid);
}

/** @param {string} name @param {string[]} args @param {object} [options] */
async function postgresTool(name, args, options, folder = binaries) {
  return (
    await execute(join(folder, name), args, { env: serverEnv, cwd: tmpdir(), maxBuffer: 1 << 28, ...options })
  ).stdout.trim();
}

/** @type {Set<number>} */
const takenPorts = new Set();

/** A free port below the ephemeral range, so that no outgoing connection takes it while its server is stopped. */
export async function freePort() {
  for (;;) {
    const port = randomInt(20_000, 32_000);
    if (takenPorts.has(port)) continue;
    takenPorts.add(port);
    const server = createServer().listen(port, "127.0.0.1");
    if (!(await succeeds(once(server, "listening")))) continue;
    await once(server.close(), "close");
    return port;
  }
}

/** @param {Promise<unknown>} promise */
const succeeds = (promise) =>
  promise.then(
    () => true,
    () => false,
  );

/**
 * Starts a server process and waits until it is ready.
 * @param {string} program @param {string[]} args
 * @param {{ cwd: string, stopSignal: NodeJS.Signals, isReady: () => Promise<boolean> }} options
 */
async function daemon(program, args, { stopSignal, isReady, ...options }) {
  const child = spawn(program, args, { env: serverEnv, stdio: ["ignore", "ignore", "pipe"], ...options });
  const exited = once(child, "close");
  const signal = () => void child.kill(stopSignal);
  running.add(signal);
  let log = "";
  child.stderr.on("data", (bytes) => (log += bytes));
  const stop = async () => {
    signal();
    await exited;
    running.delete(signal);
  };
  await until(`${program} starts`, () => {
    if (child.exitCode !== null) throw new Error(`${program} did not start: ${log}`);
    return isReady();
  }).catch(async (error) => {
    await stop();
    throw error;
  });
  return { stop, reload: () => child.kill("SIGHUP") };
}

/** A connection URL for one or more loopback ports. @param {number[]} ports */
export const databaseUrl = (ports, name = "postgres", user = "postgres") =>
  `postgres://${user}@${ports.map((port) => `127.0.0.1:${port}`).join()}/${name}`;

/** The flags that select a database. @param {string} url */
export const storeFlags = (url) => ["--store", "postgres", "--database-url", url];

/** A document's key in the database, as an SQL literal. @param {string} name */
export const documentId = (name) =>
  `'\\x${createHash("sha256").update(`driftwood document\0${name}`).digest("hex").slice(0, 32)}'::bytea`;

/** @param {number} port @param {string} name */
function database(port, name) {
  const url = databaseUrl([port], name);
  /** Runs the statements in turn, and returns their rows as text. @param {string[]} statements */
  const sql = (...statements) =>
    postgresTool("psql", [
      "-XqAt",
      "-v",
      "ON_ERROR_STOP=1",
      ...statements.flatMap((statement) => ["-c", statement]),
      url,
    ]);
  return {
    name,
    url,
    sql,
    flags: storeFlags(url),
    /** The number of a document's rows in a table. @param {string} table @param {string} document */
    rows: async (table, document) =>
      Number(await sql(`SELECT count(*) FROM driftwood.${table} WHERE id = ${documentId(document)}`)),
    /**
     * Locks a table until `action` ends. It gets a function that counts the statements that wait for the lock.
     * One session does everything, because starting a process for each query can outlast those statements' time limits.
     * @param {string} table @param {(waiting: () => Promise<number>) => Promise<void>} action
     */
    whileLocked: async (table, action) => {
      const psql = spawn(join(binaries, "psql"), ["-XqAt", "-v", "ON_ERROR_STOP=1", url], {
        env: serverEnv,
        stdio: ["pipe", "pipe", "inherit"],
      });
      const rows = createInterface(psql.stdout)[Symbol.asyncIterator]();
      const waiting = async () => {
        psql.stdin.write(
          "SELECT count(*) FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid));\n",
        );
        return Number((await rows.next()).value);
      };
      try {
        psql.stdin.write(`BEGIN; LOCK driftwood.${table};\n`);
        await waiting();
        await action(waiting);
      } finally {
        psql.stdin.end();
      }
    },
    /** Dumps the database, and returns a function that restores the dump over it. */
    async dump() {
      const file = join(serverFolder(), "dump");
      await postgresTool("pg_dump", ["--format=custom", "--file", file, url]);
      return () => postgresTool("pg_restore", ["--clean", "--single-transaction", "--dbname", url, file]);
    },
    /** Whether any row of any table contains each of these byte strings. @param {(Uint8Array | string)[]} needles */
    async holds(...needles) {
      const dump = await postgresTool("pg_dump", ["--data-only", url]);
      return needles.map(
        (needle) =>
          dump.includes(Buffer.from(needle).toString("hex")) || (typeof needle === "string" && dump.includes(needle)),
      );
    },
  };
}

/**
 * Starts a new PostgreSQL server, or a standby of `primary`. Only `postgres`, and a user with the name of its database, need no password.
 * @param {Pick<Test, "after">} t
 * @param {{ settings?: Record<string, string>, files?: Record<string, string | Buffer>, primary?: { url: string }, recent?: boolean }} options
 */
export async function startServer(t, { settings = {}, files = {}, primary, recent = false } = {}) {
  const programs = recent ? recentBinaries : binaries;
  const [folder, port] = [serverFolder(), await freePort()];
  if (primary)
    await postgresTool(
      "pg_basebackup",
      ["-D", folder, "-d", primary.url, "--write-recovery-conf", "--checkpoint=fast", "--no-sync"],
      account,
    );
  else
    await postgresTool(
      "initdb",
      ["-D", folder, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync"],
      account,
      programs,
    );
  const access = [
    "all postgres 127.0.0.1/32 trust",
    "replication postgres 127.0.0.1/32 trust",
    "sameuser all 127.0.0.1/32 trust",
    "all all 127.0.0.1/32 scram-sha-256",
  ];
  const contents = { "pg_hba.conf": access.map((rule) => `host ${rule}\n`).join(""), ...files };
  for (const [name, content] of Object.entries(contents)) writeServerFile(folder, name, content);
  const all = {
    port,
    listen_addresses: "127.0.0.1",
    unix_socket_directories: "",
    max_connections: 300,
    wal_retrieve_retry_interval: "200ms",
    ...settings,
  };
  const args = ["-D", folder, ...Object.entries(all).map(([name, value]) => `--${name}=${value}`)];
  const main = database(port, "postgres");
  // SIGQUIT ends every server process at once, without a checkpoint. The next start recovers as after a crash.
  const launch = () =>
    daemon(join(programs, "postgres"), args, {
      cwd: folder,
      ...account,
      stopSignal: "SIGQUIT",
      isReady: () => succeeds(main.sql("SELECT 1")),
    });
  let server = await launch();
  t.after(() => server.stop());
  return {
    ...main,
    port,
    crash: () => server.stop(),
    start: async () => void (server = await launch()),
    /** Copies the server's files, and returns a function that puts them back. Both restart the server. */
    async snapshot() {
      const copy = serverFolder();
      /** @param {string} from @param {string} to */
      const replace = async (from, to) => {
        await server.stop();
        rmSync(to, { recursive: true });
        await execute("cp", ["-Rp", from, to]);
        server = await launch();
      };
      await replace(folder, copy);
      return () => replace(copy, folder);
    },
    // `SELECT pg_promote()` holds a snapshot, which can conflict with the WAL that the standby still has to replay.
    promote: () => postgresTool("pg_ctl", ["promote", "-D", folder], account),
    async createDatabase() {
      const name = `test_${randomUUID().slice(0, 8)}`;
      await main.sql(`CREATE DATABASE ${name}`);
      return database(port, name);
    },
  };
}

/** Starts a primary and a streaming standby. @param {Test} t @param {"sync" | "async"} mode */
export async function startPair(t, mode) {
  const primary = await startServer(t, { settings: mode === "sync" ? { synchronous_standby_names: "*" } : {} });
  const standby = await startServer(t, { primary });
  await until(
    "the standby streams",
    async () => (await primary.sql("SELECT state, sync_state FROM pg_stat_replication")) === `streaming|${mode}`,
  );
  // The standby comes first, so that a relay has to look for the writable server.
  return { primary, standby, url: databaseUrl([standby.port, primary.port]) };
}

/** Starts PgBouncer in transaction mode. @param {Test} t @param {Server} server */
export async function startPgBouncer(t, server) {
  const [folder, port] = [serverFolder(), await freePort()];
  const configure = (/** @type {Server} */ target) =>
    writeServerFile(
      folder,
      "pgbouncer.ini",
      [
        "[databases]",
        `* = host=127.0.0.1 port=${target.port}`,
        "[pgbouncer]",
        "listen_addr = 127.0.0.1",
        `listen_port = ${port}`,
        "unix_socket_dir =",
        "auth_type = trust",
        "auth_file = users.txt",
        // The pool is smaller than the relays' connection count, so that they share server sessions.
        "pool_mode = transaction",
        "default_pool_size = 6",
        "max_client_conn = 300",
        "server_login_retry = 1",
        "",
      ].join("\n"),
    );
  configure(server);
  writeServerFile(folder, "users.txt", '"postgres" ""\n');
  const isReady = () => succeeds(database(port, "postgres").sql("SELECT 1"));
  const { stop, reload } = await daemon(pgbouncer, ["pgbouncer.ini"], {
    cwd: folder,
    ...account,
    stopSignal: "SIGKILL",
    isReady,
  });
  t.after(stop);
  return {
    port,
    /** @param {Server} target */
    switchTo(target) {
      configure(target);
      reload();
    },
  };
}

/** Starts SeaweedFS with the bucket `files`, and returns the relay's environment for it. @param {Test} t */
export async function startSeaweed(t) {
  const folder = serverFolder(tmpdir());
  const credentials = [{ accessKey: "test", secretKey: "test-secret" }];
  writeServerFile(
    folder,
    "s3.json",
    JSON.stringify({ identities: [{ name: "relay", actions: ["Admin"], credentials }] }),
  );
  const args = [
    "-logtostderr",
    "server",
    "-dir=.",
    "-ip=127.0.0.1",
    "-master.telemetry=false",
    "-master.peers=none",
    "-volume.max=64",
    "-volume.minFreeSpace=0",
    "-filer.localSocket=filer.sock",
    "-s3",
    "-s3.config=s3.json",
    "-s3.localSocket=s3.sock",
    "-s3.port.iceberg=0",
  ];
  /** @type {Record<string, string>} */
  const urls = {};
  for (const service of ["s3", "filer", "master", "volume"]) {
    const port = await freePort();
    urls[service] = `http://127.0.0.1:${port}`;
    args.push(`-${service}.port=${port}`, `-${service}.port.grpc=${await freePort()}`);
  }
  // A bucket is a directory of the filer. The write succeeds once a volume is ready.
  const createBucket = () =>
    fetch(`${urls.filer}/buckets/files/ready`, { method: "PUT", body: "ready" }).then(
      ({ ok }) => ok,
      () => false,
    );
  const isReady = async () => (await succeeds(fetch(urls.s3))) && createBucket();
  t.after((await daemon(weed, args, { cwd: folder, stopSignal: "SIGKILL", isReady })).stop);
  return { AWS_ENDPOINT_URL: urls.s3, AWS_ACCESS_KEY_ID: "test", AWS_SECRET_ACCESS_KEY: "test-secret" };
}

/**
 * A TCP load balancer that sends each connection to the next of `relays`.
 * @param {Test} t @param {Relay[]} relays @param {(bytes: Buffer) => void} onDownload Receives what the relays send.
 */
export async function startBalancer(t, relays, onDownload = () => {}) {
  /** @type {Set<import("node:net").Socket>} */
  const sockets = new Set();
  let [turn, gate, isCut] = [0, Promise.resolve(), false];
  const track = (/** @type {import("node:net").Socket} */ socket) =>
    sockets.add(socket.on("error", () => {}).on("close", () => sockets.delete(socket)));
  const server = createServer({ noDelay: true }, (near) => {
    track(near);
    void gate.then(() => {
      if (isCut) near.destroy();
      if (near.destroyed) return;
      const far = connect({ host: "127.0.0.1", port: relays[turn++ % relays.length].port, noDelay: true });
      track(far.on("data", onDownload).on("close", () => near.destroy()));
      near
        .on("close", () => far.destroy())
        .pipe(far)
        .pipe(near);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    url: `ws://127.0.0.1:${server.address().port}`,
    /** The number of open connections. Each has two sockets. */
    connections: () => sockets.size / 2,
    /** Keeps new connections waiting until `action` ends. @param {() => Promise<void>} action */
    async holdDuring(action) {
      const done = action();
      gate = done.catch(() => {});
      await done;
    },
    /** Ends all connections and refuses new ones. With `silently`, the connections stay open but carry nothing. */
    cut({ silently = false } = {}) {
      isCut = true;
      for (const socket of sockets) {
        if (silently) socket.unpipe();
        else socket.destroy();
      }
    },
    /** Ends the connections from before {@link cut}, and accepts new ones. */
    reconnect() {
      if (isCut) for (const socket of sockets) socket.destroy();
      isCut = false;
    },
  };
}

/** @type {WeakMap<Test, Relay[]>} */
const relaysOfTest = new WeakMap();

/** Starts a relay and waits until it is ready. @param {Test} t @param {string[]} flags @param {object} [env] */
export async function readyRelay(t, flags, env) {
  const relay = await startRelay(t, flags, env);
  relaysOfTest.set(t, [...(relaysOfTest.get(t) ?? []), relay]);
  await responds(relay, "/readyz", 200);
  return relay;
}

/** @param {Test} t @param {number} count @param {string[]} flags @param {object} [env] */
export const readyRelays = (t, count, flags, env) =>
  Promise.all(Array.from({ length: count }, () => readyRelay(t, flags, env)));

/** Waits until this many relays have told the others what they keep. @param {Database} database @param {number} count */
export const announced = ({ sql }, count) =>
  until(
    "the announcements",
    async () => Number(await sql("SELECT count(*) FROM driftwood.expiry WHERE length(id) = 14")) === count,
  );

/** Returns the error of a relay that must not start. @param {Test} t @param {string[]} flags @param {RegExp} expected @param {object} [env] */
export async function refusesToStart(t, flags, expected, env) {
  const error = await startRelay(t, flags, env).then(
    () => assert.fail(`the relay started with ${flags.join(" ")}`),
    String,
  );
  assert.match(error, expected);
  assert.doesNotMatch(error, /panicked/);
  return error;
}

/** Runs a command and checks its status and output. @param {string[]} args @param {RegExp} expected */
export async function prints(args, expected, ok = true) {
  const result = await run(args);
  assert.equal(result.ok, ok, result.output);
  assert.match(result.output, expected);
  return result.output;
}

/** Waits for a status. @param {Relay} relay @param {string} path @param {number} status @param {string} [token] */
export const responds = (relay, path, status, token) =>
  until(`${path} responds with ${status}`, async () => (await relay.request(path, token)).status === status);

/** A document's content through the HTTP API. @param {Relay} relay @param {string} name @param {string} [token] */
export async function content(relay, name, token) {
  const { status, text } = await relay.read(name, token);
  if (status !== 200) throw new Error(`reading ${name} gave ${status}: ${text}`);
  return JSON.parse(text);
}

/** An HTTP request with any method. @param {Relay} relay @param {string} method @param {string} path @param {{ headers?: object, body?: Buffer }} options */
export async function send(relay, method, path, { headers, ...options } = {}) {
  const response = await fetch(`http://${relay.host}${path}`, {
    method,
    headers: { connection: "close", ...headers },
    ...options,
  });
  return {
    status: response.status,
    etag: response.headers.get("etag"),
    body: Buffer.from(await response.arrayBuffer()),
  };
}

/** The value of a series without labels. @param {Relay} relay @param {string} name */
export async function metric(relay, name) {
  return Number(new RegExp(`^driftwood_${name} (\\S+)$`, "m").exec((await relay.request("/metrics")).text)?.[1]);
}

/** Awaits a promise with the deadline of `until`. @template T @param {string} what @param {Promise<T>} promise */
export async function within(what, promise) {
  let settled = false;
  void succeeds(promise).then(() => (settled = true));
  await until(what, () => settled);
  return promise;
}

/** Opens a document on its own connection. @param {Test} t @param {{ url: string }} relay @param {string} name @param {string} [token] */
export async function client(t, relay, name, token) {
  const doc = await open(name, {
    relay: relay.url,
    ...(token && { token }),
    namespace: randomUUID(),
  });
  t.after(() => closeLosingEdits(doc));
  /** @type {{ code: string, message: string }[]} */
  const errors = [];
  doc.on("error", (error) => errors.push(error));
  return {
    doc,
    errors,
    map: doc.map("m"),
    /** Sets a key and waits for the acknowledgement. @param {string} key @param {unknown} value */
    save: (key, value, level = "relay") =>
      within(`${key} of ${name} is saved`, doc.map("m").set(key, value).saved(level, { rejectOnRefusal: false })),
    synced: () => within(`${name} is synced`, doc.synced()),
    /** @param {string} code */
    gets: (code) => until(`${code} for ${name}`, () => errors.find((error) => error.code === code)),
    /** @param {string} key @param {unknown} value */
    sees: (key, value) => until(`${key} of ${name} arrives`, () => isDeepStrictEqual(doc.map("m").get(key), value)),
  };
}

/** @typedef {(t: Test, server: Server) => Promise<void>} Body */

/**
 * Declares tests that run concurrently. A test that takes a second parameter gets a server that the suite shares.
 * A failing test prints the end of its relays' logs.
 * @param {string} title @param {number} concurrency
 * @param {(test: (name: string, body: Body, skip?: string | false) => void) => void} declare
 */
export function suite(title, concurrency, declare) {
  return describe(title, { concurrency, skip: needsPostgres() }, () => {
    /** @type {Promise<Server> | undefined} */
    let shared;
    let stopShared = () => {};
    after(() => stopShared());
    declare(
      (name, body, skip = false) =>
        void it(name, { skip }, async (t) => {
          try {
            await body(
              t,
              body.length > 1 ? await (shared ??= startServer({ after: (stop) => (stopShared = stop) })) : undefined,
            );
          } catch (error) {
            for (const relay of relaysOfTest.get(t)?.slice(-5) ?? [])
              t.diagnostic(`relay ${relay.host}:\n${relay.log().split("\n").slice(-15).join("\n")}`);
            throw error;
          }
        }),
    );
  });
}
