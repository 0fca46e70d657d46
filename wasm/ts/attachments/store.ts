/**
 * The local copies of one document's attachments. They share its database, so destroying or adopting the document covers them.
 *
 * ```text
 * ["att", document, hash]              a StoredFile
 * ["att-part", document, hash, index]  one MiB of content
 * ["att-out", document, hash]          a Destination, until a relay has the file
 * ```
 *
 * Parts are appended in order, one per transaction. Several tabs can therefore fill the same file, and any of them can resume it.
 */
import type { Row, RowKey } from "../core.js";
import { DriftwoodError } from "../error.js";
import type { AttachmentRef } from "../types.js";
import { hashOf, readerOf } from "./hash.js";
import { SEALED_FORMAT } from "./sealing.js";
import { type Owner, ownerOf, section, type Table } from "./table.js";

export const PART_BYTES = 1 << 20;
/** The parts of a larger file are stored as Blobs, so that opening the file does not load it into memory. */
const BLOB_THRESHOLD_BYTES = 16 << 20;

const [FILES, PARTS, OUTBOX] = ["att", "att-part", "att-out"];

export type FileId = Pick<AttachmentRef, "sha256" | "size">;

export interface StoredFile {
  readonly size: number;
  readonly received: number;
  /** `"local"` awaits its upload, and `"relay"` its replication. `"settled"` is replicated, was downloaded, or was given up after its removal. */
  readonly state: "partial" | "local" | "relay" | "settled";
  /** Whether a partial file has downloaded parts, which are unverified. */
  readonly hasDownloads?: boolean;
  /** Whether a partial file belongs to a copied reference. It counts as unsent until it is copied from another document. */
  readonly isWanted?: boolean;
  /** Whether a partial file was wanted, and the relay was asked to copy it. That request is repeated if the relay lacks the file. */
  readonly wasWanted?: boolean;
  /** Whether a wanted file was unsent when the browser deleted its content. */
  readonly isLost?: boolean;
  /** Whether the document refers to the file, or did so earlier. */
  readonly reference?: "present" | "removed" | undefined;
}

/** Where a file must be uploaded, and as whom. */
export interface Destination {
  readonly relays: readonly string[];
  readonly user: string | undefined;
  /** The grants of the user's token at the time. */
  readonly grants: string | undefined;
}

export interface OutboxEntry extends Destination {
  readonly owner: Owner;
  readonly document: string;
  readonly sha256: string;
}

export async function readOutbox(table: Table, owners: readonly Owner[]): Promise<OutboxEntry[]> {
  const rows = await table.read([...new Set(owners)].map((owner) => [section(OUTBOX, owner)]));
  // A damaged entry has no relays. Opening its document writes it again.
  return rows.map(([key, value]) => {
    const { relays = [], user, grants } = value as Partial<Destination>;
    return { relays, user, grants, owner: ownerOf(key), document: String(key[1]), sha256: String(key[2]) };
  });
}

export function isComplete(file: StoredFile | undefined): boolean {
  return file !== undefined && file.state !== "partial";
}

export function isUnsent(file: StoredFile | undefined): boolean {
  return file?.state === "local" || file?.isWanted === true;
}

/** Whether a file has no content, and only records a request for a copy. */
export function isCopyRecord(file: StoredFile): boolean {
  return file.wasWanted === true && file.received === 0;
}

export function lostError(sha256: string): DriftwoodError {
  return new DriftwoodError(
    "ATTACHMENT_MISSING",
    `the browser deleted attachment ${sha256} before it was uploaded; attach the file again, or remove its reference`,
  );
}

/** Lists an owner's files that match. */
export async function readFiles(
  table: Table,
  owner: Owner,
  matches: (file: StoredFile) => boolean,
): Promise<(FileId & { document: string })[]> {
  const rows = (await table.read([[section(FILES, owner)]])).filter(([, file]) => matches(file as StoredFile));
  return rows.map(([key, file]) => ({
    document: String(key[1]),
    sha256: String(key[2]),
    size: (file as StoredFile).size,
  }));
}

export class AttachmentStore {
  constructor(
    private readonly table: Table,
    readonly document: string,
    /** It changes when a guest signs in. */
    readonly owner: () => Owner,
    /** No content is added once this is true. */
    private readonly isClosed: () => boolean = () => false,
  ) {}

  async files(sha256?: string): Promise<Map<string, StoredFile>> {
    return filesIn(await this.table.read([sha256 === undefined ? this.#key(FILES) : this.#key(FILES, sha256)]));
  }

  async file(sha256: string): Promise<StoredFile | undefined> {
    return (await this.files(sha256)).get(sha256);
  }

  /** Stores the part at `offset` if it is the next one. Returns the offset of the part that is needed next. */
  async append(id: FileId, offset: number, bytes: Uint8Array<ArrayBuffer>, isDownload: boolean): Promise<number> {
    const { sha256, size } = id;
    const asBlob = this.table.storesBlobs && size > BLOB_THRESHOLD_BYTES;
    let received = size;
    try {
      await this.#update(sha256, (file) => {
        if (isComplete(file)) return [];
        received = file?.size === size ? file.received : 0;
        if (received !== offset || this.isClosed()) return [];
        received += bytes.length;
        return [
          // The part comes first. If WebKit refuses a Blob after another write, the transaction often never ends.
          [this.#key(PARTS, sha256, offset / PART_BYTES), asBlob ? new Blob([bytes]) : bytes],
          [
            this.#key(FILES, sha256),
            {
              ...file,
              size,
              received,
              state: "partial",
              hasDownloads: isDownload || file?.hasDownloads === true,
            } satisfies StoredFile,
          ],
        ];
      });
    } catch (error) {
      if (!asBlob || (error as DriftwoodError).code !== "STORAGE_FAILED") throw error;
      // Safari refuses Blobs in private windows.
      this.table.storesBlobs = false;
      return this.append(id, offset, bytes, isDownload);
    }
    return received;
  }

  /** Completes a file that has all its parts. Returns false if it lacks some, or if its hash is wrong, which deletes it. */
  async verify({ sha256, size }: FileId): Promise<boolean> {
    const file = await this.file(sha256);
    if (file?.state !== "partial") return file !== undefined;
    if (file.received !== size) return false;
    if (file.hasDownloads && (await hashOf(size, (start, end) => this.read(sha256, start, end))) !== sha256) {
      await this.deletePartial(sha256);
      return false;
    }
    await this.#update(sha256, (now) =>
      now?.state === "partial" && now.received === size
        ? [this.#withState(sha256, now, now.isWanted ? "local" : "settled")]
        : [],
    );
    return true;
  }

  /** Queues a complete or wanted file for uploading. Returns false unless it is complete. `isAttached` forgets an earlier removal. */
  async enqueue(sha256: string, destination: Destination, isAttached: boolean = false): Promise<boolean> {
    let exists = false;
    await this.#update(sha256, (file) => {
      exists = isComplete(file);
      if (!exists) return file?.isWanted ? this.#entry(sha256, destination) : [];
      return this.#queued(
        sha256,
        isAttached && file!.reference === "removed" ? { ...file!, reference: undefined } : file!,
        destination,
      );
    });
    return exists;
  }

  /** Makes an unsent file go to this destination. */
  redirect(sha256: string, destination: Destination): Promise<void> {
    return this.#update(sha256, (file) => (isUnsent(file) ? this.#entry(sha256, destination) : []));
  }

  /** Queues all complete files that a relay has acknowledged, and those that it was asked to copy, except removed ones. `hashes` limits that to the files which it contains. */
  enqueueAll(destination: Destination, hashes?: string): Promise<void> {
    return this.table.update([this.#key(FILES)], (rows) =>
      [...filesIn(rows)].flatMap(([sha256, file]): Row[] => {
        if (file.reference === "removed" || hashes?.includes(sha256) === false) return [];
        if (isComplete(file)) return isUnsent(file) ? [] : this.#queued(sha256, file, destination);
        return file.wasWanted
          ? [[this.#key(FILES, sha256), { ...file, isWanted: true }], ...this.#entry(sha256, destination)]
          : [];
      }),
    );
  }

  /** Records whether the document refers to a file. A file whose reference returns is queued again. */
  setReference(sha256: string, reference: "present" | "removed", destination: Destination): Promise<void> {
    return this.#update(sha256, (file) => {
      if (file === undefined) return [];
      const hasReturned = isComplete(file) && file.reference === "removed" && reference === "present";
      return hasReturned
        ? this.#queued(sha256, { ...file, reference }, destination)
        : [[this.#key(FILES, sha256), { ...file, reference }]];
    });
  }

  /** Records that the document refers to none of its files, and cancels their uploads. Returns whether there was one. */
  async removeReferences(): Promise<boolean> {
    let files: [string, StoredFile][] = [];
    await this.table.update([this.#key(FILES)], (rows) => {
      files = [...filesIn(rows)];
      return files.flatMap(([sha256, file]): Row[] => [
        [
          this.#key(FILES, sha256),
          {
            ...file,
            reference: "removed",
            isWanted: false,
            state: isComplete(file) ? "settled" : "partial",
          } satisfies StoredFile,
        ],
        [this.#key(OUTBOX, sha256), undefined],
      ]);
    });
    return files.some(([, file]) => isUnsent(file));
  }

  /** Queues the file of an added reference, which the relay may have freed. If the document lacks it, it is wanted, and this returns true. */
  async want({ sha256, size }: FileId, destination: Destination): Promise<boolean> {
    let isWanted = false;
    await this.#update(sha256, (file) => {
      isWanted = !this.isClosed() && !isComplete(file);
      if (this.isClosed()) return [];
      if (isComplete(file)) return this.#queued(sha256, { ...file!, reference: "present" }, destination);
      const wanted: StoredFile = {
        size,
        received: 0,
        state: "partial",
        ...(file?.size === size && file),
        isWanted: true,
        reference: "present",
      };
      return [[this.#key(FILES, sha256), wanted], ...this.#entry(sha256, destination)];
    });
    return isWanted;
  }

  /** Records unsent files as wanted after the browser has deleted them, unless another tab has stored them again. */
  markLost(files: readonly [string, StoredFile][], destination: Destination): Promise<void> {
    return this.table.update([this.#key(FILES)], (rows) =>
      files.flatMap(([sha256, { size, reference }]): Row[] => {
        const lost: StoredFile = { size, received: 0, state: "partial", isWanted: true, isLost: true, reference };
        return filesIn(rows).has(sha256) ? [] : [[this.#key(FILES, sha256), lost], ...this.#entry(sha256, destination)];
      }),
    );
  }

  /** Completes wanted files with the content that other documents of the same owner have. */
  async copyFromOthers(ids: readonly FileId[]): Promise<void> {
    const all = await readFiles(this.table, this.owner(), isComplete);
    for (const id of ids) {
      const other = all.find(({ sha256, size }) => sha256 === id.sha256 && size === id.size);
      if (other === undefined || !(await this.file(id.sha256))?.isWanted) continue;
      const source = new AttachmentStore(this.table, other.document, this.owner);
      let offset = 0;
      do {
        const end = Math.min(offset + PART_BYTES, id.size);
        const bytes = await source.read(id.sha256, offset, end);
        if (bytes.length !== end - offset || this.isClosed()) break;
        offset = await this.append(id, offset, bytes, false);
      } while (offset < id.size);
      await this.verify(id);
    }
  }

  /** Whether this document, or another of the same owner, has the file's content, and it does not begin like a sealed file. */
  async isKnownAsPlain(sha256: string): Promise<boolean> {
    const own = await this.file(sha256);
    const holder = isComplete(own)
      ? { ...own!, document: this.document }
      : (await readFiles(this.table, this.owner(), isComplete)).find((file) => file.sha256 === sha256);
    if (holder === undefined) return false;
    const [first] = await new AttachmentStore(this.table, holder.document, this.owner).read(sha256, 0, 1);
    return holder.size === 0 || (first !== undefined && first !== SEALED_FORMAT);
  }

  /** Gives up the upload of a file if it `matches`, and returns whether it did. Complete content is kept. */
  async abandon(sha256: string, matches: (file: StoredFile | undefined) => boolean): Promise<boolean> {
    let isAbandoned = false;
    await this.#update(sha256, (file) => {
      isAbandoned = matches(file);
      if (!isAbandoned) return [];
      const wasWanted = file?.reference !== "removed" && (file?.isWanted === true || file?.wasWanted === true);
      const rest = file?.received || wasWanted ? { ...file, isWanted: false, wasWanted } : undefined;
      return [
        [this.#key(OUTBOX, sha256), undefined],
        isComplete(file) ? this.#withState(sha256, file!, "settled") : [this.#key(FILES, sha256), rest],
      ];
    });
    return isAbandoned;
  }

  /** Records that a relay has the file. */
  acknowledge(sha256: string, isReplicated: boolean): Promise<void> {
    return this.#update(sha256, (file) => [
      [this.#key(OUTBOX, sha256), undefined],
      ...(isComplete(file) ? [this.#withState(sha256, file!, isReplicated ? "settled" : "relay")] : []),
      // The upload of an erased reference is cancelled in the same way.
      ...(file?.isWanted ? [[this.#key(FILES, sha256), { ...file, isWanted: false }] satisfies Row] : []),
    ]);
  }

  /** The result is too short if parts are missing. */
  async read(sha256: string, start: number, end: number): Promise<Uint8Array<ArrayBuffer>> {
    const parts = await this.#parts(sha256, start, end);
    const offset = start % PART_BYTES;
    if (parts.length === 1 && parts[0] instanceof Uint8Array) return parts[0].subarray(offset, offset + end - start);
    return readerOf(new Blob(parts))(offset, offset + end - start);
  }

  /** The content of a complete file, or `undefined` if it is damaged. Of content that stays on disk, only the size is checked. */
  async blob({ sha256, size }: FileId): Promise<Blob | undefined> {
    const pieces: Blob[] = [];
    let isOnDisk = false;
    for (let start = 0; start < size; start += BLOB_THRESHOLD_BYTES) {
      const parts = await this.#parts(sha256, start, Math.min(start + BLOB_THRESHOLD_BYTES, size));
      isOnDisk ||= parts[0] instanceof Blob;
      pieces.push(new Blob(parts));
    }
    const blob = new Blob(pieces);
    return blob.size === size && (isOnDisk || (await hashOf(size, readerOf(blob))) === sha256) ? blob : undefined;
  }

  /** Throws once no content is added. */
  checkOpen(): void {
    if (this.isClosed()) throw new DriftwoodError("CLOSED", "the document was closed");
  }

  delete(matches: (file: StoredFile, sha256: string) => boolean): Promise<void> {
    return this.table.update([this.#key(FILES)], (rows) =>
      [...filesIn(rows)].flatMap(([sha256, file]) =>
        matches(file, sha256) ? [FILES, PARTS, OUTBOX].map((kind): Row => [this.#key(kind, sha256), undefined]) : [],
      ),
    );
  }

  deletePartial(sha256: string): Promise<void> {
    return this.delete((file, other) => other === sha256 && !isComplete(file));
  }

  async #parts(sha256: string, start: number, end: number): Promise<(Blob | Uint8Array<ArrayBuffer>)[]> {
    const keys: RowKey[] = [];
    for (let index = Math.floor(start / PART_BYTES); index * PART_BYTES < end; index++)
      keys.push(this.#key(PARTS, sha256, index));
    return (await this.table.read(keys)).map(([, part]) => part as Blob | Uint8Array<ArrayBuffer>);
  }

  async #update(sha256: string, change: (file: StoredFile | undefined) => Row[]): Promise<void> {
    const owner = this.owner();
    let wasAdopted = false;
    await this.table.update([this.#key(FILES, sha256)], (rows) => {
      wasAdopted = owner !== this.owner();
      return wasAdopted ? [] : change(filesIn(rows).get(sha256));
    });
    if (wasAdopted) await this.#update(sha256, change);
  }

  #withState(sha256: string, { size, reference }: StoredFile, state: StoredFile["state"]): Row {
    return [
      this.#key(FILES, sha256),
      { size, received: size, state, ...(reference && { reference }) } satisfies StoredFile,
    ];
  }

  #queued(sha256: string, file: StoredFile, destination: Destination): Row[] {
    return [this.#withState(sha256, file, "local"), ...this.#entry(sha256, destination)];
  }

  #entry(sha256: string, destination: Destination): Row[] {
    return destination.relays.length > 0 ? [[this.#key(OUTBOX, sha256), destination]] : [];
  }

  #key(kind: string, ...rest: RowKey): RowKey {
    return [section(kind, this.owner()), this.document, ...rest];
  }
}

function filesIn(rows: readonly Row[]): Map<string, StoredFile> {
  return new Map(rows.map(([key, value]) => [String(key[2]), value as StoredFile]));
}
