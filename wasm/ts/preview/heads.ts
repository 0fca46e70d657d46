/** Reads the heads of stored copies without the WebAssembly module. `docs/internals/storage.md` specifies the format. */
import { result, rowKey, type Stores } from "./database.js";

/** The tags of a head's fields. */
const [VERSION, METADATA, SUMMARY] = [1, 2, 5];
/** The length of a row's header, which ends with whether the rest is compressed. */
const HEADER_BYTES = 7;

/** Bytes, with one character for each. Such strings compare as the keys of the table do. */
type Binary = string;

const binaryOf = (bytes: Uint8Array): Binary => {
  let text = "";
  for (let at = 0; at < bytes.length; at += 8_192) text += String.fromCharCode(...bytes.subarray(at, at + 8_192));
  return text;
};
const encode = (text: string): Binary => binaryOf(new TextEncoder().encode(text));
const decode = (binary: Binary): string => new TextDecoder().decode(Uint8Array.from(binary, (it) => it.charCodeAt(0)));

class Reader {
  constructor(public rest: Binary) {}

  take(length: number): Binary {
    if (!(length <= this.rest.length)) throw new RangeError("damaged row");
    const taken = this.rest.slice(0, length);
    this.rest = this.rest.slice(length);
    return taken;
  }

  number(): number {
    const byte = this.take(1).charCodeAt(0);
    return byte < 128 ? byte : byte - 128 + 128 * this.number();
  }

  bytes(): Binary {
    return this.take(this.number());
  }

  /** Reads a version vector, and raises the entries of `into` to it. */
  version(into: Map<Binary, number> = new Map()): Map<Binary, number> {
    for (let count = this.number(); count > 0; count--) {
      const replica = this.take(8);
      into.set(replica, Math.max(this.number(), into.get(replica) ?? 0));
    }
    return into;
  }
}

async function unpack(row: Uint8Array<ArrayBuffer>): Promise<Reader> {
  let data = row.subarray(HEADER_BYTES);
  if (row[HEADER_BYTES - 1]) {
    const stream = new Blob([data]).stream().pipeThrough(new DecompressionStream("deflate-raw"));
    data = new Uint8Array(await new Response(stream).arrayBuffer());
  }
  return new Reader(binaryOf(data));
}

export interface Head {
  /** Whether the copy has exactly this encoded version. */
  readonly isAt: (version: Uint8Array) => boolean;
  /** A workspace's row for that version. */
  readonly row: (prefix: string) => string | undefined;
}

function parseHead(value: Binary, repair: number): Head | undefined {
  const [input, version, rows] = [new Reader(value), new Map<Binary, number>(), [] as Binary[]];
  let isStored = false;
  while (input.rest) {
    const [tag, field] = [input.number(), input.bytes()];
    if (tag === VERSION) new Reader(field).version(version);
    if (tag === SUMMARY) rows.unshift(field);
    isStored ||= tag === METADATA;
  }
  const matches = (reader: Reader): boolean => {
    const other = reader.version();
    return other.size === version.size && [...other].every(([replica, seq]) => version.get(replica) === seq);
  };
  const row = (prefix: string): string | undefined => {
    const readers = rows.map((it) => new Reader(it));
    const found = readers.find((it) => it.bytes() === encode(prefix) && matches(it) && it.number() === repair);
    return found && decode(found.rest);
  };
  return isStored ? { isAt: (bytes) => matches(new Reader(binaryOf(bytes))), row } : undefined;
}

/**
 * Reads the heads of each owner's copies whose names begin with `prefix`, or with `isExact` equal it. It rejects if some copies still
 * have the layout of an earlier release, or a row is missing or malformed.
 *
 * Its first requests use `stores`. Decompressing ends that transaction, so `begin` starts another for the buckets.
 */
export async function readHeads(
  stores: Stores,
  begin: () => Promise<Stores | undefined>,
  owners: readonly string[],
  prefix: string,
  isExact: boolean,
): Promise<Map<string, Head>[]> {
  const [commits, ...old] = await Promise.all([
    result<Uint8Array<ArrayBuffer>[]>(stores.commits.getAll()),
    ...owners.map((it) =>
      result(stores.rows.count(IDBKeyRange.bound(rowKey("doc", it, ""), rowKey("doc", it, "\uffff")))),
    ),
  ]);
  if (old.some(Boolean)) throw new RangeError("unknown layout");
  const starts = owners.map((owner) => `h${encode(owner)}\xff`);
  const overlaps = (start: Binary, first: Binary, last: Binary): boolean =>
    last >= start + wanted && first <= start + wanted + (isExact ? "" : "\xff");
  const [wanted, ids, log] = [encode(prefix), [] as number[], await Promise.all(commits.map(unpack))];
  let repair = 0;
  for (const commit of log.filter((it) => it.number() > 0)) {
    [repair] = [commit.number(), commit.number(), commit.number()];
    for (let count = commit.number(); count > 0; count--) {
      const [id, first, last] = [commit.number(), commit.bytes(), commit.bytes()];
      if (starts.some((start) => overlaps(start, first, last))) ids.push(id);
    }
  }
  const later = ids.length > 0 ? await begin() : stores;
  const buckets = await Promise.all(
    ids.map(async (id) => unpack(await result<Uint8Array<ArrayBuffer>>(later!.rows.get(["bucket", id])))),
  );
  const values = starts.map(() => new Map<Binary, Binary>());
  for (const input of [...buckets, ...log]) {
    for (let key = ""; input.rest;) {
      key = key.slice(0, input.number()) + input.bytes();
      const [value, own] = [input.bytes(), values[starts.findIndex((start) => overlaps(start, key, key))]];
      own?.set(key, (own.get(key) ?? "") + value);
    }
  }
  return values.map((own) => {
    const heads = new Map<string, Head>();
    for (const [key, value] of own) {
      const head = parseHead(value, repair);
      if (head) heads.set(decode(key.slice(key.indexOf("\xff") + 1)), head);
    }
    return heads;
  });
}
