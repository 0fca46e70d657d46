/**
 * Inserts rows as seeds, so that equal rows from two devices have the same dots and merge to that row. As ordinary writes, their
 * texts would be joined and their counts added.
 *
 * Each seed takes one of the document's replica IDs for good, so only the rows that need one get one.
 */
import { type Fields, isFields, own, type Step } from "../assign.js";
import { DriftwoodError } from "../error.js";
import { decodeVersion } from "../inspector/version.js";
import { seedIdentity } from "../keyed-hash.js";
import { type AnyNode, ContainerNode } from "../node.js";
import { isSameValue } from "../same-value.js";
import type { Session } from "../session.js";
import type { DocMap } from "../types.js";
import { type FieldKinds, planFields } from "./fields.js";

/** A document with this many replica IDs gets no more seeds. Each adds about 9 bytes to its version vector. */
const REPLICAS_MAX = 2_048;
/** The results of `randomId()` and `crypto.randomUUID()`, which no other device generates. */
const RANDOM_ID = /^([\da-f]{32}|[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12})$/;

export const isRandomId = (id: string): boolean => RANDOM_ID.test(id);

/** The seeds of one transaction in one document. */
export class RowSeeds {
  #replicas: number | undefined;

  constructor(private readonly kinds: FieldKinds) {}

  /**
   * Plans the insertion of a row. `before` is the content that it meets, such as that of a deleted document. A text or a count that
   * differs there is deleted and written anew, because two devices would each apply the difference.
   */
  plan(record: DocMap, before: Fields, after: Fields): Step[] {
    const { kinds } = this;
    const ordinary = planFields(record, before, after, kinds);
    const renewed = Object.keys(after).filter((field) => {
      const current: unknown = record.get(field);
      const isReplaceable =
        !(current instanceof ContainerNode) || (current.kind === own(kinds, field) && addsUp(current.kind));
      return isReplaceable && !isSameValue(own(before, field), after[field]);
    });
    if (!renewed.some((field) => addsUp(own(kinds, field)))) return ordinary;
    const only = (row: Fields, isRenewed: boolean): Fields =>
      Object.fromEntries(Object.entries(row).filter(([field]) => renewed.includes(field) === isRenewed));
    const renew = (): void => {
      for (const field of renewed) if (record.has(field)) record.delete(field);
      if (!this.#seed(record, only(after, true)))
        for (const step of planFields(record, {}, only(after, true), kinds)) step();
    };
    return [...planFields(record, only(before, false), only(after, false), kinds), renew];
  }

  /** Writes fields that the record lacks. Returns `false` if they need no seed or cannot have one. */
  #seed(record: DocMap, fields: Fields): boolean {
    const [{ session }, path] = [record as unknown as AnyNode, keysTo(record as unknown as AnyNode)];
    const row = sorted(fields, this.kinds);
    const additive = Object.entries(row).filter(
      ([field, value]) =>
        addsUp(own(this.kinds, field)) && ["string", "number"].includes(typeof value) && Boolean(value),
    );
    if (path === undefined || additive.length === 0) return false;
    (record as unknown as AnyNode).checkNotOrphaned();
    const fill = (draft: Session): void => {
      const map = path.slice(1).reduce((outer, key) => outer.map(key), draft.root<DocMap>(path[0] as string, "map"));
      for (const step of planFields(map, {}, row, this.kinds)) step();
    };
    this.#replicas ??= decodeVersion(session.ask((raw) => raw.version())).size;
    // A seed that the document already has belongs to a row that was deleted since.
    for (let generation = 0; this.#replicas < REPLICAS_MAX; generation++) {
      const { name, mask } = seedIdentity(session, JSON.stringify(["row", path, additive, generation]), sortKey(row));
      if (!isApplied(() => session.seed(name, fill, true, mask))) continue;
      this.#replicas += 1;
      if (session.guard !== undefined) session.guard.hasWritten = true;
      return true;
    }
    return false;
  }
}

const addsUp = (kind: string | undefined): boolean => kind === "text" || kind === "counter";

function isApplied(seed: () => boolean): boolean {
  try {
    return seed();
  } catch (error) {
    if (error instanceof DriftwoodError && error.code === "SEED_CHANGED") return false;
    throw error;
  }
}

/** The keys that lead to a map. A seed starts from an empty document, so it cannot reach into a list or a tree. */
function keysTo({ outer, key = "" }: AnyNode): string[] | undefined {
  if (outer === undefined) return [key];
  const keys = outer.kind === "map" ? keysTo(outer) : undefined;
  return keys && [...keys, key];
}

const sortKey = (value: unknown): string =>
  JSON.stringify(value, (_key, part: unknown) => (typeof part === "bigint" ? `${part}n` : part)) ?? "";

/** A set's elements, each once and in a fixed order. */
function distinct(elements: readonly unknown[]): unknown[] {
  const ordered = [...elements].sort((a, b) => Number(sortKey(a) > sortKey(b)) - Number(sortKey(a) < sortKey(b)));
  return ordered.filter((element, index) => index === 0 || !isSameValue(element, ordered[index - 1]));
}

/** Equal rows must be written in the same order: their fields, and the keys and elements of their containers. */
function sorted(fields: Fields, kinds: FieldKinds = {}): Fields {
  return Object.fromEntries(
    Object.keys(fields)
      .sort()
      .map((field) => {
        const [kind, value] = [own(kinds, field), fields[field]];
        if (kind === "set" && Array.isArray(value)) return [field, distinct(value)];
        return [field, kind === "map" && isFields(value) ? sorted(value) : value];
      }),
  );
}
