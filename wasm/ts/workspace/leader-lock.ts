/** The Web Lock of the tab that downloads a workspace. The driver decides when to request it. */
export class LeaderLock {
  /** Aborting it withdraws the request and releases the lock. */
  #request: AbortController | undefined;

  constructor(private readonly changed: (isHeld: boolean) => void) {}

  withdraw(): void {
    this.#request?.abort();
  }

  /** Replaces the previous request. Returns `false` without Web Locks. */
  queue(name: string): boolean {
    return this.#ask(name, false);
  }

  /** As {@link queue}, but takes the lock from its holder. */
  takeOver(name: string): boolean {
    return this.#ask(name, true);
  }

  #ask(name: string, steal: boolean): boolean {
    this.withdraw();
    const { signal } = (this.#request = new AbortController());
    const locks = (globalThis.navigator as Navigator | undefined)?.locks;
    const hold = async (): Promise<void> => {
      if (signal.aborted) return;
      const released = new Promise((resolve) => signal.addEventListener("abort", resolve));
      this.changed(true);
      await released;
    };
    const onFailure = (error: Error): void => {
      if (signal.aborted) return;
      // Either another tab has stolen the lock, or this context may not use locks.
      const wasStolen = error.name === "AbortError";
      if (wasStolen) this.queue(name);
      this.changed(!wasStolen);
    };
    locks?.request(name, steal ? { steal } : { signal }, hold).catch(onFailure);
    return Boolean(locks);
  }
}
