/** Whether two storable values have the same content. A property that is `undefined` counts as absent. */
export function isSameValue(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  // A small `bigint` is read back as a number.
  if (typeof a === "number" && typeof b === "bigint") return Number.isSafeInteger(a) && BigInt(a) === b;
  if (typeof a === "bigint" && typeof b === "number") return isSameValue(b, a);
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if ((Array.isArray(a) && Array.isArray(b)) || (a instanceof Uint8Array && b instanceof Uint8Array)) {
    return a.length === b.length && (a as unknown[]).every((item, index) => isSameValue(item, b[index]));
  }
  const tag = (value: object): string => Object.prototype.toString.call(value);
  return tag(a) === tag(b) && Object.keys({ ...a, ...b }).every((key) => isSameValue(a[key as keyof object], b[key as keyof object]));
}
