/** Tells the transfers about an open document's references, and adds its files to its `status` and `saved(level)`. */

import type { FileStatus, RawStatus } from "../core.js";
import { asDriftwoodError, DriftwoodError, reportUncaught } from "../error.js";
import { guarded } from "../load.js";
import type { Host } from "./document.js";
import { destinationOf } from "./records.js";
import { type AttachmentStore, isUnsent, lostError, type StoredFile } from "./store.js";
import type { Uploader, UploadObserver } from "./uploader.js";

type Shown = Pick<FileStatus, "isOnRelay" | "isReplicated" | "unsent" | "sent" | "total">;

/** The pause between two searches for references in a document that has unsent files and keeps changing. */
const REVIEW_DELAY_MS = 500;

/** The trackers of all documents that are open or still writing. */
const active = new Set<SaveTracker>();

/** Waits for the files that are being copied between documents. Call it before deleting a file, which may be their source. */
export async function finishCopies(): Promise<void> {
  await Promise.allSettled([...active].map(async (tracker) => tracker.savedLocally()));
}

export class SaveTracker implements UploadObserver {
  /** The last listing, or `undefined` while there has been none. */
  #files: Map<string, StoredFile> | undefined;
  #shown: Shown = { isOnRelay: true, isReplicated: true, unsent: 0, sent: 0, total: 0 };
  /** The state of the document's changes that the transfers have last heard of. */
  #known = "";
  #reviewTimer: ReturnType<typeof setTimeout> | undefined;
  #closing: Promise<void> | undefined;

  constructor(
    private readonly host: Host,
    readonly store: AttachmentStore,
    readonly downloads: AttachmentStore,
    private readonly uploader: Uploader,
  ) {
    uploader.open(host.name, this);
    active.add(this);
    this.review(false);
    uploader.machine.update();
  }

  /** Whether files are unsent, or may be. */
  get hasPending(): boolean {
    return this.#shown.unsent > 0 || this.#files === undefined;
  }

  /** Reads the stored states, and queues files that were attached without a relay or with another one. */
  async load(): Promise<void> {
    const { uploader, store, host } = this;
    const report = (error: unknown): void => this.report(asDriftwoodError(error));
    if ((await uploader.records.queueNoted(store).catch(report)) === false) await uploader.settled(host.name);
    else await uploader.reload(host.name);
    if (host.session.closed) return;
    this.review(true);
    const unsent = [...(this.#files ?? [])].filter(([, file]) => isUnsent(file));
    const info = unsent.length > 0 ? uploader.client.info() : undefined;
    // The review may have cancelled an upload.
    if (info?.relays.length)
      await Promise.all(unsent.map(([sha256]) => store.redirect(sha256, destinationOf(info)))).catch(report);
  }

  /**
   * Compares the files with the document's references, if local changes have written hashes. With `isThorough`, it includes the
   * current task's edits, and also compares if there is an unsent or removed file.
   */
  review(isThorough: boolean): void {
    const { uploader, host } = this;
    const { raw } = host.session;
    // Another tab may have stored the file of a merged reference, and not uploaded it yet.
    if (guarded(() => raw.takeMergedHashes(), raw))
      uploader.whileBusy(() => uploader.reload(host.name)).catch(reportUncaught);
    const matters = (file: StoredFile): boolean => isUnsent(file) || file.reference === "removed";
    if (
      guarded(() => raw.hasWrittenHashes(isThorough), raw) ||
      (isThorough && [...(this.#files?.values() ?? [])].some(matters))
    )
      uploader.review(raw, this.store);
  }

  /** Reports the unsent files that the browser has deleted. They stay unsent until they are attached again or no longer referenced. */
  cleared(): void {
    const { uploader, host } = this;
    const lost = [...(this.#files ?? [])].filter(([, file]) => isUnsent(file) && file.reference !== "removed");
    const info = uploader.client.info();
    const mark = async (): Promise<void> => {
      if (info !== undefined) await this.store.markLost(lost, destinationOf(info));
      await uploader.reload(host.name);
    };
    uploader.whileBusy(mark).catch((error: unknown) => this.report(asDriftwoodError(error)));
    for (const [sha256] of lost) this.warn(lostError(sha256));
  }

  /** Waits until the files of the references that were copied so far are stored, or returns `undefined` if they are. */
  savedLocally(): Promise<void> | undefined {
    const { raw, closed } = this.host.session;
    if (!closed && guarded(() => raw.hasWrittenHashes(true), raw)) this.review(false);
    return this.uploader.wait(this.host.name, 0);
  }

  /** Waits for the files that are pending now. Refused uploads are tried once more. */
  async saved(level: "relay" | "replicated"): Promise<void> {
    const { name, session } = this.host;
    if (!session.closed) this.review(true);
    if (!session.closed && session.status.ofChanges.state !== "local")
      return this.uploader.wait(name, level === "relay" ? 1 : 2);
    if (level === "relay" ? this.#shown.isOnRelay : this.#shown.isReplicated) return;
    if (session.closed) throw new DriftwoodError("CLOSED", "the document was closed");
    throw new DriftwoodError("NO_RELAY", "this document was opened without a relay");
  }

  /** Reacts to a change of the document's status, including its closing. */
  update(): void {
    if (this.host.session.closed) return void this.close();
    this.review(false);
    this.#planReview();
    const { machine } = this.uploader;
    if (this.#shown.isReplicated && !machine.hasTasks) return;
    // A download may be waiting for the connection, and replicated changes start the polling for their files.
    const { state, saved } = this.host.session.status.ofChanges;
    const known = this.#known;
    this.#known = `${state} ${saved.replicated}`;
    if (this.#known !== known || machine.hasTasks) machine.update();
  }

  /** Resolves when the references that were reviewed so far are stored, and their files are queued. */
  close(): Promise<void> {
    const { uploader, host } = this;
    return (this.#closing ??= (async (): Promise<void> => {
      clearTimeout(this.#reviewTimer);
      uploader.close(host.name, this);
      const recording = uploader.settled(host.name);
      if (recording !== undefined) await recording.then(() => uploader.settled(""));
      active.delete(this);
    })());
  }

  listed(files: Map<string, StoredFile>): void {
    this.#files = files;
  }

  changed(): void {
    const { isOnRelay, isReplicated, unsent, sent, total } = this.uploader.machine.ask((raw) =>
      raw.status(this.host.name),
    );
    if (isReplicated && this.#shown.isReplicated) return;
    this.#shown = { isOnRelay, isReplicated, unsent, sent, total };
    const upload = Object.freeze({ sent, total });
    this.host.session.status.amend((status): RawStatus => {
      if (status.state === "local" || isReplicated) return status;
      const saved = { ...status.saved, relay: status.saved.relay && isOnRelay, replicated: false };
      return { ...status, saved, unsaved: status.unsaved + unsent, ...(unsent > 0 && { upload }) };
    });
    this.host.statusChanged();
  }

  report(error: DriftwoodError): void {
    if (!this.host.session.closed) this.host.report(error);
  }

  warn(warning: DriftwoodError): void {
    this.host.warn(warning);
  }

  #planReview(): void {
    if (this.#shown.unsent === 0) return;
    this.#reviewTimer ??= setTimeout(() => {
      this.#reviewTimer = undefined;
      if (!this.host.session.closed) this.review(true);
    }, REVIEW_DELAY_MS);
  }
}
