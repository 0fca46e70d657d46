/** Tracks how far the attachments of an open document are saved, for `status` and `saved(level)`. */
import type { RawStatus } from "../core.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { Notifier } from "./async.js";
import type { Host } from "./document.js";
import { TransientError } from "./http.js";
import { type Link, POLL_PAUSE_MS } from "./link.js";
import type { AttachmentStore, FileId, StoredFile } from "./store.js";
import { destinationOf, type Uploader, type UploadObserver } from "./uploader.js";

export class SaveTracker implements UploadObserver {
  #files = new Map<string, StoredFile>();
  /** The hashes of the files in the states `"local"` and `"relay"`. */
  #unsent: string[] = [];
  #unreplicated: string[] = [];
  readonly #sentBytes = new Map<string, number>();
  readonly #refusals = new Map<string, DriftwoodError>();
  readonly #changed = new Notifier();
  #replicationWaiters = 0;
  #isPolling = false;
  /** Why the stored states could not be read. */
  #readFailure: DriftwoodError | undefined;

  constructor(private readonly host: Host, private readonly store: AttachmentStore, private readonly uploader: Uploader, private readonly link: Link) {}

  get hasPending(): boolean {
    return this.#unsent.length > 0 || this.#readFailure !== undefined;
  }

  /** Reads the stored states, and queues files that were attached without a relay or with another one. */
  async load(): Promise<void> {
    await this.refresh();
    if (!this.link.info()?.relays.length) return;
    await Promise.all(this.#unsent.map((sha256) => this.enqueue(sha256))).catch((error: unknown) => this.report(asDriftwoodError(error)));
  }

  async enqueue(sha256: string): Promise<boolean> {
    return this.store.enqueue(sha256, destinationOf(this.link.checkOpen()));
  }

  async refresh(): Promise<void> {
    try {
      this.#files = await this.store.files();
      this.#readFailure = undefined;
    } catch (error) {
      // The next scan tries again. The `storage` event reports unavailable storage.
      this.#readFailure = asDriftwoodError(error);
      if (this.#readFailure.code !== "STORAGE_UNAVAILABLE") this.report(this.#readFailure);
    }
    if (this.#readFailure === undefined) this.#filesChanged();
  }

  /** Records a file that was just queued. */
  added({ sha256, size }: FileId): void {
    this.#files.set(sha256, { size, received: size, state: "local" });
    this.#filesChanged();
  }

  #filesChanged(): void {
    const inState = (wanted: StoredFile["state"]): string[] => [...this.#files].filter(([, { state }]) => state === wanted).map(([sha256]) => sha256);
    const pendingBefore = this.#unsent.length + this.#unreplicated.length;
    [this.#unsent, this.#unreplicated] = [inState("local"), inState("relay")];
    if (pendingBefore + this.#unsent.length + this.#unreplicated.length === 0) return;
    this.#startUploads();
    this.#changed.notify();
    this.#publish();
  }

  progressed(sha256: string, sent: number): void {
    this.#sentBytes.set(sha256, sent);
    this.#publish();
  }

  refused(sha256: string, error: DriftwoodError): void {
    this.#refusals.set(sha256, error);
    this.#changed.notify();
  }

  report(error: DriftwoodError): void {
    if (!this.host.session.closed) this.host.report(error);
  }

  /** Waits for the files that are pending now. Refused uploads are tried once more. */
  async saved(level: "relay" | "replicated"): Promise<void> {
    const pendingNow = (): string[] => (level === "relay" ? this.#unsent : [...this.#unsent, ...this.#unreplicated]);
    let pending = pendingNow();
    if (pending.length === 0) return;
    if (this.link.checkOpen().state === "local") throw new DriftwoodError("NO_RELAY", "this document was opened without a relay");
    this.#refusals.clear();
    this.#startUploads();
    this.#replicationWaiters += Number(level === "replicated");
    try {
      this.update();
      while (pending.length > 0) {
        this.link.checkOpen();
        await this.#changed.wait();
        if (pending.some((sha256) => !this.#files.has(sha256))) throw new DriftwoodError("DISCARDED", "an attachment was discarded before it was saved");
        const remaining = new Set(pendingNow());
        pending = pending.filter((sha256) => remaining.has(sha256));
        for (const sha256 of pending) if (this.#refusals.has(sha256)) throw this.#refusals.get(sha256)!;
      }
    } finally {
      this.#replicationWaiters -= Number(level === "replicated");
    }
  }

  /** Reacts to a change of the document's status, including its closing. */
  update(): void {
    if (this.host.session.closed) this.#changed.notify();
    else if (!this.#isPolling && this.#expectsReplication()) void this.#pollReplication();
  }

  #startUploads(): void {
    if (!this.host.session.closed) for (const sha256 of this.#unsent) this.uploader.start(this.store, sha256);
  }

  /** With a single relay, polling would never end. Replicated changes show that there is a second one. */
  #expectsReplication(): boolean {
    const { closed, status } = this.host.session;
    if (closed || this.#unreplicated.length === 0 || status.ofChanges.state !== "online") return false;
    return this.#replicationWaiters > 0 || status.ofChanges.saved.replicated;
  }

  async #pollReplication(): Promise<void> {
    this.#isPolling = true;
    while (this.#expectsReplication()) {
      const sha256 = this.#unreplicated[0]!;
      const isReplicated = await this.#checkReplication(sha256).catch((error: unknown) => {
        if (!(error instanceof TransientError)) this.refused(sha256, asDriftwoodError(error));
        return false;
      });
      if (!isReplicated && !this.host.session.closed) await this.link.pause(POLL_PAUSE_MS);
    }
    this.#isPolling = false;
  }

  /** A file that the relay has lost is uploaded again. */
  async #checkReplication(sha256: string): Promise<boolean> {
    const { stored, replicated } = await this.link.request((relay) => relay.poll(sha256, "replicated"));
    if (stored && !replicated) return false;
    await (stored ? this.store.acknowledge(sha256, true) : this.enqueue(sha256));
    await this.refresh();
    return replicated;
  }

  #publish(): void {
    const [unsent, unreplicated] = [this.#unsent, this.#unreplicated];
    const sum = (bytes: (sha256: string) => number | undefined): number => unsent.reduce((total, sha256) => total + (bytes(sha256) ?? 0), 0);
    const upload = Object.freeze({ sent: sum((sha256) => this.#sentBytes.get(sha256)), total: sum((sha256) => this.#files.get(sha256)?.size) });
    this.host.session.status.amend((status): RawStatus => {
      if (status.state === "local" || unsent.length + unreplicated.length === 0) return status;
      const saved = { ...status.saved, relay: status.saved.relay && unsent.length === 0, replicated: false };
      return { ...status, saved, unsaved: status.unsaved + unsent.length, ...(unsent.length > 0 && { upload }) };
    });
    this.host.statusChanged();
  }
}
