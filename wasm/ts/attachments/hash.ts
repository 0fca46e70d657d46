import { sha256 } from "@noble/hashes/sha2.js";
import { bytesToHex } from "@noble/hashes/utils.js";

import { DriftwoodError } from "../error.js";

/** Web Crypto is faster and runs off the main thread, but needs the whole input in memory. */
const WEB_CRYPTO_BYTES_MAX = 16 << 20;
const STEP_BYTES = 1 << 20;
const RETRY_MS = 250;

/** Reads the bytes from `start` to before `end`. */
export type ReadRange = (start: number, end: number) => Promise<Uint8Array<ArrayBuffer>>;

export function readerOf(blob: Blob): ReadRange {
  return async (start, end) => {
    const read = (): Promise<ArrayBuffer> => blob.slice(start, end).arrayBuffer();
    try {
      // WebKit fails reads while the page enters the back/forward cache. The timer fires once it has returned.
      const bytes: ArrayBuffer = await read().catch(() =>
        new Promise((resolve) => {
          setTimeout(resolve, RETRY_MS);
        }).then(read),
      );
      return new Uint8Array(bytes);
    } catch (cause) {
      throw new DriftwoodError(
        "FILE_UNREADABLE",
        `the file could not be read; it may have been changed or deleted (${String(cause)})`,
        { cause },
      );
    }
  };
}

/** The SHA-256 hash of `size` bytes, in hexadecimal. */
export async function hashOf(size: number, read: ReadRange): Promise<string> {
  // Insecure origins have no `crypto.subtle`.
  if (size <= WEB_CRYPTO_BYTES_MAX && crypto.subtle !== undefined)
    return bytesToHex(new Uint8Array(await crypto.subtle.digest("SHA-256", await read(0, size))));
  const hash = globalThis.process?.getBuiltinModule?.("node:crypto")?.createHash("sha256") ?? sha256.create();
  for (let offset = 0; offset < size; offset += STEP_BYTES)
    hash.update(await read(offset, Math.min(offset + STEP_BYTES, size)));
  return bytesToHex(Uint8Array.from(hash.digest()));
}
