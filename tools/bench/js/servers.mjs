/** Starts the sync servers of a benchmark as child processes. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** @type {import("node:child_process").ChildProcess[]} */
const servers = [];
/** The newest server at each URL. @type {Map<string, import("node:child_process").ChildProcess>} */
const listening = new Map();

/** @param {string} program @param {string[]} args @returns {Promise<string>} The server's URL. */
export function startServer(program, args) {
  const child = spawn(program, args);
  servers.push(child);
  return new Promise((resolve, reject) => {
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        const [, url] = /listening on (ws:\/\/[\d.:]+)/.exec((output += chunk)) ?? [];
        if (!url) return;
        listening.set(url, child);
        resolve(url);
      });
    }
    child.on("error", reject).on("exit", () => reject(new Error(`${program} ended:\n${output}`)));
  });
}

/** @param {string} url */
export const processOf = (url) => listening.get(url);

/** Kills one server, and waits until its port is free. @param {string} url */
export async function stopServer(url) {
  const child = listening.get(url);
  child.kill("SIGKILL");
  await once(child, "exit");
}

export function stopServers() {
  for (const child of servers.splice(0)) child.kill("SIGKILL");
}

export const RELAY =
  process.env.DRIFTWOOD_RELAY_BIN ?? fileURLToPath(new URL("../../../target/release/driftwood-relay", import.meta.url));

/**
 * Starts the release build of the relay.
 * @param {string} scratch The parent of its data folder, unless `data` is given.
 * @param {{ listen?: string, data?: string, flags?: string[] }} options
 */
export function startRelay(
  scratch,
  { listen = "127.0.0.1:0", data = mkdtempSync(join(scratch, "relay-")), flags = [], program = RELAY } = {},
) {
  return startServer(program, ["--listen", listen, "--data", data, ...flags]);
}
