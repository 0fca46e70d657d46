import { randomBytes } from "node:crypto";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";

import type { StorageChanges } from "../storage/types.js";
import { FILE_MODE, hasCode, syncFolder } from "./files.js";
import type { Entry } from "./log-file.js";

const INLINE_BYTES_MAX = 128 << 10;

/** Keeps each large value in a file of its own, so that compaction does not copy attachments. */
export class ValueFiles {
  constructor(readonly folder: string) {}

  /** Writes the large values durably, and returns the log entries for all changes. */
  async extract(changes: StorageChanges): Promise<Entry[]> {
    const entries: Entry[] = [];
    try {
      for (const [key, value] of changes) {
        if (value === undefined || value.length <= INLINE_BYTES_MAX) {
          entries.push([key, value]);
          continue;
        }
        const name = randomBytes(12).toString("hex");
        entries.push([key, name]);
        await writeFile(this.#path(name), value, { mode: FILE_MODE, flush: true });
      }
      if (entries.some(([, value]) => typeof value === "string")) await syncFolder(this.folder);
      return entries;
    } catch (error) {
      await this.discard(entries);
      throw error;
    }
  }

  /** Deletes the files of entries that were not committed. */
  async discard(entries: readonly Entry[]): Promise<void> {
    for (const [, value] of entries) if (typeof value === "string") await this.delete(value);
  }

  /** A missing file reads as empty. Its record then fails its checksum and is reported, and the other records stay readable. */
  async read(name: string): Promise<Uint8Array> {
    try {
      return await readFile(this.#path(name));
    } catch (error) {
      if (hasCode(error, "ENOENT")) return new Uint8Array();
      throw error;
    }
  }

  delete(name: string): Promise<void> {
    return rm(this.#path(name), { force: true });
  }

  async names(): Promise<string[]> {
    return (await readdir(this.folder)).filter((name) => /^[\da-f]{24}$/.test(name));
  }

  #path(name: string): string {
    return join(this.folder, basename(name));
  }
}
