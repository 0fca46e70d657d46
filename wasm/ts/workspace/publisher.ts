/** The app's end of a workspace: it answers the driver's loop, and publishes the changes and the status. */
import { attachmentHooks } from "../attachment-hooks.js";
import type { WorkspaceAttachments } from "../attachments/workspace.js";
import {
  type CopyInfo,
  openWorkspace,
  type RawHiddenEdit,
  type RawOutcome,
  type RawWorkspace,
  type Setup,
  type SyncState,
  type WorkspaceSink,
} from "../core.js";
import { editWatchers } from "../edit-watchers.js";
import { Listeners } from "../emitter.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { warningOf } from "../hidden-edits.js";
import { withoutHiddenRoots } from "../hidden-roots.js";
import { guardedAsync } from "../load.js";
import { parseToken } from "../login.js";
import { takeDocument } from "../snapshot.js";
import { callBack, onPoison, untilPoisoned } from "../trap.js";
import { isSameValue } from "../same-value.js";
import type { SchemaSupport } from "../schema/install.js";
import { Catalog } from "./catalog.js";
import { HiddenNames } from "./hidden-names.js";
import type { Holding } from "./holding.js";
import { LeaderLock } from "./leader-lock.js";
import { LocalIndex } from "./local-index.js";
import { Previews } from "./previews.js";
import { decide, noFieldsError, Rows } from "./rows.js";
import { RunningFunctions } from "./running-functions.js";
import { Alarm, nextTask } from "./scheduling.js";
import type { Summarizer } from "./summarizer.js";
import type { WorkspaceEvents, WorkspaceStatus } from "./types.js";

const EVENT_DELAY_MS = 50;
/** A shorter wait for `synced()` has found a moment without work. Only a longer one may end while users keep typing. */
const QUIET_WAIT_MS = 1_000;
/** The status costs O(unsent documents). With more than a few, each computation is followed by a pause that is a multiple of its duration. */
const FEW_DOCUMENTS = 8;
const STATUS_PAUSE_FACTOR = 30;
const STATUS_PAUSE_MAX_MS = 300;
const REPORTED_CODES = new Set(["KEY_MISSING", "DECRYPTION_FAILED", "ENCRYPTION_UNSUPPORTED", "FIELDS_UNAVAILABLE"]);
const ENDED = { state: "offline", synced: false, progress: undefined, leader: false, closed: true } as const;

export function unreadableError(): DriftwoodError {
  return new DriftwoodError(
    "STORAGE_UNAVAILABLE",
    "the documents on this device cannot be read, because IndexedDB is failing; try again later",
  );
}

export class Publisher implements WorkspaceSink {
  readonly catalog: Catalog;
  readonly events: { [E in keyof WorkspaceEvents]: Listeners<[WorkspaceEvents[E]]> } = {
    change: new Listeners(),
    status: new Listeners(),
    expired: new Listeners(),
    warning: new Listeners(),
    refused: new Listeners(),
    error: new Listeners(),
  };
  readonly functions = new RunningFunctions();
  raw!: RawWorkspace;
  status!: WorkspaceStatus;
  attachments: WorkspaceAttachments | undefined;
  unwatchRefused: (() => void) | undefined;
  #index: LocalIndex | undefined;
  #rows: Rows | undefined;
  /** The documents whose attachments a function keeps. */
  readonly #withFiles = new Set<string>();
  #previews: Previews | undefined;
  #hidden: HiddenNames | undefined;
  /** Ends the work on the index. After `close` that goes on until the running calls have ended. */
  readonly #work = new AbortController();
  readonly #lock = new LeaderLock((isHeld) => this.#isRunning && this.raw.onLock(isHeld));
  readonly #publishAlarm = new Alarm(() => this.#publishPaced());
  readonly #unwatchPanic = onPoison((error) => this.error(error, true));
  /** Each rejects a call of `synced`. */
  readonly #waiters = new Set<(error: DriftwoodError) => void>();
  #lastHiddenEdit: RawHiddenEdit | undefined;
  /** The errors and warnings from before the app could add a listener. */
  #earlyEvents: (() => void)[] | undefined = [];
  #lastError: DriftwoodError | undefined;
  /** Why the workspace has ended. */
  #reason: DriftwoodError | undefined;
  #isRunning = false;
  /** Whether `currentStatus` has replaced `status` since the last event. */
  #isStatusUnannounced = false;
  #statusDueMs = 0;
  #closing: Promise<void> | undefined;

  constructor(
    private readonly prefix: string,
    private readonly setup: Setup,
    private readonly holding: Holding,
    private readonly summarizer: Summarizer,
  ) {
    this.catalog = new Catalog(prefix);
  }

  /** Reads the local state and subscribes to the relay. `expectsMemory` says that the host has no storage by default. */
  async start(schema: SchemaSupport | undefined, expectsMemory: boolean): Promise<void> {
    this.raw = await openWorkspace(this.prefix, this.setup, this).catch((error: unknown) => {
      this.#unwatchPanic();
      throw error;
    });
    const { keep, keepAttachments, cacheBytes } = this.holding;
    const report = (error: unknown): void => this.error(error);
    this.raw.setPartial(typeof keep === "function", cacheBytes);
    if (typeof keep === "function")
      this.#rows = new Rows(this.catalog, this.summarizer, keep, this.#work.signal, report);
    const keepsFiles = (name: string): boolean => keepAttachments === true || this.#withFiles.has(name);
    this.attachments = attachmentHooks.forWorkspace?.(this.raw, keepsFiles, this);
    if (typeof keepAttachments === "function") {
      this.catalog.onSummary = (name, summary) => {
        if (decide(keepAttachments, [summary, name], report) !== true) return void this.#withFiles.delete(name);
        const isNew = !this.#withFiles.has(name);
        this.#withFiles.add(name);
        if (isNew && this.catalog.copies.has(name)) this.attachments?.copyChanged(name);
      };
    }
    this.catalog.onCopy = (name) => this.attachments?.copyChanged(name);
    this.#index = new LocalIndex(this.raw, this.prefix, this.summarizer, schema, this.catalog, this.#work.signal, this);
    const downloadsAll = (): boolean => keep === "all" && this.#isRunning && this.raw.status().pending > 0;
    if (this.setup.adapter === undefined) this.#hidden = new HiddenNames(this.raw, this.summarizer, downloadsAll);
    await untilPoisoned(this.raw.load(expectsMemory));
    await nextTask();
    this.checkOpen();
    this.raw.start();
    await nextTask();
    this.checkOpen();
    this.raw.emitEntries(true);
    this.#isRunning = true;
    this.#previews = new Previews(this.raw, this.prefix, this.#index, {
      committed: (name) => this.catalog.listEarly(name),
      beforeFrame: () => {
        if (this.currentCatalog.hasChange) this.#publishPaced();
      },
    });
    editWatchers.add(this.#previews);
    this.raw.runLoop(keep === "all");
    this.publish();
  }

  /** Follows {@link start}. The errors so far are emitted once the app has had the chance to listen. */
  async finishOpening(waitsForListing: boolean): Promise<void> {
    const access = this.#isRunning ? this.raw.checkAccess() : undefined;
    if (access !== undefined) await untilPoisoned(access);
    const listing = waitsForListing && this.#isRunning ? this.raw.downloadListing() : undefined;
    if (listing !== undefined) await untilPoisoned(listing);
    if (this.#rows !== undefined) await untilPoisoned(this.raw.updateRows());
    // A row whose fields are too large for the listing needs its document.
    if (this.#rows !== undefined && listing !== undefined && this.#isRunning && this.raw.status().listed)
      await untilPoisoned(this.raw.downloadDocuments());
    if ((access ?? listing ?? this.#rows) !== undefined) {
      this.checkOpen();
      // A mistake in the relay's rules must not lock a user out of the documents on this device.
      const failure = this.catalog.copies.size > 0 ? undefined : this.#missingFields();
      if (failure !== undefined) await this.close().finally(() => Promise.reject(failure));
      this.publish();
    }
    setTimeout(() => {
      const events = this.#earlyEvents ?? [];
      this.#earlyEvents = undefined;
      for (const emit of events) emit();
    });
  }

  /** Resolves when the listed documents have their summaries, or no relay answers. Returns `undefined` if there is one to show. */
  firstSummaries(): Promise<void> | undefined {
    const { state, loaded, documents, stored } = this.status;
    const hasSummary = this.#rows === undefined ? stored > 0 || (loaded && documents === 0) : loaded;
    if (!this.#isRunning || state === "local" || hasSummary) return undefined;
    const download = async (): Promise<void> => {
      await this.raw.downloadDocuments();
      await this.raw.updateRows();
      if (this.#rows !== undefined && this.#isRunning && this.raw.status().listed) await this.raw.downloadDocuments();
    };
    return untilPoisoned(download()).then(() => this.publish());
  }

  checkOpen(): void {
    if (this.#reason !== undefined) throw this.#reason;
  }

  /** Throws if a `wipe`, another user or a crash has ended the workspace. Call it after each wait. A call that began before `close` finishes. */
  checkAccount(): void {
    if (this.#reason?.code !== "CLOSED") this.checkOpen();
  }

  /** The catalog, including this tab's latest edits. */
  get currentCatalog(): Catalog {
    this.#previews?.flush();
    return this.catalog;
  }

  /** Events are delayed, but a status that is read must already cover this tab's latest edit and attachment. */
  get currentStatus(): WorkspaceStatus {
    if (!this.#isRunning) return this.status;
    const count = this.attachments?.unsent.length ? this.#outcome().unsent.length : this.raw.unsentCount();
    const unsent = Math.max(this.status.unsent, count);
    if (
      unsent > this.status.unsent ||
      (this.status.synced && ((this.raw.isStoring() && !this.raw.isFollowing()) || this.raw.client().liveness() > 1))
    ) {
      this.status = Object.freeze({ ...this.status, unsent, synced: false });
      this.#isStatusUnannounced = true;
      this.statusChanged();
    }
    return this.status;
  }

  expired(name: string): void {
    // The module is in the middle of a merge.
    setTimeout(() => {
      if (this.#isRunning) this.events.expired.call(name);
    });
  }

  editHidden(edit: RawHiddenEdit): void {
    // A document that opens while its download is being stored merges the deletion again.
    if (isSameValue(edit, this.#lastHiddenEdit)) return;
    this.#lastHiddenEdit = edit;
    const warning = warningOf(edit);
    if (warning !== undefined) this.#emitOrHold(() => this.events.warning.call(warning));
  }

  #emitOrHold(emit: () => void): void {
    if (this.#earlyEvents === undefined) queueMicrotask(emit);
    else this.#earlyEvents.push(emit);
  }

  /** Call it when the transfers of attachments have changed. */
  wake(): void {
    if (this.#isRunning) this.raw.wake();
  }

  statusChanged(): void {
    if (this.#isRunning) this.#publishAlarm.within(EVENT_DELAY_MS);
  }

  entry(name: string, state: string, change: string | undefined): void {
    if (this.#work.signal.aborted) return;
    this.catalog.setEntry(name, state, change);
    // The entry may show that the copy is whole. The module must not be called from one of its events.
    if (this.catalog.copies.get(name)?.isFragment)
      queueMicrotask(() => this.#work.signal.aborted || callBack(() => this.raw.markDirty(name)));
    this.statusChanged();
  }

  written(name: string | undefined): void {
    this.#index?.written(name);
    this.statusChanged();
  }

  get needsContent(): boolean {
    return this.#index?.needsContent ?? false;
  }

  closing(copy: CopyInfo, isDraft: boolean): void {
    this.#index?.prepare(copy, isDraft);
  }

  content(length: number): unknown {
    return withoutHiddenRoots(takeDocument(length));
  }

  async update(names: string[] | undefined): Promise<void> {
    this.#followSelection();
    await Promise.all([names ? this.#index?.update(names) : this.#index?.scan(), this.attachments?.refresh()]);
  }

  async choose(names: string[], fields: string): Promise<Uint8Array> {
    this.#followSelection();
    return (await this.#rows?.choose(names, fields)) ?? new Uint8Array();
  }

  #followSelection(): void {
    if (this.#rows === undefined || !this.summarizer.select(this.raw.selection())) return;
    for (const name of this.catalog.copies.keys()) this.raw.markDirty(name);
  }

  /** The error of a `keep` function whose relay lists no fields. */
  #missingFields(): DriftwoodError | undefined {
    this.#followSelection();
    return this.summarizer.selection?.isEmpty && this.raw.status().listed ? noFieldsError(this.prefix) : undefined;
  }

  async storeDownloads(): Promise<boolean> {
    const hasStored = (await this.#index?.storeDownloads()) === true;
    if (hasStored) this.#publishPaced();
    return hasStored;
  }

  async storeCaches(withListing: boolean): Promise<void> {
    if (withListing && !this.#work.signal.aborted) await this.#hidden?.write(this.catalog);
  }

  get hasTransfers(): boolean {
    return this.attachments?.isSettled === false;
  }

  compete(candidacy: 0 | 1 | 2): boolean {
    this.#lock.withdraw();
    // Tabs share downloads only if they can notify each other, which Node processes cannot.
    if (candidacy === 0 || !("indexedDB" in globalThis)) return false;
    const token = this.raw.token();
    // A release without encryption must not lead for a tab that has a vault, so `configure` is part of the name.
    const scope = {
      ...this.setup,
      configure: this.setup.configure && true,
      lateLogin: undefined,
      login: token && parseToken(token).identity,
      prefix: this.prefix,
      keep: [String(this.holding.keep), this.holding.cacheBytes],
    };
    const name = `dw-workspace:${JSON.stringify(scope)}`;
    return candidacy === 2 ? this.#lock.takeOver(name) : this.#lock.queue(name);
  }

  error(cause: unknown, isFatal = false): void {
    const error = asDriftwoodError(cause);
    // The calls that were made before `close` must not go on either.
    if (isFatal && this.#reason?.code === "CLOSED") this.#work.abort((this.#reason = error));
    if (this.#reason !== undefined) return;
    this.#lastError = error;
    this.#emitOrHold(() => this.events.error.call(error));
    if (!isFatal) return;
    this.#stop(error);
    this.#work.abort(error);
    queueMicrotask(() => {
      this.close().catch(() => undefined);
      // A crash deletes no document.
      if (error.code === "PANIC") return this.#emit({ ...this.status, ...ENDED });
      this.catalog.clear();
      this.#emit({ ...this.status, ...ENDED, documents: 0, stored: 0, unsent: 0, refused: [], bytes: 0 });
    });
  }

  #outcome(): RawOutcome {
    const outcome = this.raw.outcome();
    return this.attachments?.amend(outcome) ?? outcome;
  }

  /** As {@link publish}, but during the pause after a costly status it emits only the change. */
  #publishPaced(): void {
    const remainingMs = this.#statusDueMs - performance.now();
    if (remainingMs <= 0 || !this.#isRunning) return this.publish();
    this.#publishAlarm.within(remainingMs);
    const change = this.currentCatalog.takeChange();
    if (change !== undefined) this.events.change.call(change);
  }

  /** Updates the status after `offline()`, before the next paint. A checkbox that shows it would otherwise spring back. */
  showSwitch(): void {
    const { switchedOff } = this.raw.status();
    if (switchedOff === this.status.switchedOff) return;
    this.status = Object.freeze({ ...this.status, switchedOff });
    this.#isStatusUnannounced = true;
    queueMicrotask(() => callBack(() => this.publish()));
  }

  /** Emits the pending change and status. */
  publish(): void {
    if (!this.#isRunning) return;
    this.#previews?.flush();
    this.raw.emitEntries(false);
    const startMs = performance.now();
    const isFollowing = this.raw.isFollowing();
    const [raw, outcome, syncState] = [this.raw.status(), this.#outcome(), this.raw.syncState()];
    if (!this.raw.isStoring()) this.catalog.dropEarlyNames();
    const endMs = performance.now();
    this.#statusDueMs =
      outcome.unsent.length > FEW_DOCUMENTS
        ? endMs + Math.min(STATUS_PAUSE_FACTOR * (endMs - startMs), STATUS_PAUSE_MAX_MS)
        : 0;
    if (raw.persistent) this.#hidden?.update(this.catalog);
    const missing = this.#missingFields();
    const refusal = raw.refusal ?? (missing && { code: missing.code, message: missing.message });
    this.#reportRefusal(refusal);
    const { live, stored, bytes } = this.catalog;
    const previous = (this.status as WorkspaceStatus | undefined)?.progress ?? { done: 0, total: 0 };
    const done = Math.max(previous.done, previous.total - raw.pending);
    const isSettled = syncState[0] !== "pending" || (isFollowing && outcome.unsent.length === 0);
    this.#emit({
      state: missing === undefined ? raw.state : "refused",
      refusal,
      persistent: raw.persistent,
      switchedOff: raw.switchedOff,
      synced: isSettled && this.#failure(syncState, outcome) === undefined,
      loaded:
        raw.loaded &&
        (raw.filled || missing !== undefined || !this.summarizer.exists || this.holding.keep === "opened"),
      documents: live.size,
      stored,
      unsent: outcome.unsent.length,
      bytes,
      leader: raw.leader,
      progress: raw.pending > 0 ? { done, total: done + raw.pending } : undefined,
      refused: outcome.refusals
        .map(([name, { code, message }]) => ({ name, code, message }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    });
  }

  /** Emits a new refusal that concerns encryption or fields, unless a failed download has reported it. */
  #reportRefusal(refusal: WorkspaceStatus["refusal"]): void {
    const known = [this.#lastError?.code, (this.status as WorkspaceStatus | undefined)?.refusal?.code];
    if (refusal !== undefined && REPORTED_CODES.has(refusal.code) && !known.includes(refusal.code))
      this.error(new DriftwoodError(refusal.code, refusal.message));
  }

  /** The reason why the workspace cannot finish syncing. */
  #failure([state, detail]: SyncState, { refusals }: RawOutcome): DriftwoodError | undefined {
    if (state === "refused") return new DriftwoodError(detail.code, detail.message);
    if (state === "unreadable") return unreadableError();
    if (state === "downloadsFailed")
      return this.#lastError ?? new DriftwoodError("DOWNLOAD_FAILED", `${detail} documents could not be downloaded`);
    if (state === "uploadFailed") {
      const reason = refusals.find(([name]) => name === detail)?.[1];
      const cause = reason === undefined ? "; open the document for details" : `: ${reason.message} (${reason.code})`;
      return new DriftwoodError("UPLOAD_FAILED", `the relay refused the changes to "${detail}"${cause}`);
    }
    this.#lastError = undefined;
    return this.#missingFields() ?? this.attachments?.error;
  }

  #emit(status: WorkspaceStatus): void {
    const [change, isNew] = [this.catalog.takeChange(), JSON.stringify(status) !== JSON.stringify(this.status)];
    const announces = isNew || this.#isStatusUnannounced;
    this.#isStatusUnannounced = false;
    if (isNew) this.status = Object.freeze(status);
    if (change !== undefined) this.events.change.call(change);
    if (announces) this.events.status.call(this.status);
  }

  synced(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.checkOpen();
      this.#waiters.add(reject);
      this.attachments?.retry();
      const wait = async (): Promise<void> => {
        const startMs = performance.now();
        const state = await guardedAsync(() => this.raw.synced());
        this.checkOpen();
        const failure = this.#failure(state, this.#outcome());
        // Work can begin between the module's answer and now. If that is a file's retry, it hides the file's failure.
        const isEarly =
          this.hasTransfers || (performance.now() - startMs < QUIET_WAIT_MS && this.raw.syncState()[0] === "pending");
        this.publish();
        if (failure !== undefined) throw failure;
        if (isEarly) await wait();
      };
      void wait()
        .then(resolve, reject)
        .finally(() => this.#waiters.delete(reject));
    });
  }

  #stop(reason: DriftwoodError): void {
    this.#isRunning = false;
    this.#reason ??= reason;
    editWatchers.delete(this.#previews as Previews);
    this.unwatchRefused?.();
    this.#lock.withdraw();
    this.#publishAlarm.cancel();
    for (const reject of this.#waiters) reject(this.#reason);
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    if (this.#reason?.code === "PANIC") return;
    const wasRunning = this.#isRunning;
    this.#stop(new DriftwoodError("CLOSED", "the workspace was closed"));
    this.functions.close();
    // A function of the app that has made this call may await it.
    const isNested = untilPoisoned(this.raw.blocksFunction());
    const finished = guardedAsync(() => untilPoisoned(this.raw.finish())).finally(() => {
      this.#work.abort(this.#reason);
      this.#unwatchPanic();
      this.attachments?.close();
    });
    if (wasRunning) {
      this.status = Object.freeze({ ...this.status, ...ENDED });
      queueMicrotask(() => this.events.status.call(this.status));
    }
    finished.catch(() => undefined);
    if (await isNested) return;
    await finished;
    if (this.#reason?.code === "CLOSED") await this.attachments?.finishUploads();
    if (this.functions.error !== undefined) throw this.functions.error;
  }
}
