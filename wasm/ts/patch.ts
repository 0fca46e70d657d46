/** Computes what a map contains after `assign`: the given fields, and at every depth the keys that they omit. */
import { type Fields, isFields, own } from "./assign.js";
import { isSameStored } from "./same-value.js";

/** How many neighbouring old elements an edited element is compared with. */
const CANDIDATES_MAX = 32;
/** The depth to which a fingerprint reads a value, which may be circular. */
const FINGERPRINT_DEPTH = 4;

export function patched(before: Fields, patch: Fields): Fields {
  const keys = Object.keys(before);
  if (keys.length === 0) return patch;
  const entries: [string, unknown][] = [];
  for (const [key, value] of Object.entries(patch))
    if (value !== undefined) entries.push([key, patchedValue(own(before, key), value)]);
  for (const key of keys) if (!Object.hasOwn(patch, key)) entries.push([key, before[key]]);
  return Object.fromEntries(entries);
}

function patchedValue(before: unknown, patch: unknown): unknown {
  if (before === patch) return patch;
  if (isFields(before) && isFields(patch)) return patched(before, patch);
  if (!Array.isArray(before) || !Array.isArray(patch) || !before.some((old) => typeof old === "object")) return patch;
  const sources = sourcesOf(before, patch);
  return patch.map((element, index) => patchedValue(before[sources[index] ?? -1], element));
}

/**
 * For each new record, the index of its old version. Position alone is no evidence, because a new record would then inherit the fields of
 * the one that it replaces. crdt/src/doc/serde/merge.rs has the same rules.
 */
function sourcesOf(before: readonly unknown[], after: readonly unknown[]): (number | undefined)[] {
  const given = new Set(after.flatMap((element) => (isFields(element) ? Object.keys(element) : [])));
  const identityOf = (element: unknown): string =>
    fingerprint(isFields(element) ? (hasId(element) ? { id: element["id"] } : pick(element, given)) : element);
  const unused = new Map<string, number[]>();
  for (let index = before.length - 1; index >= 0; index--) {
    const identity = identityOf(before[index]);
    if (!unused.get(identity)?.push(index)) unused.set(identity, [index]);
  }
  const sources = Array.from(after, (element) => unused.get(identityOf(element))?.pop());
  // An edited record without an ID is among the old elements that follow the source of its predecessor.
  const used = new Set(sources);
  let next = 0;
  after.forEach((element, index) => {
    for (let at = next; sources[index] === undefined && at < next + CANDIDATES_MAX && !used.has(at); at++)
      if (isEdited(before[at], element)) used.add((sources[index] = at));
    next = (sources[index] ?? next - 1) + 1;
  });
  return sources;
}

const hasId = (record: Fields): boolean => (own(record, "id") ?? null) !== null;

function pick(record: Fields, keys: ReadonlySet<string>): Fields {
  return Object.fromEntries(Object.entries(record).filter(([key]) => keys.has(key)));
}

function fingerprint(value: unknown, depth = FINGERPRINT_DEPTH): string {
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value !== "object" || value === null) return String(value);
  if (depth === 0) return "";
  const parts = Object.entries(value).filter(([, part]) => part !== undefined);
  return `{${parts
    .map(([key, part]) => `${key}:${fingerprint(part, depth - 1)}`)
    .sort()
    .join()}}`;
}

/** Whether both are arrays, or `after` is a record without an ID, and at least half of its fields are unchanged. */
function isEdited(before: unknown, after: unknown): boolean {
  if (Array.isArray(before) && Array.isArray(after)) return true;
  if (!isFields(before) || !isFields(after) || hasId(after)) return false;
  const keys = Object.keys(after).filter((key) => after[key] !== undefined);
  return 2 * keys.filter((key) => includes(own(before, key), after[key])).length >= Math.max(1, keys.length);
}

/** Whether two values are equal, apart from the keys that `part` omits. */
function includes(whole: unknown, part: unknown): boolean {
  if (isFields(whole) && isFields(part)) return Object.keys(part).every((key) => includes(own(whole, key), part[key]));
  if (!Array.isArray(whole) || !Array.isArray(part)) return isSameStored(whole, part);
  return whole.length === part.length && whole.every((element, index) => includes(element, part[index]));
}
