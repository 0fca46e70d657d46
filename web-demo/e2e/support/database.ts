/** Faults of IndexedDB. The functions run in a page. */

/** Makes the page's writes fail as on a full disk. Only Chromium lets a test set the real quota. */
export function refuseWrites(): void {
  IDBObjectStore.prototype.add = IDBObjectStore.prototype.put = () => {
    throw new DOMException("the quota is used up", "QuotaExceededError");
  };
}

/** Inverts the last byte of some rows, whose keys are those of `readIndexedDb`. */
export function damageRows(keys: (readonly unknown[])[]): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const opening = indexedDB.open("driftwood");
    opening.onsuccess = () => {
      const transaction = opening.result.transaction(["records", "commits"], "readwrite");
      opening.result.close();
      transaction.oncomplete = () => resolve(undefined);
      transaction.onabort = () => reject(transaction.error);
      for (const parts of keys) {
        const [name, key] = parts[0] === "commit" ? ["commits", parts[1]] : ["records", parts];
        const store = transaction.objectStore(name);
        const reading = store.get(key as IDBValidKey) as IDBRequest<Uint8Array>;
        reading.onsuccess = () => {
          reading.result[reading.result.length - 1]! ^= 0xff;
          store.put(reading.result, key as IDBValidKey);
        };
      }
    };
  });
}
