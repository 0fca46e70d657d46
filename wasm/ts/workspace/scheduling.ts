/** Helpers that keep background work from blocking the page. */

/** How long background work may run before it yields. */
export const SLICE_MS = 8;

/** Yields to the event loop. Unlike a timer, a message is not delayed in a hidden tab. */
export function nextTask(): Promise<void> {
  const { port1, port2 } = new MessageChannel();
  return new Promise((resolve) => {
    port1.onmessage = () => {
      port1.close();
      resolve();
    };
    port2.postMessage(undefined);
  });
}

export function* batches<T>(items: readonly T[], size: number): Generator<T[]> {
  for (let start = 0; start < items.length; start += size) yield items.slice(start, start + size);
}

/** Runs `job` for each item, `limit` at a time. It rejects with the first error, but only after every job has ended. */
export async function forEachLimited<T>(
  items: readonly T[],
  limit: number,
  job: (item: T) => Promise<void>,
): Promise<void> {
  const [queue, errors] = [items.values(), [] as unknown[]];
  await Promise.all(
    items.slice(0, limit).map(async () => {
      for (const item of queue) await job(item).catch((error: unknown) => errors.push(error));
    }),
  );
  if (errors.length > 0) throw errors[0];
}

/** A timer that keeps the earliest deadline that it was given. */
export class Alarm {
  #timer: ReturnType<typeof setTimeout> | undefined;
  #dueMs = Infinity;

  constructor(private readonly ring: () => void) {}

  within(ms: number): void {
    const dueMs = performance.now() + ms;
    if (dueMs >= this.#dueMs) return;
    this.cancel();
    this.#dueMs = dueMs;
    this.#timer = setTimeout(() => {
      this.#dueMs = Infinity;
      this.ring();
    }, ms);
  }

  cancel(): void {
    clearTimeout(this.#timer);
    this.#dueMs = Infinity;
  }
}
