#!/usr/bin/env node
// Runs the relay binary from this platform's optional dependency, passing on arguments, signals and the exit status.
import { spawn } from "node:child_process";
import { constants } from "node:os";
import { isatty } from "node:tty";
import { findBinary } from "./binary.js";

const windows = process.platform === "win32";

/** @type {(message: string) => never} */
const fail = (message) => {
  console.error(`driftwood-relay: ${message}`);
  process.exit(1);
};

/** @type {string} */
let binary;
try {
  binary = findBinary();
} catch (error) {
  fail(/** @type {Error} */ (error).message);
}
// Node resets the SIGHUP that `nohup` ignores, so only the redirected output shows `nohup`. The relay must ignore the signal
// itself, because a shell sends it to the whole process group.
const outlivesTerminal = !isatty(1) && !isatty(2);
const env = outlivesTerminal ? { DRIFTWOOD_IGNORE_SIGHUP: "1", ...process.env } : process.env;
const relay = spawn(binary, process.argv.slice(2), { stdio: "inherit", env });
for (const signal of /** @type {const} */ (["SIGINT", "SIGTERM", "SIGHUP"])) {
  process.on(signal, () => {
    // On Windows the console delivers Ctrl-C to the relay itself, and kill() would end it before it has flushed.
    if (!windows) relay.kill(signal);
  });
}
relay.on("error", (error) => fail(`cannot run ${binary}: ${error.message}`));
relay.on("exit", (code, signal) => process.exit(signal ? 128 + constants.signals[signal] : code));
