/** Keeps a TanStack DB collection equal to a source of records. */
import { DriftwoodError, reportUncaught } from "../error.js";
import type { Unsubscribe } from "../types.js";
import { isFields } from "./fields.js";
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

type Handler = (params: { transaction: { mutations: readonly Mutation[] } }) => Promise<void>;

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

export interface Source {
  ids(): Iterable<string>;
  /** The same object until the record changes. */
  record(id: string): unknown;
  subscribe(changed: (ids: Iterable<string>) => void): Unsubscribe;
  /** A source that returns a promise gets the next transaction only after it has settled. */
  write(mutations: readonly Mutation[]): void | Promise<void>;
}

export function collectionOptions<R extends object>(source: Source, toRow: (record: never, id: string) => unknown = (record) => record): CollectionOptions<R> {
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
    // The local state is all that an offline device has, so the collection does not wait for a relay.
    markReady();
    return () => {
      refresh = undefined;
      unsubscribe();
    };
  };

  /** The keys of refused insertions. TanStack DB accepts updates and deletions of such a row until it has rolled the row back. */
  const refused = new Set<string>();
  /** The last transaction, while it is unfinished. Transactions run in order, because each may depend on the rows of the one before. */
  let previous: Promise<unknown> | undefined;

  const hasRow = (id: string): boolean => rowOf(source.record(id), id) !== undefined;

  const write = (mutations: readonly Mutation[]): void | Promise<void> => {
    for (const { type, key } of mutations) {
      if (type !== "insert" && refused.has(key) && !hasRow(key)) throw new DriftwoodError("ROW_MISSING", `row "${key}" does not exist, because its insertion failed`);
      refused.delete(key);
    }
    const fail = (error: unknown): never => {
      for (const { type, key } of mutations) if (type === "insert" && !hasRow(key)) refused.add(key);
      throw error;
    };
    try {
      return source.write(mutations)?.catch(fail);
    } catch (error) {
      return fail(error);
    }
  };

  const handler: Handler = async ({ transaction: { mutations } }) => {
    if (mutations.some(({ key }) => typeof key !== "string")) throw new DriftwoodError("INVALID_ARGUMENT", "the id of a row must be a string");
    let settled: Promise<unknown> | undefined;
    try {
      const written = previous === undefined ? write(mutations) : previous.then(() => write(mutations));
      previous = settled = written?.catch(() => undefined);
      await written;
    } finally {
      if (previous === settled) previous = undefined;
      // TanStack DB drops its optimistic rows when the handler ends, so the real ones must have arrived by then.
      refresh?.(mutations.map(({ key }) => key));
    }
  };

  return { getKey: (row) => (row as { id: string }).id, sync: { sync, rowUpdateMode: "full" }, onInsert: handler, onUpdate: handler, onDelete: handler };
}
