/**
 * Detects a log that was copied or restored, whose replica IDs may have continued elsewhere.
 *
 * Each commit records the inode and change time of one of two witness files, which no copy can reproduce. Once the commit is
 * durable, the other witness is rewritten. So only the newest commit of the original log matches its witness, and a crash at any
 * point leaves a match. On Linux the boot ID is included, because a rolled-back disk keeps its inodes and times.
 */
import { createHash, randomBytes } from "node:crypto";
import { closeSync, constants, openSync, readFileSync, statSync, writeSync } from "node:fs";
import { join } from "node:path";

import { FILE_MODE } from "./files.js";

/** Which witness a commit refers to, and that witness's fingerprint. */
export type Seal = readonly [slot: number, fingerprint: string];

export class Witnesses {
  readonly #bootId = readBootId();

  constructor(private readonly folder: string) {}

  /** The seal for the commit that follows the one with `previous`. */
  next(previous: Seal | undefined): Seal {
    const slot = previous?.[0] === 0 ? 1 : 0;
    return [slot, this.#fingerprint(slot)];
  }

  matches([slot, fingerprint]: Seal): boolean {
    return this.#fingerprint(slot) === fingerprint;
  }

  /** Invalidates the seals of all earlier commits. */
  confirm([slot]: Seal): void {
    this.#rewrite(1 - slot);
  }

  #path(slot: number): string {
    return join(this.folder, `witness-${slot}`);
  }

  /** The content is random because two writes can get the same change time. */
  #rewrite(slot: number): void {
    const file = openSync(this.#path(slot), constants.O_WRONLY | constants.O_CREAT, FILE_MODE);
    try {
      writeSync(file, randomBytes(8));
    } finally {
      closeSync(file);
    }
  }

  #fingerprint(slot: number): string {
    const path = this.#path(slot);
    if (statSync(path, { throwIfNoEntry: false }) === undefined) this.#rewrite(slot);
    const { dev, ino, ctimeNs } = statSync(path, { bigint: true });
    return createHash("sha256")
      .update([this.#bootId, dev, ino, ctimeNs].join())
      .update(readFileSync(path))
      .digest("base64")
      .slice(0, 12);
  }
}

function readBootId(): string {
  try {
    return readFileSync("/proc/sys/kernel/random/boot_id", "utf8");
  } catch {
    return "";
  }
}
