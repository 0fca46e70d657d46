/** The key-value interface under attachments, and its implementation on the database that holds the documents. */
import type { RawClient, Row, RowKey } from "../core.js";
import { guardedAsync } from "../load.js";

export interface Table {
  /** Whether values may be Blobs, which a browser keeps on disk when it returns them. */
  storesBlobs: boolean;
  /** The rows whose keys begin with one of the prefixes. */
  read(prefixes: readonly RowKey[]): Promise<Row[]>;
  /** Reads and writes atomically. A returned row with the value `undefined` deletes a prefix. `change` must not throw. */
  update(prefixes: readonly RowKey[], change: (rows: Row[]) => Row[]): Promise<void>;
}

/** The user whose copy of a document it is, or `undefined` for a guest. */
export type Owner = string | undefined;

/** The first part of a key, as `layout.rs` builds it. */
export function section(kind: string, owner: Owner): string {
  return owner === undefined ? kind : `${kind}@${owner}`;
}

export function ownerOf([first]: RowKey): Owner {
  return /@(.*)/s.exec(String(first))?.[1];
}

const isRemoval = ([key]: Row): boolean => key[0] === "removed";

export class DatabaseTable implements Table {
  constructor(
    private readonly client: RawClient,
    public storesBlobs: boolean,
  ) {}

  async read(prefixes: readonly RowKey[]): Promise<Row[]> {
    return (await guardedAsync(() => this.client.read(prefixes))).filter((row) => !isRemoval(row));
  }

  /** If another tab has destroyed documents, they are closed here before `change` runs, so that it cannot store their files again. */
  async update(prefixes: readonly RowKey[], change: (rows: Row[]) => Row[]): Promise<void> {
    let isFenced = false;
    await guardedAsync(() =>
      this.client.update(prefixes, (rows) => {
        isFenced = rows.some(isRemoval);
        return isFenced ? [] : change(rows);
      }),
    );
    if (!isFenced) return;
    await this.read([]);
    await this.update(prefixes, change);
  }
}
