/** A user's project: an empty folder outside the checkout, and a shell that has Node but no Rust. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { stripVTControlCharacters } from "node:util";
import { test as base, expect } from "@playwright/test";
import { preview } from "vite";

export const repository = resolve(import.meta.dirname, "../../..");
export const fixtures = join(repository, "tests/e2e/fixtures");

/** Returns ports that differ from each other and were free a moment ago. */
export async function freePorts(count: number): Promise<string[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => String((server.address() as AddressInfo).port));
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

/** A running shell script. */
export interface Job {
  readonly exitCode: Promise<number | null>;
  readonly output: () => string;
  /** Signals the shell only, not its children. */
  readonly signal: (signal: NodeJS.Signals) => void;
  /** Signals the whole process group, as Ctrl-C does, and waits for it to exit. */
  readonly stop: (signal?: NodeJS.Signals) => Promise<void>;
}

export class Project {
  private readonly temporary = mkdtempSync(join(tmpdir(), "driftwood-test-"));
  private readonly cleanups: (() => Promise<void>)[] = [];
  readonly folder = join(this.temporary, "app");
  readonly env: NodeJS.ProcessEnv;

  constructor() {
    const inherited = Object.entries(process.env).filter(
      ([name]) => !/^(DRIFTWOOD_|FORCE_COLOR$|NODE_PATH$)/.test(name),
    );
    this.env = {
      ...Object.fromEntries(inherited),
      PATH: join(this.temporary, "bin"),
      DIST: resolve(repository, process.env["DRIFTWOOD_DIST"] ?? "target/dist"),
      npm_config_audit: "false",
      npm_config_update_notifier: "false",
      // npx must not download a package that the test failed to install.
      npm_config_yes: "false",
    };
    mkdirSync(this.folder);
    mkdirSync(join(this.temporary, "bin"));
    for (const name of ["sh", "cp", "node", "npm", "npx", "tar", "gzip"]) {
      this.addProgram(name, execFileSync("which", [name], { encoding: "utf8" }).trim());
    }
  }

  addProgram(name: string, path: string): void {
    symlinkSync(path, join(this.temporary, "bin", name));
  }

  /** Copies a file or folder of the repository into the project. */
  copy(from: string, to = "."): void {
    cpSync(join(repository, from), join(this.folder, to), { recursive: true });
  }

  read(file: string): string {
    return readFileSync(join(this.folder, file), "utf8");
  }

  write(file: string, content: string): void {
    mkdirSync(dirname(join(this.folder, file)), { recursive: true });
    writeFileSync(join(this.folder, file), content);
  }

  /** Runs a script to its end. Resolves with its output, and rejects if it fails. */
  async run(script: string): Promise<string> {
    const job = this.spawn(script);
    const code = await job.exitCode;
    if (code !== 0) throw new Error(`exit code ${code} from ${script}\n${job.output()}`);
    return job.output();
  }

  /** Starts a server and waits until it prints its loopback address. */
  async start(script: string): Promise<Job & { url: string }> {
    const job = this.spawn(script);
    const address = /(?:ws|http):\/\/(?:localhost|127\.0\.0\.1):\d+\S*(?=\s)/;
    await expect.poll(job.output).toMatch(address);
    return { ...job, url: address.exec(job.output())![0] };
  }

  /** Serves a folder's files unchanged, and resolves with the address. */
  async serve(folder: string): Promise<string> {
    const build = { outDir: join(this.folder, folder) };
    const server = await preview({
      root: this.temporary,
      configFile: false,
      build,
      preview: { host: "127.0.0.1", port: 0 },
    });
    this.cleanups.push(() => server.close());
    return server.resolvedUrls!.local[0]!;
  }

  async dispose(): Promise<void> {
    await Promise.all(this.cleanups.map((cleanup) => cleanup()));
    rmSync(this.temporary, { recursive: true, force: true });
  }

  private spawn(script: string): Job {
    const child = spawn("sh", ["-ec", script], { cwd: this.folder, env: this.env, detached: true });
    let output = "";
    let running = true;
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding("utf8").on("data", (text: string) => (output += text));
    const exitCode = new Promise<number | null>((done) => child.on("close", done)).finally(() => (running = false));
    const stop = async (signal: NodeJS.Signals = "SIGINT"): Promise<void> => {
      if (running) process.kill(-child.pid!, signal);
      await exitCode;
    };
    this.cleanups.push(() => stop("SIGKILL"));
    return { exitCode, stop, output: () => stripVTControlCharacters(output), signal: (signal) => child.kill(signal) };
  }
}

export const test = base.extend<{ project: Project }>({
  // oxlint-disable-next-line no-empty-pattern -- Playwright reads a fixture's dependencies from this pattern.
  project: async ({}, use) => {
    base.skip(process.platform === "win32", "needs a POSIX shell");
    const project = new Project();
    await use(project);
    await project.dispose();
  },
});
