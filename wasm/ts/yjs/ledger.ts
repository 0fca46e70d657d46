/** The records of all imports into a document: which Yjs items it has received, and which dots hold them. It holds no content. */
import { IMPORTS } from "../hidden-roots.js";
import type { Session } from "../session.js";
import type { DocMap } from "../types.js";
import { type Clients, type Id, IdSet } from "./ids.js";
import { type Copy, damaged, decodeRecord, encodeRecord, type ImportRecord } from "./record.js";
import { type Dot, itemAt } from "./target.js";

/** Half of the limit for a value. */
const PART_BYTES = 256 * 1024;

export class Ledger {
  /** By the replica ID of the import. */
  readonly records = new Map<string, ImportRecord>();
  readonly written: IdSet;
  readonly obsolete: IdSet;
  readonly deleted: IdSet;
  /** Written or deleted. No import writes these items again. */
  readonly handled: IdSet;
  readonly declined: IdSet;
  readonly failed: IdSet;
  readonly erased: IdSet;
  /** For each character that is a copy, its place in that copy. */
  readonly copies = new Map<Id | undefined, { readonly copy: Copy; readonly index: number }>();
  readonly checksums = new Map<Id, readonly number[]>();
  readonly aliases = new Map<string, Id>();
  /** Whether two imports have handled the same item without knowing of each other. */
  readonly hasOverlap: boolean;
  /** For each replica, the Yjs IDs by sequence number. */
  readonly #ids = new Map<string, Id[]>();
  readonly #ordered: readonly ImportRecord[];
  #current: Map<Id | undefined, Id | undefined> | undefined;
  #baselines: Map<Id | undefined, readonly number[]> | undefined;

  constructor(session: Session, clients: Clients) {
    const map = session.root<DocMap>(IMPORTS, "map");
    for (const key of map.keys())
      if (key.endsWith(":0"))
        this.records.set(key.slice(0, -2), decodeRecord(readParts(map, key.slice(0, -2)), clients));
    const records = [...this.records.values()].sort((a, b) => a.generation - b.generation);
    const all = (field: "written" | "obsolete" | "removed" | "declined" | "failed" | "erased"): IdSet =>
      IdSet.union(records.map((record) => record[field]));
    [this.written, this.obsolete, this.declined, this.failed] = [
      all("written"),
      all("obsolete"),
      all("declined"),
      all("failed"),
    ];
    [this.erased, this.#ordered] = [all("erased"), records];
    this.deleted = IdSet.union([this.obsolete, all("removed")]);
    this.handled = IdSet.union([this.written, this.deleted]);
    this.hasOverlap = records.reduce((sum, { written }) => sum + written.size, this.obsolete.size) > this.handled.size;
    for (const record of records) this.#index(record);
  }

  #index({ links, checksums, aliases, copies }: ImportRecord): void {
    for (const { replica, seq, id, length } of links) {
      const ids = this.#ids.get(replica) ?? [];
      for (let i = 0; i < length; i += 1) ids[seq + i] = id + i;
      this.#ids.set(replica, ids);
    }
    for (const [id, sums] of checksums) this.checksums.set(id, sums);
    for (const [block, id] of aliases) this.aliases.set(block, id);
    for (const copy of copies) copy.ids.forEach((id, index) => this.copies.set(id, { copy, index }));
  }

  /** The character of which `id` is a copy, that one's original, and so on. */
  originalsOf(id: Id | undefined): Id[] {
    const chain = new Set([id]);
    for (const link of chain) {
      const place = this.copies.get(link);
      if (place) chain.add(place.copy.originals[place.index]);
    }
    return [...chain].slice(1) as Id[];
  }

  /** An item that no imported state has deleted, or else the only such copy of it. */
  currentOf(item: Id | undefined): Id | undefined {
    if (!this.#current) {
      this.#current = new Map();
      for (const copy of this.copies.keys())
        for (const id of this.deleted.has(copy) ? [] : this.originalsOf(copy))
          this.#current.set(id, this.#current.has(id) ? undefined : copy);
    }
    return this.deleted.has(item) ? this.#current.get(item) : item;
  }

  /** Empty for a character without marks, and for a plain paragraph. */
  baselineOf(item: Id | undefined): readonly number[] {
    if (!this.#baselines) {
      this.#baselines = new Map();
      for (const { id, length, sums } of this.#ordered.flatMap(({ baselines }) => baselines))
        for (let i = 0; i < length; i += 1) this.#baselines.set(id + i, sums);
    }
    return this.#baselines.get(item) ?? [];
  }

  /** The Yjs item that a dot holds, or `undefined` for a Driftwood edit. */
  idAt({ replica, seq }: Dot): Id | undefined {
    return this.#ids.get(replica)?.[seq];
  }
}

export function storeRecord(session: Session, replica: string, record: ImportRecord, clients: Clients): void {
  const [map, bytes] = [session.root<DocMap>(IMPORTS, "map"), encodeRecord(record, clients)];
  for (let start = 0; start < bytes.length; start += PART_BYTES)
    map.set(`${replica}:${start / PART_BYTES}`, bytes.slice(start, start + PART_BYTES));
}

function readParts(map: DocMap, replica: string): Uint8Array {
  const parts: Uint8Array[] = [];
  for (let item; (item = itemAt(map, `${replica}:${parts.length}`));)
    parts.push(item.value instanceof Uint8Array ? item.value : damaged());
  const bytes = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const part of parts) {
    bytes.set(part, offset);
    offset += part.length;
  }
  return bytes;
}
