/** Whether two storable values have the same content. A property that is `undefined` counts as absent. */
export function isSameValue(
  a: unknown,
  b: unknown,
  isSameScalar: (a: unknown, b: unknown) => boolean = Object.is,
): boolean {
  if (isSameScalar(a, b)) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  const isSameAt = (key: string | number): boolean =>
    isSameValue(a[key as keyof object], b[key as keyof object], isSameScalar);
  if ((Array.isArray(a) && Array.isArray(b)) || (a instanceof Uint8Array && b instanceof Uint8Array)) {
    return a.length === b.length && (a as unknown[]).every((_, index) => isSameAt(index));
  }
  const tag = (value: object): string => Object.prototype.toString.call(value);
  return tag(a) === tag(b) && Object.keys({ ...a, ...b }).every(isSameAt);
}

const asRead = (value: unknown): unknown =>
  typeof value === "bigint" && Number.isSafeInteger(Number(value)) ? Number(value) : value;
const isReadAlike = (a: unknown, b: unknown): boolean => Object.is(asRead(a), asRead(b));

/** Like {@link isSameValue}, but a small `bigint` equals the number as which a document returns it. */
export const isSameStored = (a: unknown, b: unknown): boolean => isSameValue(a, b, isReadAlike);
