/** Keeps a document's stored view current, for `driftwood-sync/preview`. `src/runtime/document/view.rs` writes the row. */
import { DriftwoodError } from "./error.js";
import type { Session } from "./session.js";

/** The view is stored once the document has had no change for this long. Most visits end later, or with a `pagehide` event. */
const IDLE_MS = 1_000;
/** A larger view is not stored, because it is a second, uncompressed copy. The unit is that of {@link sizeOf}. */
const SIZE_MAX = 1 << 20;

export class ViewWriter {
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** The owner and the revision for which this tab has stored the view. */
  #done: string | undefined;
  readonly #listening = new AbortController();

  constructor(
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
    this.#timer = setTimeout(() => {
      // The save of any later change schedules this again.
      if (!this.session.closed && this.session.status.ofChanges.saved.local) this.store();
    }, IDLE_MS);
  }

  stop(): void {
    clearTimeout(this.#timer);
    this.#listening.abort();
  }

  /** Stores the view at once, unless it is current. */
  store(): void {
    try {
      const state = this.#pending();
      if (state === undefined) return;
      this.#done = state;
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

  /** The owner and the revision, if a view for them is still to be stored. */
  #pending(): string | undefined {
    const [owner, revision] = this.session.closed ? [] : this.session.ask((raw) => [raw.owner(), raw.revision()]);
    const state = `${revision} ${owner}`;
    return revision === undefined || this.#done === state ? undefined : state;
  }
}

/** Counts the characters, bytes and values in a value. It stops once the count exceeds the limit. */
function sizeOf(value: unknown): number {
  if (typeof value === "string" || value instanceof Uint8Array) return value.length;
  let size = 1;
  for (const [key, part] of Object.entries(value ?? 0)) if ((size += key.length + sizeOf(part)) > SIZE_MAX) break;
  return size;
}
