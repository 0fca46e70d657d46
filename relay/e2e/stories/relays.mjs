// The relay processes of a story, their store, and the tokens that they accept.
import assert from "node:assert/strict";
import { Bucket } from "../bucket.mjs";
import { freePort, responds } from "../postgres/support.mjs";
import { EVERYTHING, run, scratch, signingKey, startRelay, until } from "../support.mjs";
import { limitFiles, SURVIVES_FILE_LIMIT } from "./programs.mjs";
import { NOTES } from "./story.mjs";

/** @typedef {Record<string, { text: string, files: string[] }>} Holdings The text and the files' hashes of each note on a relay. */

const key = signingKey();

/** @param {string} user @param {string} right The right to the shared notes. @param {number} [exp] */
export function tokenFor(user, right, exp) {
  const docs = [
    { prefix: `notes/${user}/`, right: "write" },
    { prefix: "notes/shared/", right },
  ];
  return key.token({ sub: user, docs, ...(exp && { exp }) });
}

/** @param {string[]} args */
async function command(...args) {
  const { ok, output } = await run(args);
  assert.ok(ok, output);
}

/**
 * Starts the relays of a story. Each keeps its port when it restarts.
 * @param {import("../support.mjs").Test} t @param {import("./story.mjs").Story} story @param {string} origin
 * @param {import("../postgres/support.mjs").Server} [server] A PostgreSQL server that no other story is using.
 */
export async function startRelays(t, { store, relays: count }, origin, server) {
  let database = await server?.createDatabase();
  /** @type {(() => Promise<unknown>) | undefined} */
  let restoreDump;
  const bucket = server && (await Bucket.start(t));
  let quota = "none";
  const admin = key.token({ sub: "backend", docs: EVERYTHING });
  const relays = await Promise.all(
    Array.from({ length: count }, async () => ({
      port: await freePort(),
      data: scratch(),
      backup: "",
      quota,
      isDiskFull: false,
      /** @type {import("../support.mjs").Relay | undefined} */
      process: undefined,
    })),
  );
  const all = [...relays.keys()];
  /** The relays that share a store with one relay. @param {number} index */
  const sharing = (index) => (database ? all : [index]);
  const isDatabaseDown = () => database !== undefined && relays.some((it) => it.isDiskFull);
  t.after(() => isDatabaseDown() && server.start());

  /** @param {number} index */
  async function start(index) {
    const relay = relays[index];
    const flags = [
      "--listen",
      `127.0.0.1:${relay.port}`,
      "--auth-key",
      key.file,
      "--allow-origin",
      origin,
      ...(database?.flags ?? ["--data", relay.data]),
    ];
    if (database) flags.push("--attachments", `s3://files/${database.name}`);
    if (quota !== "none") flags.push("--quota", `notes/:${quota}`);
    if (store === "linked")
      flags.push("--peer-token", scratch(key.token({ sub: `relay-${index}`, role: "relay", docs: EVERYTHING })));
    if (store === "linked" && index > 0) flags.push("--peer", `ws://127.0.0.1:${relays[0].port}`);
    relay.quota = quota;
    relay.process = await startRelay(t, flags, bucket?.env, SURVIVES_FILE_LIMIT);
    await responds(relay.process, "/readyz", 200);
  }

  /** @param {number} index */
  async function kill(index) {
    const { process } = relays[index];
    relays[index].process = undefined;
    await process.stop();
  }

  /** Whether a relay has exited, or is about to after a failed write. @param {import("../support.mjs").Relay} process */
  async function isEnding(process) {
    const answers = await process.request("/healthz").then(
      () => true,
      () => false,
    );
    return !answers || process.log().includes("fatal storage error");
  }

  /** @param {number} index */
  const isHealthy = (index) =>
    relays[index].process !== undefined && !sharing(index).some((it) => relays[it].isDiskFull);

  /** The faults that are in force for a relay's devices. @param {number} index @returns {import("./excuses.mjs").Fault[]} */
  const faultsOf = (index) => [
    ...(isHealthy(index) ? [] : ["disconnected"]),
    ...(sharing(index).some((it) => relays[it].isDiskFull) ? ["relayDiskFull"] : []),
    ...(relays[index].quota === "none" ? [] : ["quota"]),
  ];

  /** @param {number} index @returns {Promise<Holdings>} */
  async function read(index, names = NOTES) {
    const { process } = relays[index];
    /** Returns the JSON at a path, or `{}`. A relay that is reconnecting to its database responds with 503. @param {string} path */
    const get = (path) =>
      until(`relay ${index} serves ${path}`, async () => {
        const { status, text } = await process.request(path, admin);
        assert.ok([200, 404, 503].includes(status), `relay ${index} responded to ${path} with ${status}: ${text}`);
        return status !== 503 && JSON.parse(text);
      });
    return Object.fromEntries(
      await Promise.all(
        names.map(async (name) => {
          const [{ body = "" }, { attachments = [] }] = await Promise.all([
            get(`/api/documents/${name}?deleted=show`),
            get(`/api/attachments?document=${name}`),
          ]);
          return [name, { text: body, files: attachments.map(({ sha256 }) => sha256) }];
        }),
      ),
    );
  }

  await Promise.all(all.map(start));
  return {
    ports: relays.map(({ port }) => ({ port })),
    sharing,
    start,
    kill,
    isHealthy,
    faultsOf,
    read,
    logs: () =>
      relays.map(
        ({ process }, index) => `relay ${index}:\n${process?.log().split("\n").slice(-10).join("\n") ?? "stopped"}`,
      ),
    /** Restarts the relays with a quota. A relay that is stopped, or whose store fails, gets it with its next start. @param {string} limit */
    async setQuota(limit) {
      quota = limit;
      await Promise.all(all.filter(isHealthy).map((index) => kill(index).then(() => start(index))));
    },
    /** On PostgreSQL, the database server crashes instead. @param {number} index */
    async fillDisk(index) {
      relays[index].isDiskFull = true;
      if (database) await server.crash();
      else limitFiles(relays[index].process.pid, true);
    },
    /** Ends {@link fillDisk}, and restarts a relay that has exited or has an outdated quota. @param {number} index */
    async freeDisk(index) {
      relays[index].isDiskFull = false;
      if (database) await server.start();
      else if (!relays[index].process.hasExited()) limitFiles(relays[index].process.pid, false);
      for (const it of sharing(index)) {
        if ((await isEnding(relays[it].process)) || relays[it].quota !== quota) await kill(it).then(() => start(it));
      }
    },
    /** @param {number} index */
    async backup(index) {
      if (database) restoreDump = await database.dump();
      else await command("backup", (relays[index].backup = scratch()), "--data", relays[index].data);
    },
    /** Replaces a relay's store with its last backup or with an empty one. @param {number} index @param {{ fromBackup: boolean }} options */
    async replaceStore(index, { fromBackup }) {
      const relay = relays[index];
      await Promise.all(sharing(index).map(kill));
      relay.data = scratch();
      if (database && fromBackup && restoreDump) await restoreDump();
      else if (database) [database, restoreDump] = [await server.createDatabase(), undefined];
      else if (fromBackup && relay.backup) await command("restore", relay.backup, "--data", relay.data);
      await Promise.all(sharing(index).map(start));
    },
  };
}
