/** Whether two storable values have the same content. A property that is `undefined` counts as absent. */
export function isSameValue(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  const tag = (value: object): string => Object.prototype.toString.call(value);
  return tag(a) === tag(b) && Object.keys({ ...a, ...b }).every((key) => isSameValue(a[key as keyof object], b[key as keyof object]));
}
