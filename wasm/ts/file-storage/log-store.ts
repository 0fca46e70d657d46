/**
 * A key-value store on an append-only log with an in-memory index, after Bitcask. The caller holds the folder's transaction lock
 * during every call. Each transaction first replays the frames that other processes have appended.
 */
import { randomBytes } from "node:crypto";
import { existsSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as yieldToEventLoop } from "node:timers/promises";

import { DriftwoodError } from "../error.js";
import { encodeKey, LAST_COMMIT } from "../storage/encoding.js";
import type { StorageChanges, StorageReader } from "../storage/types.js";
import { createFolder, syncFolder } from "./files.js";
import { KeyIndex, logBytes } from "./key-index.js";
import { type Entry, type Frame, LogFile } from "./log-file.js";
import { ValueFiles } from "./value-files.js";
import { Witnesses } from "./witness.js";

/** The log is compacted when it exceeds twice its live size by this much. */
const SLACK_BYTES = 256 << 10;
const COMPACTED_FRAME_BYTES = 1 << 20;
/** A wipe leaves the removal log, and the commit that starts the new table. No such key has a document's name. */
const NAMELESS = [encodeKey(["removed"]), encodeKey(["commit"]), LAST_COMMIT];

function hasNoNames(index: KeyIndex): boolean {
  for (const key of index.locations.keys()) if (!NAMELESS.some((start) => key.startsWith(start))) return false;
  return true;
}

export class LogStore {
  readonly #path: string;
  readonly #values: ValueFiles;
  readonly #witnesses: Witnesses;
  /** No log has this generation, so the first transaction replays everything. */
  #index = new KeyIndex(-1);
  #slackBytes = SLACK_BYTES;

  private constructor(private readonly folder: string) {
    this.#path = join(folder, "log");
    this.#values = new ValueFiles(join(folder, "values"));
    this.#witnesses = new Witnesses(folder);
  }

  static async open(folder: string): Promise<LogStore> {
    const store = new LogStore(folder);
    await store.#recover();
    return store;
  }

  get epoch(): string {
    return this.#index.provenance!.epoch;
  }

  async transact(run: (reader: StorageReader) => Promise<StorageChanges>): Promise<void> {
    const needsCompaction = await this.#withLog(async (log) => {
      await this.#replay(log);
      const index = this.#index;
      const changes = await run({
        keys: async (first, last) => index.keys(first, last),
        get: (key) => this.#get(log, key),
      });
      if (changes.size === 0) return false;
      const keysBefore = index.locations.size;
      await this.#append(log, this.epoch, await this.#values.extract(changes));
      // Compacting after a wipe removes the names of the documents from the log.
      const isWiped = [...changes.values()].includes(undefined) && hasNoNames(index);
      return isWiped || index.end > 2 * index.liveBytes + this.#slackBytes || index.locations.size < keysBefore / 2;
    });
    if (needsCompaction) await this.#compact();
  }

  /** Creates or replays the log, and deletes the files that a crash left behind. */
  async #recover(): Promise<void> {
    await createFolder(this.#values.folder);
    const files = await this.#values.names();
    if (!existsSync(this.#path)) {
      if (files.length > 0)
        throw new DriftwoodError(
          "STORE_CORRUPT",
          `${this.#path} is missing; restore it, or move its folder away to sync afresh`,
        );
      await this.#replaceLog(() => Promise.resolve());
    }
    await this.#withLog((log) => this.#replay(log));
    const live = new Set(this.#index.locations.values());
    for (const name of files) if (!live.has(name)) await this.#values.delete(name);
    rmSync(`${this.#path}.new`, { force: true });
  }

  /** The log is opened for each use, because another process may have replaced it. */
  #withLog<T>(use: (log: LogFile) => Promise<T>): Promise<T> {
    const log = new LogFile(this.#path, "r+");
    return use(log).finally(() => log.close());
  }

  async #get(log: LogFile, key: string): Promise<Uint8Array | undefined> {
    const location = this.#index.locations.get(key);
    return typeof location === "string"
      ? this.#values.read(location)
      : location && log.read(location.offset, location.size);
  }

  async #replay(log: LogFile): Promise<void> {
    const [{ generation, committed }, size] = [log.readHeader(), log.size()];
    if (size < committed) throw log.damaged(`is truncated to ${size} of ${committed} bytes`);
    if (generation !== this.#index.generation || committed < this.#index.end) {
      // The process that renamed this log may have ended before it synced the folder.
      await syncFolder(this.folder);
      this.#index = new KeyIndex(generation);
    }
    const index = this.#index;
    while (index.end < committed) {
      const frame = log.readFrame(index.end, committed, false);
      if (frame === undefined) throw log.damaged(`is damaged at byte ${index.end}`);
      index.apply(frame);
    }
    for (let frame; (frame = log.readFrame(index.end, size, true)) !== undefined;) {
      await log.sync();
      await this.#commit(log, frame);
    }
    if (index.end < size) log.truncate(index.end);
    if (index.provenance === undefined || !this.#witnesses.matches(index.provenance.seal))
      await this.#append(log, randomBytes(8).toString("hex"), []);
  }

  async #append(log: LogFile, epoch: string, entries: readonly Entry[]): Promise<void> {
    const { end, provenance } = this.#index;
    let frame: Frame;
    try {
      frame = log.writeFrame(end, { epoch, seal: this.#witnesses.next(provenance?.seal) }, entries);
      await log.sync();
    } catch (error) {
      // After a failed fsync, the page cache can show bytes that will never reach the disk.
      log.truncate(end);
      await this.#values.discard(entries);
      throw error;
    }
    await this.#commit(log, frame);
  }

  /** Completes a durable frame. It overwrites replaced values, so that erased content leaves the folder. A crash makes it run again. */
  async #commit(log: LogFile, frame: Frame): Promise<void> {
    this.#witnesses.confirm(frame.provenance.seal);
    for (const [key] of frame.changes) {
      const replaced = this.#index.locations.get(key);
      if (typeof replaced === "string") await this.#values.delete(replaced);
      else if (replaced !== undefined) log.write(replaced.offset, new Uint8Array(replaced.size));
    }
    log.writeHeader({ generation: this.#index.generation, committed: frame.end });
    this.#index.apply(frame);
  }

  /** A failure loses nothing and must not fail the transaction, which is already committed. */
  async #compact(): Promise<void> {
    try {
      await this.#replaceLog((append) => this.#withLog((log) => this.#copyLiveEntries(log, append)));
      this.#slackBytes = SLACK_BYTES;
    } catch (error) {
      this.#slackBytes += this.#index.end;
      process.emitWarning(`driftwood-sync could not compact ${this.#path}: ${String(error)}`);
    }
  }

  async #copyLiveEntries(log: LogFile, append: (entries: readonly Entry[]) => void): Promise<void> {
    const entries: Entry[] = [];
    let bytes = 0;
    for (const [key, location] of this.#index.locations) {
      entries.push([key, typeof location === "string" ? location : log.read(location.offset, location.size)]);
      bytes += logBytes(key, location);
      if (bytes < COMPACTED_FRAME_BYTES) continue;
      append(entries.splice(0));
      bytes = 0;
      await yieldToEventLoop();
    }
    append(entries);
  }

  /** Atomically replaces the log with the frames that `fill` appends. */
  async #replaceLog(fill: (append: (entries: readonly Entry[]) => void) => Promise<void>): Promise<void> {
    const temporary = `${this.#path}.new`;
    const index = new KeyIndex(randomBytes(6).readUIntLE(0, 6));
    const log = new LogFile(temporary, "w");
    const write = async (): Promise<void> => {
      await fill((entries) => index.apply(log.writeFrame(index.end, this.#index.provenance!, entries)));
      log.writeHeader({ generation: index.generation, committed: index.end });
      await log.sync();
    };
    try {
      await write().finally(() => log.close());
      // An asynchronous rename could finish after `process.exit` has released the lock.
      renameSync(temporary, this.#path);
    } finally {
      rmSync(temporary, { force: true });
    }
    await syncFolder(this.folder);
    this.#index = index;
  }
}
