/** Reads IndexedDB without the WebAssembly module. `docs/internals/storage.md` describes the layout. */
import { claimsOf } from "../claims.js";

/** The result of a request. Awaiting it keeps the transaction active. */
export function result<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = (event) => {
      // Firefox would report the error as uncaught.
      event.preventDefault();
      reject(request.error);
    };
  });
}

/** The object stores of a transaction. It ends with the current task if it has no request. */
export interface Stores {
  readonly rows: IDBObjectStore;
  readonly commits: IDBObjectStore;
}

/** The version of the database. `src/storage/indexeddb/opening.rs` has it too. */
export const VERSION = 2;

export const databaseName = (namespace: string | undefined): string =>
  namespace === undefined ? "driftwood" : `driftwood:${namespace}`;

/** Opens a database of any version. Rejects if it does not exist, and does not create it. */
export function connect(name: string): Promise<IDBDatabase> {
  const request = indexedDB.open(name);
  request.onupgradeneeded = () => request.transaction?.abort();
  return result(request);
}

/** Starts a transaction on a namespace's database, unless that does not exist. Rejects if another release's layout is stored. */
export async function begin(namespace: string | undefined): Promise<Stores | undefined> {
  let database: IDBDatabase;
  try {
    database = await connect(databaseName(namespace));
  } catch {
    return undefined;
  }
  try {
    if (database.version !== VERSION) throw new RangeError("unknown layout");
    // A read-write transaction queues behind the earlier writes of all tabs, including the last one of a closing page.
    const transaction = database.transaction(["records", "commits"], "readwrite");
    // In WebKit's back/forward cache it would stay open, and block every tab.
    const listening = new AbortController();
    globalThis.addEventListener?.(
      "pagehide",
      () => {
        try {
          transaction.abort();
        } catch {
          /* It is committing. */
        }
      },
      listening,
    );
    transaction.oncomplete = transaction.onabort = () => listening.abort();
    return { rows: transaction.objectStore("records"), commits: transaction.objectStore("commits") };
  } finally {
    database.close();
  }
}

/** The owners whose copies `open` would use: the user, if there is one, and then the guest, who is the empty string. */
export function owners(token: string | undefined): string[] {
  const { sub } = claimsOf(token ?? "");
  return typeof sub === "string" && sub !== "" ? [sub, ""] : [""];
}

/** The key of an owner's row in a section. */
export const rowKey = (section: string, owner: string, name: string): string[] => [
  owner ? `${section}@${owner}` : section,
  name,
];
