/** The attachments of one open document. */
import { referenceKey, secretOf } from "../attachment-keys.js";
import { checkedFunction, checkOptions } from "../check.js";
import type { ClientInfo, TransferTask } from "../core.js";
import { DriftwoodError } from "../error.js";
import { guarded } from "../load.js";
import type { Session } from "../session.js";
import type { AttachmentOptions, AttachmentRef, Level } from "../types.js";

import { hashOf, readerOf, type ReadRange } from "./hash.js";
import { isReachable } from "./http.js";
import { Machine, type TaskOptions } from "./machine.js";
import { inertType } from "./media-type.js";
import { MemoryTable } from "./memory-table.js";
import { destinationOf } from "./records.js";
import { fileCipher, type FileContent, plainFileError, SEALED_FORMAT } from "./sealing.js";
import { AttachmentStore, type FileId, isComplete, isUnsent, PART_BYTES } from "./store.js";
import type { Owner } from "./table.js";
import { finishCopies, SaveTracker } from "./tracker.js";
import { interruptUploads, type Uploader, uploaderOf } from "./uploader.js";

/** What attachments need from their document. */
export interface Host {
  readonly name: string;
  readonly session: Session;
  readonly report: (error: DriftwoodError) => void;
  readonly warn: (warning: DriftwoodError) => void;
  readonly statusChanged: () => void;
}

export class DocumentAttachments {
  /** Resolves when the document's status includes its stored attachments. */
  readonly loaded: Promise<void>;
  readonly #uploader: Uploader;
  readonly #store: AttachmentStore;

  readonly #tracker: SaveTracker;
  /** The transfers of the downloads that cannot be stored. */
  readonly #inMemory = new Set<Machine>();
  readonly #attaching = new Set<Promise<unknown>>();
  #knownOwner: Owner;
  #isDestroyed = false;

  constructor(private readonly host: Host) {
    const { name, session } = host;
    const client = session.demand((raw) => raw.client());
    this.#uploader = uploaderOf(client);
    this.#store = new AttachmentStore(
      this.#uploader.table,
      name,
      () => this.#owner(),
      () => session.closed,
    );

    this.#tracker = new SaveTracker(
      host,
      new AttachmentStore(
        this.#uploader.table,
        name,
        () => this.#owner(),
        () => this.#isDestroyed,
      ),
      this.#store,
      this.#uploader,
    );
    this.loaded = this.#tracker.load();
  }

  get isEncrypted(): boolean {
    return this.host.session.isEncrypted;
  }

  /** `key` is the secret of an earlier reference, and must not have sealed any other content. */
  attach(blob: Blob, key?: string): Promise<AttachmentRef> {
    const attaching = this.#attach(blob, key).finally(() => this.#attaching.delete(attaching));
    this.#attaching.add(attaching);
    return attaching;
  }

  async get(ref: AttachmentRef, given?: AttachmentOptions): Promise<Blob> {
    const [id, options] = [checkedRef(ref), checkedOptions(given)];
    const type = inertType(ref.type);
    const key = secretOf(ref);
    this.#checkOpen();
    if (key !== undefined) {
      const cipher = fileCipher();
      return cipher.open(this.#contentOf(await this.#storedBlob(id, "", options), options.signal), key, type);
    }
    // A request would tell the relay the hash of the plain content.
    if (this.isEncrypted) throw plainFileError(this.host.name, id.sha256);
    const blob = await this.#storedBlob(id, type, options);
    if (typeof ref.key === "string" && (await readerOf(blob)(0, 1))[0] === SEALED_FORMAT) {
      throw new DriftwoodError(
        "DECRYPTION_FAILED",
        `the reference to attachment ${id.sha256} has a malformed key; pass it as doc.attach() returned it`,
      );
    }
    return blob;
  }

  async #storedBlob(id: FileId, type: string, options: AttachmentOptions): Promise<Blob> {
    const { client, machine } = this.#uploader;
    let content: Blob | undefined;
    await this.#copied();
    const task = { ...this.#task("download", options), ...id };
    const hooks: TaskOptions = {
      signal: options.signal,
      onProgress: (received) => options.onProgress?.({ received, total: id.size }),
      onVerified: (verified) => (content = verified),
    };
    try {
      await machine.run(task, hooks);
    } catch (error) {
      const { relays } = this.#checkOpen();
      if (!(error instanceof DriftwoodError && error.code.startsWith("STORAGE_")) || relays.length === 0) throw error;
      // The file can be displayed even if it cannot be stored.
      const store = new AttachmentStore(new MemoryTable(), this.host.name, () => undefined);
      const inMemory = new Machine(client, { storeOf: () => store });
      this.#inMemory.add(inMemory);
      await inMemory.run(task, hooks).finally(() => this.#inMemory.delete(inMemory));
    }
    return new Blob([content!], { type });
  }

  /** Waits for the files of the references that were just copied from other documents on this device. */
  async #copied(): Promise<void> {
    // Asking the module would commit a running transaction.
    if (this.host.session.inTransaction) await Promise.resolve();
    await this.#tracker.savedLocally()?.catch(() => undefined);
  }

  #task(kind: TransferTask["kind"], { wait = true }: AttachmentOptions = {}): TransferTask {
    this.#checkOpen();
    return { kind, document: this.host.name, wait };
  }

  #checkOpen(): ClientInfo {
    const info = this.host.session.closed ? undefined : this.#uploader.client.info();
    if (info === undefined) throw new DriftwoodError("CLOSED", "the document was closed");
    return info;
  }

  async prefetch(refs: Iterable<AttachmentRef> | undefined, given?: AttachmentOptions): Promise<void> {
    const options = checkedOptions(given);
    if (refs !== undefined && !(Symbol.iterator in Object(refs)))
      throw new DriftwoodError("INVALID_ARGUMENT", "refs must be an array of attachment references");
    if (this.#checkOpen().state === "local" && refs === undefined) return;
    await this.#copied();
    const files = (refs === undefined ? await this.#allFiles(options) : this.#transferable([...refs])).map(checkedRef);
    const total = files.reduce((sum, { size }) => sum + size, 0);
    let received = 0;
    await Promise.all(
      files.map(async (file) => {
        let counted = 0;
        const advance = (to: number): void => {
          if (to !== counted) options.onProgress?.({ received: (received += to - counted), total });
          counted = to;
        };
        const task = { ...this.#task("fetch", options), ...file };
        await this.#uploader.machine.run(task, { signal: options.signal, onProgress: advance });
        advance(file.size);
      }),
    );
  }

  /** Leaves out and reports the references without a key, if the document is encrypted. */
  #transferable<T extends FileId>(refs: T[]): T[] {
    return refs.filter((ref) => {
      const isRefused = this.isEncrypted && secretOf(ref) === undefined;
      if (isRefused) this.#tracker.warn(plainFileError(this.host.name, checkedRef(ref).sha256));
      return !isRefused;
    });
  }

  /**
   * The files that the relay lists. A file that is only referenced may never be uploaded, so it is included only with
   * `wait: true`, and otherwise reported.
   */
  async #allFiles(options: AttachmentOptions): Promise<FileId[]> {
    const pairs = await this.#uploader.machine.run<[string, number][]>(this.#task("list", options), {
      signal: options.signal,
    });
    const listed = pairs.map(([sha256, size]) => ({ sha256, size }));
    const hashes = new Set(listed.map(({ sha256 }) => sha256));
    const referenced = this.host.session
      .demand((raw) => raw.references())
      .map(([sha256, size, key]) => ({ sha256, size, key }));
    const unlisted = this.#transferable(referenced.filter(({ sha256 }) => !hashes.has(sha256)));
    if (options.wait === true) return [...listed, ...unlisted];
    const stored = await this.#store.files();
    for (const { sha256 } of unlisted.filter((file) => !isComplete(stored.get(file.sha256)))) {
      this.#tracker.warn(
        new DriftwoodError(
          "ATTACHMENT_MISSING",
          `attachment ${sha256} was not prefetched, because the relay does not have it yet; pass { wait: true } to wait for it`,
        ),
      );
    }
    return listed;
  }

  async evict(): Promise<void> {
    const [{ name }, { machine, workspaces }] = [this.host, this.#uploader];
    this.#checkOpen();
    await finishCopies();
    const held = [...(await this.#store.files())].filter(([, file]) => isComplete(file));
    const files = held.map(([sha256, file]) => ({ ...file, sha256 }));
    await machine.run({ ...this.#task("evict"), files }).catch((error: unknown) => {
      // An attempt to connect may still be running.
      if ((error as DriftwoodError).code !== "TRANSFER_FAILED" || this.#checkOpen().state === "online") throw error;
    });
    await this.#uploader.reload(name);
    for (const workspace of workspaces) workspace.copyChanged(name);
  }

  async discard(ref: AttachmentRef): Promise<void> {
    const { sha256 } = checkedRef(ref);
    const { namespace } = this.#checkOpen();
    await finishCopies();
    await this.#store.delete((_, other) => other === sha256);
    interruptUploads(namespace, this.host.name, sha256);
    await this.#uploader.reload(this.host.name);
  }

  savedLocally(): Promise<void> | undefined {
    return this.#tracker.savedLocally();
  }

  async saved(level: Exclude<Level, "local">): Promise<void> {
    await this.loaded;
    await this.#tracker.saved(level);
  }

  /** Queues the files of the references that were just written. It is called from inside the module. */
  review(): void {
    if (!this.#isDestroyed) this.#tracker.review(false);
    this.host.statusChanged();
  }

  /** Reacts to a change of the document's status. */
  update(): void {
    for (const machine of this.#inMemory) {
      if (this.host.session.closed)
        machine.endTasks(this.host.name, new DriftwoodError("CLOSED", "the document was closed"));
      else machine.update();
    }
    this.#tracker.update();
  }

  /** The document's local copy was destroyed, discarded or revoked. Stored attachments were deleted with it. */
  async removed(keepsUnsent: boolean = false): Promise<void> {
    this.#isDestroyed = this.host.session.closed;
    if (this.#uploader.table instanceof MemoryTable)
      await this.#store.delete((file) => !(keepsUnsent && isUnsent(file)));
    await this.#uploader.reload(this.host.name);
  }

  /** The browser has deleted the database. */
  cleared(): void {
    this.#tracker.cleared();
  }

  /** Ends downloads and `attach` calls. Uploads continue. */
  async close(): Promise<void> {
    const { table, client } = this.#uploader;
    if (!this.#isDestroyed) this.#tracker.review(true);
    this.update();

    const info = guarded((raw) => raw.info(), client);
    if (this.#tracker.hasPending && !isReachable(info)) client.noteUnsentFiles();
    if (this.#attaching.size > 0) {
      // They need the database to delete their partial files.
      client.retain();
      await Promise.allSettled(this.#attaching);
      client.release();
    }
    await this.#tracker.close();
    if (!(table instanceof MemoryTable)) return;
    await this.#store.delete((file) => !isUnsent(file) || info?.state === "local");
  }

  /** Waits for the uploads of a closed document whose files exist only in memory. */
  async finishUploads(): Promise<void> {
    const { name, session } = this.host;
    if (!(this.#uploader.table instanceof MemoryTable)) return;
    await this.#uploader.finish(name);
    if (!session.askState((raw) => raw.hasWorkspace())) await this.#uploader.checkUploaded([name], this.#owner());
  }

  async #attach(blob: Blob, earlierKey: string | undefined): Promise<AttachmentRef> {
    // `instanceof` would refuse a file from another frame.
    if (typeof blob?.arrayBuffer !== "function" || typeof blob.size !== "number") {
      throw new DriftwoodError("INVALID_ARGUMENT", "attach takes a Blob or a File; wrap bytes in new Blob([bytes])");
    }
    const { type, name } = blob as Blob & { name?: unknown };
    const key = earlierKey ?? (this.isEncrypted ? fileCipher().generateKey() : undefined);
    // The hash names the stored parts, so an encrypted file is sealed twice: for the hash, and for the copy.
    const { size, read } = key === undefined ? this.#contentOf(blob) : fileCipher().seal(this.#contentOf(blob), key);
    const limit = await this.#uploader.machine.run<number>({ ...this.#task("sizeLimit"), size });
    if (size > limit)
      throw new DriftwoodError(
        "LIMIT_ATTACHMENT_SIZE",
        `the file has ${size} bytes, but the relay's limit for an attachment is ${limit}`,
      );
    const id = { sha256: await hashOf(size, read), size };
    try {
      // The copy is repeated if another tab evicted the file meanwhile, or had downloaded a wrong part of it.
      do await this.#copy(id, read);
      while (!(
        (await this.#store.verify(id)) && (await this.#store.enqueue(id.sha256, destinationOf(this.#checkOpen()), true))
      ));
    } catch (error) {
      await this.#store.deletePartial(id.sha256).catch(() => undefined);
      throw error;
    }
    await this.#uploader.reload(this.host.name);
    return Object.freeze({
      ...id,
      type,
      ...(typeof name === "string" && { name }),
      ...(key !== undefined && { key: referenceKey(key, id.sha256) }),
    });
  }

  /** Reading it fails once the document is closed or the signal is aborted. */
  #contentOf(blob: Blob, signal?: AbortSignal): FileContent {
    const read: ReadRange = (start, end) => {
      this.#checkOpen();
      signal?.throwIfAborted();
      return readerOf(blob)(start, end);
    };
    return { size: blob.size, read };
  }

  async #copy(id: FileId, read: ReadRange): Promise<void> {
    let offset = 0;
    do offset = await this.#store.append(id, offset, await read(offset, Math.min(offset + PART_BYTES, id.size)), false);
    while (offset < id.size);
  }

  #owner(): Owner {
    const owner = this.host.session.raw.owner();
    const { table } = this.#uploader;
    if (owner !== undefined && owner !== this.#knownOwner && table instanceof MemoryTable)
      table.adopt(this.host.name, owner);
    this.#knownOwner = owner;
    return owner;
  }
}

/** A reference comes from the document, where any writer could have put any value. */
function checkedRef(ref: unknown): FileId {
  const { sha256, size } = Object(ref) as Record<string, unknown>;
  if (
    typeof sha256 !== "string" ||
    !/^[\da-f]{64}$/.test(sha256) ||
    !Number.isSafeInteger(size) ||
    (size as number) < 0
  ) {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "expected an attachment reference with a sha256 and a size, as doc.attach() returns it",
    );
  }
  return { sha256, size: size as number };
}

function checkedOptions(options: AttachmentOptions | undefined): AttachmentOptions {
  checkOptions("a download", options, ["signal", "onProgress", "wait"]);
  if (options?.onProgress !== undefined) checkedFunction(options.onProgress, "onProgress");
  options?.signal?.throwIfAborted();
  return options ?? {};
}
