/** The record that one import leaves in the document, and its encoding. docs/internals/yjs.md specifies the format. */
import { DriftwoodError } from "../error.js";
import { type Clients, clockOf, type Id, type IdRange, IdSet, idsOf, rangesOf } from "./ids.js";

const FORMAT = 1;
/** No document holds more characters and values. The bound keeps a forged record from exhausting the memory. */
const LINKED_MAX = 2 ** 26;

/** Consecutive dots that hold consecutive Yjs items. */
export interface Link {
  readonly replica: string;
  readonly seq: number;
  readonly id: Id;
  length: number;
}

/** Characters that Yjs deleted and inserted again, in the order of the text. The two lists are parallel. */
export interface Copy {
  readonly originals: readonly Id[];
  readonly ids: readonly Id[];
}

/** The checksums of the marks that characters have in Yjs, or that of a block's type and attributes. */
export interface Baseline {
  readonly id: Id;
  length: number;
  readonly sums: readonly number[];
}

export interface ImportRecord {
  /** The links and aliases of a higher generation override those of a lower one. Only a first import has generation 0. */
  readonly generation: number;
  /** Ranks concurrent imports. It grows with the insertions and deletions in the Yjs state. */
  readonly weight: number;
  readonly written: IdSet;
  /** Deleted in Yjs before any import wrote them. */
  readonly obsolete: IdSet;
  /** Deleted in Yjs after an import wrote them. */
  readonly removed: IdSet;
  /** Values that lost a conflict. */
  readonly declined: IdSet;
  /** Items that a document cannot hold. */
  readonly failed: IdSet;
  readonly links: readonly Link[];
  /** Checksums of marks and attributes, whose values Yjs drops when they change. */
  readonly checksums: ReadonlyMap<Id, readonly number[]>;
  /** The blocks whose ID does not spell the ID of their Yjs element. */
  readonly aliases: ReadonlyMap<string, Id>;
  readonly baselines: readonly Baseline[];
  readonly copies: readonly Copy[];
  /** Deleted in Driftwood, and then in Yjs. */
  readonly erased: IdSet;
  /** For an import's replica ID, the items whose duplicates from that import have been repaired. */
  readonly retired: ReadonlyMap<string, IdSet>;
}

/** Equal records give equal bytes, whatever the order of `clients`. */
export function encodeRecord(record: ImportRecord, clients: Clients): Uint8Array {
  const bytes: number[] = [];
  const number = (value: number): void => {
    for (; value > 127; value = Math.floor(value / 128)) bytes.push((value % 128) + 128);
    bytes.push(value);
  };
  const signed = (value: number): void => number(value < 0 ? -2 * value - 1 : 2 * value);
  const list = <T>(items: readonly T[], write: (item: T) => void): void => {
    number(items.length);
    for (const item of items) write(item);
  };
  const string = (text: string): void => list([...new TextEncoder().encode(text)], number);
  const [client, replica, checksum] = [
    internOnWrite(number, number),
    internOnWrite(number, string),
    internOnWrite(number, number),
  ];
  const clocks = new Map<number, number>();
  const id = (value: Id, length = 0): void => {
    const owner = clients.clientOf(value);
    client(owner);
    signed(clockOf(value) - (clocks.get(owner) ?? 0));
    clocks.set(owner, clockOf(value) + length);
  };
  const range = ([start, end]: IdRange): void => {
    number(end - start);
    id(start, end - start);
  };
  const set = ({ ranges }: IdSet): void =>
    list(
      [...ranges].sort(([a], [b]) => clients.clientOf(a) - clients.clientOf(b) || a - b),
      range,
    );

  for (const field of [FORMAT, record.generation, record.weight]) number(field);
  // Written and obsolete IDs alternate, so their union has few ranges.
  for (const ids of [
    IdSet.union([record.written, record.obsolete]),
    record.obsolete,
    record.removed,
    record.declined,
    record.failed,
  ])
    set(ids);
  let seq = 0;
  list(record.links, (link) => {
    replica(link.replica);
    signed(link.seq - seq);
    range([link.id, link.id + link.length]);
    seq = link.seq + link.length;
  });
  list([...record.checksums], ([item, sums]) => {
    id(item);
    list(sums, checksum);
  });
  list([...record.aliases], ([block, item]) => {
    string(block);
    id(item);
  });
  const { baselines, copies, erased, retired } = record;
  if (baselines.length + copies.length + erased.size + retired.size === 0) return Uint8Array.from(bytes);
  list(baselines, (baseline) => {
    range([baseline.id, baseline.id + baseline.length]);
    list(baseline.sums, checksum);
  });
  list(copies, ({ originals, ids }) => [originals, ids].forEach((side) => list(rangesOf(side), range)));
  set(erased);
  set(new IdSet());
  list([...retired], ([owner, ids]) => {
    replica(owner);
    set(ids);
  });
  return Uint8Array.from(bytes);
}

export function decodeRecord(bytes: Uint8Array, clients: Clients): ImportRecord {
  let offset = 0;
  const number = (): number => {
    for (let value = 0, scale = 1; scale < Number.MAX_SAFE_INTEGER; scale *= 128) {
      const byte = bytes[offset++] ?? damaged();
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
    return damaged();
  };
  const signed = (value = number()): number => (value % 2 === 0 ? value / 2 : -(value + 1) / 2);
  const list = <T>(read: () => T, length = number()): T[] =>
    length > bytes.length ? damaged() : Array.from({ length }, () => read());
  const string = (): string => new TextDecoder().decode(Uint8Array.from(list(number)));
  const [client, replica, checksum] = [
    internOnRead(number, number),
    internOnRead(number, string),
    internOnRead(number, number),
  ];
  const clocks = new Map<number, number>();
  const range = (length = number()): IdRange => {
    const owner = client();
    const clock = (clocks.get(owner) ?? 0) + signed();
    if (clock < 0 || clockOf(clock + length) !== clock + length) damaged();
    clocks.set(owner, clock + length);
    return [clients.id(owner, clock), clients.id(owner, clock + length)];
  };
  const id = (): Id => range(0)[0];
  const set = (): IdSet => new IdSet(list(range));

  if (number() !== FORMAT)
    throw new DriftwoodError(
      "FORMAT_TOO_NEW",
      "a later version of driftwood-sync has imported into this document; update the package",
    );
  const [generation, weight, handled, obsolete, removed, declined, failed] = [
    number(),
    number(),
    set(),
    set(),
    set(),
    set(),
    set(),
  ];
  let [end, linked] = [0, 0];
  const bounded = ([first, last] = range()): IdRange =>
    (linked += last - first) > LINKED_MAX ? damaged() : [first, last];
  const links = list((): Link => {
    const [owner, seq, [first, last]] = [replica(), end + signed(), bounded()];
    end = seq + last - first;
    return { replica: owner, seq, id: first, length: last - first };
  });
  const [checksums, aliases] = [
    new Map(list(() => [id(), list(checksum)] as const)),
    new Map(list(() => [string(), id()] as const)),
  ];
  const hasMore = offset < bytes.length;
  const more = <T>(read: () => T): T[] => (hasMore ? list(read) : []);
  const baselines = more(([first, last] = bounded()): Baseline => ({
    id: first,
    length: last - first,
    sums: list(checksum),
  }));
  const copies = more((): Copy => ({ originals: idsOf(list(bounded)), ids: idsOf(list(bounded)) }));
  const [erased, , retired] = [
    new IdSet(more(bounded)),
    more(range), // unused
    new Map(more(() => [replica(), set()] as const)),
  ];
  if (offset !== bytes.length || copies.some(({ originals, ids }) => originals.length !== ids.length)) damaged();
  return {
    generation,
    weight,
    written: handled.difference(obsolete),
    obsolete,
    removed,
    declined,
    failed,
    links,
    checksums,
    aliases,
    baselines,
    copies,
    erased,
    retired,
  };
}

/** Writes a value's index in a table, followed by the value if it is new. */
function internOnWrite<T>(number: (index: number) => void, write: (value: T) => void): (value: T) => void {
  const table = new Map<T, number>();
  return (value) => {
    number(table.get(value) ?? table.size);
    if (table.has(value)) return;
    table.set(value, table.size);
    write(value);
  };
}

function internOnRead<T>(number: () => number, read: () => T): () => T {
  const table: T[] = [];
  return () => {
    const index = number();
    if (index === table.length) table.push(read());
    return table[index] ?? damaged();
  };
}

export function damaged(): never {
  throw new DriftwoodError(
    "BAD_BYTES",
    'the root "driftwood:yjs" holds a damaged import record; restore only that root from a version before it was overwritten',
  );
}
