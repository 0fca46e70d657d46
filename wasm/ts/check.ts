import { DriftwoodError } from "./error.js";
import type { Kind } from "./types.js";

/** A string, or an error that says what should have been one: WebAssembly would take anything for a string. */
export function checkedText(value: unknown, what: string): string {
  if (typeof value !== "string") throw new DriftwoodError("INVALID_ARGUMENT", `${what} must be a string`);
  return value;
}

/** A string of whole characters: half of a pair of surrogates would be lost on its way into the module. */
export function checkedCharacters(value: unknown, what: string): string {
  const text = checkedText(value, what);
  if (/[\ud800-\udfff]/u.test(text)) {
    throw new DriftwoodError("SPLIT_SURROGATE", "the text contains half a surrogate pair");
  }
  return text;
}

/** Bytes. */
export function checkedBytes(value: unknown): Uint8Array {
  if (!(value instanceof Uint8Array)) throw new DriftwoodError("INVALID_ARGUMENT", "expected a Uint8Array");
  return value;
}

/** A function to call. */
export function checkedFunction<F>(value: F, what = "the listener"): F {
  if (typeof value !== "function") throw new DriftwoodError("INVALID_ARGUMENT", `${what} must be a function`);
  return value;
}

/** Which of some names this is. */
export function checkedName(value: unknown, names: readonly string[], what: string): number {
  const number = names.indexOf(value as string);
  if (number < 0) throw new DriftwoodError("INVALID_ARGUMENT", `${what} must be one of ${names.join(", ")}`);
  return number;
}

export function checkedFlag(value: unknown, what: string): boolean {
  if (typeof value !== "boolean") throw new DriftwoodError("INVALID_ARGUMENT", `${what} must be true or false`);
  return value;
}

/** The limit for JSON that has no limit of its own. */
const JSON_LENGTH_MAX = 8 << 20;

/**
 * `JSON.stringify` that stops once the result is certain to exceed `lengthMax` characters. A value that repeats an object, or a
 * sparse array, could otherwise block the thread for minutes.
 */
export function boundedJson(value: unknown, lengthMax = JSON_LENGTH_MAX, tooLong = jsonTooLong): string {
  let length = 0;
  return JSON.stringify(value, function (this: unknown, key, part: unknown) {
    length += 1 + (part === undefined || Array.isArray(this) ? 0 : key.length);
    if (typeof part === "string" || part instanceof Uint8Array) length += part.length;
    if (length + (Array.isArray(part) ? part.length : 0) > lengthMax) throw tooLong();
    return part;
  });
}

const jsonTooLong = (): DriftwoodError => new DriftwoodError("LIMIT_VALUE", "the value exceeds 8 MiB as JSON; put less in it");

/** A value as JSON. */
export function checkedJson(value: unknown, lengthMax?: number, tooLong?: () => DriftwoodError): string {
  try {
    // Of a function, say, there is none.
    return checkedText(boundedJson(value, lengthMax, tooLong), "JSON");
  } catch (cause) {
    if (cause instanceof DriftwoodError && cause.code.startsWith("LIMIT_")) throw cause;
    throw new DriftwoodError("INVALID_VALUE", "the value must be serialisable as JSON", { cause });
  }
}

/** What an embed is: an object with what it shows. */
export function isEmbed(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Uint8Array);
}

/** An offset, index or length: a whole number from 0. */
export function checkedCount(value: unknown, what: string): number {
  if (!Number.isInteger(value) || (value as number) < 0) {
    throw new DriftwoodError("INVALID_ARGUMENT", `${what} must be a non-negative integer`);
  }
  // The module counts in 32 bits; no text or list is longer.
  return Math.min(value as number, 0xffff_ffff);
}

/** Refuses unknown options. A misspelt `relay` would otherwise give a document that never syncs. */
export function checkOptions(caller: string, options: unknown, names: readonly string[]): void {
  for (const key of Object.keys(Object(options))) {
    if (!names.includes(key)) throw new DriftwoodError("INVALID_ARGUMENT", `${caller} takes { ${names.join(", ")} }, and not "${key}"`);
  }
}

/** Whether the arguments after the first are the index and the array that `names.map(callback)` passes. */
export function isFromArrayMethod(extra: readonly unknown[]): boolean {
  return extra.length === 2 && typeof extra[0] === "number" && Array.isArray(extra[1]);
}

const WRITERS = { map: "assign", list: "push", text: "insert", set: "add", counter: "add", tree: "create" } satisfies Record<Kind, string>;

/** Refuses further arguments of a `call` that only returns a container. `doc.set("title", "Trip")` would otherwise store nothing. */
export function checkNoValue(extra: readonly unknown[], kind: Kind, call: string, plainWrite?: string): void {
  if (extra.length === 0 || isFromArrayMethod(extra)) return;
  const remedy = `call ${WRITERS[kind]}() on the result${plainWrite ? `, or store a plain value with ${plainWrite}` : ""}`;
  throw new DriftwoodError("INVALID_ARGUMENT", `${call} returns a ${kind} and takes no value; ${remedy}`);
}

/** A namespace, or `undefined` for the default one. */
export function checkedNamespace(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  const namespace = checkedCharacters(value, "namespace");
  if (namespace === "" || namespace.length > 1024) throw new DriftwoodError("INVALID_ARGUMENT", "namespace must have 1 to 1,024 characters");
  return namespace;
}
