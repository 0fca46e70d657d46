/** Adds the attachments of a workspace's documents to its status, and keeps them available offline on request. */
import type { FilesOutcome, RawOutcome, RawWorkspace } from "../core.js";
import { DriftwoodError } from "../error.js";
import { guardedAsync } from "../load.js";
import { errorOf } from "./machine.js";
import { MemoryTable } from "./memory-table.js";
import { destinationOf, ownerOfClient } from "./records.js";
import { AttachmentStore, type FileId } from "./store.js";
import type { Owner } from "./table.js";
import { type Uploader, uploaderOf, type WorkspaceObserver } from "./uploader.js";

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
  #refusals: (readonly [document: string, error: DriftwoodError])[] = [];
  /** The last outcome, as JSON. */
  #outcome = JSON.stringify([[], true, []] satisfies FilesOutcome);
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
        .whileBusy(async () => {
          if (await this.#uploader.records.queueEarlier((document) => this.raw.covers(document)))
            await this.#uploader.observeOutbox();
        })
        .catch(() => (this.#hasEarlierFiles = false));
    }
    return this.#uploader.observeOutbox();
  }

  /** Tries all failed transfers again. The workspace is not settled until the outbox has been read. */
  retry(): void {
    const hasRelay = Boolean(this.#uploader.client.info()?.relays.length);
    this.#uploader.machine.update((raw) => {
      raw.reportToAll("retryPrefetches");
      if (hasRelay) raw.reportToAll("rescan");
    });
  }

  /** Records that a discarded document refers to no file, which cancels their uploads. A closed document cannot notice that itself. */
  discarded(document: string): Promise<void> {
    const { table, client } = this.#uploader;
    return this.#uploader.whileBusy(async () => {
      const owner = ownerOfClient(client.info());
      this.#uploader.machine.update((raw) => raw.report("endPrefetch", document, []));
      if (!(await new AttachmentStore(table, document, () => owner).removeReferences())) return;
      await this.#uploader.reload(document);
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
    if (this.keeps(document)) this.#uploader.machine.update((raw) => raw.report("prefetch", document, []));
    // The change may have removed the reference to a refused file. The next attempt finds that out.
    if (!this.#uploader.observers.has(document) && this.#refusals.some(([name]) => name === document)) this.retry();
  }

  async lacksReference(document: string, sha256: string): Promise<boolean> {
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
    this.#uploader.closeWorkspace(this);
  }

  queueChanged(): void {
    const info = this.#uploader.client.info();
    if (info !== undefined) this.#owner = ownerOfClient(info);
    const outcome = this.#uploader.outcome(this.raw);
    const [[unsent, result, refusals], json] = [outcome, JSON.stringify(outcome)];
    if (json === this.#outcome) return;
    [this.#outcome, this.unsent, this.isSettled] = [json, unsent, result !== false];
    this.#refusals = refusals.map(([document, error]) => [document, errorOf(error)]);
    this.error = typeof result === "boolean" ? undefined : errorOf(result);
    this.host.wake();
  }

  keeps(document: string): boolean {
    return this.raw.covers(document) && this.keepsFiles(document);
  }

  async references(document: string): Promise<FileId[]> {
    const all = await guardedAsync(() => this.raw.references(document));
    // A request for a file without a key would tell the relay the hash of plain content.
    const files = all.filter(([, , key]) => key !== undefined || !this.#uploader.client.isEncrypted(document));
    return files.map(([sha256, size]) => ({ sha256, size }));
  }
}
