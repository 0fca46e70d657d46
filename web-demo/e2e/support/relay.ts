/** Starts, kills and restarts real relays, each with a data folder and a port of its own. */
import { execFileSync, spawn } from "node:child_process";
import { createHmac } from "node:crypto";
import { readFileSync } from "node:fs";
import type { ChildProcess } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { relayProgram } from "./paths";

const START_MS_MAX = 60_000;

/** Each worker has its own ports, below the system's ephemeral range, so that a stopped relay's port stays free. */
const PORTS_PER_WORKER = 500;
const FIRST_PORT = 20_000 + Number(process.env["TEST_PARALLEL_INDEX"] ?? 0) * PORTS_PER_WORKER;
/** The random start keeps simultaneous runs apart. */
let portsTried = Math.floor(Math.random() * PORTS_PER_WORKER);

/** A test whose time is up may never get to its tidying, or start a relay after it: none outlives the process that runs it. */
const running = new Set<ChildProcess>();
process.once("exit", () => running.forEach((child) => child.kill("SIGKILL")));

/** How a relay is to be started. */
export interface RelayOptions {
  readonly peers?: readonly Relay[];
  /** Whether only those may come in who have a token of it. */
  readonly guarded?: boolean;
  readonly args?: readonly string[];
}

export class Relay {
  private process: ChildProcess | null = null;
  /** What it has written to stderr, over all its starts. */
  log = "";

  private constructor(
    readonly port: number,
    private readonly folder: string,
    private readonly options: RelayOptions,
  ) {}

  static async start(options: RelayOptions = {}): Promise<Relay> {
    const relay = new Relay(await freePort(), await mkdtemp(join(tmpdir(), "driftwood-relay-")), options);
    if (options.guarded) run("token", "--new-key", "hs256", relay.key);
    await relay.restart();
    return relay;
  }

  get url(): string {
    return `ws://127.0.0.1:${this.port}/sync`;
  }

  private get key(): string {
    return join(this.folder, "relay.key");
  }

  /** A token of a guarded relay: `doc` says for what, as `name:right`. */
  token(sub: string, doc: string, expires = "1h"): string {
    return run("token", "--key", this.key, "--sub", sub, "--doc", doc, "--expires", expires).trim();
  }

  /** A token of a guarded relay with these claims, valid for an hour. */
  sign(claims: object): string {
    const parts = [{ alg: "HS256" }, { exp: Math.floor(Date.now() / 1000) + 3600, ...claims }];
    const body = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    const secret = Buffer.from(JSON.parse(readFileSync(this.key, "utf8")).k, "base64url");
    return `${body}.${createHmac("sha256", secret).update(body).digest("base64url")}`;
  }

  /** Starts it on the port and the data it had before. */
  async restart(): Promise<void> {
    const links = (this.options.peers ?? []).flatMap((peer) => ["--peer", `ws://127.0.0.1:${peer.port}`]);
    const keys = this.options.guarded ? ["--auth-key", this.key] : [];
    const data = join(this.folder, "data");
    const args = ["--listen", `127.0.0.1:${this.port}`, "--data", data, ...links, ...keys, ...(this.options.args ?? [])];
    const child = spawn(relayProgram(), args, { stdio: ["ignore", "pipe", "pipe"] });
    this.process = child;
    child.stderr.on("data", (chunk: Buffer) => (this.log += chunk.toString()));
    running.add(child);
    child.once("exit", () => running.delete(child));
    await listening(child);
  }

  /** Ends it at once, as a power cut would: no goodbye, nothing flushed. */
  async kill(): Promise<void> {
    const child = this.process;
    this.process = null;
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    const ended = new Promise((resolve) => child.once("exit", resolve));
    child.kill("SIGKILL");
    await ended;
  }

  async dispose(): Promise<void> {
    await this.kill();
    await rm(this.folder, { recursive: true, force: true });
  }
}

function run(...args: string[]): string {
  return execFileSync(relayProgram(), args, { encoding: "utf8" });
}

function listening(child: ChildProcess): Promise<void> {
  return new Promise((resolve, reject) => {
    let said = "";
    const fail = (why: string): void => {
      clearTimeout(timer);
      child.kill("SIGKILL");
      reject(new Error(`The relay ${why}. It said:\n${said}`));
    };
    const timer = setTimeout(() => fail("did not start in time"), START_MS_MAX);
    const read = (chunk: Buffer): void => {
      said += chunk.toString();
      if (!said.includes("listening on ws://")) return;
      clearTimeout(timer);
      resolve();
    };
    // Both stay read for as long as it runs: a full pipe would stop it.
    child.stdout?.on("data", read);
    child.stderr?.on("data", read);
    child.once("error", (error) => fail(`could not be started: ${error.message}`));
    child.once("exit", (code) => fail(`ended with code ${code}`));
  });
}

async function freePort(): Promise<number> {
  for (let attempt = 0; attempt < PORTS_PER_WORKER; attempt++) {
    const port = FIRST_PORT + (portsTried++ % PORTS_PER_WORKER);
    const server = createServer();
    const isFree = await new Promise<boolean>((resolve) => {
      server.once("error", () => resolve(false)).listen(port, "127.0.0.1", () => server.close(() => resolve(true)));
    });
    if (isFree) return port;
  }
  throw new Error(`All ${PORTS_PER_WORKER} ports from ${FIRST_PORT} are in use.`);
}
