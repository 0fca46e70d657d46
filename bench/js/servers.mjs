/** Starts the sync servers of a benchmark as child processes. */
import { spawn } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

/** @type {import("node:child_process").ChildProcess[]} */
const servers = [];

/** @param {string} program @param {string[]} args @returns {Promise<string>} The server's URL. */
export function startServer(program, args) {
  const child = spawn(program, args);
  servers.push(child);
  return new Promise((resolve, reject) => {
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk) => {
        const [, url] = /listening on (ws:\/\/[\d.:]+)/.exec((output += chunk)) ?? [];
        if (url) resolve(url);
      });
    }
    child.on("error", reject).on("exit", () => reject(new Error(`${program} ended:\n${output}`)));
  });
}

export function stopServers() {
  for (const child of servers.splice(0)) child.kill("SIGKILL");
}

/** Starts the release build of the relay. @param {string} scratch The parent of its data folder. */
export function startRelay(scratch) {
  const program = process.env.DRIFTWOOD_RELAY_BIN ?? fileURLToPath(new URL("../../target/release/driftwood-relay", import.meta.url));
  return startServer(program, ["--listen", "127.0.0.1:0", "--data", mkdtempSync(join(scratch, "relay-"))]);
}
