/** Executes the commands of a client's attachment queue, for open and closed documents. */
import { lossKey } from "../attachment-hooks.js";
import {
  type ClientInfo,
  type FilesOutcome,
  type QueueCommand,
  type QueuedFile,
  type QueueFailure,
  type RawClient,
  RawQueue,
  type RawWorkspace,
  type Summary,
} from "../core.js";
import { asDriftwoodError, DriftwoodError, reportUncaught } from "../error.js";
import { guarded, guardedAsync } from "../load.js";
import { parseToken } from "../login.js";
import { callBack } from "../trap.js";
import { Notifier } from "./async.js";
import { type CopyNote, copyNotes, removeCopyNote } from "./copy-notes.js";
import {
  type Connection,
  isReachable,
  type Limits,
  onAnyRelay,
  type RelayApi,
  retryRule,
  TransientError,
} from "./http.js";
import { inOneTab } from "./lock.js";
import { MemoryTable, memoryTableOf } from "./memory-table.js";
import { plainFileError } from "./sealing.js";
import { AttachmentStore, type Destination, isComplete, isUnsent, lostError, readFiles, readOutbox } from "./store.js";
import { DatabaseTable, type Owner, type Table } from "./table.js";

const DEFAULT_MAX_BYTES = 2 ** 30;
/** `attach` waits this long for the relay's size limit. */
const LIMITS_TIMEOUT_MS = 2_000;
/** `close` waits this long for a stalled upload from memory. */
const CLOSE_UPLOAD_MS = 5_000;
/** The numbers of `Ending`, `FileState` and `Reference` in the client core. */
const [DONE, INTERRUPTED, SETTLED, PRESENT] = [0, 1, 2, 1];

/** An open document. */
export interface UploadObserver {
  readonly hasPending: boolean;
  /** Reads the stored states again, and starts the uploads that are due. */
  refresh(): Promise<void>;
  progressed(): void;
  /** Asks a relay whether a file is replicated, and tells the queue. */
  check(sha256: string): Promise<void>;
  /** Stores that a file is replicated, or else that it is unsent. */
  setState(sha256: string, isReplicated: boolean): Promise<void>;
  setReference(sha256: string, isPresent: boolean): void;
  report(error: DriftwoodError): void;
  warn(warning: DriftwoodError): void;
}

/** An open workspace. */
export interface WorkspaceObserver {
  /** The result of {@link Uploader.outcome} may have changed. */
  queueChanged(): void;
  /** Whether it keeps a document's files for offline use. */
  keeps(document: string): boolean;
  prefetch(document: string): Promise<QueueFailure | undefined>;
  /** A document's local copy or its files have changed. */
  copyChanged(document: string): void;
  /** Whether a document's stored content lacks a reference to a file. False for a document of another workspace. */
  lacksReference(file: QueuedFile): Promise<boolean>;
  /** Emits the error if the document belongs to the workspace. */
  report(document: string, error: DriftwoodError): void;
}

interface Upload extends QueuedFile {
  readonly store: AttachmentStore;
  readonly connection: Connection;
}

/** Returns the store that holds a file which is being queued. */
type StoreOf = (file: QueuedFile) => AttachmentStore;

export function destinationOf({ relays, user, token }: ClientInfo): Destination {
  // The identity of a token without a user is the token itself, which must not be stored.
  return { relays, user, grants: user === undefined ? undefined : parseToken(token!).identity };
}

/** The owner of the copies that a client stores. */
export function ownerOfClient(info: ClientInfo | undefined): Owner {
  return info?.namespace === undefined ? info?.user : undefined;
}

function sharesRelay(relays: readonly string[], info: ClientInfo | undefined): boolean {
  return relays.some((relay) => info?.relays.includes(relay));
}

const uploaders = new WeakMap<RawClient, Uploader>();

/** The client must be running. */
export function uploaderOf(client: RawClient): Uploader {
  const uploader = uploaders.get(client) ?? new Uploader(client, client.info()!);
  uploaders.set(client, uploader);
  return uploader;
}

export class Uploader {
  readonly table: Table;
  readonly observers = new Map<string, UploadObserver>();
  readonly workspaces = new Set<WorkspaceObserver>();
  /** Settles when the stored files are queued again after a relay's loss of data. */
  requeuing: Promise<void> | undefined;
  readonly #uploads = new Map<string, Upload>();
  readonly #queue = new RawQueue();
  readonly #waits = new Map<number, (error: unknown) => void>();
  readonly #advanced = new Notifier();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #limits: Limits | undefined;
  /** The number of running tasks that may queue files. */
  #busy = 0;
  /** Whether the stored files must still be queued again, because the relay has lost data. */
  #hasLostData = false;

  constructor(
    readonly client: RawClient,
    info: ClientInfo,
  ) {
    this.table = info.stored ? new DatabaseTable(client, !info.adapter) : memoryTableOf(info);
  }

  /** Checks against the relay's limit; offline, against the last one seen. */
  async checkSize(size: number): Promise<void> {
    if (this.#limits === undefined || size > this.#limits.max_bytes) {
      this.#limits = await onAnyRelay(
        () => this.client.info(),
        "",
        (relay) => relay.limits(LIMITS_TIMEOUT_MS),
      ).catch(() => this.#limits);
    }
    const limit = this.#limits?.max_bytes ?? DEFAULT_MAX_BYTES;
    if (size > limit)
      throw new DriftwoodError(
        "LIMIT_ATTACHMENT_SIZE",
        `the file has ${size} bytes, but the relay's limit for an attachment is ${limit}`,
      );
  }

  /** Starts all uploads that are due. The client calls it on connecting, with each new token, and every 30 seconds. */
  scan(hasLostData: boolean = false): void {
    this.#hasLostData ||= hasLostData;
    this.#inBackground(() => this.update((queue) => queue.retryAll()));
  }

  /** Queues the files of references that reach the relay late, because it may have freed them. `haveReturned` forgets their removal. */
  queueAgain(document: string, hashes: string, haveReturned: boolean = false): void {
    const requeue = async (): Promise<void> => {
      const info = this.client.info();
      if (info === undefined) return;
      const store = new AttachmentStore(this.table, document, () => ownerOfClient(info));
      const files = [...(await store.files())].filter(([sha256]) => hashes.includes(sha256));
      if (haveReturned) for (const [sha256] of files) await store.setReference(sha256, "present", destinationOf(info));
      if (files.every(([, file]) => isUnsent(file))) return;
      await store.enqueueAll(destinationOf(info), hashes);
      await this.#listUnsent(false);
      await this.observers.get(document)?.refresh();
    };
    // The module is still running, so the work starts later. After a failure, the next scan checks all files.
    const earlier = Promise.allSettled([this.requeuing]);
    const requeuing: Promise<void> = earlier
      .then(() => this.whileBusy(requeue))
      .catch(() => this.scan(true))
      .finally(() => {
        this.#busy -= 1;
        if (this.requeuing === requeuing) this.requeuing = undefined;
        this.#notify();
      });
    this.#busy += 1;
    this.requeuing = requeuing;
  }

  /** Queues the file of a copied reference, which ends the need for its note. Its transaction begins during this call. */
  async want(store: AttachmentStore, note: CopyNote, info: ClientInfo): Promise<void> {
    await store.want(note, destinationOf(info));
    if (await this.#isMisplaced(store, note.sha256)) {
      await store.delete((file, sha256) => sha256 === note.sha256 && !isComplete(file));
      await store.abandon(note.sha256, () => true);
      this.warn(store.document, plainFileError(store.document, note.sha256));
    }
    removeCopyNote(info, note);
  }

  /** Whether a plain file is bound for an encrypted document. An earlier release may have queued it. */
  async #isMisplaced(store: AttachmentStore, sha256: string): Promise<boolean> {
    return this.client.isEncrypted(store.document) && store.isKnownAsPlain(sha256);
  }

  /** Emits a warning, or logs it if the document is closed. */
  warn(document: string, warning: DriftwoodError): void {
    const observer = this.observers.get(document);
    if (observer === undefined) console.warn(`driftwood-sync: ${warning.message}`);
    else observer.warn(warning);
  }

  /** Queues the files that an earlier page has only noted: those of one open document, or else all of the user's. */
  async queueNoted(opened?: AttachmentStore): Promise<void> {
    const info = this.client.info();
    if (info === undefined) return;
    for (const note of copyNotes(info)) {
      // A guest's copy moves to the user who opens it.
      const isOwn = opened
        ? note.document === opened.document && [undefined, opened.owner()].includes(note.owner)
        : note.owner === ownerOfClient(info);
      if (!isOwn) continue;
      const store = opened ?? new AttachmentStore(this.table, note.document, () => note.owner);
      await this.want(store, note, info);
      await store.copyFromOthers([note]);
    }
  }

  /** Queues the unsent files that were attached without a relay or with another one, if a workspace `covers` their document. */
  async queueEarlier(covers: (document: string) => boolean): Promise<void> {
    const info = this.client.info();
    if (!info?.relays.length) return;
    // A guest's copy can move to the user meanwhile, so the user's files are read last.
    for (const owner of new Set([...(info.guests ? [undefined] : []), ownerOfClient(info)])) {
      const files = (await readFiles(this.table, owner, isUnsent)).filter(({ document }) => covers(document));
      if (files.length === 0) continue;
      const entries = (await readOutbox(this.table, [owner])).filter(({ relays }) => sharesRelay(relays, info));
      const queued = new Set(entries.map(({ document, sha256 }) => sha256 + document));
      const missing = files.filter(({ document, sha256 }) => !queued.has(sha256 + document));
      for (const { document, sha256 } of missing)
        await new AttachmentStore(this.table, document, () => owner).enqueue(sha256, destinationOf(info));
      if (missing.length > 0) await this.#listUnsent(false);
    }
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
    const [unsent, result, refusals] = guarded((queue) => queue.outcome(workspace), this.#queue);
    return [unsent, this.#busy === 0 && !this.#hasLostData && result, refusals];
  }

  /** A connection that ends when the user changes, because one user's file must not travel with the next user's token. */
  connection(): Connection {
    const user = this.client.info()?.user;
    return () => {
      const now = this.client.info();
      return now?.user === user ? now : undefined;
    };
  }

  /** Queues all unsent files. Reports its failure. */
  readOutbox(): Promise<void> {
    return this.#readOutbox().catch((cause: unknown) => this.#readFailed(asDriftwoodError(cause)));
  }

  /** Queues only the unsent files that are new. If storage fails, the next scan reports that. */
  async observeOutbox(): Promise<void> {
    if (this.client.info()?.relays.length) await this.#listUnsent(false).catch(() => undefined);
  }

  /** Registers an open document, in place of a closed one with the same name. */
  observe(document: string, observer: UploadObserver): void {
    if (this.observers.has(document)) this.update((queue) => queue.close(document));
    this.observers.set(document, observer);
  }

  summary(document: string): Summary {
    return guarded((queue) => queue.summary(document), this.#queue);
  }

  /** Waits for the files of an open document that are pending now. */
  wait(store: AttachmentStore, needsReplication: boolean): Promise<void> {
    return new Promise((resolve, reject) =>
      this.update(
        (queue) => {
          const number = queue.wait(store.document, needsReplication);
          if (number === undefined) resolve();
          else this.#waits.set(number, (error) => (error === undefined ? resolve() : reject(error)));
        },
        () => store,
      ),
    );
  }

  /** Waits until a document's uploads have ended, the connection is lost, or no upload makes progress. */
  async finish(document: string): Promise<void> {
    while (
      isReachable(this.client.info()) &&
      [...this.#uploads.values()].some((upload) => upload.document === document)
    ) {
      if (!(await this.#advanced.wait(CLOSE_UPLOAD_MS))) return;
    }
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

  /** Reports an event to the queue, and executes the commands that follow. An event that can queue files needs `storeOf`. */
  update(event: (queue: RawQueue) => void, storeOf?: StoreOf): void {
    const [commands, deadline] = guarded((queue) => {
      queue.setReachable(isReachable(this.client.info()));
      event(queue);
      return [queue.poll(performance.now()), queue.nextDeadline()] as const;
    }, this.#queue);
    clearTimeout(this.#timer);
    if (deadline >= 0)
      this.#timer = setTimeout(
        () => callBack(() => this.update(() => undefined)),
        Math.max(deadline - performance.now(), 1),
      );
    for (const command of commands) this.#execute(command, storeOf);
    this.#notify();
  }

  #notify(): void {
    for (const workspace of this.workspaces) workspace.queueChanged();
  }

  #execute([kind, document, sha256, number, error]: QueueCommand, storeOf: StoreOf | undefined): void {
    const [upload, observer] = [this.#uploads.get(sha256 + document)!, this.observers.get(document)];
    switch (kind) {
      case "queued":
        return this.#queued({ document, sha256 }, storeOf!);
      case "upload":
        return this.#inBackground(() => this.#attempt(upload));
      case "ended":
        return this.#ended(upload, number);
      case "report":
        return this.#report(document, error as DriftwoodError);
      case "readOutbox":
        return this.#inBackground(() => this.readOutbox());
      case "check":
        return void observer?.check(sha256).catch(reportUncaught);
      case "setState":
        return void observer?.setState(sha256, number === SETTLED).catch(reportUncaught);
      case "setReference":
        return observer?.setReference(sha256, number === PRESENT);
      case "prefetch":
        return this.#inBackground(() => this.#prefetch(document));
      case "discarded":
        return this.#endWait(
          number,
          new DriftwoodError("DISCARDED", "an attachment was discarded before it was saved"),
        );
      case "closed":
        return this.#endWait(number, new DriftwoodError("CLOSED", "the document was closed"));
      case "saved":
      case "refused":
        return this.#endWait(number, error);
    }
  }

  #endWait(number: number, error: unknown): void {
    this.#waits.get(number)?.(error);
    this.#waits.delete(number);
  }

  #queued(file: QueuedFile, storeOf: StoreOf): void {
    this.#uploads.set(file.sha256 + file.document, { ...file, store: storeOf(file), connection: this.connection() });
    this.client.retain();
  }

  /** Keeps the client connected during `task`, also after its last document closes. */
  #inBackground(task: () => Promise<void> | void): void {
    this.client.retain();
    Promise.resolve()
      .then(task)
      .finally(() => this.client.release())
      .catch(reportUncaught);
  }

  async #prefetch(document: string): Promise<void> {
    const result = await [...this.workspaces].find((workspace) => workspace.keeps(document))?.prefetch(document);
    this.update((queue) => queue.prefetched(document, result));
  }

  /** Queues all files that came from this client's relays or went to them. An upload begins by asking whether it is needed. */
  async #requeue(info: ClientInfo): Promise<void> {
    const [{ table }, owner] = [this, ownerOfClient(info)];
    this.#hasLostData = false;
    try {
      // A database can also hold the documents of other relays.
      const synced =
        table instanceof MemoryTable ? undefined : new Set(await guardedAsync(() => this.client.syncedDocuments()));
      // The grants under which a file was stored are unknown, so this token may not cover it.
      const destination = { ...destinationOf(info), grants: info.user && "" };
      for (const document of new Set(
        (await readFiles(table, owner, (file) => isComplete(file) || file.wasWanted === true)).map(
          (file) => file.document,
        ),
      )) {
        if (synced?.has(document) === false) continue;
        // The files of an unreadable document are all kept.
        const hashes = await guardedAsync(() => this.client.unerasedHashes(document)).catch(() => undefined);
        await new AttachmentStore(table, document, () => owner).enqueueAll(destination, hashes);
      }
      // The files are queued. A mark that stays only makes the next scan repeat that.
      await table.update([], () => [[lossKey(info), undefined]]).catch(() => undefined);
    } catch (error) {
      this.#hasLostData = true;
      throw error;
    }
    await this.#listUnsent(true);
  }

  async #readOutbox(): Promise<void> {
    const info = this.client.info();
    if (info === undefined) return;
    await this.queueNoted();
    if (this.#hasLostData || (!this.requeuing && (await this.table.read([lossKey(info)])).length > 0)) {
      const requeuing = (this.requeuing = this.whileBusy(() => this.#requeue(info)));
      await requeuing.finally(() => {
        if (this.requeuing === requeuing) this.requeuing = undefined;
      });
    } else await this.#listUnsent(true);
  }

  async #listUnsent(retries: boolean): Promise<void> {
    const entries = await readOutbox(this.table, [undefined, this.client.info()?.user]);
    // A file that was attached while these relays were refused as unrelated names them all the same.
    const mayBeForeign = entries.length > 0 && !(this.table instanceof MemoryTable);
    const foreign = new Set(mayBeForeign ? await guardedAsync(() => this.client.foreignDocuments()) : []);
    const info = this.client.info();
    const own = entries.filter(
      ({ document, owner, user, relays }) =>
        [owner, user].every((who) => who === undefined || who === info?.user) &&
        (owner !== undefined || info?.guests) &&
        sharesRelay(relays, info) &&
        !foreign.has(document),
    );
    const owners = new Map(own.map(({ document, sha256, owner }) => [sha256 + document, owner] as const).reverse());
    const grants = info && destinationOf(info).grants;
    // Version 0.1.1 recorded only the first line.
    const sameGrants = [grants, grants?.split("\n")[0]];
    const outbox = own.map((entry) => ({
      ...entry,
      hasOtherGrants: entry.grants !== undefined && !sameGrants.includes(entry.grants),
    }));
    this.update(
      (queue) => queue.outboxRead(outbox, retries),
      ({ document, sha256 }) => new AttachmentStore(this.table, document, () => owners.get(sha256 + document)),
    );
    for (const [name, observer] of retries ? this.observers : []) {
      if (observer.hasPending || entries.some(({ document }) => document === name)) await observer.refresh();
    }
  }

  #readFailed({ code, message }: DriftwoodError): void {
    // The `storage` event reports unavailable storage, and its recovery starts another scan.
    if (code !== "STORAGE_UNAVAILABLE")
      this.#reportToAll(`the queued attachments could not be read: ${message} (${code})`);
  }

  async #attempt(upload: Upload): Promise<void> {
    const { document, sha256, connection } = upload;
    let result: boolean | QueueFailure = isReachable(connection());
    try {
      if (result)
        await inOneTab(`dw-upload:${sha256}:${document}`, () =>
          onAnyRelay(connection, document, (relay) => this.#send(upload, relay)),
        );
    } catch (thrown) {
      const cause = asDriftwoodError(thrown);
      const error = new DriftwoodError(
        cause.code,
        `attachment ${sha256} of "${document}" remains unsent: ${cause.message}`,
        { cause },
      );
      const rule = retryRule(thrown);
      const isAbandoned = rule < 0 && (await this.#abandonIfRemoved(upload).catch(() => false));
      result = isAbandoned || (isReachable(connection()) && { error, rule });
    }
    this.update((queue) => queue.attempted(performance.now(), upload, result));
  }

  /** Gives up a refused file whose reference was removed. For a closed document, another device may have done that. */
  async #abandonIfRemoved(upload: Upload): Promise<boolean> {
    const { document, sha256, store } = upload;
    if (!this.observers.has(document) && (await store.file(sha256))?.reference === "present") {
      const answers = await Promise.all([...this.workspaces].map((workspace) => workspace.lacksReference(upload)));
      const info = this.client.info();
      if (info !== undefined && answers.includes(true) && !this.observers.has(document))
        await store.setReference(sha256, "removed", destinationOf(info));
    }
    return store.abandon(sha256, (file) => file?.reference === "removed");
  }

  async #send(upload: Upload, relay: RelayApi): Promise<void> {
    const { store, sha256 } = upload;
    // This comes first, because a file that is being discarded is no longer known as plain.
    const isMisplaced = await this.#isMisplaced(store, sha256);
    const file = await store.file(sha256);
    if (file === undefined || !isUnsent(file)) {
      // An earlier release leaves the outbox entry behind if it downloads a wanted file.
      await store.abandon(sha256, (now) => now?.state !== "relay" && !isUnsent(now));
      return;
    }
    if (isMisplaced) {
      throw new DriftwoodError(
        "ATTACHMENT_MISSING",
        "the file is plain, but its document has an encrypted name; discard the attachment, or open the document with { plain: true }",
      );
    }
    const id = { sha256, size: file.size };
    let status = await relay.begin(id, file.isWanted === true);
    if (file.isWanted) {
      if (!status.stored) await store.copyFromOthers([id]);
      if (!status.stored && (await store.file(sha256))?.isLost) throw lostError(sha256);
      if (await store.abandon(sha256, (now) => now?.state !== "local"))
        return status.stored ? undefined : this.#warnMissing(upload);
    }
    const limits = (this.#limits ??= await relay.limits());
    while (!status.stored) {
      const [start, end] = [status.offset, Math.min(status.offset + limits.part_bytes, id.size)];
      this.update((queue) => queue.progressed(upload, start));
      this.observers.get(store.document)?.progressed();
      const bytes = await store.read(sha256, start, end);
      const now = await store.file(sha256);
      if (now?.isLost) throw lostError(sha256);
      // The upload was cancelled.
      if (now?.state !== "local") return;
      if (bytes.length !== end - start) throw store.damaged(sha256);
      status = await relay.send(id, start, bytes);
      if (!status.stored && !(status.offset > start))
        throw new TransientError("TRANSFER_FAILED", "the relay did not keep an uploaded part");
      this.#advanced.notify();
    }
    await store.acknowledge(sha256, status.replicated);
  }

  #ended({ document, sha256, store }: Upload, ending: number): void {
    this.#uploads.delete(sha256 + document);
    this.#advanced.notify();
    if (ending === INTERRUPTED) this.client.noteUnsentFiles();
    this.#inBackground(async () => {
      const observer = this.observers.get(document);
      if (ending === DONE) await observer?.refresh();
      if (observer !== undefined || !(this.table instanceof MemoryTable)) return;
      if (ending === DONE) await store.delete((file) => !isUnsent(file));
      else if (ending === INTERRUPTED) warnUnsent(document);
    });
    this.client.release();
  }

  #warnMissing({ document, sha256 }: QueuedFile): void {
    const message = `"${document}" refers to attachment ${sha256}, which neither this device nor the relay has; attach the file to that document`;
    this.warn(document, new DriftwoodError("ATTACHMENT_MISSING", message));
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

/** The document is closed, so it cannot emit an event. */
function warnUnsent(document: string): void {
  console.warn(
    `driftwood-sync: "${document}" was closed with unsent attachments that exist only in memory; open it again and wait until it is saved`,
  );
}
