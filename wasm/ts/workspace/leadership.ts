/** Elects the tab that downloads a workspace. Downloads are idempotent, so a second leader only wastes work. */
export class Leadership {
  isLeader = false;
  /** Aborting it withdraws the request and releases the lock. */
  #candidacy: AbortController | undefined;
  #lock: string | undefined;

  constructor(private readonly changed: () => void) {}

  /** Competes for a Web Lock. Without a name, or without Web Locks, this tab leads at once. */
  compete(lock: string | undefined): void {
    if (this.#candidacy !== undefined && lock === this.#lock) return;
    this.#lock = lock;
    void this.#request(false);
  }

  /** Takes the lock from a leader that makes no progress, such as a frozen tab. */
  takeOver(): void {
    if (this.#candidacy !== undefined && !this.isLeader) void this.#request(true);
  }

  resign(): void {
    this.#candidacy?.abort();
    this.#candidacy = undefined;
    this.#set(false);
  }

  async #request(steal: boolean): Promise<void> {
    this.resign();
    const { signal } = (this.#candidacy = new AbortController());
    const locks = (globalThis.navigator as Navigator | undefined)?.locks;
    if (this.#lock === undefined || !locks) return this.#set(true);
    try {
      await locks.request(this.#lock, steal ? { steal } : { signal }, async () => {
        if (signal.aborted) return;
        this.#set(true);
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
      });
    } catch (error) {
      if (signal.aborted) return;
      // Either another tab took over, or this context may not use locks.
      if ((error as Error).name === "AbortError") void this.#request(false);
      else this.#set(true);
    }
  }

  #set(isLeader: boolean): void {
    if (isLeader === this.isLeader) return;
    this.isLeader = isLeader;
    this.changed();
  }
}
