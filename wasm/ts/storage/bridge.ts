/** Runs the WebAssembly module's database operations on a storage adapter. The Rust side is `adapter.rs`. */
import { DriftwoodError, reportUncaught } from "../error.js";
import { decodeKey, decodeValue, encodeKey, encodeValue, type Key, LAST_COMMIT } from "./encoding.js";
import type { StorageAdapter, StorageChanges, StorageConnection, StorageReader } from "./types.js";

type KeyRange = readonly [lower: Key, upper: Key, withValues: boolean];
type Row = readonly [Key, unknown];
type Write = readonly ["put", Key, unknown] | readonly ["delete", KeyRange] | readonly ["append", Uint8Array];
/** The ranges that an update reads next, or else its writes. */
type Step = readonly [ranges: readonly KeyRange[], writes?: readonly Write[]];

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

  /** Resolves to the rows of each range. */
  async read(ranges: readonly KeyRange[]): Promise<Row[][]> {
    let rows: Row[][] = [];
    await this.#transact(async (reader) => {
      rows = await readRows(reader, ranges);
      return NO_CHANGES;
    });
    return rows;
  }

  /** Resolves to the commits in `tail`, including a new one. If the key `fence` exists, it writes nothing and rejects with `FENCED`. */
  async write(writes: readonly Write[], fence: Key | undefined, tail: KeyRange): Promise<Row[][]> {
    let rows: Row[][] = [];
    await this.#transact(async (reader) => {
      if (fence !== undefined && (await reader.get(encodeKey(fence))) !== undefined)
        throw new DriftwoodError("FENCED", "another process removed a document");
      rows = await readRows(reader, [tail]);
      return encodeChanges(reader, writes, rows[0]);
    });
    return rows;
  }

  update(first: readonly KeyRange[], decide: (rows: Row[][]) => Step): Promise<void> {
    return this.#transact(async (reader) => {
      let step: Step = [first];
      while (step[1] === undefined) step = decide(await readRows(reader, step[0]));
      return encodeChanges(reader, step[1]);
    });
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

function keysIn(reader: StorageReader, [lower, upper]: KeyRange): Promise<readonly string[]> {
  return reader.keys(encodeKey(lower), encodeKey(upper));
}

async function readRows(reader: StorageReader, ranges: readonly KeyRange[]): Promise<Row[][]> {
  const results: Row[][] = [];
  for (const range of ranges) {
    const rows: Row[] = [];
    for (const key of await keysIn(reader, range))
      rows.push([decodeKey(key), range[2] ? decodeValue(await reader.get(key)) : undefined]);
    results.push(rows);
  }
  return results;
}

async function nextCommit(reader: StorageReader): Promise<number> {
  const stored = decodeValue(await reader.get(LAST_COMMIT));
  const last = typeof stored === "number" ? stored : 0;
  // There are later commits only if that number was damaged.
  const later = (await keysIn(reader, [["commit", last + 1], ["commit", []], false])).at(-1);
  return (later === undefined ? last : Number(decodeKey(later)[1])) + 1;
}

async function encodeChanges(
  reader: StorageReader,
  writes: readonly Write[],
  appended: Row[] = [],
): Promise<StorageChanges> {
  const changes = new Map<string, Uint8Array | undefined>();
  for (const write of writes) {
    if (write[0] === "put") changes.set(encodeKey(write[1]), encodeValue(write[2]));
    else if (write[0] === "append") {
      const number = await nextCommit(reader);
      changes.set(LAST_COMMIT, encodeValue(number)).set(encodeKey(["commit", number]), encodeValue(write[1]));
      appended.push([["commit", number], write[1]]);
    } else {
      const [first, last] = [encodeKey(write[1][0]), encodeKey(write[1][1])];
      for (const key of changes.keys()) if (first <= key && key <= last) changes.set(key, undefined);
      for (const key of await reader.keys(first, last)) changes.set(key, undefined);
    }
  }
  return changes;
}
