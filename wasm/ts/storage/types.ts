/**
 * A transactional key-value store that replaces IndexedDB; pass it as the `storage` option.
 * Test an implementation with `storageConformance` from `driftwood-sync/conformance`.
 */
export interface StorageAdapter {
  /** Identifies the location of the data, such as a path. Adapters with equal names must reach the same data. */
  readonly name: string;
  /** Connects to the data of a namespace, and creates it if necessary. The default namespace is `""`. */
  open(namespace: string): Promise<StorageConnection>;
}

/** A connection to one namespace. Driftwood waits for each call before it makes the next one on the same connection. */
export interface StorageConnection {
  /**
   * Calls `run` once, isolated from the transactions of all other connections and processes, and applies the changes that it returns.
   * The changes are atomic, and durable when the promise resolves. If `run` rejects, the promise rejects with the same error.
   */
  transact(run: (reader: StorageReader) => Promise<StorageChanges>): Promise<void>;
  /**
   * Takes an exclusive lock and returns the function that releases it. Returns `undefined` if any connection holds it, this one included.
   * A lock also ends with its connection or process. It must never expire earlier, because locks guard replica IDs.
   */
  tryLock(name: string): Promise<(() => void | Promise<void>) | undefined>;
  /**
   * Makes every later `tryLock(name)` fail, also after a crash. It is called when the store has no room even for a deletion, and lets
   * edits reach the relay meanwhile. Omit it if deletions always succeed.
   */
  keepLock?(name: string): Promise<void>;
  close(): Promise<void>;
  /**
   * A value that changes whenever the data was copied or restored from a backup, and otherwise stays the same.
   * Omit it if you cannot detect that. Edits made before the first sync with a relay then take a new replica ID.
   */
  readonly epoch?: string;
}

/** Reads within a transaction. Keys are printable ASCII and compare byte by byte. */
export interface StorageReader {
  /** The keys from `first` to `last`, both included, in ascending order. */
  keys(first: string, last: string): Promise<readonly string[]>;
  get(key: string): Promise<Uint8Array | undefined>;
}

/** The new value of each key. `undefined` deletes the key. */
export type StorageChanges = ReadonlyMap<string, Uint8Array | undefined>;
