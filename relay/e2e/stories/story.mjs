// Generates a story from a seed: the devices and relays of a run, and what happens to them.
import { createHash } from "node:crypto";

/** @typedef {"node" | "chromium" | "rust"} Profile */
/** @typedef {"embedded" | "linked" | "postgres"} Store One relay, two linked relays, or two relays on one database. */
/** @typedef {{ op: string, device?: number, relay?: number, name?: string, user?: string, right?: string, quota?: string, bytes?: number }} Step */
/** @typedef {ReturnType<typeof generate>} Story */

export const SHARED = ["notes/shared/0", "notes/shared/1", "notes/shared/2"];
export const USERS = ["ann", "bob"];
/** The shared notes, and the private note of a user. @param {string} user */
export const notesOf = (user) => [...SHARED, `notes/${user}/0`];
export const NOTES = [...new Set(USERS.flatMap(notesOf))];

const STEPS = 60;
const USES = {
  write: 10,
  attach: 3,
  fetch: 2,
  open: 3,
  close: 2,
  delete: 2,
  discard: 1,
  restore: 1,
  saved: 3,
  synced: 3,
};
/** Each fault of a device or relay, and the step that ends it. */
const ENDINGS = {
  offline: "online",
  silentlyOffline: "online",
  kill: "start",
  diskFull: "diskFree",
  expireToken: "renewToken",
  killRelay: "startRelay",
  relayDiskFull: "relayDiskFree",
};

/** @param {number} seed */
function randomness(seed) {
  let count = 0;
  const below = (/** @type {number} */ limit) =>
    createHash("sha256").update(`${seed} ${count++}`).digest().readUInt32BE() % limit;
  /** @template T @param {T[]} items */
  const pick = (items) => items[below(items.length)];
  const weighted = (/** @type {Record<string, number>} */ weights) =>
    pick(Object.entries(weights).flatMap(([key, weight]) => Array(weight).fill(key)));
  return { below, pick, weighted };
}

/** Consecutive seeds take turns with the stores. Only in odd ones can a relay lose data. @param {number} seed */
export function generate(seed) {
  const { below, pick, weighted } = randomness(seed);
  /** @type {Store} */
  const store = ["embedded", "linked", "postgres"][seed % 3];
  const losesData = seed % 2 === 1;
  const relays = store === "embedded" ? 1 : 2;
  const devices = ["node", "chromium", "rust", pick(["node", "rust"])].map((profile) => ({
    profile,
    user: pick(USERS),
    relay: below(relays),
  }));
  const faults = {
    offline: 3,
    silentlyOffline: 2,
    kill: 4,
    expireToken: 2,
    killRelay: 2,
    switchUser: 2,
    diskFull: 3,
    relayDiskFull: 1,
    right: 2,
    quota: 1,
    ...(losesData && { backup: 2, restoreRelay: 2, wipeRelay: 2 }),
  };

  /** @type {Step[]} */
  const steps = [];
  /** The step that ends each current fault, and its earliest position. @type {Map<string, { step: Step, at: number }>} */
  const current = new Map();
  const signedIn = devices.map(({ user }) => user);
  /** A device, a relay, a user and the quota each have at most one fault at a time. @param {string} subject @param {Step} step @param {Step} ending */
  const begin = (subject, step, ending) => {
    if (current.has(subject)) return;
    steps.push(step);
    current.set(subject, { step: ending, at: steps.length + below(12) });
  };

  /** @param {number} device */
  function addUse(device) {
    const op = weighted(USES);
    const name = op === "synced" ? undefined : pick(notesOf(signedIn[device]));
    // The largest file is uploaded in two parts.
    steps.push({ op, device, name, bytes: op === "attach" ? pick([100, 30_000, 1_100_000]) : undefined });
  }

  /** @param {number} device */
  function addFault(device) {
    const [op, relay, user] = [weighted(faults), below(relays), pick(USERS)];
    const isDisturbed = (/** @type {string} */ kind) => [...current.keys()].some((subject) => subject.startsWith(kind));
    // Losing the right to read sets unsent writes aside, which the ledger does not follow. The simulation and the contract cover that.
    if (op === "right") begin(user, { op, user, right: pick(["read"]) }, { op, user, right: "write" });
    else if (op === "quota") begin(op, { op, quota: pick(["bytes=20kB", "documents=2"]) }, { op, quota: "none" });
    else if (op === "killRelay" || op === "relayDiskFull")
      begin(store === "postgres" ? "relays" : `relay ${relay}`, { op, relay }, { op: ENDINGS[op], relay });
    else if (op === "offline" || op === "silentlyOffline")
      begin(`link ${device}`, { op, device }, { op: ENDINGS[op], device });
    else if (op in ENDINGS) begin(`device ${device}`, { op, device }, { op: ENDINGS[op], device });
    else if (op !== "switchUser") steps.push(...(isDisturbed("relay") ? [] : [{ op, relay }]));
    else if (!current.has(`device ${device}`))
      steps.push({ op, device, user: (signedIn[device] = USERS.find((it) => it !== signedIn[device])) });
  }

  while (steps.length < STEPS || current.size > 0) {
    const due = [...current].find(([, { at }]) => at <= steps.length || steps.length >= STEPS);
    const device = below(devices.length);
    if (due) {
      steps.push(due[1].step);
      current.delete(due[0]);
    } else if (below(4) === 0) addFault(device);
    else if (current.get(`device ${device}`)?.step.op !== "start") addUse(device);
  }
  return { seed, store, relays, devices, steps };
}

/** @param {Story} story @param {Step} step */
export function describeStep({ devices }, { op, device, relay, ...rest }) {
  const subject =
    device === undefined
      ? relay === undefined
        ? "all"
        : `relay ${relay}`
      : `device ${device} (${devices[device].profile})`;
  return [`${subject}:`, op, ...Object.values(rest).filter((value) => value !== undefined)].join(" ");
}
