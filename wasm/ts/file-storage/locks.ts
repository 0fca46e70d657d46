/**
 * Locks between the processes that share a folder; Node has no `flock`.
 *
 * A contender creates the claim file `NAME.BEACON` and then lists the folder. It holds the lock if it finds no other live claim,
 * and withdraws otherwise. Of two contenders, at least the later one sees the other. Beacon IDs are never reused, so any process
 * can safely delete the claims of a beacon that has ended.
 */
import { existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import { Beacon } from "./beacon.js";
import { FILE_MODE, syncFolder } from "./files.js";

const POLL_MS = 4;
const WAIT_MS_MAX = 30_000;

const instances = new Set<FolderLocks>();

function closeAll(): void {
  for (const locks of instances) locks.close();
}

export class FolderLocks {
  readonly #claims = new Set<string>();

  private constructor(
    private readonly folder: string,
    private readonly beacon: Beacon,
  ) {}

  static async open(folder: string): Promise<FolderLocks> {
    const locks = new FolderLocks(folder, new Beacon(folder));
    await locks.beacon.listen();
    if (instances.add(locks).size === 1) process.on("exit", closeAll);
    try {
      // This claim lets a later process find and remove the beacon after a crash.
      locks.#claim("open");
      await locks.#countRivals();
    } catch (error) {
      locks.close();
      throw error;
    }
    return locks;
  }

  /** `name` consists of letters and digits. */
  async tryLock(name: string): Promise<(() => void) | undefined> {
    if (this.#claims.has(name)) return undefined;
    this.#claim(name);
    let isHeld = false;
    try {
      isHeld = (await this.#countRivals(name)) === 0 && !existsSync(this.#keptPath(name));
    } finally {
      if (!isHeld) this.#withdraw(name);
    }
    return isHeld ? () => this.#withdraw(name) : undefined;
  }

  /** Holds a lock for ever. An empty file needs no free block. */
  async keep(name: string): Promise<void> {
    writeFileSync(this.#keptPath(name), "", { mode: FILE_MODE });
    await syncFolder(this.folder);
  }

  #keptPath(name: string): string {
    return join(this.folder, `${name}.kept`);
  }

  /** Runs `task` under the folder's transaction lock. */
  async exclusively<T>(task: () => Promise<T>): Promise<T> {
    // A busy process would otherwise take the lock again before a waiting one polls.
    if ((await this.#countRivals("waiting")) > 0) await sleep(POLL_MS);
    const release = (await this.tryLock("transaction")) ?? (await this.#waitFor("transaction"));
    return task().finally(release);
  }

  close(): void {
    instances.delete(this);
    if (instances.size === 0) process.off("exit", closeAll);
    this.beacon.close();
    for (const name of this.#claims) this.#withdraw(name);
  }

  async #waitFor(name: string): Promise<() => void> {
    this.#claim("waiting");
    try {
      for (const deadline = performance.now() + WAIT_MS_MAX; performance.now() < deadline;) {
        await sleep(Math.random() * POLL_MS);
        const release = (await this.#countRivals(name)) === 0 && (await this.tryLock(name));
        if (release) return release;
      }
    } finally {
      this.#withdraw("waiting");
    }
    throw new Error(
      `another process has held the lock in ${this.folder} for ${WAIT_MS_MAX / 1000} s; resume or end it`,
    );
  }

  #claim(name: string): void {
    writeFileSync(join(this.folder, `${name}.${this.beacon.id}`), "", { mode: FILE_MODE });
    this.#claims.add(name);
  }

  #withdraw(name: string): void {
    this.#claims.delete(name);
    rmSync(join(this.folder, `${name}.${this.beacon.id}`), { force: true });
  }

  /** Counts other beacons' live claims on one lock, or on all, and deletes the dead ones. */
  async #countRivals(name?: string): Promise<number> {
    let count = 0;
    for (const file of readdirSync(this.folder)) {
      const [, lock, id] = /^(\w+)\.([\da-f]{16})$/.exec(file) ?? [];
      if (id === undefined || id === this.beacon.id || lock !== (name ?? lock)) continue;
      if (await this.beacon.isAlive(id)) count += 1;
      else rmSync(join(this.folder, file), { force: true });
    }
    return count;
  }
}
