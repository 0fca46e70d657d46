/** Decodes the rows of IndexedDB or of a storage adapter, independently of the package. `docs/internals/storage.md` specifies the format. */
import { constants, crc32, inflateRawSync } from "node:zlib";

/** A key and a value. A commit has the key `["commit", number]`. */
export type Row = readonly [key: readonly unknown[], value: unknown];

/** The last sequence number of each replica, by its ID in hexadecimal. */
export type Version = Record<string, number>;

export interface Destination {
  readonly grants: string;
  readonly relays: string;
  readonly user: string;
}

export interface StoredRecord {
  readonly kind: "delta" | "snapshot" | "backup";
  /** It is missing for a delta in the table, whose key the package derives. */
  readonly key?: string;
  /** The content, without the record's header. */
  readonly payload: Buffer;
  /** Whether the record has a row of its own. */
  readonly isLarge: boolean;
}

export interface StoredCopy {
  /** It is empty for a guest. */
  readonly owner: string;
  readonly name: string;
  version: Version;
  metadata?: { readonly acknowledged: Version; readonly replicated: Version };
  origin?: Destination;
  records: StoredRecord[];
  readonly outbox: Map<string, Destination>;
  /** The row of each workspace, by its prefix, if it was made from the stored version. */
  readonly summaries: Map<string, string>;
  /** Whether an erasure awaits its compaction. */
  hasErased: boolean;
  /** The stored view, if it was made from the stored version. */
  view?: unknown;
  /** The copy's entries in the table, which still include the fields that later ones override. */
  readonly entries: Buffer[];
}

const HEADER_BYTES = 6;
/** The kinds of a commit, a bucket and a listing, whose payload can be compressed. */
const PACKED_KINDS = new Set([11, 12, 13]);
const TAG = {
  version: 1,
  metadata: 2,
  origin: 3,
  summary: 5,
  delta: 6,
  encryptedDelta: 7,
  record: 8,
  outbox: 9,
  erased: 10,
};

class Reader {
  rest: Buffer;

  constructor(bytes: Buffer) {
    this.rest = bytes;
  }

  take(length: number): Buffer {
    if (length > this.rest.length) throw new RangeError("the row ends too early");
    const taken = this.rest.subarray(0, length);
    this.rest = this.rest.subarray(length);
    return taken;
  }

  number(): number {
    const byte = this.take(1).readUint8();
    return byte < 128 ? byte : byte - 128 + 128 * this.number();
  }

  bytes(): Buffer {
    return this.take(this.number());
  }

  /** Reads a version vector, and raises the entries of `into` to it. */
  version(into: Version = {}): Version {
    for (let count = this.number(); count > 0; count--) {
      const replica = this.take(8).readBigUint64LE().toString(16).padStart(16, "0");
      into[replica] = Math.max(this.number(), into[replica] ?? 0);
    }
    return into;
  }
}

/** A value's bytes. Those of an object are its JSON, with binary members as text. */
function bytesOf(value: unknown): Buffer {
  if (value instanceof Uint8Array) return Buffer.from(value.buffer, value.byteOffset, value.length);
  if (value instanceof ArrayBuffer) return Buffer.from(value);
  if (typeof value === "string") return Buffer.from(value);
  if (value instanceof Blob) throw new TypeError("read a Blob into bytes first");
  const json = JSON.stringify(value ?? null, function (this: Record<string, unknown>, key, member: unknown) {
    const raw = this[key];
    return raw instanceof Uint8Array || raw instanceof ArrayBuffer ? bytesOf(raw).toString() : member;
  });
  return Buffer.from(json);
}

const isIntact = (row: Buffer): boolean =>
  row.length > HEADER_BYTES && row.readUint32LE(2) === crc32(row.subarray(HEADER_BYTES), crc32(row.subarray(0, 2)));

function unpack(row: Buffer): Buffer {
  const data = row.subarray(HEADER_BYTES + 1);
  return row[HEADER_BYTES] === 1 ? inflateRawSync(data, { finishFlush: constants.Z_SYNC_FLUSH }) : data;
}

interface Block {
  readonly directory: { readonly repair: number; readonly buckets: number[] } | undefined;
  readonly entries: [key: Buffer, value: Buffer][];
}

/** Decodes a commit or a bucket, unless the row is damaged or is neither. */
function blockOf([[section], value]: Row): Block | undefined {
  if ((section !== "commit" && section !== "bucket") || !isIntact(bytesOf(value))) return undefined;
  const input = new Reader(unpack(bytesOf(value)));
  let directory: Block["directory"];
  if (section === "commit" && input.number() > 0) {
    const [repair, , , length] = [input.number(), input.number(), input.number(), input.number()];
    directory = {
      repair,
      buckets: Array.from({ length }, () => ([input.number(), input.bytes(), input.bytes()] as const)[0]),
    };
  }
  const entries: Block["entries"] = [];
  for (let key = Buffer.alloc(0); input.rest.length > 0;) {
    key = Buffer.concat([key.subarray(0, input.number()), input.bytes()]);
    entries.push([key, input.bytes()]);
  }
  return { directory, entries };
}

/** All that can be read from a row: its key, its inflated value, and the full keys of its entries. */
export function inflated(row: Row): Buffer {
  const bytes = bytesOf(row[1]);
  const isPacked = bytes[0] === 1 && PACKED_KINDS.has(bytes[1] ?? 0);
  let value = bytes;
  try {
    if (isPacked) value = unpack(bytes);
  } catch (error) {
    if (isIntact(bytes)) throw error;
  }
  const keys = blockOf(row)?.entries.map(([key]) => key) ?? [];
  return Buffer.concat([Buffer.from(JSON.stringify(row[0])), value, ...keys]);
}

/** The {@link inflated} rows as one string, in which to search for a text or a document's name. */
export const searchable = (rows: Iterable<Row>): string =>
  Array.from(rows, (row) => inflated(row).toString()).join("\n");

function destinationOf(bytes: Buffer): Destination {
  const [, grants = "", relays = "", ...user] = bytes.toString().split("\n");
  return { grants, relays, user: user.join("\n") };
}

function recordOf(key: string, record: Buffer, isLarge: boolean): StoredRecord {
  const kind = key.startsWith("0") ? "backup" : key.startsWith("a") ? "snapshot" : "delta";
  return { kind, key, payload: record.subarray(HEADER_BYTES), isLarge };
}

/** The key of a delta ends with the checksum of its payload. */
const hasKey = (record: StoredRecord, key: string): boolean =>
  record.key === undefined
    ? key.startsWith("d") && Number.parseInt(key.slice(-8), 16) === crc32(record.payload)
    : record.key === key;

function applyField(copy: StoredCopy, tag: number, field: Buffer): void {
  const input = new Reader(field);
  if (tag === TAG.version) input.version(copy.version);
  if (tag === TAG.metadata) copy.metadata = { acknowledged: input.version(), replicated: input.version() };
  if (tag === TAG.origin) copy.origin = destinationOf(field);
  if (tag === TAG.erased) copy.hasErased = field[0] === 1;
  if ((tag === TAG.delta || tag === TAG.encryptedDelta) && !copy.records.some((it) => it.payload.equals(field))) {
    copy.records.push({ kind: "delta", payload: field, isLarge: false });
  }
  if (tag === TAG.record) {
    const key = input.bytes().toString();
    copy.records = copy.records.filter((it) => !hasKey(it, key));
    if (input.rest.length > 0) copy.records.push(recordOf(key, input.rest, false));
  }
  if (tag === TAG.outbox) {
    const key = input.bytes().toString();
    if (input.rest.length > 0) copy.outbox.set(key, destinationOf(input.rest));
    else copy.outbox.delete(key);
  }
}

const isSameVersion = (a: Version, b: Version): boolean =>
  Object.keys({ ...a, ...b }).every((replica) => a[replica] === b[replica]);

/** All copies of which the table or a large record has anything, sorted by owner and name. Damaged commits and buckets are skipped. */
export function storedCopies(rows: Iterable<Row>): StoredCopy[] {
  const all = [...rows];
  const inSection = (section: string): Row[] =>
    all.filter(([key]) => key[0] === section).sort(([a], [b]) => Number(a[1]) - Number(b[1]));
  const log = inSection("commit").flatMap((row) => blockOf(row) ?? []);
  // A fold deletes all earlier commits, so only the first one has a directory.
  const { repair = 0, buckets: ids = [] } = log[0]?.directory ?? {};
  const buckets = inSection("bucket").flatMap((row) => (ids.includes(Number(row[0][1])) && blockOf(row)) || []);

  const [copies, summaries] = [new Map<string, StoredCopy>(), [] as [StoredCopy, Reader][]];
  const copyOf = (owner: string, name: string): StoredCopy => {
    const id = JSON.stringify([owner, name]);
    if (!copies.has(id))
      copies.set(id, {
        owner,
        name,
        version: {},
        records: [],
        outbox: new Map(),
        summaries: new Map(),
        hasErased: false,
        entries: [],
      });
    return copies.get(id)!;
  };
  for (const [key, value] of [...buckets, ...log].flatMap((it) => it.entries)) {
    const end = key.indexOf(0xff);
    const copy = copyOf(key.toString("utf8", 1, end), key.toString("utf8", end + 1));
    copy.entries.push(value);
    for (const input = new Reader(value); input.rest.length > 0;) {
      const [tag, field] = [input.number(), input.bytes()];
      if (tag === TAG.summary) summaries.push([copy, new Reader(field)]);
      else applyField(copy, tag, field);
    }
  }
  for (const [copy, input] of summaries) {
    const prefix = input.bytes().toString();
    if (isSameVersion(input.version(), copy.version) && input.number() === repair)
      copy.summaries.set(prefix, input.rest.toString());
  }
  for (const [[section, name, key], value] of all) {
    const [, kind, owner = ""] = /^(rec|view)(?:@(.*))?$/s.exec(String(section)) ?? [];
    if (kind === "rec") copyOf(owner, String(name)).records.push(recordOf(String(key), bytesOf(value), true));
    const copy = copies.get(JSON.stringify([owner, name]));
    if (kind === "view" && copy) {
      const [version, view] = value as [Uint8Array, unknown];
      if (isSameVersion(new Reader(bytesOf(version)).version(), copy.version)) copy.view = view;
    }
  }
  // The order of the rows depends on which folds have run.
  return [...copies].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, copy]) => copy);
}

/** An owner's copy of a document, if it is stored. The default owner is the guest. */
export const storedCopy = (rows: Iterable<Row>, name: string, owner = ""): StoredCopy | undefined =>
  storedCopies(rows).find((it) => it.name === name && it.owner === owner);

/** Runs in a page. Reads all rows of a database, after the earlier writes of all tabs. A missing database has none, and is not created. */
export async function readIndexedDb(name = "driftwood"): Promise<Row[]> {
  const [request, rows] = [indexedDB.open(name), [] as [unknown[], unknown][]];
  const database = await new Promise<IDBDatabase | undefined>((resolve, reject) => {
    request.onupgradeneeded = () => request.transaction?.abort();
    request.onsuccess = () => resolve(request.result);
    request.onerror = (event) => {
      event.preventDefault();
      if (request.error?.name === "AbortError") resolve(undefined);
      else reject(request.error);
    };
  });
  if (!database) return [];
  const stores = ["records", "commits"].filter((it) => database.objectStoreNames.contains(it));
  const transaction = database.transaction(stores, "readwrite");
  database.close();
  const requests = stores.map(
    (it) => [transaction.objectStore(it).getAllKeys(), transaction.objectStore(it).getAll()] as const,
  );
  await new Promise((resolve, reject) => {
    transaction.oncomplete = resolve;
    transaction.onabort = () => reject(transaction.error);
  });
  for (const [keys, { result: values }] of requests) {
    for (const [index, key] of keys.result.entries()) {
      const value: unknown = values[index];
      rows.push([
        Array.isArray(key) ? key : ["commit", key],
        value instanceof Blob ? new Uint8Array(await value.arrayBuffer()) : value,
      ]);
    }
  }
  return rows;
}

/** The bytes of a file or of some adapter values, followed by the inflated content of each compressed row among them. */
export function withInflatedRows(bytes: Buffer): Buffer {
  const parts = [bytes];
  for (let at = 0; at + HEADER_BYTES < bytes.length; at++) {
    if (bytes[at] !== 1 || !PACKED_KINDS.has(bytes[at + 1] ?? 0) || bytes[at + HEADER_BYTES] !== 1) continue;
    try {
      parts.push(inflateRawSync(bytes.subarray(at + HEADER_BYTES + 1)));
    } catch {
      // These bytes only look like the start of a row.
    }
  }
  return Buffer.concat(parts);
}
