/** Lets a test skip the long waits of a page. Importing this module wraps the page's timers. */
const pending = new Map<unknown, { ms: number; run: () => void }>();
const { setTimeout: set, clearTimeout: clear } = globalThis;

Object.assign(globalThis, {
  setTimeout(run: (...args: unknown[]) => void, ms = 0, ...args: unknown[]): unknown {
    if (ms < 2_000) return set(run, ms, ...args);
    // It fires only when the test says so, however slow the machine is.
    const id = set(() => {}, 0);
    pending.set(id, { ms, run: () => run(...args) });
    return id;
  },
  clearTimeout(id: number): void {
    pending.delete(id);
    clear(id);
  },
});

/** Fires the pending timers of two seconds up to `ms`. */
export function skipWaits(ms: number): void {
  for (const [id, timer] of Array.from(pending)) if (timer.ms <= ms && pending.delete(id)) timer.run();
}
