/** Keeps a TanStack DB collection equal to a source of records. */
import { isFields } from "../assign.js";
import { DriftwoodError, reportUncaught } from "../error.js";
import type { Unsubscribe } from "../types.js";
import { Ledger, type Transaction } from "./ledger.js";
import type { Mutation } from "./records.js";

/** A record with its key. */
export type Row<T> = Omit<T, "id"> & { id: string };

type Message<R> = { type: "insert" | "update"; value: R } | { type: "delete"; key: string };

interface SyncWriter<R> {
  begin: () => void;
  write: (message: Message<R>) => void;
  commit: () => unknown;
  markReady: () => void;
}

type Handler = (params: { transaction: Transaction }) => Promise<void>;

/**
 * The argument of TanStack DB's `createCollection`. Spread it to add options such as `id` or `gcTime`.
 *
 * The type is structural, so that it fits whichever copy of `@tanstack/db` an app has installed.
 */
export interface CollectionOptions<R extends object> {
  getKey: (row: R) => string;
  sync: { sync: (writer: SyncWriter<R>) => Unsubscribe; rowUpdateMode: "full" };
  onInsert: Handler;
  onUpdate: Handler;
  onDelete: Handler;
}

export interface Writer {
  /** Reports each mutation that it has written. If it returns a promise, the next transaction is written after that has settled. */
  write(mutations: readonly Mutation[], written: (mutation: Mutation) => void): void | Promise<void>;
  end?(): void;
}

export interface Source {
  ids(): Iterable<string>;
  /** The same object until the record changes. */
  record(id: string): unknown;
  subscribe(changed: (ids: Iterable<string>) => void): Unsubscribe;
  /** Resolves when the first records have been downloaded, or cannot be. `undefined` if the source has its records. */
  firstDownload?(): Promise<void> | undefined;
  /** Takes a transaction's place among the source's other calls. */
  begin(mutations: readonly Mutation[]): Writer;
  /** The document transaction around the last write, which may still be rolled back. */
  enclosing?(): { readonly failure: unknown } | undefined;
}

export function collectionOptions<R extends object>(
  source: Source,
  toRow: (record: never, id: string) => unknown = (record) => record,
): CollectionOptions<R> {
  let refresh: ((ids: Iterable<string>) => void) | undefined;

  /** A record that cannot be converted must not hide the others. */
  const rowOf = (record: unknown, id: string): R | undefined => {
    try {
      const fields = isFields(record) ? toRow(record as never, id) : undefined;
      return fields == null ? undefined : ({ ...fields, id } as R);
    } catch (error) {
      reportUncaught(error);
      return undefined;
    }
  };

  const sync = ({ begin, write: send, commit, markReady }: SyncWriter<R>): Unsubscribe => {
    /** The record behind each row of the collection. */
    const shown = new Map<string, unknown>();
    refresh = (ids) => {
      const messages: Message<R>[] = [];
      for (const id of ids) {
        const record = source.record(id);
        if (record === shown.get(id)) continue;
        const value = rowOf(record, id);
        if (value !== undefined) {
          messages.push({ type: shown.has(id) ? "update" : "insert", value });
          shown.set(id, record);
        } else if (shown.delete(id)) messages.push({ type: "delete", key: id });
      }
      if (messages.length === 0) return;
      begin();
      for (const message of messages) send(message);
      commit();
    };
    const unsubscribe = source.subscribe(refresh);
    refresh(source.ids());
    let isSyncing = true;
    const ready = (): void => {
      if (isSyncing) markReady();
    };
    const download = source.firstDownload?.();
    if (download === undefined) ready();
    else download.then(ready, ready);
    return () => {
      isSyncing = false;
      refresh = undefined;
      unsubscribe();
    };
  };

  let currentLedger = new Ledger();
  /** The last transaction, while it is unfinished. Transactions run in order, because each may depend on the rows of the one before. */
  let previous: Promise<unknown> | undefined;

  const storedRow = (id: string): R | undefined => rowOf(source.record(id), id);

  const handler: Handler = async ({ transaction }) => {
    const { mutations } = transaction;
    const ledger = (currentLedger = currentLedger.join(transaction));
    if (mutations.some(({ key }) => typeof key !== "string"))
      throw new DriftwoodError("INVALID_ARGUMENT", "the id of a row must be a string");
    const writer = source.begin(mutations);
    const write = (): void | Promise<void> =>
      writer.write(ledger.correct(mutations, storedRow), (mutation) => ledger.record(mutation));
    let settled: Promise<unknown> | undefined;
    try {
      const written = previous === undefined ? write() : previous.then(write);
      previous = settled = written?.catch(() => undefined);
      const enclosing = source.enclosing?.();
      await written;
      if (enclosing?.failure !== undefined) throw enclosing.failure;
    } finally {
      if (previous === settled) previous = undefined;
      // TanStack DB drops its optimistic rows when the handler ends, so the real ones must have arrived by then.
      refresh?.(mutations.map(({ key }) => key));
      writer.end?.();
    }
  };

  return {
    getKey: (row) => (row as { id: string }).id,
    sync: { sync, rowUpdateMode: "full" },
    onInsert: handler,
    onUpdate: handler,
    onDelete: handler,
  };
}
