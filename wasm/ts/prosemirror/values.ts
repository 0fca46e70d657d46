/** Comparing, converting and measuring the values that marks hold. */
import { DriftwoodError } from "../error.js";
import type { Attributes, Value } from "../types.js";

/** The engine's limit for one value. */
export const VALUE_BYTES_MAX = 512 * 1024;
/** Leaves room for the levels that the page format wraps around an attribute. */
const DEPTH_MAX = 56;

/** Converting stops at this estimated size, because a value that repeats an object can expand exponentially. */
const CONVERTED_BYTES_MAX = 16 * VALUE_BYTES_MAX;
/** What each part of a value counts. A value that fits has at most 131,072 parts, since {@link sizeOf} counts four bytes for each. */
const PART_BYTES = 64;

export const LONE_SURROGATE = /[\ud800-\udfff]/u;

export function isObject(value: unknown): value is Attributes {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export const isStrings = (value: unknown): value is string[] =>
  Array.isArray(value) && value.every((item) => typeof item === "string");

/** `JSON.stringify` that also accepts a `bigint`. */
export function keyOf(value: unknown): string {
  try {
    return JSON.stringify(value);
  } catch {
    return JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? `${part}n` : part));
  }
}

/** Deep equality, regardless of key order. */
export function isSame(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (typeof a !== "object" || typeof b !== "object" || !a || !b || Array.isArray(a) !== Array.isArray(b)) return false;
  return changedKeys(a as Attributes, b as Attributes).length === 0;
}

export function changedKeys(a: Attributes, b: Attributes): string[] {
  return Object.keys({ ...a, ...b }).filter((key) => !isSame(a[key], b[key]));
}

/** A short non-cryptographic hash. It is part of the stored format. */
export function digest(text: string): number {
  let hash = 0;
  for (let i = 0; i < text.length; i += 1) hash = (Math.imul(hash, 31) + text.charCodeAt(i)) >>> 0;
  return hash;
}

/** Converts an attribute to a value, treating `undefined` as JSON does. Throws if a document cannot hold it. */
export function asValue(value: unknown): Value {
  return convert(value, 0, { bytes: 0 });
}

function convert(value: unknown, depth: number, total: { bytes: number }): Value {
  total.bytes += PART_BYTES + (typeof value === "string" || value instanceof Uint8Array ? value.length : 0);
  if (total.bytes > CONVERTED_BYTES_MAX) throw tooLarge();
  if (depth > DEPTH_MAX) throw new DriftwoodError("LIMIT_DEPTH", `the value is nested deeper than ${DEPTH_MAX} levels`);
  if (value === undefined || value === null) return null;
  if (typeof value === "string" && LONE_SURROGATE.test(value))
    throw new DriftwoodError("SPLIT_SURROGATE", "the value contains half a surrogate pair");
  if (["string", "number", "boolean", "bigint"].includes(typeof value) || value instanceof Uint8Array)
    return value as Value;
  if (Array.isArray(value)) return Array.from(value, (item) => convert(item, depth + 1, total));
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype && Object.getPrototypeOf(prototype))
    throw new DriftwoodError("INVALID_VALUE", "the value is not plain data");
  for (const name of Object.keys(value)) total.bytes += name.length;
  const entries = Object.entries(value).filter(([, part]) => part !== undefined);
  return Object.fromEntries(entries.map(([name, part]) => [name, convert(part, depth + 1, total)]));
}

/** Throws if a value may take more than `limit` bytes when encoded. */
export function checkSize(value: Value, limit = VALUE_BYTES_MAX): void {
  if (sizeOf(value) > limit) throw tooLarge();
}

const tooLarge = (): DriftwoodError =>
  new DriftwoodError("LIMIT_VALUE", "the value exceeds the limit of 512 KiB; upload large files and store their URL");

/** An upper bound of the encoded size. */
function sizeOf(value: Value): number {
  if (typeof value === "string")
    return 4 + (/[\u0080-\uffff]/.test(value) ? new TextEncoder().encode(value).length : value.length);
  if (value instanceof Uint8Array) return 4 + value.length;
  if (typeof value !== "object" || value === null) return 11;
  const parts = (Array.isArray(value) ? value : Object.entries(value).flat()) as Value[];
  return parts.reduce<number>((sum, part) => sum + sizeOf(part), 4);
}
