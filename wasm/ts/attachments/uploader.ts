/** Connects a client's transfers to its storage, to other tabs, and to its open documents and workspaces. */

import type {
  FilesOutcome,
  RawClient,
  RawDocument,
  RawWorkspace,
  TransferAnswer,
  TransferCommand,
  TransferError,
} from "../core.js";
import { DriftwoodError, reportUncaught } from "../error.js";
import { Notifier } from "./notifier.js";
import { isReachable, type Route } from "./http.js";
import { inOneTab } from "./lock.js";
import { errorOf, Machine } from "./machine.js";
import { MemoryTable } from "./memory-table.js";
import { destinationOf, isRecord, ownerOfClient, Records } from "./records.js";
import { AttachmentStore, type FileId, isCopyRecord, isUnsent, readOutbox, type StoredFile } from "./store.js";
import type { Owner, Table } from "./table.js";

/** `close` waits this long for a stalled upload from memory. */
const CLOSE_UPLOAD_MS = 5_000;

/** An open document. */
export interface UploadObserver {
  /** It accepts content after the document is closed, so that the files of its last edits are still copied. */
  readonly store: AttachmentStore;
  /** The same files, for downloads, which end with the document. */
  readonly downloads: AttachmentStore;
  listed(files: Map<string, StoredFile>): void;
  /** The status of its files may have changed. */
  changed(): void;
  report(error: DriftwoodError): void;
  warn(warning: DriftwoodError): void;
}

/** An open workspace. */
export interface WorkspaceObserver {
  /** The result of {@link Uploader.outcome} may have changed. */
  queueChanged(): void;
  /** Whether it keeps a document's files for offline use. */
  keeps(document: string): boolean;
  /** The files that a stored document refers to, if they may be requested. */
  references(document: string): Promise<FileId[]>;
  /** A document's local copy or its files have changed. */
  copyChanged(document: string): void;
  /** Whether a document's stored content lacks a reference to a file. False for a document of another workspace. */
  lacksReference(document: string, sha256: string): Promise<boolean>;
  /** Emits the error if the document belongs to the workspace. */
  report(document: string, error: DriftwoodError): void;
}

/** A running attempt to upload a file. */
interface Claim extends Route {
  readonly store: AttachmentStore;
  readonly sha256: string;
  readonly release: () => void;
  /** Whether its file may have been deleted, which ends its request. */
  isInterrupted?: boolean;
}

/** The running attempts of all clients, each with its namespace. */
const attempts = new Map<Claim, string | undefined>();

/** Ends the requests for files that are deleted. A stalled one would otherwise keep its client running. */
export function interruptUploads(namespace: string | undefined, document?: string, sha256?: string): void {
  for (const [claim, own] of attempts)
    claim.isInterrupted ||=
      own === namespace &&
      claim.store.document === (document ?? claim.store.document) &&
      claim.sha256 === (sha256 ?? claim.sha256);
}

const uploaders = new WeakMap<RawClient, Uploader>();

/** The client must be running. */
export function uploaderOf(client: RawClient): Uploader {
  const uploader = uploaders.get(client) ?? new Uploader(client);
  uploaders.set(client, uploader);
  return uploader;
}

export class Uploader {
  readonly machine: Machine;
  readonly records: Records;
  readonly observers = new Map<string, UploadObserver>();
  readonly workspaces = new Set<WorkspaceObserver>();
  readonly #claims = new Map<string, Claim>();
  readonly #waits = new Map<number, (error: TransferError | undefined) => void>();
  /** Each resolves when its document has no request for records left, or for the empty name when the outbox is listed. */
  readonly #settling = new Map<string, Notifier>();
  readonly #progressed = new Notifier();
  /** The number of running tasks that may queue files. */
  #busy = 0;

  constructor(readonly client: RawClient) {
    this.records = new Records(client, {
      openStore: (document) => this.observers.get(document)?.store,
      listed: ({ document }, files) => this.observers.get(document)?.listed(files),
      lacksReference: async (document, sha256) =>
        (await Promise.all([...this.workspaces].map((it) => it.lacksReference(document, sha256)))).includes(true),
      lostData: () => this.machine.ask((raw) => raw.reportToAll("lost")),
      warn: (document, warning) => this.#warn(document, warning),
    });
    this.machine = new Machine(client, {
      storeOf: (document, sha256) => this.#contentOf(document, sha256),
      routeOf: (document, sha256) => this.#claims.get(sha256 + document),
      execute: (command) => this.#execute(command),
      advanced: () => {
        if (this.#settling.has("") && !this.machine.ask((raw) => raw.isScanning())) this.#settle("");
        this.#notify();
      },
    });
  }

  get table(): Table {
    return this.records.table;
  }

  /** Starts all uploads that are due. The client calls it on connecting, with each new token, and every 30 seconds. */
  scan(hasLostData: boolean): void {
    this.machine.updateSoon((raw) => {
      if (hasLostData) raw.reportToAll("lost");
      raw.reportToAll("retry");
    });
  }

  /** Queues the files of references that reach the relay late, because it may have freed them. `hashes` is their concatenation. */
  queueLate(document: string, hashes: string): void {
    this.machine.updateSoon((raw) => raw.report("late", document, hashes.match(/.{64}/g) ?? []));
  }

  /** Queues the files whose hashes some retried work contains, and forgets their removal. */
  queueRetried(document: string, changes: string): Promise<void> {
    return this.whileBusy(async () => {
      const [store, info] = [this.records.storeOf(document), this.client.info()];
      const hashes = [...(await store.files()).keys()].filter((sha256) => changes.includes(sha256));
      if (info === undefined || hashes.length === 0) return;
      for (const sha256 of hashes) await store.setReference(sha256, "present", destinationOf(info));
      this.machine.update((raw) => {
        raw.report("late", document, hashes);
        raw.report("reload", document, []);
        raw.reportToAll("rescan");
      });
      await this.settled(document);
    }).catch(() => this.scan(true));
  }

  /** Runs a task that may queue files. No workspace counts as synced meanwhile. */
  async whileBusy(task: () => Promise<void>): Promise<void> {
    this.#busy += 1;
    this.client.retain();
    try {
      this.#notify();
      await task();
    } finally {
      this.#busy -= 1;
      this.#notify();
      this.client.release();
    }
  }

  outcome(workspace: RawWorkspace): FilesOutcome {
    if (!this.client.info()?.relays.length) return [[], true, []];
    const [unsent, result, refusals] = this.machine.ask((raw) => raw.outcome(workspace));
    return [unsent, this.#busy === 0 && result, refusals];
  }

  /** Queues the unsent files that are new, such as those of other tabs. */
  async observeOutbox(): Promise<void> {
    if (!this.client.info()?.relays.length) return;
    this.machine.update((raw) => raw.reportToAll("observe"));
    await this.settled("");
  }

  /** Registers an open document, in place of a closed one with the same name. The next update lists its files. */
  open(document: string, observer: UploadObserver): void {
    if (this.observers.has(document)) this.close(document, this.observers.get(document)!);
    this.observers.set(document, observer);
    this.machine.ask((raw) => raw.report("open", document, []));
  }

  /** Ends a document's downloads and waits. Its uploads continue. */
  close(document: string, observer: UploadObserver): void {
    if (this.observers.get(document) !== observer) return;
    this.observers.delete(document);
    this.machine.endTasks(document, new DriftwoodError("CLOSED", "the document was closed"));
    this.machine.update((raw) => raw.report("close", document, []));
  }

  /** Unregisters a workspace, and ends the downloads that only it has wanted. */
  closeWorkspace(workspace: WorkspaceObserver): void {
    this.workspaces.delete(workspace);
    const unwanted = this.machine
      .ask((raw) => raw.prefetching())
      .filter((document) => this.#keeperOf(document) === undefined);
    if (unwanted.length > 0)
      this.machine.update((raw) => unwanted.forEach((document) => raw.report("endPrefetch", document, [])));
  }

  /** Compares a document's files with its references. */
  review(document: RawDocument, store: AttachmentStore): void {
    const added = this.machine.ask((raw) => raw.review(document));
    this.records.noteCopies(
      store,
      added.map(([sha256, size]) => ({ sha256, size })),
    );
    this.machine.update();
  }

  /** Lists the files of an open document again. */
  async reload(document: string): Promise<void> {
    this.machine.update((raw) => raw.report("reload", document, []));
    await this.settled(document);
  }

  /** Waits for the requests about a document's records, or with an empty name for the outbox. Returns `undefined` if there are none. */
  settled(document: string): Promise<unknown> | undefined {
    if (!this.machine.ask((raw) => (document === "" ? raw.isScanning() : raw.status(document).isRecording)))
      return undefined;
    const notifier = this.#settling.get(document) ?? new Notifier();
    this.#settling.set(document, notifier);
    return notifier.wait();
  }

  /** Waits for the files of a document that are below a level now. Returns `undefined` if there are none. */
  wait(document: string, level: 0 | 1 | 2): Promise<void> | undefined {
    const number = this.machine.ask((raw) => raw.wait(document, level));
    if (number === undefined) return undefined;
    if (typeof number !== "number") return Promise.reject(errorOf(number));
    return new Promise((resolve, reject) => {
      this.#waits.set(number, (error) => (error === undefined ? resolve() : reject(errorOf(error))));
      this.machine.update();
    });
  }

  /** Waits until a document's uploads have ended, the connection is lost, or no upload makes progress. */
  async finish(document: string): Promise<void> {
    while (isReachable(this.client.info()) && this.machine.ask((raw) => raw.status(document).isUploading))
      if (!(await this.#progressed.wait(CLOSE_UPLOAD_MS))) return;
  }

  /** Rejects if one of these documents is closed and has a file that still awaits its upload. */
  async checkUploaded(documents: readonly string[], owner: Owner): Promise<void> {
    const unsent = (await readOutbox(this.table, [owner])).find(
      ({ document }) => documents.includes(document) && !this.observers.has(document),
    );
    if (unsent === undefined) return;
    throw new DriftwoodError(
      "UNSENT_CHANGES",
      `an attachment of "${unsent.document}" exists only in memory, and no relay has stored it; it is lost when this process or page ends, unless you pass a \`storage\``,
    );
  }

  #notify(): void {
    for (const workspace of this.workspaces) workspace.queueChanged();
  }

  #settle(document: string): void {
    this.#settling.get(document)?.notify();
    this.#settling.delete(document);
  }

  #keeperOf(document: string): WorkspaceObserver | undefined {
    return [...this.workspaces].find((workspace) => workspace.keeps(document));
  }

  #contentOf(document: string, sha256: string): AttachmentStore {
    const known = this.#claims.get(sha256 + document)?.store ?? this.observers.get(document)?.downloads;
    if (known !== undefined) return known;
    const owner = ownerOfClient(this.client.info());
    return new AttachmentStore(
      this.table,
      document,
      () => owner,
      () => this.#keeperOf(document) === undefined,
    );
  }

  #execute(command: TransferCommand): void {
    const [kind, ticket, document, sha256, value, requeues] = command;
    const complete = (work: Promise<TransferAnswer>): void =>
      void this.machine.answer(work, (raw, answer) => raw.complete(ticket, answer));
    if (isRecord(kind)) {
      return void this.machine.answer(this.records.answer(command), (raw, answer) => {
        raw.recorded(document, answer);
        if (document !== "" && !raw.status(document).isRecording) this.#settle(document);
      });
    }
    switch (kind) {
      case "claim":
        return complete(this.#claim(document, sha256));
      case "evict":
        return complete(this.#evict(this.records.storeOf(document), value as string[], requeues === 1));
      case "release":
        return this.#release(sha256 + document);
      case "ended":
        return this.#ended(document, sha256, value as string);
      case "references": {
        const found = Promise.resolve(this.#keeperOf(document)?.references(document) ?? []);
        const listing = found.then((files): TransferAnswer => ["listing", files]);
        return void this.machine.answer(listing, (raw, answer) => raw.report("references", document, answer));
      }
      case "resolve":
        this.#waits.get(ticket)?.(value as TransferError | undefined);
        return void this.#waits.delete(ticket);
      case "changed":
        return this.observers.get(document)?.changed();
      case "report":
        return this.#report(document, errorOf(value as TransferError));
      case "warn":
        // A listener may edit the document, so it must not run during a review.
        return queueMicrotask(() => this.#warn(document, errorOf(value as TransferError)));
      case "unreadable":
        return this.#unreadable(document, errorOf(value as TransferError));
    }
  }

  async #claim(document: string, sha256: string): Promise<TransferAnswer> {
    const source = this.records.sources.get(sha256 + document);
    if (source === undefined) return ["file"];
    const { store } = source;
    const released = new Promise<void>((release) => {
      const claim: Claim = {
        store,
        sha256,
        release,
        connection: () => (claim.isInterrupted ? undefined : source.connection()),
        progressed: () => this.#progressed.notify(),
      };
      this.#claims.set(sha256 + document, claim);
      attempts.set(claim, this.client.info()?.namespace);
    });
    await new Promise<void>((locked) => {
      inOneTab(`dw-upload:${sha256}:${document}`, () => (locked(), released)).catch(reportUncaught);
    });
    // This comes first, because a file that is being discarded is no longer known as plain.
    const isMisplaced = await this.records.isMisplaced(store, sha256);
    let file = await store.file(sha256);
    if (file === undefined || !isUnsent(file)) {
      // An earlier release leaves the outbox entry behind if it downloads a wanted file.
      await store.abandon(sha256, (now) => now?.state !== "relay" && !isUnsent(now));
      return ["file"];
    }
    if (isMisplaced) {
      throw new DriftwoodError(
        "ATTACHMENT_MISSING",
        "the file is plain, but its document has an encrypted name; discard the attachment, or open the document with { plain: true }",
      );
    }
    if (file.isWanted) {
      // Another document may have got the content since. If it does not fit, the relay can still copy it.
      await store.copyFromOthers([{ sha256, size: file.size }]).catch(() => undefined);
      file = await store.file(sha256);
    }
    return ["file", file && { ...file, sha256 }];
  }

  #release(key: string): void {
    const claim = this.#claims.get(key);
    if (claim === undefined) return;
    claim.release();
    this.#claims.delete(key);
    attempts.delete(claim);
    // The next listing shows whether the file is still there.
    if (claim.isInterrupted) this.machine.update((raw) => raw.reportToAll("rescan"));
  }

  async #evict(store: AttachmentStore, kept: readonly string[], requeues: boolean): Promise<TransferAnswer> {
    const info = this.client.info();
    if (requeues && info !== undefined) for (const sha256 of kept) await store.enqueue(sha256, destinationOf(info));
    await store.delete((file, sha256) => !isUnsent(file) && !isCopyRecord(file) && !kept.includes(sha256));
    return ["done"];
  }

  #ended(document: string, sha256: string, ending: string): void {
    const store = this.records.storeOf(document, sha256);
    this.#progressed.notify();
    if (ending === "done") this.records.sources.delete(sha256 + document);
    if (ending === "interrupted") this.client.noteUnsentFiles();
    if (this.observers.has(document) || !(this.table instanceof MemoryTable)) return;
    if (ending === "done") store.delete((file) => !isUnsent(file)).catch(reportUncaught);
    if (ending !== "interrupted") return;
    console.warn(
      `driftwood-sync: "${document}" was closed with unsent attachments that exist only in memory; open it again and wait until it is saved`,
    );
  }

  /** Emits a warning, or logs it if the document is closed. */
  #warn(document: string, warning: DriftwoodError): void {
    const observer = this.observers.get(document);
    if (observer === undefined) console.warn(`driftwood-sync: ${warning.message}`);
    else observer.warn(warning);
  }

  #unreadable(document: string, error: DriftwoodError): void {
    // The `storage` event reports unavailable storage, and its recovery starts another scan.
    if (error.code === "STORAGE_UNAVAILABLE") return;
    if (document !== "") this.observers.get(document)?.report(error);
    else this.#reportToAll(`the queued attachments could not be read: ${error.message} (${error.code})`);
  }

  #report(document: string, error: DriftwoodError): void {
    const observer = this.observers.get(document);
    for (const workspace of this.workspaces) workspace.report(document, error);
    if (observer === undefined) this.#reportToAll(`${error.message} (${error.code})`);
    else observer.report(error);
  }

  #reportToAll(message: string): void {
    if (this.observers.size === 0) console.warn(`driftwood-sync: ${message}`);
    for (const observer of this.observers.values()) observer.report(new DriftwoodError("UPLOAD_FAILED", message));
  }
}
