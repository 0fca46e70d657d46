/** A condition variable. */
export class Notifier {
  readonly #waiters = new Set<() => void>();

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
