/** Reads IndexedDB without the WebAssembly module. `src/storage/layout.rs` describes the keys. */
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

/** The text of a revision marker, which is empty for a copy that has none. */
export const markerText = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);

/** Starts a transaction on a namespace's database. Rejects if the database does not exist, and does not create it. */
export async function begin(namespace: string | undefined): Promise<IDBObjectStore> {
  const request = indexedDB.open(namespace === undefined ? "driftwood" : `driftwood:${namespace}`, 1);
  request.onupgradeneeded = () => request.transaction?.abort();
  const database = await result(request);
  try {
    // A read-write transaction queues behind the earlier writes of all tabs, including the last one of a closing page.
    const transaction = database.transaction("records", "readwrite");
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
    return transaction.objectStore("records");
  } finally {
    database.close();
  }
}

/** The key suffixes of the owners whose copies `open` would use: the user's, if there is a user, and then the guest's. */
export function owners(token: string | undefined): string[] {
  const { sub } = claimsOf(token ?? "");
  return typeof sub === "string" && sub !== "" ? [`@${sub}`, ""] : [""];
}
