/**
 * Opens the database, locks a replica ID and reads the commit log while the WebAssembly module loads.
 *
 * This file only fetches bytes. `storage/preloading.rs` of the client's core decides what is still usable. Any failure, and a first
 * visit, leave all work to the module.
 */
import { connect, result, VERSION } from "../preview/database.js";

/** How long the module waits for an unfinished preload. Its own attempt has the timeouts and reports the errors. */
const PATIENCE_MS = 500;

/** The last part of a range's upper key. In IndexedDB, an array sorts after all numbers and strings. */
const END: IDBValidKey = [];

interface Range {
  readonly lower: IDBValidKey[];
  readonly upper: IDBValidKey[];
  readonly withValues: boolean;
}

/** See `src/storage/indexeddb/preloading.rs`. */
interface Preloaded {
  readonly database: IDBDatabase;
  /** The pool's key of an ID, and the function that releases its lock. */
  readonly locked: readonly [key: IDBValidKey, release: () => void] | undefined;
  readonly reads: readonly (Range & { readonly keys: IDBValidKey[]; readonly values: unknown[] })[];
}

const poolSection = typeof document === "object" ? "ids" : "ids:worker";
const POOL: Range = { lower: [poolSection], upper: [poolSection, END], withValues: false };
/** The ranges that a client reads when it starts: the log, the pool, the namespace's marker, and the documents of version 0.1. */
const RANGES: readonly Range[] = [
  { lower: ["commit", 1], upper: ["commit", END], withValues: true },
  POOL,
  { lower: ["moved"], upper: ["moved"], withValues: true },
  ...["doc", "rel", "rev"].map((section) => ({ lower: [section], upper: [`${section}A`], withValues: false })),
];

function read(database: IDBDatabase, ranges: readonly Range[]): Promise<Preloaded["reads"]> {
  // A read-write transaction queues behind the earlier writes of all tabs, including the last one of a closing page.
  const transaction = database.transaction(["records", "commits"], "readwrite");
  const reads = ranges.map(async (range) => {
    const isLog = range.lower[0] === "commit";
    const store = transaction.objectStore(isLog ? "commits" : "records");
    const query = isLog ? undefined : IDBKeyRange.bound(range.lower, range.upper);
    const [keys, values] = await Promise.all([
      result(store.getAllKeys(query)),
      range.withValues ? result(store.getAll(query)) : [],
    ]);
    return { ...range, keys, values };
  });
  try {
    // Otherwise other tabs would wait until this busy page has handled the results.
    transaction.commit();
  } catch {
    // It has been aborted, which the reads report.
  }
  return Promise.all(reads);
}

/** Resolves with the function that releases the lock, unless another tab holds it. */
function tryLock(name: string): Promise<(() => void) | undefined> {
  return new Promise((resolve, reject) => {
    const hold = (lock: Lock | null): Promise<void> | void => (lock ? new Promise(resolve) : resolve(undefined));
    navigator.locks.request(name, { ifAvailable: true }, hold).catch(reject);
  });
}

class Preload {
  /** Aborted when the preload is cancelled or handed over. */
  readonly #listening = new AbortController();
  readonly #result: Promise<Preloaded | void>;
  #database: IDBDatabase | undefined;
  #locked: Preloaded["locked"];

  readonly #cancel = (): void => {
    this.#listening.abort();
    this.#database?.close();
    this.#locked?.[1]();
  };

  constructor(name: string) {
    // A page in the back/forward cache must hold no lock or connection.
    globalThis.addEventListener?.("pagehide", this.#cancel, { signal: this.#listening.signal });
    this.#result = this.#run(name).catch(this.#cancel);
  }

  async #run(name: string): Promise<Preloaded | void> {
    const { signal } = this.#listening;
    // On a first visit, this at least has the browser open the origin's files.
    if (!(await indexedDB.databases()).some((it) => it.name === name && it.version === VERSION)) return;
    signal.throwIfAborted();
    const database = (this.#database = await connect(name));
    if (signal.aborted || database.version !== VERSION) return this.#cancel();
    for (const event of ["versionchange", "close"]) database.addEventListener(event, this.#cancel, { signal });
    const [pool] = await read(database, [POOL]);
    for (const key of pool!.keys as string[][]) {
      const release = await tryLock(`dw:${key[1]}`);
      this.#locked = release && [key, release];
      if (release) break;
    }
    // The ID may have left the pool before the lock was granted, so the pool is read again.
    return { database, locked: this.#locked, reads: await read(database, RANGES) };
  }

  async take(): Promise<Preloaded | void> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const timeout = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, PATIENCE_MS);
    });
    const preloaded = await Promise.race([this.#result, timeout]);
    clearTimeout(timer);
    if (!preloaded || this.#listening.signal.aborted) return this.#cancel();
    this.#listening.abort();
    return preloaded;
  }
}

const preloads = new Map<string, Preload>();

export function preload(database: string): void {
  if (!preloads.has(database)) preloads.set(database, new Preload(database));
}

/** Hands a database's connection, lock and rows over to the module, once. */
export function takePreloaded(database: string): Promise<Preloaded | void> | undefined {
  const started = preloads.get(database);
  preloads.delete(database);
  return started?.take();
}
