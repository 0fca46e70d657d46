/** Writes the mutations of a collection to the maps that hold its records. */
import { DriftwoodError } from "../error.js";
import { type AnyNode, ContainerNode } from "../node.js";
import { isSameValue } from "../same-value.js";
import type { Path } from "../schema/validator.js";
import type { DocMap, Value } from "../types.js";
import { checkEntry, type Fields, isFields, own, type Step } from "../assign.js";
import { checkLossless, checkStorable, type FieldKinds, isJson, planFields } from "./fields.js";
import { isRandomId, RowSeeds } from "./row-seeds.js";

/** The parts of TanStack DB's `PendingMutation` that are needed here. */
export interface Mutation {
  readonly type: "insert" | "update" | "delete";
  readonly key: string;
  readonly original: object;
  readonly modified: object;
  readonly changes: object;
}

/** The key, and the properties that TanStack DB adds to each row. */
const NOT_STORED = new Set(["id", "$key", "$collectionId", "$origin", "$synced", "$hasPendingWrites"]);

/** The row that a record would have. */
export type RowOf = (record: Fields, key: string) => Fields | undefined;

/** The fields that one insertion or update writes. */
class RecordChange {
  readonly before: Fields;
  readonly after: Fields;
  readonly result: Fields;

  constructor(
    private readonly mutation: Mutation,
    stored: unknown,
    private readonly rowOf: RowOf,
  ) {
    const { type, modified, changes } = mutation;
    const record = isFields(stored) ? stored : {};
    // An insertion replaces the content that it meets: that of a deleted document, or a partial record.
    const names = Object.keys(type === "insert" ? { ...record, ...modified } : changes).filter(
      (name) => !NOT_STORED.has(name),
    );
    const pick = (row: object): Fields => Object.fromEntries(names.map((name) => [name, own(row as Fields, name)]));
    [this.before, this.after] = [
      pick(type === "insert" ? record : storedOriginal(mutation, record, rowOf)),
      pick(modified),
    ];
    this.result = Object.fromEntries(
      Object.entries({ ...record, ...this.after }).filter(([, value]) => value !== undefined),
    );
    for (const name of names) checkStorable(this.after[name], name);
    if (type === "insert" && Object.keys(this.result).length === 0)
      throw new DriftwoodError("INVALID_VALUE", "a row needs at least one field besides its id");
  }

  /** An insertion may replace a live record only if that record is partial: it has no row, and the inserted fields would give it one. */
  checkVacant(stored: unknown): void {
    const { type, key } = this.mutation;
    if (type !== "insert" || !isFields(stored) || Object.keys(stored).length === 0) return;
    if (this.rowOf(stored, key) || !this.rowOf({ ...stored, ...this.result }, key)) throw rowExists();
  }

  /** Whether this change answers for a path in the record. An insertion also answers for the fields that it lacks. */
  covers(path: Path, record: unknown): boolean {
    const [field] = path;
    return (
      this.mutation.type === "insert" ||
      (field !== undefined && Object.hasOwn(this.after, field) && !editsContainer(record, this.after, path))
    );
  }
}

/**
 * The row that an update started from, with its texts and counts as they are stored. A row may show them converted, such as clamped to a range.
 * A field that has changed since the app saw it keeps the value that the app saw, so that the other change stays.
 */
function storedOriginal({ key, original }: Mutation, record: Fields, rowOf: RowOf): Fields {
  const converted = Object.entries(original as Fields).filter(
    ([field, seen]) =>
      ["string", "number"].includes(typeof seen) &&
      typeof own(record, field) === typeof seen &&
      own(record, field) !== seen,
  );
  const row = (converted.length > 0 && rowOf(record, key)) || {};
  const unchanged = converted.filter(([field, seen]) => own(row, field) === seen);
  return { ...original, ...Object.fromEntries(unchanged.map(([field]) => [field, record[field]])) };
}

/** Whether `path` names a container that is edited and not replaced. As in a document, an issue that it already has does not block the edit. */
function editsContainer(item: unknown, after: unknown, [key, ...rest]: Path): boolean {
  if (!(item instanceof ContainerNode) || item.session.savepoint !== undefined) return false;
  if (key !== undefined)
    return (
      item.kind === "map" &&
      isFields(after) &&
      editsContainer((item as unknown as DocMap).get(String(key)), own(after, String(key)), rest)
    );
  return Object.prototype.toString.call(item.toJSON()) === Object.prototype.toString.call(after);
}

export function rowExists(): DriftwoodError {
  return new DriftwoodError(
    "ROW_EXISTS",
    "a record that the collection does not show has this id; use another id, or edit that record through its document",
  );
}

/** Adds the row's key to an error, because a transaction can have many rows. */
export function inRow<T>(key: string, run: () => T): T {
  try {
    return run();
  } catch (error) {
    if (!(error instanceof DriftwoodError)) throw error;
    throw new DriftwoodError(error.code, `row "${key}": ${error.message}`, { cause: error.cause });
  }
}

/** A document that is one row. */
export interface RowDocument {
  /** The map that holds the row's fields. */
  readonly map: DocMap;
  readonly isLive: boolean;
  readonly rowOf: RowOf;
  /** Whether the rest of the document hides a record that would otherwise have a row. */
  readonly hides: (record: Fields) => boolean;
}

/** Writes a mutation to a document whose row is JSON. */
export function writeRecord({ map, isLive, rowOf, hides }: RowDocument, mutation: Mutation, kinds: FieldKinds): void {
  const stored = map.toJSON();
  let change = new RecordChange(mutation, stored, rowOf);
  for (const [field, value] of Object.entries(change.after)) {
    if (!isJson(value))
      throw new DriftwoodError(
        "INVALID_VALUE",
        `the field "${field}" must be JSON; write bytes, a bigint, NaN or Infinity through the document`,
      );
  }
  if (mutation.type === "insert") {
    change = new RecordChange({ ...mutation, modified: withOriginals(change.after, stored) }, stored, rowOf);
    if (isLive) change.checkVacant(stored);
    if (hides(change.result)) throw rowExists();
  } else checkLossless(map, change.before, change.after);
  const steps =
    mutation.type === "insert"
      ? new RowSeeds(kinds).plan(map, change.before, change.after)
      : planFields(map, change.before, change.after, kinds);
  commit(
    map,
    steps,
    () => change.result,
    (path) => change.covers(path, map),
  );
}

/** Replaces each field that is the JSON copy of a stored one, so that a deleted row keeps its bytes when it is inserted again. */
function withOriginals(row: Fields, stored: Fields): Fields {
  const asJson = (value: unknown): unknown =>
    JSON.parse(JSON.stringify(value, (_key, part: unknown) => (typeof part === "bigint" ? String(part) : part)));
  return Object.fromEntries(
    Object.entries(row).map(([field, value]) => {
      const original = own(stored, field);
      return [field, !isJson(original) && isSameValue(asJson(original), value) ? original : value];
    }),
  );
}

/** Writes mutations to a map of records, as one transaction. */
export function writeRecords(map: DocMap, mutations: readonly Mutation[], kinds: FieldKinds, rowOf: RowOf): void {
  const stored = map.toJSON();
  const [changes, seeds] = [new Map<string, RecordChange | undefined>(), new RowSeeds(kinds)];
  const steps = mutations.flatMap((mutation) =>
    inRow(mutation.key, (): Step[] => {
      const { key } = mutation;
      const change = mutation.type === "delete" ? undefined : new RecordChange(mutation, own(stored, key), rowOf);
      changes.set(key, change);
      if (change === undefined) return [() => map.delete(key)];
      change.checkVacant(own(stored, key));
      const isPlainValue = map.has(key) && !(map.get(key) instanceof ContainerNode);
      checkEntry((map as unknown as AnyNode).session, key, isPlainValue ? change.result : null);
      if (isPlainValue) return [() => map.set(key, change.result as Value)];
      const { before, after } = change;
      return mutation.type === "insert" && !isRandomId(key)
        ? seeds.plan(map.map(key), before, after)
        : planFields(map.map(key), before, after, kinds);
    }),
  );
  const result: Result = (asStored) => {
    const entries = [
      ...Object.entries(stored).filter(([key]) => !changes.has(key)),
      ...[...changes].map(([key, change]) => [key, asStored(change?.result)]),
    ];
    return Object.fromEntries(entries.filter(([, record]) => record !== undefined));
  };
  commit(
    map,
    steps,
    result,
    ([key, ...path]) => changes.get(key as string)?.covers(path, map.get(key as string)) ?? false,
  );
}

/** Predicts a map's content. `asStored` converts a written value to the one that the document returns. */
type Result = (asStored: (value: unknown) => unknown) => Fields;

function commit(map: DocMap, steps: Step[], result: Result, isWritten: (path: Path) => boolean): void {
  const node = map as unknown as AnyNode;
  const write = (): void => {
    for (const step of steps) step();
  };
  if (node.session.guard === undefined) node.session.transact(write);
  // A container can end up unlike its field: a set drops repeated elements, and a text or a count keeps changes that the row did not show.
  else node.session.guard.checkAndWrite(node, result, isWritten, write, false);
}
