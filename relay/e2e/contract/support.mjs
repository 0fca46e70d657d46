// A relay and devices for the contract suite. The devices are the programs of the random stories.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { cpSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { freePort, responds, startBalancer } from "../postgres/support.mjs";
import { createDevice } from "../stories/device.mjs";
import { run, scratch, serveApp, signingKey, startRelay, until } from "../support.mjs";

/** @typedef {import("../support.mjs").Test} Test */
/** @typedef {import("../stories/app.mjs").Failure} Failure */
/** @typedef {import("../stories/app.mjs").Status} Status */
/** @typedef {import("../stories/story.mjs").Profile} Profile */
/** @typedef {{ token?: string, relay?: string, newRelay?: boolean, keepAttachments?: boolean, summaries?: boolean, withoutWorkspace?: boolean, withoutNamespace?: boolean, waitsForList?: boolean, vault?: { scope: string, blob?: string, passphrase?: string } }} StartOptions */
/** @typedef {Awaited<ReturnType<typeof startSite>>} Site */
/** @typedef {Awaited<ReturnType<typeof createApp>>} App */

const key = signingKey();

/** Returns a token. @param {Record<string, string>} rights The right to each prefix. @param {object} [claims] */
export const tokenFor = (rights = { "notes/": "write" }, claims = {}) =>
  key.token({ docs: Object.entries(rights).map(([prefix, right]) => ({ prefix, right })), ...claims });

/** Returns the sorted names of `count` notes. @param {number} count */
export const namesOf = (count) =>
  Array.from({ length: count }, (_, index) => `notes/${String(index).padStart(5, "0")}`);

/** Returns text that takes about `bytes` after compression. @param {number} bytes */
export const noise = (bytes) => randomBytes(bytes).toString("base64");

/** Returns the reference of an attachment. @param {string} content */
export const referenceTo = (content) => ({
  sha256: createHash("sha256").update(content).digest("hex"),
  size: content.length,
  type: "",
});

/** @param {string[]} args */
async function command(...args) {
  const { ok, output } = await run(args);
  assert.ok(ok, output);
}

/** Waits until `read` returns `expected`, and shows the difference if it never does. @param {() => unknown} read @param {unknown} expected */
export async function becomes(read, expected) {
  let actual;
  await until("the expected value", async () => isDeepStrictEqual((actual = await read()), expected)).catch((error) => {
    if (error.message.startsWith("timed out")) assert.deepEqual(actual, expected);
    throw error;
  });
}

/**
 * Creates a device that is not running yet. Its user is `ada`.
 * @param {Test} t @param {Profile} profile @param {number} port The relay's port. @param {string} [origin] The origin of a browser's page.
 */
async function createApp(t, profile, port, origin) {
  /** The errors that are not the result of a command. @type {Set<Failure>} */
  const events = new Set();
  let [connections, bytesUntilStall] = [0, Infinity];
  const device = await createDevice(
    t,
    { index: 0, profile, user: "ada", relay: 0 },
    {
      port,
      origin,
      onError(error) {
        assert.notEqual(error.code, "CRASH", error.message);
        events.add(error);
      },
      onDownload(bytes) {
        if (bytes.subarray(0, 12).toString() === "HTTP/1.1 101") connections++;
        if (bytesUntilStall > 0 && (bytesUntilStall -= bytes.length) <= 0) device.link.cut({ silently: true });
      },
    },
  );

  /** @param {Promise<import("../stories/app.mjs").Reply>} request */
  async function resultOf(request) {
    const { value, error } = await request;
    events.delete(error);
    if (error) throw Object.assign(new Error(`${error.code}: ${error.message}`), { code: error.code });
    return value;
  }

  const app = {
    folder: device.folder,
    kill: () => device.kill(),
    /** @param {boolean} isFull */
    setDiskFull: (isFull) => device.setDiskFull(isFull),
    evictStorage: () => device.evictStorage(),
    /** Keeps new connections waiting until `action` ends. @param {() => Promise<void>} action */
    holdConnections: (action) => device.link.holdDuring(action),
    goOffline: () => device.link.cut(),
    goOnline: () => device.link.reconnect(),
    /** Keeps the connection open but silent after this many further bytes from the relay, until `goOnline`. @param {number} bytes */
    stallAfter: (bytes) => void (bytesUntilStall = bytes),
    hasStalled: () => bytesUntilStall <= 0,
    /** The number of WebSocket connections that the relay has accepted from this device. */
    connections: () => connections,
    /** The distinct codes of the error events since the last `restart`, without those of a lost connection. */
    errors: () => [...new Set([...events].map(({ code }) => code))].filter((code) => code !== "OFFLINE"),
    /** @param {StartOptions} [options] */
    start: ({ token = tokenFor(), ...options } = {}) => resultOf(device.start("ada", token, options)),
    /** Kills the process, and starts another on the same folder. @param {StartOptions} [options] */
    async restart(options) {
      await device.kill();
      events.clear();
      await app.start(options);
    },
    /** Runs a command of `stories/app.mjs`, and rejects with its error. @param {string} op @param {object} [options] */
    call: (op, options) => resultOf(device.request(op, options)),
    /** Inserts a text at the start of a note. With `file`, the text is also the key of that attachment. @param {string} name @param {string} text @param {string} [file] */
    write: (name, text, file) => app.call("write", { name, text, file }),
    /** @param {string} name @param {string} content The expected content of the attachment. */
    async fetches(name, content) {
      assert.ok(
        (await app.call("fetch", { name, reference: referenceTo(content) })) === content,
        `the file in ${name} has other content`,
      );
    },
    synced: () => app.call("synced"),
    /** Returns the texts of the local copies, without opening them. @param {string[]} names @returns {Promise<string[]>} */
    async texts(...names) {
      const { stored } = await app.call("report", { names });
      return names.map((name) => stored[name]);
    },
    /** Returns some fields of the status. @param {string[]} fields @returns {Promise<Partial<Status>>} */
    async status(...fields) {
      const status = await app.call("status");
      return Object.fromEntries(fields.map((field) => [field, status[field]]));
    },
    /** Asserts that the status has these fields now. @param {Partial<Status>} expected */
    shows: async (expected) => assert.deepEqual(await app.status(...Object.keys(expected)), expected),
    /** Waits until the status has these fields. @param {Partial<Status>} expected */
    reaches: (expected) => becomes(() => app.status(...Object.keys(expected)), expected),
  };
  return app;
}

/**
 * Starts a relay that requires tokens, and keeps its port when it restarts.
 * @param {Test} t @param {Profile} profile The devices' default client. @param {string[]} flags
 */
export async function startSite(t, profile, flags) {
  const port = await freePort();
  const origin = profile === "chromium" ? await serveApp(t, "relay/e2e/stories/app.mjs") : undefined;
  /** @type {import("../support.mjs").Relay | undefined} */
  let relay;
  let data = scratch();

  /** Kills the relay, and starts it on the folder that `prepare` returns. @param {() => string | Promise<string>} prepare */
  async function restart(prepare) {
    await relay?.stop();
    data = await prepare();
    relay = await startRelay(t, [
      "--listen",
      `127.0.0.1:${port}`,
      "--auth-key",
      key.file,
      "--data",
      data,
      ...(origin ? ["--allow-origin", origin] : []),
      ...flags,
    ]);
    await responds(relay, "/readyz", 200);
  }

  /** Returns the JSON at a path, or `{}` if there is none. @param {string} path */
  async function get(path) {
    const { status, text } = await relay.request(path, key.admin);
    assert.ok([200, 404, 410].includes(status), `the relay responded to ${path} with ${status}: ${text}`);
    return status === 200 ? JSON.parse(text) : {};
  }

  await restart(() => data);
  return {
    /** Starts an unrelated relay that accepts the same tokens. */
    another: () => startSite(t, profile, flags),
    /** Returns an address of this relay that no device has used. */
    newAddress: async () => (await startBalancer(t, [{ port }])).url,
    /** Creates a device without starting it. */
    newDevice: () => createApp(t, profile, port, origin),
    /** Starts a new device. @param {StartOptions & { isOffline?: boolean, client?: Profile }} [options] */
    async device({ isOffline, client = profile, ...options } = {}) {
      const app = await createApp(t, client, port, origin);
      if (isOffline) app.goOffline();
      await app.start(options);
      return app;
    },
    /** Returns the relay's text of each note, or `undefined` for one that it lacks. @param {string[]} names */
    async texts(...names) {
      const texts = [];
      for (const name of names) texts.push((await get(`/api/documents/${name}?deleted=show`)).body);
      return texts;
    },
    /** Returns the hashes of a note's files on the relay. @param {string} name @returns {Promise<string[]>} */
    files: async (name) =>
      ((await get(`/api/attachments?document=${name}`)).attachments ?? []).map(({ sha256 }) => sha256),
    /** Ends the current version of a note's history, and returns the texts of all versions. @param {string} name @returns {Promise<string[]>} */
    async history(name) {
      const { versions = [] } = await get(`/api/history?document=${name}`);
      return Promise.all(
        versions.map(async ({ id }) => (await get(`/api/history/versions/${id}?document=${name}`)).body ?? ""),
      );
    },
    /** Tries to create a document, and returns whether a quota has refused it. @param {string} name */
    async isOverQuota(name) {
      const { status, text } = await relay.write(name, 1, key.admin);
      assert.ok([200, 507].includes(status), text);
      return status === 507;
    },
    /** @param {"pause" | "resume"} action */
    expiry: (action) => command("expiry", action, "--data", data),
    /** Creates a document through the HTTP API. @param {string} name */
    create: async (name) => assert.equal((await relay.write(name, 1, key.admin)).status, 200),
    /** Creates a note through the HTTP API. @param {string} name @param {string} text */
    async post(name, text) {
      const changes = [{ op: "text", at: ["body"], index: 0, insert: text }];
      const response = await relay.request(`/api/documents/${name}`, key.admin, { changes });
      assert.equal(response.status, 200, response.text);
    },
    /** @param {string} name */
    purge: (name) => command("purge", name, "--data", data),
    /** @param {string} name */
    liftPurge: (name) => command("purge", "--lift", name, "--data", data),
    /** @param {string} user */
    revoke: async (user) =>
      assert.equal((await relay.request("/api/revocations", key.admin, { action: "revoke", user })).status, 200),
    restart: () => restart(() => data),
    /** Restarts the relay without its data. */
    empty: () => restart(() => scratch()),
    /** Makes a backup, and returns a function that restarts the relay from it. */
    async backup() {
      const [file, target] = [scratch(), scratch()];
      await command("backup", file, "--data", data);
      return () => restart(() => command("restore", file, "--data", target).then(() => target));
    },
    /** Like `backup`, with a copy of the stopped relay's folder. */
    async copyFolder() {
      const copy = scratch();
      await restart(() => {
        cpSync(data, copy, { recursive: true, filter: (path) => !path.endsWith(".sock") });
        return data;
      });
      return () => restart(() => copy);
    },
  };
}
