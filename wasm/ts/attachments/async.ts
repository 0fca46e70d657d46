/** Waiting and concurrency limits for transfers. */

/** Settles as `promise` does, unless the signal aborts first. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal?.reason);
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort);
    void promise.then(resolve, reject).finally(() => signal?.removeEventListener("abort", abort));
  });
}

/** A condition variable. */
export class Notifier {
  readonly #waiters = new Set<() => void>();

  get hasWaiters(): boolean {
    return this.#waiters.size > 0;
  }

  /** Resolves to true at the next {@link notify}, or to false after the timeout. */
  wait(timeoutMs?: number): Promise<boolean> {
    return new Promise((resolve) => {
      const wake = (isNotified: boolean = true): void => {
        clearTimeout(timer);
        this.#waiters.delete(wake);
        resolve(isNotified);
      };
      const timer = timeoutMs === undefined ? undefined : setTimeout(() => wake(false), timeoutMs);
      this.#waiters.add(wake);
    });
  }

  notify(): void {
    for (const wake of this.#waiters) wake();
  }
}

/** Limits how many tasks run at once. Waiting tasks start in order. */
export class Semaphore {
  readonly #queue: (() => void)[] = [];

  constructor(private free: number) {}

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.free-- <= 0)
      await new Promise<void>((resolve) => {
        this.#queue.push(resolve);
      });
    return task().finally(() => {
      this.free += 1;
      this.#queue.shift()?.();
    });
  }
}
