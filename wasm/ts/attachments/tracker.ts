/** Tells the attachment queue about an open document's files, and adds them to its `status` and `saved(level)`. */
import type { QueueFailure, RawStatus, Summary } from "../core.js";
import { asDriftwoodError, DriftwoodError, reportUncaught } from "../error.js";
import { guarded } from "../load.js";
import { addCopyNote } from "./copy-notes.js";
import type { Host } from "./document.js";
import { type RemoteStatus, retryRule } from "./http.js";
import type { Link } from "./link.js";
import { plainFileError } from "./sealing.js";
import {
  type AttachmentStore,
  type Destination,
  type FileId,
  isComplete,
  isUnsent,
  lostError,
  type StoredFile,
} from "./store.js";
import { destinationOf, type Uploader, type UploadObserver } from "./uploader.js";

const NOTHING_PENDING: Summary = [0, 0, 0, 0];
/** The pause between two searches for references in a document that has unsent files and keeps changing. */
const REVIEW_DELAY_MS = 500;

/** The trackers of all documents that are open or still writing. */
const active = new Set<SaveTracker>();

/** Waits for the files that are being copied between documents. Call it before deleting a file, which may be their source. */
export async function finishCopies(): Promise<void> {
  await Promise.allSettled([...active].map(async (tracker) => tracker.savedLocally()));
}

export class SaveTracker implements UploadObserver {
  #files = new Map<string, StoredFile>();
  #summary: Summary = NOTHING_PENDING;
  /** The state of the document's changes that the queue was told last. */
  #changes: [isOnline: boolean, areReplicated: boolean] | undefined;
  /** Why the stored states could not be read. */
  #readFailure: DriftwoodError | undefined;
  /** The running writes that record references. Each resolves to its failure, if any. */
  readonly #writes = new Set<Promise<DriftwoodError | undefined>>();
  /** The number of copied references whose files are not in the summary yet. */
  #carried = 0;
  #reviewedVersion: string | undefined;
  #reviewTimer: ReturnType<typeof setTimeout> | undefined;

  /** `store` must accept content after the document is closed, so that the files of its last edits are still copied. */
  constructor(
    private readonly host: Host,
    private readonly store: AttachmentStore,
    private readonly uploader: Uploader,
    private readonly link: Link,
  ) {
    this.review(false);
    active.add(this);
  }

  get hasPending(): boolean {
    return this.#summary[0] > 0 || this.#readFailure !== undefined;
  }

  /** Reads the stored states, and queues files that were attached without a relay or with another one. */
  async load(): Promise<void> {
    await this.uploader.queueNoted(this.store).catch((error: unknown) => this.report(asDriftwoodError(error)));
    await this.refresh();
    if (!this.host.session.closed) this.review(true);
    if (!this.link.info()?.relays.length) return;
    const unsent = [...this.#files].filter(([, file]) => isUnsent(file));
    await Promise.all(unsent.map(([sha256]) => this.enqueue(sha256))).catch((error: unknown) =>
      this.report(asDriftwoodError(error)),
    );
  }

  async enqueue(sha256: string, isAttached: boolean = false): Promise<boolean> {
    return this.store.enqueue(sha256, destinationOf(this.link.checkOpen()), isAttached);
  }

  /**
   * Compares the files with the document's references, if local changes have written hashes. With `isThorough`, it includes the
   * current task's edits, and also compares if there is an unsent or removed file.
   */
  review(isThorough: boolean): void {
    const { raw } = this.host.session;
    // Another tab may have stored the file of a merged reference, and not uploaded it yet.
    if (guarded(() => raw.takeMergedHashes(), raw)) void this.#write(() => Promise.resolve());
    const hasHashes = guarded(() => raw.hasWrittenHashes(isThorough), raw);
    if (
      !hasHashes &&
      !(isThorough && [...this.#files.values()].some((file) => isUnsent(file) || file.reference === "removed"))
    )
      return;
    let added: [sha256: string, size: number][] = [];
    this.uploader.update((queue) => {
      added = queue.review(raw);
    });
    const files = this.#withoutPlain(added.map(([sha256, size]) => ({ sha256, size })));
    const due = files.filter(({ sha256 }) => this.#files.get(sha256)?.state !== "local");
    const lacking = due.filter(({ sha256 }) => !isComplete(this.#files.get(sha256)));
    if (due.length === 0) return;
    this.#carried += due.length;
    this.#publish(this.#summary);
    const [info, { document }, owner] = [this.uploader.client.info(), this.store, this.store.owner()];
    const notes = due.map((id) => ({ ...id, document, owner }));
    if (info !== undefined) for (const note of notes) addCopyNote(info, note);
    void this.#write(async () => {
      await Promise.all(notes.map((note) => this.uploader.want(this.store, note, info!)));
      if (lacking.length > 0) await this.store.copyFromOthers(lacking);
    }).then(() => {
      this.#carried -= due.length;
      this.#publish(this.#summary);
    });
  }

  /** An encrypted document takes no file whose reference lacks a key. Nothing is stored about it, so no other client can upload it. */
  #withoutPlain(files: FileId[]): FileId[] {
    const {
      name,
      session: { raw, isEncrypted },
    } = this.host;
    if (!isEncrypted || files.length === 0) return files;
    const keys = new Map(guarded(() => raw.references(), raw).map(([sha256, , key]) => [sha256, key]));
    // A listener may edit the document, so it must not run during a review.
    for (const { sha256 } of files)
      if (!keys.get(sha256)) queueMicrotask(() => this.uploader.warn(name, plainFileError(name, sha256)));
    return files.filter(({ sha256 }) => keys.get(sha256));
  }

  setReference(sha256: string, isPresent: boolean): void {
    void this.#write((destination) => this.store.setReference(sha256, isPresent ? "present" : "removed", destination));
  }

  /** Reports the unsent files that the browser has deleted. They stay unsent until they are attached again or no longer referenced. */
  cleared(): void {
    const lost = [...this.#files].filter(([, file]) => isUnsent(file) && file.reference !== "removed");
    void this.#write((destination) => this.store.markLost(lost, destination));
    for (const [sha256] of lost) this.warn(lostError(sha256));
  }

  /** Resolves when the references that were reviewed so far are stored. */
  async stored(): Promise<void> {
    await Promise.all(this.#writes);
  }

  /** Waits until the files of the references that were copied so far are stored, or returns `undefined` if they are. */
  savedLocally(): Promise<void> | undefined {
    const { raw, closed } = this.host.session;
    if (!closed && guarded(() => raw.hasWrittenHashes(true), raw)) this.review(false);
    if (this.#writes.size === 0) return undefined;
    return Promise.all(this.#writes).then((failures) => {
      const failure = failures.find(Boolean);
      if (failure !== undefined) throw failure;
    });
  }

  /** Runs a write, and then queues its files. Reports its failure. */
  #write(task: (destination: Destination) => Promise<void>): Promise<unknown> {
    const info = this.uploader.client.info();
    let failure: DriftwoodError | undefined;
    const write = this.uploader
      .whileBusy(async () => {
        if (info !== undefined)
          await task(destinationOf(info)).catch((error: unknown) => this.report((failure = asDriftwoodError(error))));
        await (this.host.session.closed ? this.uploader.readOutbox() : this.refresh());
      })
      .catch(reportUncaught)
      .then(() => {
        this.#writes.delete(write);
        if (this.#writes.size === 0 && this.host.session.closed) active.delete(this);
        return failure;
      });
    this.#writes.add(write);
    active.add(this);
    return write;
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
    const reference = this.#files.get(sha256)?.reference === "present" ? "present" : undefined;
    this.#files.set(sha256, { size, received: size, state: "local", reference });
    this.#filesChanged();
  }

  #filesChanged(): void {
    this.#reviewedVersion = undefined;
    const files = [...this.#files].map(([sha256, file]) => ({
      ...file,
      sha256,
      state: isUnsent(file) ? "local" : file.state,
    }));
    const isPending = files.some(
      ({ state, reference }) => state === "local" || state === "relay" || reference === "removed",
    );
    if (!isPending && this.#summary[0] + this.#summary[1] === 0) return;
    if (this.host.session.closed) {
      if (!isPending) this.#publish(NOTHING_PENDING);
      return;
    }
    this.uploader.update(
      (queue) => queue.setFiles(this.host.name, files),
      () => this.store,
    );
    this.progressed();
  }

  progressed(): void {
    if (!this.host.session.closed) this.#publish(this.uploader.summary(this.host.name));
    this.update();
  }

  report(error: DriftwoodError): void {
    if (!this.host.session.closed) this.host.report(error);
  }

  warn(warning: DriftwoodError): void {
    this.host.warn(warning);
  }

  /** Waits for the files that are pending now. Refused uploads are tried once more. */
  async saved(level: "relay" | "replicated"): Promise<void> {
    if (!this.host.session.closed) this.review(true);
    if (this.#writes.size > 0 || this.uploader.requeuing) await Promise.all([this.stored(), this.uploader.requeuing]);
    const [unsent, unreplicated] = this.#summary;
    if (unsent === 0 && (level === "relay" || unreplicated === 0)) return;
    if (this.link.checkOpen().state === "local")
      throw new DriftwoodError("NO_RELAY", "this document was opened without a relay");
    await this.uploader.wait(this.store, level === "replicated");
  }

  /** Reacts to a change of the document's status, including its closing. */
  update(): void {
    const { name, session } = this.host;
    if (session.closed) {
      clearTimeout(this.#reviewTimer);
      if (this.#writes.size === 0) active.delete(this);
      if (this.uploader.observers.get(name) === this) this.uploader.update((queue) => queue.close(name));
      return;
    }
    this.review(false);
    if (this.#summary[0] > 0) this.#reviewTimer ??= setTimeout(() => this.#reviewIfChanged(), REVIEW_DELAY_MS);
    if (this.#summary[1] > 0) {
      const { state, saved } = session.status.ofChanges;
      const [isOnline, areReplicated] = [state === "online", saved.replicated];
      if (isOnline === this.#changes?.[0] && areReplicated === this.#changes[1]) return;
      this.#changes = [isOnline, areReplicated];
      this.uploader.update((queue) => queue.setChanges(name, isOnline, areReplicated));
    }
  }

  #reviewIfChanged(): void {
    const { session } = this.host;
    this.#reviewTimer = undefined;
    if (session.closed) return;
    const version = String(session.ask((raw) => raw.version()));
    if (version !== this.#reviewedVersion) this.review(true);
    this.#reviewedVersion = version;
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
    if (!this.host.session.closed)
      this.uploader.update((queue) => queue.checked(performance.now(), { document: this.host.name, sha256 }, result));
  }

  #publish(summary: Summary): void {
    const [queued, unreplicated, sent, total] = (this.#summary = summary);
    const unsent = queued + this.#carried;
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
