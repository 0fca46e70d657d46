/** Whether the browser may evict this origin's storage. */

let isPersisted = false;
let isAsking = false;
const watchers = new Set<() => void>();

export function isEvictable(): boolean {
  return !isPersisted;
}

/** Calls `watcher` when {@link isEvictable} changes. Returns a function that stops it. */
export function watchPersistence(watcher: () => void): () => void {
  // A loop that opens and closes documents would otherwise ask once for each.
  if (watchers.size === 0 && !isAsking) {
    isAsking = true;
    void ask("persisted").finally(() => {
      isAsking = false;
    });
  }
  watchers.add(watcher);
  return () => {
    watchers.delete(watcher);
  };
}

/**
 * Asks the browser to exempt this origin's storage from eviction, and resolves with whether it is exempt.
 *
 * Firefox shows a prompt, so call it after a user action. It resolves with `false` where the request is not supported.
 */
export function persist(): Promise<boolean> {
  return ask("persist");
}

async function ask(method: "persist" | "persisted"): Promise<boolean> {
  const { navigator } = globalThis as { navigator?: { storage?: Partial<StorageManager> } };
  const answer = (await navigator?.storage?.[method]?.().catch(() => false)) ?? isPersisted;
  if (answer !== isPersisted) {
    isPersisted = answer;
    for (const watcher of watchers) watcher();
  }
  return answer;
}
