/** Maps IndexedDB's array keys and structured values to an adapter's strings and bytes. This is a stored format. */

/** The parts are strings and non-negative integers. An empty array, which sorts after both, can end an upper bound. */
export type Key = readonly (string | number | readonly [])[];

/** The key of the number of the last appended commit. It sorts after all encoded keys, so no range deletes it. */
export const LAST_COMMIT = "~~commits";

const BYTES = 0;
const JSON_TEXT = 1;

/** Encoded keys sort as IndexedDB sorts the arrays. */
export function encodeKey(key: Key): string {
  return key
    .map((part) => {
      if (typeof part === "number") return `#${String(part).padStart(16, "0")}!`;
      return typeof part === "string" ? `$${part.replace(/[^&-}]/g, escapeUnit)}!` : "~";
    })
    .join("");
}

/** `%` sorts before the unescaped characters, and `~` after them. */
function escapeUnit(unit: string): string {
  return (unit < "&" ? "%" : "~") + unit.charCodeAt(0).toString(16).padStart(4, "0");
}

export function decodeKey(key: string): Key {
  const unescapeUnit = (_: string, hex: string): string => String.fromCharCode(parseInt(hex, 16));
  return key
    .split("!")
    .slice(0, -1)
    .map((part) => (part.startsWith("#") ? Number(part.slice(1)) : part.slice(1).replace(/[%~](.{4})/g, unescapeUnit)));
}

export function encodeValue(value: unknown): Uint8Array {
  const payload = value instanceof Uint8Array ? value : new TextEncoder().encode(JSON.stringify(value));
  const bytes = new Uint8Array(1 + payload.length);
  bytes[0] = payload === value ? BYTES : JSON_TEXT;
  bytes.set(payload, 1);
  return bytes;
}

/** A damaged value decodes as bytes, so that its reader can report it and other records stay readable. */
export function decodeValue(bytes: Uint8Array = new Uint8Array()): unknown {
  const payload = bytes.subarray(1);
  try {
    return bytes[0] === JSON_TEXT ? JSON.parse(new TextDecoder().decode(payload)) : payload;
  } catch {
    return payload;
  }
}
