/** Decodes version vectors: a varint count, then a 64-bit little-endian replica ID and a varint sequence number per entry. */
import { DriftwoodError } from "../error.js";

/** The number of changes that a copy holds from each replica, by replica ID. */
export type VersionVector = ReadonlyMap<string, number>;

/** Decodes a result of `doc.version()`. Throws `BAD_BYTES` if the bytes are truncated or too long. */
export function decodeVersion(bytes: Uint8Array): VersionVector {
  let offset = 0;
  const byte = (): number => bytes[offset++] ?? invalid();
  const varint = (): number => {
    for (let value = 0, scale = 1; scale < Number.MAX_SAFE_INTEGER; scale *= 128) {
      const next = byte();
      value += (next & 127) * scale;
      if (next < 128) return value;
    }
    return invalid();
  };
  const vector = new Map<string, number>();
  for (let left = varint(); left > 0; left -= 1) {
    const replica = Array.from({ length: 8 }, () => byte().toString(16).padStart(2, "0"))
      .reverse()
      .join("");
    vector.set(replica, varint());
  }
  return offset === bytes.length ? vector : invalid();
}

function invalid(): never {
  throw new DriftwoodError("BAD_BYTES", "invalid version vector; pass a result of doc.version()");
}
