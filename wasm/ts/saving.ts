import { checkedName, checkOptions } from "./check.js";
import type { Mark } from "./core.js";
import { DriftwoodError } from "./error.js";
import { microtask } from "./microtask.js";
import type { Savepoint } from "./savepoint.js";
import type { Session } from "./session.js";
import { callBack, untilPoisoned } from "./trap.js";
import type { Level, SavedOptions, Write } from "./types.js";

const LEVELS = ["local", "relay", "replicated"] as const satisfies readonly Level[];

/** The marks of one replica id differ by less than this; `src/document.rs` has the same number. */
const MARK_SEQ = 2 ** 42;

/** Stands in for the index of a replica ID in a wait for the whole document. */
const ALL_WRITERS = -1;

interface Waiting {
  /** Those of a line are saved in the order of their places. */
  readonly line: string;
  readonly place: number;
  readonly isSaved: () => boolean;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** Who waits for what to be saved. */
export class Saving {
  #waiting = new Set<Waiting>();
  /** How many versions were waited for: each includes those before it. */
  #versions = 0;
  #hasRestarted = false;

  constructor(private readonly session: Session) {}

  /** What a local change hands back. */
  write(mark: Mark): Write {
    return new LocalWrite(this, mark, this.session.savepoint);
  }

  /** Waits until a local change is saved. A write that changed nothing also waits for the document, which may hold an equal, unsaved write. */
  change(mark: Mark, level: Level, options?: SavedOptions, savepoint?: Savepoint): Promise<void> {
    const saved = this.#wait(level, Math.floor(mark / MARK_SEQ), mark, (n) => {
      if (savepoint?.failure !== undefined) throw new DriftwoodError("DISCARDED", "the change was rolled back, because its transaction failed", { cause: savepoint.failure });
      if (this.session.raw.isDiscarded(mark)) throw new DriftwoodError("DISCARDED", "the change was discarded by discardUnsent()");
      return this.session.raw.isSaved(n, mark);
    }, options);
    if (Number.isInteger(mark)) return saved;
    return saved.then(() => this.version(this.session.askState((raw) => raw.version()), level, options));
  }

  /** Waits until the document is saved as far as it is now. */
  version(version: Uint8Array, level: Level, options?: SavedOptions): Promise<void> {
    return this.#wait(level, ALL_WRITERS, this.#versions++, (n) => this.session.raw.isVersionSaved(n, version), options);
  }

  /** A commit is being set aside. Its waits must reject even while earlier ones are pending, so the next look asks about each. */
  restarted(): void {
    this.#hasRestarted = true;
  }

  /** Something was saved: resolves those who waited for it. */
  look(): void {
    const asksEach = this.#hasRestarted;
    this.#hasRestarted = false;
    if (this.#waiting.size === 0) return;
    // Away from the relays there may be one for every keystroke of a day: the module is not asked about each.
    const unsaved = new Map<string, number>();
    for (const waiting of this.#waiting) {
      if (!asksEach && waiting.place >= (unsaved.get(waiting.line) ?? Infinity)) continue;
      try {
        if (!waiting.isSaved()) {
          unsaved.set(waiting.line, waiting.place);
          continue;
        }
        waiting.resolve();
      } catch (error) {
        waiting.reject(error);
      }
      this.#waiting.delete(waiting);
    }
  }

  /** Nothing more will be saved. */
  end(error: DriftwoodError): void {
    for (const waiting of this.#waiting) waiting.reject(error);
    this.#waiting.clear();
  }

  /** A change can refer to any file that was attached before it, so it waits for those too. */
  async #wait(level: Level, writer: number, place: number, isSaved: (level: number) => boolean, options?: SavedOptions): Promise<void> {
    this.session.isAwaited = true;
    // `levels.map(write.saved)` passes an index.
    if (typeof options === "object") checkOptions("saved", options, ["rejectOnRefusal"]);
    // Asking the module commits the transaction, which may still fail.
    if (this.session.inTransaction) await undefined;
    const files = level === "relay" || level === "replicated" ? this.session.attachments?.saved(level) : level === "local" ? this.session.attachments?.savedLocally() : undefined;
    const rejectsOnRefusal = Boolean(options?.rejectOnRefusal ?? true);
    const changes = this.#waitForChanges(level, writer, place, isSaved, rejectsOnRefusal);
    return files === undefined ? changes : untilPoisoned(Promise.all([changes, rejectsOnRefusal && level !== "local" ? this.session.status.unlessRefused(files) : files])).then(() => undefined);
  }

  async #waitForChanges(level: Level, writer: number, place: number, isSaved: (level: number) => boolean, rejectsOnRefusal: boolean): Promise<void> {
    const number = checkedName(level, LEVELS, "the level");
    let failures: number | undefined;
    const ask = (): boolean => this.session.askState((raw) => {
      if (isSaved(number)) return true;
      if (level === "local") raw.checkStorage();
      raw.checkSave(number, !rejectsOnRefusal, failures);
      return false;
    });
    if (ask()) return;
    const { state, persistent } = this.session.status.current;
    if (level === "local" && !persistent) {
      throw new DriftwoodError("NOT_PERSISTENT", "this document is in memory only");
    }
    if (level !== "local" && state === "local") {
      throw new DriftwoodError("NO_RELAY", "this document was opened without a relay");
    }
    if (this.session.closed) throw new DriftwoodError("CLOSED", "the document was closed before it was saved");
    // An edit is queued for storage by a microtask, which runs before this one.
    microtask(() => callBack(() => { failures = this.session.askState((raw) => raw.storeNow()); }));
    // A version may have other clients' changes, which a relay otherwise acknowledges in batches.
    if (level !== "local" && writer === ALL_WRITERS) this.session.ask((raw) => raw.requestAck());
    await new Promise<void>((resolve, reject) => {
      this.#waiting.add({ line: `${level}${writer}${rejectsOnRefusal}`, place, isSaved: ask, resolve, reject });
    });
  }
}

/** A local change. One is made for each, and most are never asked: the function is made for those that are. */
class LocalWrite implements Write {
  readonly #saving: Saving;
  readonly #mark: Mark;
  readonly #savepoint: Savepoint | undefined;

  constructor(saving: Saving, mark: Mark, savepoint: Savepoint | undefined) {
    this.#saving = saving;
    this.#mark = mark;
    this.#savepoint = savepoint;
  }

  get saved(): Write["saved"] {
    return (level = "local", options) => this.#saving.change(this.#mark, level, options, this.#savepoint);
  }
}
