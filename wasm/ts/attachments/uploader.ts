/** Uploads a client's queued attachments, of open and closed documents. The relay keeps the progress, so any tab can resume an upload. */
import type { ClientInfo, RawClient } from "../core.js";
import { asDriftwoodError, DriftwoodError, reportUncaught } from "../error.js";
import { parseToken } from "../login.js";
import { Notifier, Semaphore } from "./async.js";
import { type Connection, isReachable, type Limits, onAnyRelay, type RelayApi, retryDelayMs, TransientError } from "./http.js";
import { MemoryTable, memoryTableOf } from "./memory-table.js";
import { AttachmentStore, type Destination, readOutbox } from "./store.js";
import { DatabaseTable, type Table } from "./table.js";

const UPLOADS_MAX = 2;
const DEFAULT_MAX_BYTES = 2 ** 30;
/** `attach` waits this long for the relay's size limit. */
const LIMITS_TIMEOUT_MS = 2_000;

/** An open document. */
export interface UploadObserver {
  readonly hasPending: boolean;
  /** Reads the stored states again, and starts the uploads that are due. */
  refresh(): Promise<void>;
  progressed(sha256: string, sent: number): void;
  refused(sha256: string, error: DriftwoodError): void;
  report(error: DriftwoodError): void;
}

interface Upload {
  readonly store: AttachmentStore;
  readonly sha256: string;
  /** A user may hold one token per document. A refusal of another document's token is expected, and is not reported. */
  readonly hasOtherGrants: boolean;
  /** Failed attempts since the last progress. */
  failures: number;
  /** Whether it was requested again while it ran, perhaps with a new token. */
  isDueAgain: boolean;
}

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
  /** The last reported error code of each upload, so that retries do not repeat it. */
  readonly #reported = new Map<string, string>();
  readonly #slots = new Semaphore(UPLOADS_MAX);
  readonly #reconnected = new Notifier();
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
    this.#reconnected.notify();
    for (const upload of this.#uploads.values()) upload.isDueAgain = true;
    this.#inBackground(() => this.#startQueued().catch((error: unknown) => {
      const { code, message } = asDriftwoodError(error);
      // The `storage` event reports unavailable storage, and its recovery starts another scan.
      if (code !== "STORAGE_UNAVAILABLE") this.#reportToAll(`the queued attachments could not be read: ${message} (${code})`);
    }));
  }

  start(store: AttachmentStore, sha256: string, grants?: string): void {
    const [key, info] = [sha256 + store.document, this.client.info()];
    if (this.#uploads.has(key) || !isReachable(info)) return;
    const hasOtherGrants = grants !== undefined && grants !== destinationOf(info).grants;
    const upload: Upload = { store, sha256, hasOtherGrants, failures: 0, isDueAgain: false };
    // One user's file must not be sent with the next user's token.
    const connection: Connection = () => {
      const now = this.client.info();
      return now?.user === info.user ? now : undefined;
    };
    this.#uploads.set(key, upload);
    this.#inBackground(async () => {
      const isDone = await this.#retry(upload, connection).finally(() => this.#uploads.delete(key));
      if (isDone) await this.#finished(upload);
      else if (upload.isDueAgain) await this.#startQueued().catch(() => undefined);
    });
  }

  /** Keeps the client connected during `task`, also after its last document closes. */
  #inBackground(task: () => Promise<void>): void {
    this.client.retain();
    Promise.resolve().then(task).finally(() => this.client.release()).catch(reportUncaught);
  }

  async #startQueued(): Promise<void> {
    const entries = await readOutbox(this.table, [undefined, this.client.info()?.user]);
    const info = this.client.info();
    for (const { document, owner, sha256, user, grants, relays } of entries) {
      const isOwn = [owner, user].every((who) => who === undefined || who === info?.user) && relays.some((relay) => info?.relays.includes(relay));
      if (isOwn) this.start(new AttachmentStore(this.table, document, () => owner), sha256, grants);
    }
    for (const [name, observer] of this.observers) {
      if (observer.hasPending || entries.some(({ document }) => document === name)) await observer.refresh();
    }
  }

  /** Returns false if the upload is left for the next scan. */
  async #retry(upload: Upload, connection: Connection): Promise<boolean> {
    const { store, sha256 } = upload;
    const attempt = (): Promise<void> => onAnyRelay(connection, store.document, (relay) => this.#send(upload, relay));
    while (isReachable(connection())) {
      try {
        await this.#slots.run(() => inOneTab(`dw-upload:${sha256}:${store.document}`, attempt));
        return true;
      } catch (error) {
        if (!isReachable(connection())) break;
        const delayMs = retryDelayMs(error, upload.failures++);
        if (delayMs === undefined) {
          this.#failed(upload, asDriftwoodError(error));
          return false;
        }
        await this.#reconnected.wait(delayMs);
      }
    }
    if (this.table instanceof MemoryTable && !this.observers.has(store.document)) warnUnsent(store.document);
    return false;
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
      this.observers.get(store.document)?.progressed(sha256, start);
      const bytes = await store.read(sha256, start, end);
      if (bytes.length !== end - start) {
        const wasDiscarded = (await store.file(sha256))?.state !== "local";
        if (wasDiscarded) return;
        throw store.damaged(sha256);
      }
      status = await relay.send(id, start, bytes);
      if (!status.stored && !(status.offset > start)) throw new TransientError("TRANSFER_FAILED", "the relay did not keep an uploaded part");
      upload.failures = 0;
    }
    await store.acknowledge(sha256, status.replicated);
  }

  async #finished({ store, sha256 }: Upload): Promise<void> {
    this.#reported.delete(sha256 + store.document);
    const observer = this.observers.get(store.document);
    if (observer !== undefined) await observer.refresh();
    else if (this.table instanceof MemoryTable) await store.delete(({ state }) => state !== "local");
  }

  #failed({ store: { document }, sha256, hasOtherGrants }: Upload, cause: DriftwoodError): void {
    const error = new DriftwoodError(cause.code, `attachment ${sha256} of "${document}" remains unsent: ${cause.message}`, { cause });
    const observer = this.observers.get(document);
    if (observer === undefined && hasOtherGrants && cause.code === "FORBIDDEN") return;
    if (!(cause instanceof TransientError)) observer?.refused(sha256, error);
    if (this.#reported.get(sha256 + document) === cause.code) return;
    this.#reported.set(sha256 + document, cause.code);
    if (observer === undefined) this.#reportToAll(`${error.message} (${cause.code})`);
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

/** The lock only saves bandwidth: the relay accepts concurrent uploads of a file. */
async function inOneTab(lock: string, task: () => Promise<void>): Promise<void> {
  let result: Promise<void> | undefined;
  // A sandboxed frame refuses locks.
  await globalThis.navigator?.locks?.request(lock, () => (result = task())).catch(() => undefined);
  await (result ?? task());
}
