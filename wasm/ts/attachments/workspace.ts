/** Adds the attachments of a workspace's documents to its status, and keeps them available offline on request. */
import type { FilesOutcome, QueuedFile, QueueFailure, RawOutcome, RawWorkspace } from "../core.js";
import { asDriftwoodError, DriftwoodError } from "../error.js";
import { guardedAsync } from "../load.js";
import { Downloader, type Requester } from "./downloader.js";
import { onAnyRelay, retryRule } from "./http.js";
import { MemoryTable } from "./memory-table.js";
import { AttachmentStore } from "./store.js";
import type { Owner } from "./table.js";
import { destinationOf, ownerOfClient, type Uploader, uploaderOf, type WorkspaceObserver } from "./uploader.js";

/** What attachments need from their workspace. */
export interface WorkspaceHost {
  wake(): void;
  error(cause: unknown): void;
}

export class WorkspaceAttachments implements WorkspaceObserver {
  /** Why a file cannot be transferred, once all others are. */
  error: DriftwoodError | undefined;
  /** The documents with unsent files. */
  unsent: readonly string[] = [];
  readonly #uploader: Uploader;
  /** Whether every transfer has ended. */
  isSettled = true;
  #refusals: FilesOutcome[2] = [];
  #hasEarlierFiles = false;
  /** It outlasts the client. */
  #owner: Owner;

  constructor(
    private readonly raw: RawWorkspace,
    private readonly keepsFiles: (document: string) => boolean,
    private readonly host: WorkspaceHost,
  ) {
    this.#uploader = uploaderOf(raw.client());
    this.#uploader.workspaces.add(this);
  }

  /** Adds the files to the outcome of the documents' changes. */
  amend(outcome: RawOutcome): RawOutcome {
    const refusals = [...new Map<string, RawOutcome["refusals"][number][1]>([...this.#refusals, ...outcome.refusals])];
    return { refusals, unsent: [...new Set([...outcome.unsent, ...this.unsent])] };
  }

  /** Reads which files are unsent, also those of other tabs. The first call looks for earlier ones too. */
  refresh(): Promise<void> {
    if (!this.#hasEarlierFiles) {
      this.#hasEarlierFiles = true;
      // The workspace reports a storage that fails, and its recovery calls this again.
      this.#uploader
        .whileBusy(() => this.#uploader.queueEarlier((document) => this.raw.covers(document)))
        .catch(() => (this.#hasEarlierFiles = false));
    }
    return this.#uploader.observeOutbox();
  }

  /** Tries all failed transfers again. The workspace is not settled until the outbox has been read. */
  retry(): void {
    this.#uploader.update((queue) => queue.retryPrefetches());
    if (this.#uploader.client.info()?.relays.length) void this.#uploader.whileBusy(() => this.#uploader.readOutbox());
  }

  /** Records that a discarded document refers to no file, which cancels their uploads. A closed document cannot notice that itself. */
  discarded(document: string): Promise<void> {
    const { table, client } = this.#uploader;
    return this.#uploader.whileBusy(async () => {
      const owner = ownerOfClient(client.info());
      if (!(await new AttachmentStore(table, document, () => owner).removeReferences())) return;
      await this.#uploader.observers.get(document)?.refresh();
      this.retry();
    });
  }

  /** Offers the files of a recovered document to the relay again, because it has freed them. */
  recovered(document: string): Promise<void> {
    const { table, client } = this.#uploader;
    return this.#uploader.whileBusy(async () => {
      const info = client.info();
      if (info === undefined) return;
      await new AttachmentStore(table, document, () => ownerOfClient(info)).enqueueAll(destinationOf(info));
      this.retry();
    });
  }

  copyChanged(document: string): void {
    if (this.keeps(document)) this.#uploader.update((queue) => queue.prefetch(document));
    // The change may have removed the reference to a refused file. The next attempt finds that out.
    if (!this.#uploader.observers.has(document) && this.#refusals.some(([name]) => name === document)) this.retry();
  }

  async lacksReference({ document, sha256 }: QueuedFile): Promise<boolean> {
    return (
      this.raw.covers(document) &&
      (await guardedAsync(() => this.raw.references(document))).every(([other]) => other !== sha256)
    );
  }

  report(document: string, { code, message }: DriftwoodError): void {
    if (this.raw.covers(document)) this.host.error(new DriftwoodError("UPLOAD_FAILED", `${message} (${code})`));
  }

  /** Waits for the uploads of the files that exist only in memory, and rejects if one remains. */
  async finishUploads(): Promise<void> {
    const [uploader, documents] = [this.#uploader, this.unsent];
    if (!(uploader.table instanceof MemoryTable)) return;
    await Promise.all(documents.map((document) => uploader.finish(document)));
    await uploader.checkUploaded(documents, this.#owner);
  }

  close(): void {
    this.#uploader.workspaces.delete(this);
  }

  queueChanged(): void {
    const info = this.#uploader.client.info();
    if (info !== undefined) this.#owner = ownerOfClient(info);
    const [unsent, result, refusals] = this.#uploader.outcome(this.raw);
    const [isSettled, error] = [result !== false, typeof result === "boolean" ? undefined : asDriftwoodError(result)];
    const areListsSame = isSameList(unsent, this.unsent) && isSameList(refusals.flat(), this.#refusals.flat());
    if (areListsSame && isSettled === this.isSettled && error === this.error) return;
    [this.unsent, this.#refusals, this.isSettled, this.error] = [unsent, refusals, isSettled, error];
    this.host.wake();
  }

  keeps(document: string): boolean {
    return this.raw.covers(document) && this.keepsFiles(document);
  }

  async prefetch(document: string): Promise<QueueFailure | undefined> {
    const [connection, { table, client }] = [this.#uploader.connection(), this.#uploader];
    const owner = ownerOfClient(client.info());
    const isEnded = (): boolean => !this.#uploader.workspaces.has(this);
    // The queue repeats a failed prefetch, so a request is made only once.
    const requester: Requester = {
      request: (task) => onAnyRelay(() => (isEnded() ? undefined : connection()), document, task),
      retry: (attempt) => attempt(),
      pause: () => Promise.resolve(),
    };
    const downloader = new Downloader(new AttachmentStore(table, document, () => owner, isEnded), requester);
    const failures: unknown[] = [];
    const fail = (error: unknown): never[] => (failures.push(error), []);
    const referenced = await guardedAsync(() => this.raw.references(document)).catch(fail);
    // A request for a file without a key would tell the relay the hash of plain content.
    const files = referenced.filter(([, , key]) => key !== undefined || !client.isEncrypted(document));
    await Promise.all(files.map(([sha256, size]) => downloader.fetch({ sha256, size }, { wait: false }).catch(fail)));
    if (failures.length === 0 || isEnded()) return undefined;
    const thrown = failures.find((error) => asDriftwoodError(error).code !== "ATTACHMENT_MISSING") ?? failures[0];
    const cause = asDriftwoodError(thrown);
    return {
      error: new DriftwoodError(cause.code, `an attachment of "${document}" was not downloaded: ${cause.message}`, {
        cause,
      }),
      rule: retryRule(thrown),
    };
  }
}

function isSameList(a: readonly unknown[], b: readonly unknown[]): boolean {
  return a.length === b.length && a.every((item, index) => item === b[index]);
}
