/** Runs a workspace's background work, and publishes its changes and status. */
import { attachmentHooks } from "../attachment-hooks.js";
import type { WorkspaceAttachments } from "../attachments/workspace.js";
import {
  type CopyInfo,
  openWorkspace,
  type RawOutcome,
  type RawWorkspace,
  type Setup,
  type SyncState,
  type WorkspaceSink,
} from "../core.js";
import { editWatchers } from "../edit-watchers.js";
import { Listeners } from "../emitter.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { withoutHiddenRoots } from "../hidden-roots.js";
import { parseToken } from "../login.js";
import { takeDocument } from "../snapshot.js";
import { fromModule, onPoison } from "../trap.js";
import { Catalog } from "./catalog.js";
import { HiddenNames } from "./hidden-names.js";
import { Leadership } from "./leadership.js";
import { BULK_INTERVAL_MS, type IndexOptions, LocalIndex } from "./local-index.js";
import { Previews } from "./previews.js";
import { Alarm, nextTask } from "./scheduling.js";
import type { WorkspaceEvents, WorkspaceStatus } from "./types.js";

const EVENT_DELAY_MS = 50;
/** The status costs O(unsent documents). With more than a few, each computation is followed by a pause that is a multiple of its duration. */
const FEW_DOCUMENTS = 8;
const STATUS_PAUSE_FACTOR = 30;
const STATUS_PAUSE_MAX_MS = 300;
/** The least time between two index updates while a user types, and the polling interval for work in other tabs. */
const UPDATE_INTERVAL_MS = 200;
/** The delay before the listing is stored, and before failed work is repeated. */
const IDLE_INTERVAL_MS = 5_000;
/** How long a tab waits for a leader that stores nothing. */
const TAKEOVER_MS = 10_000;
/** The refusals that concern single documents, and do not stop the workspace. */
const DECRYPTION_CODES = new Set<string | undefined>(["KEY_MISSING", "DECRYPTION_FAILED"]);

export function unreadableError(): DriftwoodError {
  return new DriftwoodError(
    "STORAGE_UNAVAILABLE",
    "the documents on this device cannot be read, because IndexedDB is failing; try again later",
  );
}

interface Waiter {
  readonly resolve: () => void;
  readonly reject: (error: DriftwoodError) => void;
}

export class Synchronizer implements WorkspaceSink {
  readonly catalog = new Catalog();
  readonly events: { [E in keyof WorkspaceEvents]: Listeners<[WorkspaceEvents[E]]> } = {
    change: new Listeners(),
    status: new Listeners(),
    expired: new Listeners(),
    error: new Listeners(),
  };
  raw!: RawWorkspace;
  status!: WorkspaceStatus;
  /** Whether the host has no storage by default, which is then not reported. */
  expectsMemory = false;
  #index: LocalIndex | undefined;
  #previews: Previews | undefined;
  #hidden: HiddenNames | undefined;
  #attachments: WorkspaceAttachments | undefined;
  readonly #lifetime = new AbortController();
  readonly #leadership = new Leadership(() => {
    if (this.#isRunning) this.raw.setLeading(this.#leadership.isLeader, this.keepsAll);
    this.wake();
  });
  readonly #workAlarm = new Alarm(() => this.wake());
  readonly #publishAlarm = new Alarm(() => this.#publishPaced());
  readonly #takeoverAlarm = new Alarm(() => this.#leadership.takeOver());
  readonly #unwatchPanic = onPoison((error) => this.error(error, true));
  readonly #waiters = new Set<Waiter>();
  /** Errors from before the app could add a listener. */
  #earlyErrors: DriftwoodError[] | undefined = [];
  #lastError: DriftwoodError | undefined;
  /** The number of documents with unsent changes, at the last read of the outbox. */
  #unsent = 0;
  /** The number of running bulk edits. */
  #bulkEdits = 0;
  #isRunning = false;
  /** Whether `currentStatus` has replaced `status` since the last event. */
  #isStatusUnannounced = false;
  #isWakeQueued = false;
  #isWorking = false;
  #isStoringListing = false;
  #hasWork = false;
  #needsScan = false;
  #hasListing = false;
  /** Whether a name has left the list since the listing was stored, and no local copy shows that. */
  #hasRemoval = false;
  /** Whether the stored documents have been listed once. */
  #hasScanned = false;
  /** Whether a document could not be decrypted since the workspace was last synced. */
  #leadsAlone = false;
  #updateDueMs = 0;
  #statusDueMs = 0;
  #retryDueMs = 0;
  #listingDueMs = Infinity;
  #closing: Promise<void> | undefined;

  constructor(
    private readonly prefix: string,
    private readonly setup: Setup,
    readonly keepsAll: boolean,
  ) {}

  /** Reads the local state and subscribes to the relay. If storage fails, the workspace starts without it. */
  async start(options: IndexOptions, keepsAttachments: boolean): Promise<void> {
    this.raw = await openWorkspace(this.prefix, this.setup, this).catch((error: unknown) => {
      this.#unwatchPanic();
      throw error;
    });
    this.#attachments = attachmentHooks.forWorkspace?.(this.raw, keepsAttachments, this);
    this.catalog.onCopy = (name) => this.#attachments?.copyChanged(name);
    this.#index = new LocalIndex(this.raw, this.prefix, options, this.catalog, this.#lifetime.signal, this);
    if (this.setup.adapter === undefined)
      this.#hidden = new HiddenNames(this.raw, this.prefix, [options.summaryVersion, this.#index.summarizer]);
    await this.#scan(this.#index).catch((error: unknown) => this.#retryLater(error));
    await nextTask();
    this.checkOpen();
    this.raw.start();
    await nextTask();
    this.checkOpen();
    this.raw.emitEntries(true);
    this.#listingDueMs = this.#hasListing ? Infinity : 0;
    this.#isRunning = true;
    this.#previews = new Previews(this.raw, this.prefix, this.#index, {
      committed: (name) => this.catalog.listEarly(name),
      beforeFrame: () => {
        if (this.currentCatalog.hasChange) this.#publishPaced();
      },
    });
    editWatchers.add(this.#previews);
    if (this.#unsent > 0) this.raw.upload();
    this.publish();
    this.wake();
    setTimeout(() => {
      const errors = this.#earlyErrors ?? [];
      this.#earlyErrors = undefined;
      for (const error of errors) this.events.error.call(error);
    });
  }

  checkOpen(): void {
    this.#lifetime.signal.throwIfAborted();
  }

  /** Throws if a `wipe`, another user or a crash has ended the workspace. Call it after each wait. A call that began before `close` may finish. */
  checkAccount(): void {
    if ((this.#lifetime.signal.reason as DriftwoodError | undefined)?.code !== "CLOSED") this.checkOpen();
  }

  /** The catalog, including this tab's latest edits. */
  get currentCatalog(): Catalog {
    this.#previews?.flush();
    return this.catalog;
  }

  /** Events are delayed, but a status that is read must already cover this tab's latest edit and attachment. */
  get currentStatus(): WorkspaceStatus {
    if (!this.#isRunning) return this.status;
    const count = this.#attachments?.unsent.length ? this.#outcome().unsent.length : this.raw.unsentCount();
    const unsent = Math.max(this.status.unsent, count);
    if (
      unsent > this.status.unsent ||
      (this.status.synced && (this.raw.isStoring() || this.raw.client().liveness() > 1))
    ) {
      this.status = Object.freeze({ ...this.status, unsent, synced: false });
      this.#isStatusUnannounced = true;
      this.wake();
    }
    return this.status;
  }

  /** Runs a bulk edit, and postpones the writes that can wait until it has ended. */
  async duringBulkEdit<T>(edit: () => Promise<T>): Promise<T> {
    this.raw.setBulkEdits(++this.#bulkEdits);
    if (this.#bulkEdits === 1) this.#updateDueMs = performance.now() + BULK_INTERVAL_MS;
    try {
      return await edit();
    } finally {
      this.#bulkEdits -= 1;
      this.#updateDueMs = Math.min(
        this.#updateDueMs,
        performance.now() + (this.#waiters.size > 0 ? 0 : UPDATE_INTERVAL_MS),
      );
      if (this.#isRunning) this.raw.setBulkEdits(this.#bulkEdits);
      this.wake();
    }
  }

  /** Call it when a document's content has been discarded. */
  async discarded(name: string): Promise<void> {
    await this.#attachments?.discarded(name);
  }

  /** Call it when an expired document has been recovered. */
  async recovered(name: string): Promise<void> {
    await this.#attachments?.recovered(name);
  }

  expired(name: string): void {
    // The module is in the middle of a merge.
    setTimeout(() => {
      if (this.#isRunning) this.events.expired.call(name);
    });
  }

  wake(): void {
    if (this.#isWakeQueued) return;
    this.#isWakeQueued = true;
    queueMicrotask(() => {
      this.#isWakeQueued = false;
      if (!this.#isRunning) return;
      this.#elect();
      this.#publishAlarm.within(EVENT_DELAY_MS);
      this.#hasWork = true;
      if (!this.#isWorking) void this.#work(this.#index as LocalIndex);
    });
  }

  entry(name: string, state: string, change: string | undefined): void {
    // After a reload, only the stored listing could tell of this removal.
    this.#hasRemoval ||=
      state !== "live" &&
      this.catalog.live.has(name) &&
      (state === "purged" || state === "forbidden" || !this.catalog.copies.has(name));
    this.catalog.setEntry(name, state, change);
    if (this.#listingDueMs === Infinity) this.#listingDueMs = performance.now() + IDLE_INTERVAL_MS;
    this.wake();
  }

  written(name: string): void {
    this.#index?.written(name);
    this.wake();
  }

  needsCopy(name: string): boolean | undefined {
    return this.#isRunning && this.#index?.dirty.has(name) ? this.#index.needsContent : undefined;
  }

  closing(copy: CopyInfo): void {
    this.#index?.prepare(copy);
  }

  content(length: number): unknown {
    return withoutHiddenRoots(takeDocument(length));
  }

  rescan(): void {
    this.#index?.dropPrepared();
    this.#needsScan = true;
    this.#retryDueMs = 0;
    this.wake();
  }

  error(cause: unknown, isFatal = false): void {
    if (this.#lifetime.signal.aborted) return;
    const error = (this.#lastError = asDriftwoodError(cause));
    if (this.#earlyErrors === undefined) queueMicrotask(() => this.events.error.call(error));
    else this.#earlyErrors.push(error);
    if (!isFatal) return;
    this.#stop(error);
    if (error.code === "PANIC") this.#closing = Promise.resolve();
    queueMicrotask(() => {
      void this.close();
      // A crash deletes no document.
      if (error.code === "PANIC")
        return this.#emit({ ...this.status, state: "offline", synced: false, progress: undefined, leader: false });
      this.catalog.clear();
      this.#emit({
        ...this.status,
        state: "offline",
        synced: false,
        documents: 0,
        stored: 0,
        unsent: 0,
        refused: [],
        bytes: 0,
        progress: undefined,
        leader: false,
      });
    });
  }

  /** Only a connected tab competes, so that one which is offline, refused or suspended holds up no other. */
  #elect(): void {
    const { state, persistent, refusal } = this.raw.status();
    const cannotDecrypt = DECRYPTION_CODES.has(refusal?.code);
    if ((cannotDecrypt ? this.raw.client().info()?.state : state) !== "online") return this.#leadership.resign();
    // This tab goes on downloading, but frees the lock. Another tab may have the key, and must otherwise find the refusal itself.
    if ((this.#leadsAlone ||= cannotDecrypt)) return this.#leadership.compete(undefined);
    const token = this.raw.token();
    // A release without encryption must not lead for a tab that has a vault, so `configure` is part of the name.
    const scope = {
      ...this.setup,
      configure: this.setup.configure && true,
      lateLogin: undefined,
      login: token && parseToken(token).identity,
      prefix: this.prefix,
      keepsAll: this.keepsAll,
    };
    // Tabs share downloads only if they share storage and can notify each other, which Node processes cannot.
    this.#leadership.compete(
      persistent && "indexedDB" in globalThis ? `dw-workspace:${JSON.stringify(scope)}` : undefined,
    );
  }

  /** Does all storage work in sequence, so that an older read never overwrites a newer one in the catalog. */
  async #work(index: LocalIndex): Promise<void> {
    this.#isWorking = true;
    try {
      while (this.#hasWork && this.#isRunning) {
        this.#hasWork = false;
        if (this.#needsScan && this.#isDue(this.#retryDueMs)) await this.#scan(index);
        if (await index.storeDownloads()) {
          this.#hasWork = true;
          this.#publishPaced();
        }
        if (this.#waiters.size === 0 && !this.#isDue(index.restsUntilMs)) continue;
        if (index.dirty.size + this.#unsent > 0 && this.#isDue(this.#updateDueMs)) await this.#update(index);
        if (this.#arePacksDue(index)) await index.packs.store();
        if (this.raw.status().listed && this.#isDue(this.#listingDueMs)) await this.#storeListing();
      }
    } catch (error) {
      this.#retryLater(error);
    }
    this.#isWorking = false;
    if (this.#waiters.size > 0) this.#publishPaced();
    else if (this.#isRunning) this.#publishAlarm.within(EVENT_DELAY_MS);
  }

  /** Whether a deadline has passed. If not, the work loop runs again when it does. */
  #isDue(dueMs: number): boolean {
    const remainingMs = dueMs - performance.now();
    if (remainingMs > 0 && this.#isRunning) this.#workAlarm.within(remainingMs);
    return remainingMs <= 0 && this.#isRunning;
  }

  /** After `synced()`, a reload must find the packs. Writing them after each batch of a download would take quadratic time. */
  #arePacksDue({ packs: { dueMs } }: LocalIndex): boolean {
    if (dueMs === Infinity || !this.#isRunning) return false;
    const { state, pending } = this.raw.status();
    return this.#isDue(this.#waiters.size > 0 && !this.#hasWork && (state !== "online" || pending === 0) ? 0 : dueMs);
  }

  #retryLater(cause: unknown): void {
    const error = fromModule(cause);
    this.error(error);
    this.#settle(error);
    this.#needsScan = true;
    this.#retryDueMs = performance.now() + IDLE_INTERVAL_MS;
    if (this.#isRunning) this.#workAlarm.within(IDLE_INTERVAL_MS);
  }

  async #scan(index: LocalIndex): Promise<void> {
    if (!this.expectsMemory && (await this.raw.attach().catch((error: unknown) => this.error(error))))
      this.#hasListing = true;
    // Attaching applies the removals of earlier visits, and this scan covers them.
    this.#needsScan = false;
    const { unsent } = await this.#readOutbox();
    const { state, persistent, unreadable } = this.raw.status();
    // Without a relay, these are documents that were closed before storage became available.
    if (state === "local" && persistent) for (const name of unsent) await this.raw.run(name, "store");
    await index.scan();
    this.#hasScanned ||= !unreadable;
  }

  async #update(index: LocalIndex): Promise<void> {
    await index.update();
    await this.#readOutbox();
    const intervalMs = this.#bulkEdits > 0 ? BULK_INTERVAL_MS : UPDATE_INTERVAL_MS;
    this.#updateDueMs = this.#waiters.size > 0 && this.#unsent === 0 ? 0 : performance.now() + intervalMs;
    if (this.#unsent === 0 || !this.#isRunning) return;
    // No event tells of the acknowledgements that other tabs receive.
    this.#workAlarm.within(
      this.raw.status().state === "online" && this.#syncState(false, 0)[0] === "pending"
        ? UPDATE_INTERVAL_MS
        : IDLE_INTERVAL_MS,
    );
  }

  async #readOutbox(): Promise<RawOutcome> {
    await Promise.all([this.raw.observeOutbox(), this.#attachments?.refresh()]);
    const outcome = this.#outcome();
    this.#unsent = outcome.unsent.length;
    return outcome;
  }

  #syncState(isIndexing: boolean, downloads: number): SyncState {
    return this.raw.syncState(isIndexing, downloads > 0 || this.#attachments?.isSettled === false);
  }

  #outcome(): RawOutcome {
    const outcome = this.raw.outcome();
    return this.#attachments?.amend(outcome) ?? outcome;
  }

  async #storeListing(): Promise<void> {
    this.#listingDueMs = Infinity;
    this.#isStoringListing = true;
    await nextTask();
    await this.#writeListing();
    this.#isStoringListing = false;
  }

  async #writeListing(): Promise<void> {
    this.#hasRemoval = false;
    if (!this.raw.status().persistent) return;
    // The listing is a cache. If it cannot be stored, the relay sends it again.
    const written = this.raw.write([this.raw.listingRecord()], this.raw.fence()).catch(() => undefined);
    await Promise.all([written, this.#hidden?.write(this.catalog)]);
  }

  /** As {@link publish}, but during the pause after a costly status it emits only the change. */
  #publishPaced(): void {
    const remainingMs = this.#statusDueMs - performance.now();
    if (remainingMs <= 0 || !this.#isRunning) return this.publish();
    this.#publishAlarm.within(remainingMs);
    const change = this.currentCatalog.takeChange();
    if (change !== undefined) this.events.change.call(change);
  }

  /** Emits the pending change and status, and settles `synced()` if no work remains. */
  publish(): void {
    if (!this.#isRunning) return;
    this.#previews?.flush();
    this.raw.emitEntries(false);
    const startMs = performance.now();
    const [raw, outcome, isStoring] = [this.raw.status(), this.#outcome(), this.raw.isStoring()];
    if (!isStoring) this.catalog.dropEarlyNames();
    const { live, stored, bytes } = this.catalog;
    const [isLocal, leader] = [raw.state === "local", this.#leadership.isLeader];
    const pending = raw.state === "online" ? raw.pending + (this.keepsAll && !leader ? live.size - stored : 0) : 0;
    const syncState = this.#syncState(
      (this.#isWorking && !this.#isStoringListing) || this.#needsScan || this.#index?.dirty.size !== 0,
      pending,
    );
    const endMs = performance.now();
    this.#statusDueMs =
      outcome.unsent.length > FEW_DOCUMENTS
        ? endMs + Math.min(STATUS_PAUSE_FACTOR * (endMs - startMs), STATUS_PAUSE_MAX_MS)
        : 0;
    if (raw.persistent && this.#hasRemoval && this.#hasListing) void this.#writeListing();
    else if (raw.persistent) this.#hidden?.update(this.catalog);
    if (syncState[0] === "synced") this.#leadsAlone = false;
    this.#reportEncryptionRefusal(raw.refusal);
    const isIdle = syncState[0] !== "pending" && syncState[0] !== "refused";
    const failure = this.#failure(syncState, outcome);
    const previous = (this.status as WorkspaceStatus | undefined)?.progress ?? { done: 0, total: 0 };
    const done = Math.max(previous.done, previous.total - pending);
    if (pending === 0 || done > previous.done) this.#takeoverAlarm.cancel();
    if (pending > 0 && !leader) this.#takeoverAlarm.within(TAKEOVER_MS);
    this.#hasListing ||= raw.listed || isLocal;
    if (isIdle && raw.listed && this.#waiters.size > 0 && this.#listingDueMs < Infinity) {
      // After synced(), a reload must find the whole list.
      this.#listingDueMs = 0;
      this.wake();
    } else if ((syncState[0] === "synced" && !this.#isWorking) || failure !== undefined) this.#settle(failure);
    this.#emit({
      state: raw.state,
      refusal: raw.refusal,
      persistent: raw.persistent,
      synced: isIdle && failure === undefined,
      loaded: this.#hasListing && this.#hasScanned,
      documents: live.size,
      stored,
      unsent: outcome.unsent.length,
      bytes,
      leader,
      progress: pending > 0 ? { done, total: done + pending } : undefined,
      refused: outcome.refusals
        .map(([name, { code, message }]) => ({ name, code, message }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    });
  }

  /** Emits a new refusal that concerns encryption, unless a failed download has reported it. */
  #reportEncryptionRefusal(refusal: WorkspaceStatus["refusal"]): void {
    if (
      refusal === undefined ||
      refusal.code === this.#lastError?.code ||
      refusal.code === (this.status as WorkspaceStatus | undefined)?.refusal?.code
    )
      return;
    if (DECRYPTION_CODES.has(refusal.code) || refusal.code === "ENCRYPTION_UNSUPPORTED")
      this.error(new DriftwoodError(refusal.code, refusal.message));
  }

  /** The reason why the workspace cannot finish syncing. */
  #failure([state, detail]: SyncState, { refusals }: RawOutcome): DriftwoodError | undefined {
    if (state === "pending") return undefined;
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
    return this.#attachments?.error;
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
      this.#waiters.add({ resolve, reject });
      this.#updateDueMs = 0;
      this.#attachments?.retry();
      if (this.#unsent > 0) this.raw.upload();
      this.wake();
    });
  }

  #settle(error: DriftwoodError | undefined): void {
    for (const { resolve, reject } of this.#waiters) {
      if (error === undefined) resolve();
      else reject(error);
    }
    this.#waiters.clear();
  }

  #stop(reason: DriftwoodError): void {
    this.#isRunning = false;
    this.#lifetime.abort(reason);
    editWatchers.delete(this.#previews as Previews);
    this.#unwatchPanic();
    this.#leadership.resign();
    this.#attachments?.close();
    for (const alarm of [this.#workAlarm, this.#publishAlarm, this.#takeoverAlarm]) alarm.cancel();
    this.#settle(reason);
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    const hasNewListing =
      this.#isRunning && this.#hasListing && this.status.state !== "local" && this.#listingDueMs < Infinity;
    this.#stop(new DriftwoodError("CLOSED", "the workspace was closed"));
    if (hasNewListing) await this.#storeListing();
    this.raw.close();
  }
}
