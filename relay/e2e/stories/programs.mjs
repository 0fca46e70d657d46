// Starts the three kinds of device behind one interface.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { readIndexedDb } from "../../../wasm/test/stored-rows.ts";
import { chromiumPath, program, until } from "../support.mjs";

/** @typedef {import("./app.mjs").Reply} Reply */
/**
 * @typedef {object} Program
 * @property {(request: object) => void} send
 * @property {(isFull: boolean) => unknown} setDiskFull
 * @property {() => Promise<unknown>} [evictStorage] Deletes the site's storage, as a browser does when its disk is full.
 * @property {() => Promise<void>} kill Sends SIGKILL, and waits for the end.
 */
/** @typedef {(options: { folder: string, origin: string, onReply: (reply: Reply) => void }) => Program | Promise<Program>} Launch */

/** Runs a command so that a write beyond its file size limit fails, instead of ending the process. */
export const SURVIVES_FILE_LIMIT = ["sh", "-c", `trap '' XFSZ; exec "$@"`, "sh"];

/** Makes the kernel refuse a process's writes to files. @param {number} pid @param {boolean} isFull */
export const limitFiles = (pid, isFull) =>
  execFileSync("prlimit", [`--pid=${pid}`, `--fsize=${isFull ? 0 : "unlimited"}:`]);

/** @type {Set<number>} */
const groups = new Set();
process.on("exit", () => groups.forEach(killGroup));

/** @param {number} pid */
function killGroup(pid) {
  try {
    if (groups.delete(pid)) process.kill(-pid, "SIGKILL");
  } catch (error) {
    if (error.code !== "ESRCH") throw error;
  }
}

/** Starts a process group, and reports it if it ends by itself. @param {string[]} command @param {(reply: Reply) => void} onReply */
function startGroup([command, ...args], onReply) {
  const child = spawn(command, args, { detached: true });
  groups.add(child.pid);
  let log = "";
  child.stderr.on("data", (bytes) => (log += bytes));
  child.stdin.on("error", () => {});
  const exited = once(child, "exit").then(([code, signal]) => {
    if (groups.has(child.pid))
      onReply({ error: { code: "CRASH", message: `the process ended with ${code ?? signal}: ${log.slice(-2000)}` } });
  });
  const kill = () => {
    killGroup(child.pid);
    return exited;
  };
  return { child, kill, log: () => log };
}

/** A program that exchanges lines of JSON. @param {string[]} command @returns {Launch} */
const withJsonLines =
  (...command) =>
  ({ onReply }) => {
    const { child, kill } = startGroup([...SURVIVES_FILE_LIMIT, ...command], onReply);
    // A killed process can leave half a line.
    createInterface(child.stdout).on("line", (line) => groups.has(child.pid) && onReply(JSON.parse(line)));
    return {
      kill,
      send: (request) => void child.stdin.write(`${JSON.stringify(request)}\n`),
      setDiskFull: (isFull) => limitFiles(child.pid, isFull),
    };
  };

/** Playwright cannot kill a browser with a persistent profile, so it only connects to this one. @type {Launch} */
async function inChromium({ folder, origin, onReply }) {
  const flags = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-background-networking",
    "--remote-debugging-port=0",
    `--user-data-dir=${folder}`,
  ];
  const { kill, log } = startGroup([chromiumPath, ...flags, "about:blank"], onReply);
  const [endpoint] = await until("Chromium starts", () => /ws:\S+(?=\n)/.exec(log()));
  const [context] = (await chromium.connectOverCDP(endpoint, { timeout: 120_000 })).contexts();
  context.setDefaultTimeout(120_000);
  const page = context.pages()[0] ?? (await context.waitForEvent("page"));
  page.on("pageerror", ({ message }) => onReply({ error: { code: "CRASH", message } }));
  await page.exposeFunction("reply", onReply);
  await page.goto(`${origin}/settings`);
  await page.evaluate(`void (globalThis.readIndexedDb = ${readIndexedDb.toString()})`);
  await page.evaluate(async () => {
    const [{ createApp }, ...entries] = await Promise.all(
      ["/app.mjs", "/dist/index.js", "/dist/attachments.js", "/dist/preview.js"].map((path) => import(path)),
    );
    globalThis.run = createApp(Object.assign({}, ...entries), () => undefined, globalThis.reply);
  });
  const devtools = await context.newCDPSession(page);
  return {
    kill,
    // The call fails only if the browser has ended, which is reported above.
    send: (request) => void page.evaluate((it) => globalThis.run(it), request).catch(() => {}),
    setDiskFull: (isFull) =>
      devtools.send("Storage.overrideQuotaForOrigin", { origin, ...(isFull && { quotaSize: 1 }) }),
    evictStorage: () =>
      devtools.send("Storage.clearDataForOrigin", { origin, storageTypes: "indexeddb,local_storage" }),
  };
}

/** @type {Record<import("./story.mjs").Profile, Launch>} */
export const PROGRAMS = {
  node: withJsonLines(process.execPath, fileURLToPath(new URL("node-device.mjs", import.meta.url))),
  chromium: inChromium,
  rust: withJsonLines(join(dirname(program), "examples/story-device")),
};
