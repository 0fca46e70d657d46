// One device of a story: its program, its folder and its link to a relay.
import { startBalancer } from "../postgres/support.mjs";
import { scratch } from "../support.mjs";
import { Excuses } from "./excuses.mjs";
import { PROGRAMS } from "./programs.mjs";

/** @typedef {import("./app.mjs").Reply} Reply */
/** @typedef {Awaited<ReturnType<typeof createDevice>>} Device */

/**
 * @param {import("../support.mjs").Test} t
 * @param {{ index: number, profile: import("./story.mjs").Profile, user: string, relay: number }} setup
 * @param {{ origin: string, port: number, onError: (error: import("./app.mjs").Failure, device: Device) => void, onDownload?: (bytes: Buffer) => void }} surroundings
 */
export async function createDevice(t, { index, profile, user, relay }, { origin, port, onError, onDownload }) {
  const [folder, link] = [scratch(), await startBalancer(t, [{ port }], onDownload)];
  /** @type {import("./programs.mjs").Program | undefined} */
  let program;
  /** @type {Map<number, (reply: Reply) => void>} */
  const waiting = new Map();
  /** The commands that the program is running, including those of a user who has signed out. @type {Set<number>} */
  const running = new Set();
  let nextId = 0;
  const accountOf = (/** @type {string} */ user) => ({
    index,
    profile,
    relay,
    user,
    label: `device ${index} (${profile}, ${user})`,
  });

  /** @param {Reply} reply */
  function onReply(reply) {
    if (reply.error) onError(reply.error, device);
    running.delete(reply.id);
    waiting.get(reply.id)?.(reply);
    waiting.delete(reply.id);
  }

  /** Ends the waits for requests that the app will never answer. */
  function abandonRequests() {
    for (const resolve of waiting.values()) resolve({ error: { code: "CLOSED", message: "the app has stopped" } });
    waiting.clear();
  }

  const device = {
    folder,
    link,
    account: accountOf(user),
    /** The accounts that have signed in here, by user. @type {Map<string, import("./ledger.mjs").Account>} */
    accounts: new Map(),
    /** @type {Set<"offline" | "diskFull" | "expiredToken" | "reducedRight">} */
    faults: new Set(),
    excuses: new Excuses(),
    /** Whether the running program has met a full disk. It may then take up to 30 seconds to try again. */
    hadFullDisk: false,
    isRunning: () => program !== undefined,
    isIdle: () => running.size === 0,
    /** Runs a command of `app.mjs`. @param {string} op @param {object} [options] @returns {Promise<Reply>} */
    request: (op, options) =>
      new Promise((resolve) => {
        waiting.set(nextId, resolve);
        running.add(nextId);
        program.send({ id: nextId++, op, ...options });
      }),
    /** Launches the program if necessary, and signs a user in. @param {string} user @param {string} token @param {object} [options] Further options of `start`. */
    async start(user, token, options) {
      abandonRequests();
      device.accounts.set(user, (device.account = accountOf(user)));
      program ??= await PROGRAMS[profile]({ folder, origin, onReply });
      return device.request("start", { folder, user, token, relay: link.url, ...options });
    },
    async kill() {
      await program?.kill();
      program = undefined;
      device.hadFullDisk = false;
      running.clear();
      abandonRequests();
    },
    evictStorage: () => program.evictStorage(),
    /** @param {boolean} isFull */
    async setDiskFull(isFull) {
      device.faults[isFull ? "add" : "delete"]("diskFull");
      device.hadFullDisk = true;
      await program.setDiskFull(isFull);
    },
  };
  t.after(() => device.kill());
  return device;
}
