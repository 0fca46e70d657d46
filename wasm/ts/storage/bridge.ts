/** Runs the WebAssembly module's database operations on a storage adapter. The Rust side is `adapter.rs`. */
import { DriftwoodError, reportUncaught } from "../error.js";
import { decodeKey, decodeValue, encodeKey, encodeValue, type Key } from "./encoding.js";
import type { StorageAdapter, StorageChanges, StorageConnection, StorageReader } from "./types.js";

interface KeyRange {
  readonly lower: Key;
  readonly upper: Key;
}

type Row = readonly [Key, unknown];
/** The value `undefined` deletes the key or the range. */
type Operation = readonly [Key | KeyRange, unknown];

const NO_CHANGES: StorageChanges = new Map();

/**
 * The one connection of this thread to a namespace. All calls run in the order in which they were made, as IndexedDB's
 * transactions do: the next holder of a replica ID relies on reading everything that the previous holder queued.
 */
export class Bridge {
  #connection: StorageConnection | undefined;
  #users = 0;
  #queue: Promise<unknown> = Promise.resolve();

  get epoch(): string | undefined {
    return this.#connection?.epoch;
  }

  /** Each successful call needs one {@link close}. */
  open(adapter: StorageAdapter, namespace: string): Promise<this> {
    return this.#enqueue(async () => {
      this.#connection ??= await adapter.open(namespace);
      this.#users += 1;
      return this;
    }, "STORAGE_UNAVAILABLE");
  }

  close(): void {
    this.#enqueue(async () => {
      if (--this.#users > 0) return;
      const connection = this.#connection;
      this.#connection = undefined;
      await connection?.close();
    }).catch(reportUncaught);
  }

  async read(ranges: readonly KeyRange[], withValues: boolean): Promise<Row[]> {
    let rows: Row[] = [];
    await this.#transact(async (reader) => {
      rows = await readRows(reader, ranges, withValues);
      return NO_CHANGES;
    });
    return rows;
  }

  /** Resolves with whether all `expected` keys existed. If the key `fence` exists, it writes nothing and rejects with `FENCED`. */
  async write(operations: readonly Operation[], expected: readonly Key[], fence: Key | undefined): Promise<boolean> {
    let allExisted = true;
    await this.#transact(async (reader) => {
      const exists = async (key: Key): Promise<boolean> => (await reader.get(encodeKey(key))) !== undefined;
      if (fence !== undefined && (await exists(fence)))
        throw new DriftwoodError("FENCED", "another process removed a document");
      for (const key of expected) allExisted &&= await exists(key);
      return encodeChanges(reader, operations);
    });
    return allExisted;
  }

  update(ranges: readonly KeyRange[], change: (rows: Row[]) => readonly Operation[]): Promise<void> {
    return this.#transact(async (reader) => encodeChanges(reader, change(await readRows(reader, ranges, true))));
  }

  /** As `navigator.locks.request` with `ifAvailable`. */
  async request(name: string, _options: unknown, hold: (lock: object | null) => unknown): Promise<void> {
    const [connection, release] = await this.#enqueue(
      async () => [this.#connection, await this.#connection!.tryLock(name)] as const,
    );
    await hold(release ?? null);
    await this.#enqueue(async () => {
      if (connection === this.#connection) await release?.();
    });
  }

  keepLock(name: string): Promise<boolean> {
    return this.#enqueue(async () => {
      await this.#connection!.keepLock?.(name);
      return this.#connection!.keepLock !== undefined;
    });
  }

  #transact(run: (reader: StorageReader) => Promise<StorageChanges>): Promise<void> {
    return this.#enqueue(() => this.#connection!.transact(run));
  }

  #enqueue<T>(call: () => Promise<T>, failureCode = "STORAGE_FAILED"): Promise<T> {
    const result = this.#queue.then(call).catch((cause: unknown) => {
      if (cause instanceof DriftwoodError) throw cause;
      const isFull = ["ENOSPC", "EDQUOT", "STORAGE_FULL"].includes((cause as { code: string } | undefined)?.code ?? "");
      throw new DriftwoodError(isFull ? "STORAGE_FULL" : failureCode, `the storage adapter failed: ${String(cause)}`, {
        cause,
      });
    });
    this.#queue = result.catch(() => undefined);
    return result;
  }
}

function keysIn(reader: StorageReader, { lower, upper }: KeyRange): Promise<readonly string[]> {
  return reader.keys(encodeKey(lower), encodeKey(upper));
}

async function readRows(reader: StorageReader, ranges: readonly KeyRange[], withValues: boolean): Promise<Row[]> {
  const rows: Row[] = [];
  for (const range of ranges) {
    for (const key of await keysIn(reader, range))
      rows.push([decodeKey(key), withValues ? decodeValue(await reader.get(key)) : undefined]);
  }
  return rows;
}

async function encodeChanges(reader: StorageReader, operations: readonly Operation[]): Promise<StorageChanges> {
  const changes = new Map<string, Uint8Array | undefined>();
  for (const [target, value] of operations) {
    if ("lower" in target) {
      const [first, last] = [encodeKey(target.lower), encodeKey(target.upper)];
      for (const key of changes.keys()) if (first <= key && key <= last) changes.set(key, undefined);
      for (const key of await reader.keys(first, last)) changes.set(key, undefined);
    } else {
      changes.set(encodeKey(target), value === undefined ? undefined : encodeValue(value));
    }
  }
  return changes;
}
