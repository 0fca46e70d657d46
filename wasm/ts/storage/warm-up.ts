import type { Setup } from "../core.js";

let isStarted = false;

/** Has the browser open this origin's IndexedDB files while the WebAssembly module loads. It creates no database. */
export function warmUpStorage({ memory, adapter }: Pick<Setup, "memory" | "adapter">): void {
  if (isStarted || memory === true || adapter !== undefined) return;
  isStarted = true;
  // Opening the database reports a missing or blocked IndexedDB.
  Promise.resolve()
    .then(() => indexedDB.databases())
    .catch(() => undefined);
}
