/** Keeps a document's stored view current, for `driftwood-sync/preview`. `src/runtime/document/view.rs` writes the row. */
import { DriftwoodError } from "./error.js";
import type { Session } from "./session.js";

/** The view is stored once the document has had no change for this long. Most visits end later, or with a `pagehide` event. */
const IDLE_MS = 1_000;
/** A larger view is not stored, because it is a second, uncompressed copy. The unit is that of {@link sizeOf}. */
const SIZE_MAX = 1 << 20;

export class ViewWriter {
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** The owner and revision marker for which this tab has stored the view, or has left that to another tab. */
  #done: string | undefined;
  readonly #listening = new AbortController();

  constructor(
    private readonly name: string,
    private readonly session: Session,
    private readonly compute: () => unknown,
    private readonly report: (error: DriftwoodError) => void,
  ) {
    // Both events reach the window, and a worker has neither.
    for (const event of ["visibilitychange", "pagehide"])
      globalThis.addEventListener?.(event, () => this.store(), { signal: this.#listening.signal });
    this.schedule();
  }

  /** Call it when the document may have been written. */
  schedule(): void {
    clearTimeout(this.#timer);
    // The document's own events report a failure of storage.
    this.#timer = setTimeout(() => void this.#storeIfLatest().catch(() => undefined), IDLE_MS);
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#listening.abort();
  }

  /** Stores the view at once, unless it is current. A closing page has no time to read the stored marker first. */
  store(): void {
    try {
      const state = this.#pending();
      if (state === undefined) return;
      this.#done = state.join();
      const value = this.compute();
      // The copy throws for a promise or a function, which IndexedDB would refuse too.
      this.session.raw.storeView(sizeOf(value) > SIZE_MAX ? undefined : structuredClone(value));
    } catch (cause) {
      this.report(
        new DriftwoodError(
          "VIEW_FAILED",
          `the view was not stored; the view function must return plain data: ${String(cause)}`,
          { cause },
        ),
      );
    }
  }

  /** Tabs can store the same changes as different records. Only the view of the tab that wrote last is valid, and no other may replace it. */
  async #storeIfLatest(): Promise<void> {
    const state = this.#pending();
    if (state === undefined || !this.session.status.ofChanges.saved.local) return;
    const [row] = await this.session.raw.client().read([[state[0], this.name]]);
    if (this.#listening.signal.aborted || this.#pending()?.join() !== state.join()) return;
    if (new TextDecoder().decode(row?.[1] as Uint8Array | undefined) === state[1]) this.store();
    else this.#done = state.join();
  }

  /** The marker's section and this tab's marker, if a view for them is still to be stored. */
  #pending(): [section: string, marker: string] | undefined {
    const [owner, marker] = this.session.closed ? [] : this.session.ask((raw) => [raw.owner(), raw.revision()]);
    const section = owner === undefined ? "rev" : `rev@${owner}`;
    return marker === undefined || this.#done === `${section},${marker}` ? undefined : [section, marker];
  }
}

/** Counts the characters, bytes and values in a value. It stops once the count exceeds the limit. */
function sizeOf(value: unknown): number {
  if (typeof value === "string" || value instanceof Uint8Array) return value.length;
  let size = 1;
  for (const [key, part] of Object.entries(value ?? 0)) if ((size += key.length + sizeOf(part)) > SIZE_MAX) break;
  return size;
}
