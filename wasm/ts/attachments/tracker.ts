/** Tells the attachment queue about an open document's files, and adds them to its `status` and `saved(level)`. */
import type { QueueFailure, RawStatus, Summary } from "../core.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import type { Host } from "./document.js";
import { type RemoteStatus, retryRule } from "./http.js";
import type { Link } from "./link.js";
import type { AttachmentStore, FileId, StoredFile } from "./store.js";
import { destinationOf, type Uploader, type UploadObserver } from "./uploader.js";

const NOTHING_PENDING: Summary = [0, 0, 0, 0];

export class SaveTracker implements UploadObserver {
  #files = new Map<string, StoredFile>();
  #summary: Summary = NOTHING_PENDING;
  /** The state of the document's changes that the queue was told last. */
  #changes: [isOnline: boolean, areReplicated: boolean] | undefined;
  /** Why the stored states could not be read. */
  #readFailure: DriftwoodError | undefined;

  constructor(private readonly host: Host, private readonly store: AttachmentStore, private readonly uploader: Uploader, private readonly link: Link) {}

  get hasPending(): boolean {
    return this.#summary[0] > 0 || this.#readFailure !== undefined;
  }

  /** Reads the stored states, and queues files that were attached without a relay or with another one. */
  async load(): Promise<void> {
    await this.refresh();
    if (!this.link.info()?.relays.length) return;
    const unsent = [...this.#files].filter(([, { state }]) => state === "local");
    await Promise.all(unsent.map(([sha256]) => this.enqueue(sha256))).catch((error: unknown) => this.report(asDriftwoodError(error)));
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
    const files = [...this.#files].map(([sha256, file]) => ({ ...file, sha256 }));
    const isPending = files.some(({ state }) => state === "local" || state === "relay");
    if (!isPending && this.#summary[0] + this.#summary[1] === 0) return;
    if (this.host.session.closed) {
      if (!isPending) this.#publish(NOTHING_PENDING);
      return;
    }
    this.uploader.update((queue) => queue.setFiles(this.host.name, files), () => this.store);
    this.progressed();
  }

  progressed(): void {
    if (!this.host.session.closed) this.#publish(this.uploader.summary(this.host.name));
    this.update();
  }

  report(error: DriftwoodError): void {
    if (!this.host.session.closed) this.host.report(error);
  }

  /** Waits for the files that are pending now. Refused uploads are tried once more. */
  async saved(level: "relay" | "replicated"): Promise<void> {
    const [unsent, unreplicated] = this.#summary;
    if (unsent === 0 && (level === "relay" || unreplicated === 0)) return;
    if (this.link.checkOpen().state === "local") throw new DriftwoodError("NO_RELAY", "this document was opened without a relay");
    await this.uploader.wait(this.store, level === "replicated");
  }

  /** Reacts to a change of the document's status, including its closing. */
  update(): void {
    const { name, session } = this.host;
    if (session.closed) {
      if (this.uploader.observers.get(name) === this) this.uploader.update((queue) => queue.close(name));
    } else if (this.#summary[1] > 0) {
      const { state, saved } = session.status.ofChanges;
      const [isOnline, areReplicated] = [state === "online", saved.replicated];
      if (isOnline === this.#changes?.[0] && areReplicated === this.#changes[1]) return;
      this.#changes = [isOnline, areReplicated];
      this.uploader.update((queue) => queue.setChanges(name, isOnline, areReplicated));
    }
  }

  async check(sha256: string): Promise<void> {
    this.#checked(sha256, await this.link.request((relay) => relay.poll(sha256, "replicated")).catch(failureOf));
  }

  async setState(sha256: string, isReplicated: boolean): Promise<void> {
    try {
      await (isReplicated ? this.store.acknowledge(sha256, true) : this.enqueue(sha256));
      await this.refresh();
    } catch (error) {
      this.#checked(sha256, failureOf(error));
    }
  }

  #checked(sha256: string, result: RemoteStatus | QueueFailure): void {
    if (!this.host.session.closed) this.uploader.update((queue) => queue.checked(performance.now(), { document: this.host.name, sha256 }, result));
  }

  #publish(summary: Summary): void {
    const [unsent, unreplicated, sent, total] = (this.#summary = summary);
    const upload = Object.freeze({ sent, total });
    this.host.session.status.amend((status): RawStatus => {
      if (status.state === "local" || unsent + unreplicated === 0) return status;
      const saved = { ...status.saved, relay: status.saved.relay && unsent === 0, replicated: false };
      return { ...status, saved, unsaved: status.unsaved + unsent, ...(unsent > 0 && { upload }) };
    });
    this.host.statusChanged();
  }
}

function failureOf(error: unknown): QueueFailure {
  return { error: asDriftwoodError(error), rule: retryRule(error) };
}
