/** Executes the commands of a client's attachment queue, for open and closed documents. */
import { type ClientInfo, type QueueCommand, type QueuedFile, type QueueFailure, type RawClient, RawQueue, type Summary } from "../core.js";
import { asDriftwoodError, DriftwoodError, reportUncaught } from "../error.js";
import { guarded } from "../load.js";
import { parseToken } from "../login.js";
import { type Connection, isReachable, type Limits, onAnyRelay, type RelayApi, retryRule, TransientError } from "./http.js";
import { inOneTab } from "./lock.js";
import { MemoryTable, memoryTableOf } from "./memory-table.js";
import { AttachmentStore, type Destination, readOutbox } from "./store.js";
import { DatabaseTable, type Table } from "./table.js";

const DEFAULT_MAX_BYTES = 2 ** 30;
/** `attach` waits this long for the relay's size limit. */
const LIMITS_TIMEOUT_MS = 2_000;
/** The numbers of `Ending` and `FileState` in the client core. */
const [DONE, INTERRUPTED, SETTLED] = [0, 1, 2];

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
  report(error: DriftwoodError): void;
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
  readonly #uploads = new Map<string, Upload>();
  readonly #queue = new RawQueue();
  readonly #waits = new Map<number, (error: unknown) => void>();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #limits: Limits | undefined;

  constructor(readonly client: RawClient, info: ClientInfo) {
    this.table = info.stored ? new DatabaseTable(client, !info.adapter) : memoryTableOf(info);
  }

  /** Checks against the relay's limit; offline, against the last one seen. */
  async checkSize(size: number): Promise<void> {
    if (this.#limits === undefined || size > this.#limits.max_bytes) {
      this.#limits = await onAnyRelay(() => this.client.info(), "", (relay) => relay.limits(LIMITS_TIMEOUT_MS)).catch(() => this.#limits);
    }
    const limit = this.#limits?.max_bytes ?? DEFAULT_MAX_BYTES;
    if (size > limit) throw new DriftwoodError("LIMIT_ATTACHMENT_SIZE", `the file has ${size} bytes, but the relay's limit for an attachment is ${limit}`);
  }

  /** Starts all uploads that are due. The client calls it on connecting, with each new token, and every 30 seconds. */
  scan(): void {
    this.#inBackground(() => this.update((queue) => queue.retryAll()));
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
    return new Promise((resolve, reject) => this.update((queue) => {
      const number = queue.wait(store.document, needsReplication);
      if (number === undefined) resolve();
      else this.#waits.set(number, (error) => (error === undefined ? resolve() : reject(error)));
    }, () => store));
  }

  /** Reports an event to the queue, and executes the commands that follow. An event that can queue files needs `storeOf`. */
  update(event: (queue: RawQueue) => void, storeOf?: StoreOf): void {
    const [commands, deadline] = guarded((queue) => {
      queue.setReachable(isReachable(this.client.info()));
      event(queue);
      return [queue.poll(performance.now()), queue.nextDeadline()] as const;
    }, this.#queue);
    clearTimeout(this.#timer);
    if (deadline >= 0) this.#timer = setTimeout(() => this.update(() => undefined), Math.max(deadline - performance.now(), 1));
    for (const command of commands) this.#execute(command, storeOf);
  }

  #execute([kind, document, sha256, number, error]: QueueCommand, storeOf: StoreOf | undefined): void {
    const [upload, observer] = [this.#uploads.get(sha256 + document)!, this.observers.get(document)];
    switch (kind) {
      case "queued": return this.#queued({ document, sha256 }, storeOf!);
      case "upload": return this.#inBackground(() => this.#attempt(upload));
      case "ended": return this.#ended(upload, number);
      case "report": return this.#report(error as DriftwoodError, observer);
      case "readOutbox": return this.#inBackground(() => this.#readOutbox().catch((cause: unknown) => this.#readFailed(asDriftwoodError(cause))));
      case "check": return void observer?.check(sha256).catch(reportUncaught);
      case "setState": return void observer?.setState(sha256, number === SETTLED).catch(reportUncaught);
      case "discarded": return this.#endWait(number, new DriftwoodError("DISCARDED", "an attachment was discarded before it was saved"));
      case "closed": return this.#endWait(number, new DriftwoodError("CLOSED", "the document was closed"));
      case "saved": case "refused": return this.#endWait(number, error);
    }
  }

  #endWait(number: number, error: unknown): void {
    this.#waits.get(number)?.(error);
    this.#waits.delete(number);
  }

  #queued(file: QueuedFile, storeOf: StoreOf): void {
    const user = this.client.info()?.user;
    // One user's file must not be sent with the next user's token.
    const connection: Connection = () => {
      const now = this.client.info();
      return now?.user === user ? now : undefined;
    };
    this.#uploads.set(file.sha256 + file.document, { ...file, store: storeOf(file), connection });
    this.client.retain();
  }

  /** Keeps the client connected during `task`, also after its last document closes. */
  #inBackground(task: () => Promise<void> | void): void {
    this.client.retain();
    Promise.resolve().then(task).finally(() => this.client.release()).catch(reportUncaught);
  }

  async #readOutbox(): Promise<void> {
    const entries = await readOutbox(this.table, [undefined, this.client.info()?.user]);
    const info = this.client.info();
    const own = entries.filter(({ owner, user, relays }) =>
      [owner, user].every((who) => who === undefined || who === info?.user) && relays.some((relay) => info?.relays.includes(relay)));
    const owners = new Map(own.map(({ document, sha256, owner }) => [sha256 + document, owner] as const).reverse());
    const grants = info && destinationOf(info).grants;
    // Version 0.1.1 recorded only the first line.
    const sameGrants = [grants, grants?.split("\n")[0]];
    const outbox = own.map((entry) => ({ ...entry, hasOtherGrants: entry.grants !== undefined && !sameGrants.includes(entry.grants) }));
    this.update((queue) => queue.outboxRead(outbox), ({ document, sha256 }) => new AttachmentStore(this.table, document, () => owners.get(sha256 + document)));
    for (const [name, observer] of this.observers) {
      if (observer.hasPending || entries.some(({ document }) => document === name)) await observer.refresh();
    }
  }

  #readFailed({ code, message }: DriftwoodError): void {
    // The `storage` event reports unavailable storage, and its recovery starts another scan.
    if (code !== "STORAGE_UNAVAILABLE") this.#reportToAll(`the queued attachments could not be read: ${message} (${code})`);
  }

  async #attempt(upload: Upload): Promise<void> {
    const { document, sha256, connection } = upload;
    let result: boolean | QueueFailure = isReachable(connection());
    try {
      if (result) await inOneTab(`dw-upload:${sha256}:${document}`, () => onAnyRelay(connection, document, (relay) => this.#send(upload, relay)));
    } catch (thrown) {
      const cause = asDriftwoodError(thrown);
      const error = new DriftwoodError(cause.code, `attachment ${sha256} of "${document}" remains unsent: ${cause.message}`, { cause });
      result = isReachable(connection()) && { error, rule: retryRule(thrown) };
    }
    this.update((queue) => queue.attempted(performance.now(), upload, result));
  }

  async #send(upload: Upload, relay: RelayApi): Promise<void> {
    const { store, sha256 } = upload;
    const file = await store.file(sha256);
    if (file?.state !== "local") return;
    const id = { sha256, size: file.size };
    let status = await relay.begin(id);
    const limits = (this.#limits ??= await relay.limits());
    while (!status.stored) {
      const [start, end] = [status.offset, Math.min(status.offset + limits.part_bytes, id.size)];
      this.update((queue) => queue.progressed(upload, start));
      this.observers.get(store.document)?.progressed();
      const bytes = await store.read(sha256, start, end);
      if (bytes.length !== end - start) {
        const wasDiscarded = (await store.file(sha256))?.state !== "local";
        if (wasDiscarded) return;
        throw store.damaged(sha256);
      }
      status = await relay.send(id, start, bytes);
      if (!status.stored && !(status.offset > start)) throw new TransientError("TRANSFER_FAILED", "the relay did not keep an uploaded part");
    }
    await store.acknowledge(sha256, status.replicated);
  }

  #ended({ document, sha256, store }: Upload, ending: number): void {
    this.#uploads.delete(sha256 + document);
    this.#inBackground(async () => {
      const observer = this.observers.get(document);
      if (ending === DONE) await observer?.refresh();
      if (observer !== undefined || !(this.table instanceof MemoryTable)) return;
      if (ending === DONE) await store.delete(({ state }) => state !== "local");
      else if (ending === INTERRUPTED) warnUnsent(document);
    });
    this.client.release();
  }

  #report(error: DriftwoodError, observer: UploadObserver | undefined): void {
    if (observer === undefined) this.#reportToAll(`${error.message} (${error.code})`);
    else observer.report(error);
  }

  #reportToAll(message: string): void {
    if (this.observers.size === 0) console.warn(`driftwood-sync: ${message}`);
    for (const observer of this.observers.values()) observer.report(new DriftwoodError("UPLOAD_FAILED", message));
  }
}

/** The document is closed, so it cannot emit an event. */
export function warnUnsent(document: string): void {
  console.warn(`driftwood-sync: "${document}" was closed with unsent attachments that exist only in memory; open it again and wait until it is saved`);
}
