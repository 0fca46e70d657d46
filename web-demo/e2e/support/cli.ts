/** Runs the real `driftwood` command with a data folder of its own. */
import { execFile } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { cliProgram } from "./paths";

const run = promisify(execFile);
const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;

export class Cli {
  private readonly running = new Set<ChildProcess>();
  private isDisposed = false;

  private constructor(private readonly folder: string) {}

  static async create(): Promise<Cli> {
    return new Cli(await mkdtemp(join(tmpdir(), "driftwood-cli-")));
  }

  /** Runs one command and returns what it printed; fails when the command fails. */
  async run(...args: string[]): Promise<string> {
    const command = run(cliProgram(), ["--data", this.folder, ...args], { maxBuffer: OUTPUT_BYTES_MAX });
    this.running.add(command.child);
    command.child.once("close", () => this.running.delete(command.child));
    return (await command).stdout;
  }

  /** Starts a command that runs until the test ends. The test fails if the command fails earlier. */
  start(...args: string[]): void {
    this.run(...args).catch((error: unknown) => {
      if (!this.isDisposed) throw error;
    });
  }

  /** Stops or continues the running commands. */
  signal(signal: "SIGSTOP" | "SIGCONT"): void {
    for (const child of this.running) child.kill(signal);
  }

  async dispose(): Promise<void> {
    this.isDisposed = true;
    // A command that is still running would create the folder again.
    await Promise.all([...this.running].map((child) => {
      child.kill("SIGKILL");
      return once(child, "close");
    }));
    await rm(this.folder, { recursive: true, force: true });
  }
}
