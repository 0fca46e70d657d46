/** Holds the attachments of documents that are not stored. */
import type { ClientInfo, Row, RowKey, Setup } from "../core.js";
import { encodeKey } from "../storage/encoding.js";
import { type Owner, ownerOf, section, type Table } from "./table.js";

export class MemoryTable implements Table {
  storesBlobs = false;
  readonly #rows = new Map<string, Row>();

  async read(prefixes: readonly RowKey[]): Promise<Row[]> {
    return this.#find(prefixes);
  }

  async update(prefixes: readonly RowKey[], change: (rows: Row[]) => Row[]): Promise<void> {
    for (const [key, value] of change(this.#find(prefixes))) {
      if (value === undefined) for (const [found] of this.#find([key])) this.#rows.delete(encodeKey(found));
      else this.#rows.set(encodeKey(key), [key, value]);
    }
  }

  /** The guest and `user`; without a user, all owners. */
  ownersVisibleTo(user: Owner): Owner[] {
    return user === undefined ? [...new Set(this.#find([[]]).map(([key]) => ownerOf(key)))] : [undefined, user];
  }

  /** Moves a guest's attachments to the user who has signed in. */
  adopt(document: string, user: string): void {
    for (const [key, value] of this.#find([[]])) {
      if (key[1] !== document || ownerOf(key) !== undefined) continue;
      const moved = [section(String(key[0]), user), ...key.slice(1)];
      this.#rows.delete(encodeKey(key));
      this.#rows.set(encodeKey(moved), [moved, value]);
    }
  }

  clear(): void {
    this.#rows.clear();
  }

  #find(prefixes: readonly RowKey[]): Row[] {
    return [...this.#rows.values()].filter(([key]) =>
      prefixes.some((prefix) => prefix.every((part, index) => part === key[index])),
    );
  }
}

/** By namespace and relays. A table outlives its client, so that the next client uploads what is left. */
const tables = new Map<string | undefined, Map<string, MemoryTable>>();

export function memoryTableOf({ namespace, relays }: ClientInfo): MemoryTable {
  const byRelays = tables.get(namespace) ?? new Map<string, MemoryTable>();
  const table = byRelays.get(relays.join(" ")) ?? new MemoryTable();
  tables.set(namespace, byRelays.set(relays.join(" "), table));
  return table;
}

/** The tables that `unsent`, `destroy` and `wipe` cover with these options. */
export function memoryTables({ namespace, adapter }: Setup): MemoryTable[] {
  return adapter === undefined ? [...(tables.get(namespace)?.values() ?? [])] : [];
}
