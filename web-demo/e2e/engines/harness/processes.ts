/** Starts and kills a program together with its child processes. It reads `/proc`, so it needs Linux. */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import type { Readable } from "node:stream";
import { until } from "./until";

const LOG_CHARACTERS = 4_000;

/** A test that times out may never reach its teardown. */
const running = new Set<ProcessGroup>();
process.once("exit", () => running.forEach((group) => kill(-group.id)));

export class ProcessGroup {
  /** The end of what the processes have printed. */
  log = "";
  readonly id: number;
  readonly #leader: ChildProcessByStdio<null, Readable, Readable>;

  constructor(program: string, args: readonly string[], env: NodeJS.ProcessEnv) {
    this.#leader = spawn(program, args, { env, detached: true, stdio: ["ignore", "pipe", "pipe"] });
    const record = (text: unknown): void => {
      this.log = `${this.log}${String(text)}`.slice(-LOG_CHARACTERS);
    };
    for (const stream of [this.#leader.stdout, this.#leader.stderr]) stream.on("data", record);
    this.#leader.on("error", record);
    if (this.#leader.pid === undefined) throw new Error(`cannot start ${program}`);
    this.id = this.#leader.pid;
    running.add(this);
  }

  /** Throws with the program's output if it has ended. */
  checkRunning(): void {
    const { exitCode, signalCode, spawnfile } = this.#leader;
    const end = exitCode ?? signalCode;
    if (end !== null) throw new Error(`${spawnfile} ended with ${end}:\n${this.log}`);
  }

  /** The IDs of the live processes whose command line contains `text`. */
  members(text = ""): number[] {
    return entries("/proc")
      .map(Number)
      .filter((pid) => pid > 0 && groupOf(pid) === this.id && read(`/proc/${pid}/cmdline`).includes(text));
  }

  /** The threads that have this name, each with the ID of its process. */
  threads(name: string): Map<string, number> {
    const all = this.members().flatMap((pid) => entries(`/proc/${pid}/task`).map((thread) => [thread, pid] as const));
    return new Map(all.filter(([thread, pid]) => read(`/proc/${pid}/task/${thread}/comm`).trim() === name));
  }

  async killMember(pid: number): Promise<void> {
    kill(pid);
    await until(`process ${pid} ends`, () => groupOf(pid) !== this.id);
  }

  async kill(): Promise<void> {
    if (!running.delete(this)) return;
    kill(-this.id);
    await until(`${this.#leader.spawnfile} ends`, () => this.members().length === 0);
  }
}

/** The process group of a live process. */
function groupOf(pid: number): number | undefined {
  const [, state, group] = /^.*\) (\S) \d+ (\d+)/s.exec(read(`/proc/${pid}/stat`)) ?? [];
  return state === undefined || state === "Z" ? undefined : Number(group);
}

const kill = (pid: number): unknown => unlessGone(() => process.kill(pid, "SIGKILL"));
const read = (path: string): string => unlessGone(() => readFileSync(path, "utf8")) ?? "";
const entries = (path: string): string[] => unlessGone(() => readdirSync(path)) ?? [];

/** A process can end at any moment. */
function unlessGone<T>(action: () => T): T | undefined {
  try {
    return action();
  } catch (error) {
    if (["ENOENT", "ESRCH"].includes((error as NodeJS.ErrnoException).code ?? "")) return undefined;
    throw error;
  }
}
