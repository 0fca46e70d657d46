/** Finds the relay's program, and runs it in a temporary folder. */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";

import { DriftwoodError } from "../error.js";
import { Watchdog } from "./watchdog.js";

/** These could send a test's data to the developer's real database, peers or collector. */
const SETTING = /^(DRIFTWOOD|OTEL)_/i;
const LOG_TAIL_CHARACTERS = 2_000;

function findProgram(): string {
  const named = process.env["DRIFTWOOD_RELAY_BIN"];
  if (named) {
    if (existsSync(named)) return resolve(named);
    throw new DriftwoodError("RELAY_MISSING", `DRIFTWOOD_RELAY_BIN names ${named}, which does not exist`);
  }
  let remedy = "Run `npm install --save-dev driftwood-relay`.";
  // A strict package manager shows each package only its own dependencies, so the search follows the app's.
  for (const from of [resolve("package.json"), import.meta.url]) {
    let launcher: { findBinary(): string } | undefined;
    try {
      launcher = createRequire(from)("driftwood-relay/binary.js");
      return launcher!.findBinary();
    } catch (error) {
      if (launcher) remedy = `driftwood-relay reports: ${(error as Error).message}`;
    }
  }
  throw new DriftwoodError(
    "RELAY_MISSING",
    `the relay's program was not found, and DRIFTWOOD_RELAY_BIN does not name its path. ${remedy}`,
  );
}

export class RelayProcess {
  readonly #program = findProgram();
  readonly folder = mkdtempSync(join(tmpdir(), "driftwood-"));
  readonly #watchdog = new Watchdog(this.folder);
  readonly #cwd = process.cwd();
  readonly #flags: readonly string[];
  log = "";
  #address = "127.0.0.1:0";
  #running: { readonly child: ChildProcessWithoutNullStreams; readonly exited: Promise<void> } | undefined;

  constructor(flags: readonly string[], publicKey: string) {
    const key = join(this.folder, "key.json");
    writeFileSync(key, publicKey, { mode: 0o600 });
    this.#flags = ["--data", join(this.folder, "relay"), "--auth-key", key, ...flags];
  }

  get url(): string {
    return `http://${this.#address}`;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  get logTail(): string {
    return this.log.slice(-LOG_TAIL_CHARACTERS).trim();
  }

  /** Resolves when the relay listens. */
  async start(): Promise<void> {
    const inherited = Object.entries(process.env).filter(([name]) => !SETTING.test(name));
    // A killed relay leaves a file in its temporary folder.
    const env = { ...Object.fromEntries(inherited), TMPDIR: this.folder, NO_COLOR: "1" };
    const child = spawn(this.#program, ["--listen", this.#address, ...this.#flags], { env, cwd: this.#cwd });
    this.#watchdog.watch(child.pid);
    child.on("exit", () => this.#watchdog.watch(undefined));
    child.on("error", (error) => (this.log += `${error.message}\n`));
    child.stderr.setEncoding("utf8").on("data", (text: string) => (this.log += text));
    const exited = new Promise((done) => child.on("close", done)).then(() => (this.#running = undefined));
    this.#running = { child, exited };

    const firstLine = new Promise<string>((done) => createInterface(child.stdout).once("line", done));
    const address = /^listening on ws:\/\/([^/]+)/.exec((await Promise.race([firstLine, exited])) ?? "")?.[1];
    if (address === undefined) {
      await this.stop();
      throw new DriftwoodError("RELAY_FAILED", `the relay did not start on ${this.url}: ${this.logTail}`);
    }
    this.#address = address;
    // A test that forgets to close the relay can still exit.
    for (const handle of handlesOf(child)) handle.unref();
  }

  async stop(): Promise<void> {
    if (this.#running === undefined) return;
    const { child, exited } = this.#running;
    for (const handle of handlesOf(child)) handle.ref();
    child.kill("SIGKILL");
    await exited;
  }

  async close(): Promise<void> {
    await this.stop();
    await this.#watchdog.finish();
  }
}

function handlesOf(child: ChildProcessWithoutNullStreams): { ref(): void; unref(): void }[] {
  return [child, child.stdout as Socket, child.stderr as Socket];
}
