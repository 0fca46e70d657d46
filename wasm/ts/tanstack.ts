/** `driftwood-sync/tanstack`: collections for the live queries of TanStack DB. */
import { checkedCharacters, checkedFunction, checkedName, checkOptions } from "./check.js";
import { DriftwoodError } from "./error.js";
import { MapNode } from "./map.js";
import { type CollectionOptions, collectionOptions, type Row } from "./tanstack/collection.js";
import { type Fields, own } from "./assign.js";
import type { FieldKinds } from "./tanstack/fields.js";
import { inRow, type Mutation, type RowOf, writeRecord, writeRecords } from "./tanstack/records.js";
import type { AsMap, Doc, DocMap, DocSnapshot, KeyOf, Status } from "./types.js";
import { internals, type Reservation } from "./workspace/internals.js";
import { forEachLimited } from "./workspace/scheduling.js";
import type { Workspace } from "./workspace/types.js";

export type { CollectionOptions, Row };

/** How many documents one transaction deletes or restores at a time. */
const OPEN_MAX = 32;
/** How long an insertion waits for the download of the deleted document that it replaces. */
const DOWNLOAD_WAIT_MS = 5_000;

/** The fields to create as containers, whose concurrent changes merge. Any other field is one value, and the last write wins. */
export type FieldContainers<T> = { readonly [K in keyof T]?: "text" | "set" | "counter" | "map" };

export interface MapCollectionOptions<M, T> {
  /** A map from IDs to records. */
  readonly map: DocMap<M>;
  readonly containers?: FieldContainers<NoInfer<T>>;
  /** Derives a row's fields from a record, for defaults and migrations. If it returns `undefined`, the record has no row. */
  readonly toRow?: (record: Partial<AsMap<M[keyof M]>>, id: string) => T | undefined;
}

export interface WorkspaceCollectionOptions<S, T> {
  /** Its summaries are the rows, so `summarize` must return an object with the fields of `map`, or `undefined` for no row. */
  readonly workspace: Workspace<S, T>;
  /** The name of the root map that receives the written fields in each document. */
  readonly map: KeyOf<NoInfer<S>, object, readonly unknown[]>;
  readonly containers?: FieldContainers<NonNullable<NoInfer<T>>>;
}

/**
 * A collection with one row for each entry of a map. The key is the row's `id`.
 *
 * ```ts
 * const todos = createCollection(mapCollectionOptions({ map: doc.map("todos") }));
 * ```
 */
export function mapCollectionOptions<M, T = AsMap<M[keyof M]>>(
  options: MapCollectionOptions<M, T>,
): CollectionOptions<Row<T>> {
  checkOptions("mapCollectionOptions", options, ["map", "containers", "toRow"]);
  const map: unknown = options?.map;
  if (!(map instanceof MapNode)) throw new DriftwoodError("INVALID_ARGUMENT", "map must be a map of an open document");
  const kinds = checkedKinds(options.containers);
  const toRow = options.toRow && checkedFunction(options.toRow, "toRow");
  const rowOf: RowOf = (record, id) => (toRow === undefined ? record : converted(() => toRow(record as never, id)));
  return collectionOptions(
    {
      ids: () => map.keys(),
      record: (id) => own(map.toJSON(), id),
      subscribe: (changed) => map.subscribe((_snapshot, { keys }) => changed(keys)),
      begin: () => ({
        write(mutations, written) {
          checkAccess(map.session.status.current);
          writeRecords(map, mutations, kinds, rowOf);
          for (const mutation of mutations) written(mutation);
        },
      }),
      enclosing: () => map.session.savepoint,
    },
    toRow,
  );
}

/**
 * A collection with one row for each summary of a workspace. A row's `id` is its document's name without the prefix.
 *
 * ```ts
 * const documents = await workspace("issues/", { relay, summarize: (issue) => issue.meta });
 * const issues = createCollection(workspaceCollectionOptions({ workspace: documents, map: "meta" }));
 * ```
 */
export function workspaceCollectionOptions<S, T extends object | undefined>(
  options: WorkspaceCollectionOptions<S, T>,
): CollectionOptions<Row<NonNullable<T>>> {
  checkOptions("workspaceCollectionOptions", options, ["workspace", "map", "containers"]);
  const workspace = options?.workspace;
  if (typeof workspace?.summaries !== "function")
    throw new DriftwoodError("INVALID_ARGUMENT", "workspace must be the result of await workspace()");
  const [root, kinds, { prefix }] = [
    checkedCharacters(options.map, "map"),
    checkedKinds(options.containers),
    workspace,
  ];
  const idsOf = (names: readonly string[]): string[] => names.map((name) => name.slice(prefix.length));

  const {
    publisher,
    summarize,
    summary = (name: string) => workspace.summaries().get(name),
    isLive = (name: string) => workspace.has(name),
    reserve = (edited: string[]): Reservation => ({
      update: (edit) => workspace.update<DocSnapshot>(edited, edit),
      delete: (name) => workspace.delete(name),
      restore: (name) => workspace.restore(name),
      end: () => undefined,
    }),
  } = internals.get(workspace) ?? {};

  const write = (doc: Doc, mutation: Mutation, wasRefused: boolean): void =>
    inRow(mutation.key, () => {
      checkAccess(doc.status, wasRefused);
      const summaryOf = (content: object): Fields | undefined =>
        converted(() => summarize?.(content as never, doc.name));
      const rowOf = (record: Fields): Fields | undefined => summaryOf({ ...doc.toJSON(), [root]: record });
      const hides = (record: Fields): boolean =>
        Object.keys(doc.toJSON()).some((name) => name !== root) &&
        !rowOf(record) &&
        summaryOf({ [root]: record }) !== undefined;
      writeRecord({ map: doc.map(root), isLive: isLive(doc.name), rowOf, hides }, mutation, kinds);
    });

  const writeAll = async (
    calls: Reservation,
    mutations: readonly Mutation[],
    written: (mutation: Mutation) => void,
  ): Promise<void> => {
    const edits = new Map(
      mutations.filter(({ type }) => type !== "delete").map((mutation) => [prefix + mutation.key, mutation]),
    );
    const forbidden = new Set(
      workspace.status.refused.filter(({ code }) => code === "FORBIDDEN").map(({ name }) => name),
    );
    let deleted: Set<string> | undefined;
    // One byte encodes the empty version.
    const isMissing = (doc: Doc): boolean =>
      doc.version().length === 1 &&
      doc.status.state !== "local" &&
      (deleted ??= new Set(workspace.deletedNames())).has(doc.name);
    const unchanged = new Set<string>();
    const updating = calls.update((doc, name) => {
      const mutation = edits.get(name) as Mutation;
      const edit = (): void => {
        const before = mutation.type === "insert" && doc.version().join();
        write(doc, mutation, forbidden.has(name));
        if (before && before === doc.version().join()) unchanged.add(name);
        written(mutation);
      };
      return isMissing(doc) ? downloaded(doc).then(edit) : edit();
    });
    const deleting = forEachLimited(
      mutations.filter(({ type }) => type === "delete"),
      OPEN_MAX,
      async (mutation) => {
        await calls.delete(prefix + mutation.key);
        written(mutation);
      },
    );
    const [{ updated, failed }] = await Promise.all([updating, deleting.catch(() => undefined)]);
    // Inserting the unchanged row of a deleted document writes nothing.
    await forEachLimited(
      updated.filter((name) => unchanged.has(name) && !isLive(name)),
      OPEN_MAX,
      (name) => calls.restore(name),
    );
    await deleting;
    if (failed[0] !== undefined) throw failed[0].error;
  };

  return collectionOptions({
    ids: () => idsOf(workspace.names()),
    record: (id) => summary(prefix + id),
    subscribe: (refresh) =>
      workspace.on("change", ({ created, changed, deleted }) => refresh(idsOf([...created, ...changed, ...deleted]))),
    firstDownload: () => publisher?.firstSummaries(),
    begin(all) {
      const namesOf = (isDeletion: boolean): string[] =>
        all.filter(({ type }) => (type === "delete") === isDeletion).map(({ key }) => prefix + key);
      const calls = reserve(namesOf(false), namesOf(true));
      return { write: (mutations, written) => writeAll(calls, mutations, written), end: () => calls.end() };
    },
  });
}

/** `wasRefused` says that the relay has refused an earlier edit, which is all that is known of a document that it does not list. */
function checkAccess({ access }: Status, wasRefused = false): void {
  if (access === "unknown" ? wasRefused : access !== "write")
    throw new DriftwoodError("FORBIDDEN", "this user has no write access to the document");
}

/** A conversion that throws gives no row. */
function converted(convert: () => unknown): Fields | undefined {
  try {
    return (convert() as Fields | null) ?? undefined;
  } catch {
    return undefined;
  }
}

/** Waits for the content of a deleted document. An insertion cannot remove old fields that this device has not seen. */
async function downloaded(doc: Doc): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise((resolve) => {
    timer = setTimeout(resolve, doc.status.state === "offline" ? 0 : DOWNLOAD_WAIT_MS);
  });
  await Promise.race([doc.synced(), timeout]).finally(() => clearTimeout(timer));
  if (!doc.status.synced)
    throw new DriftwoodError(
      "OFFLINE",
      `the deleted document "${doc.name}" must be downloaded first, and no relay has sent it`,
    );
}

function checkedKinds(containers: object = {}): FieldKinds {
  for (const [field, kind] of Object.entries(containers)) {
    if (kind !== undefined) checkedName(kind, ["text", "set", "counter", "map"], `the container of "${field}"`);
  }
  return containers as FieldKinds;
}
