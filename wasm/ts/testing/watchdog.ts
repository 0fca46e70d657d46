/** A process that ends the relay and deletes its folder. It acts when its input closes, which happens even if this process is killed. */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import type { Writable } from "node:stream";

/** Each line of its input is the relay's process ID, or 0 while no relay runs. */
const SCRIPT = `
let pid = 0;
require("node:readline").createInterface(process.stdin).on("line", (line) => (pid = Number(line))).on("close", () => {
  try {
    if (pid > 0) process.kill(pid, "SIGKILL");
  } catch {}
  require("node:fs").rmSync(process.argv[1], { recursive: true, force: true, maxRetries: 10 });
});`;

export class Watchdog {
  readonly #child: ChildProcessByStdio<Writable, null, null>;
  readonly #exited: Promise<unknown>;

  constructor(folder: string) {
    this.#child = spawn(process.execPath, ["--eval", SCRIPT, folder], {
      stdio: ["pipe", "ignore", "ignore"],
      env: { ...process.env, NODE_OPTIONS: "", NODE_V8_COVERAGE: "" },
      // Ctrl-C signals the whole process group.
      detached: true,
      windowsHide: true,
    });
    this.#exited = new Promise((done) => this.#child.on("close", done).on("error", done));
    this.#child.stdin.on("error", () => undefined);
    this.#child.unref();
  }

  watch(pid: number | undefined): void {
    this.#child.stdin.write(`${pid ?? 0}\n`);
  }

  /** Resolves when the folder is deleted. */
  async finish(): Promise<void> {
    this.#child.ref();
    this.#child.stdin.end();
    await this.#exited;
  }
}
