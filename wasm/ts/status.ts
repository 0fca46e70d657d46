/** A document's status, and the promises that wait for it to change. */
import type { RawDocument, RawStatus } from "./core.js";
import { asDriftwoodError, DriftwoodError } from "./error.js";
import { microtask } from "./microtask.js";
import { isEvictable } from "./persistence.js";
import type { Session } from "./session.js";
import { callBack } from "./trap.js";
import type { Status } from "./types.js";

const RELAY_LEVEL = 1;

/** Returns whether the wait is over, or the error that ends it. */
type Condition = (status: Status) => boolean | DriftwoodError;

interface Waiter {
  readonly condition: Condition;
  readonly resolve: () => void;
  readonly reject: (error: DriftwoodError) => void;
}

function refusalOf({ refusal }: Pick<Status, "refusal">): DriftwoodError | undefined {
  return refusal && new DriftwoodError(refusal.code, refusal.message);
}

export class StatusTracker {
  /** The browser's eviction does not apply to a storage adapter. */
  usesAdapter = false;
  readonly #session: Session;
  readonly #waiters = new Set<Waiter>();
  #status: Status | undefined;
  #ofChanges: RawStatus | undefined;
  #amend: ((status: RawStatus) => RawStatus) | undefined;
  #ended: DriftwoodError | undefined;
  /** The document's version before its last restart. */
  #restartedFrom: Uint8Array | undefined;

  constructor(session: Session) {
    this.#session = session;
  }

  /** The same frozen object until a field changes. */
  get current(): Status {
    const { ofChanges } = this;
    const evictable = !ofChanges.persistent || (!this.usesAdapter && isEvictable());
    if (evictable !== this.#status?.evictable) {
      const fields = this.#amend?.(ofChanges) ?? ofChanges;
      for (const part of [fields.saved, fields.progress, fields.refusal]) Object.freeze(part);
      // V8 builds a new hidden class each time that it extends and freezes the result of a leading spread.
      this.#status = Object.freeze({ evictable, ...fields });
    }
    return this.#status;
  }

  /** The status without attachments. */
  get ofChanges(): RawStatus {
    const changed = this.#session.askState((raw) => raw.changedStatus());
    if (changed !== undefined) [this.#ofChanges, this.#status] = [changed, undefined];
    return this.#ofChanges!;
  }

  /** Sets the function that adds pending attachments to the status. */
  amend(amend: (status: RawStatus) => RawStatus): void {
    const { ofChanges } = this;
    if (JSON.stringify(amend(ofChanges)) !== JSON.stringify(this.#amend?.(ofChanges) ?? ofChanges))
      this.#status = undefined;
    this.#amend = amend;
  }

  synced(): Promise<void> {
    const session = this.#session;
    session.isAwaited = true;
    let probe: number | undefined;
    const isCurrent = (): boolean =>
      session.askState((raw) => probe !== undefined && raw.hasAnswer(probe) && !raw.client().liveness());
    const earlierRestart = this.#restartedFrom;
    const setAside = (): DriftwoodError | undefined =>
      this.#restartedFrom === earlierRestart
        ? undefined
        : this.#thrownBy((raw) => raw.isVersionSaved(RELAY_LEVEL, this.#restartedFrom!));
    const wait = this.#until(
      (status) =>
        setAside() ?? ((status.synced && (status.state === "local" || isCurrent())) || (refusalOf(status) ?? false)),
    );
    // The call would commit a transaction that is still open.
    microtask(() =>
      callBack(() => {
        if (this.#ended !== undefined) return;
        probe = session.askState((raw) => raw.askRelays());
        this.update();
      }),
    );
    return wait;
  }

  /** A commit is being set aside, which rejects the pending calls of {@link synced}. It is called from inside the module. */
  restarted(): void {
    this.#restartedFrom = this.#session.raw.version();
  }

  /** Waits for the first download, unless no relay can be reached. */
  downloaded(rejectsOnRefusal = true): Promise<void> {
    return this.#until(
      (status) =>
        status.loaded ||
        status.state === "offline" ||
        status.state === "local" ||
        (rejectsOnRefusal && (this.#uploadRefusal() ?? false)),
    );
  }

  /** Waits for the upload of files, and rejects if a refusal of the login or the document holds one back. */
  async unlessRefused(upload: Promise<void>): Promise<void> {
    let waiter: Waiter | undefined;
    const refused = new Promise<void>((resolve, reject) => {
      waiter = { condition: (status) => (status.upload && this.#uploadRefusal()) ?? false, resolve, reject };
      // The upload itself reports that the document was closed.
      if (this.#ended === undefined) this.#check(waiter);
    });
    await Promise.race([upload, refused]).finally(() => this.#waiters.delete(waiter!));
  }

  /** Settles the promises whose condition is decided. */
  update(): void {
    for (const waiter of this.#waiters) this.#check(waiter);
  }

  /** Rejects all promises, because the status will not change again. */
  end(error: DriftwoodError): void {
    this.#ended ??= error;
    for (const { reject } of this.#waiters) reject(error);
    this.#waiters.clear();
  }

  /** Unlike the status, this leaves out a refused login that the token function may still end. */
  #uploadRefusal(): DriftwoodError | undefined {
    if (this.current.refusal === undefined) return undefined;
    return this.#thrownBy((raw) => raw.checkSave(RELAY_LEVEL, false, undefined));
  }

  #thrownBy(check: (raw: RawDocument) => unknown): DriftwoodError | undefined {
    try {
      this.#session.askState(check);
      return undefined;
    } catch (error) {
      return asDriftwoodError(error);
    }
  }

  #until(condition: Condition): Promise<void> {
    return new Promise((resolve, reject) => this.#check({ condition, resolve, reject }));
  }

  #check(waiter: Waiter): void {
    const result = waiter.condition(this.current) || this.#ended;
    if (result === undefined) {
      this.#waiters.add(waiter);
      return;
    }
    this.#waiters.delete(waiter);
    if (result === true) waiter.resolve();
    else waiter.reject(result);
  }
}
