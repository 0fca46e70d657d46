/**
 * Seals and opens attachments.
 *
 * ```text
 * file  = 0x01, parts
 * part  = XChaCha20-Poly1305 of 65,536 bytes; the last part may be shorter, and is empty only in an empty file
 * nonce = part number (u64, little-endian), 1 for the last part or else 0, 15 zero bytes
 * ```
 *
 * The nonce binds each part to its position, so reordering and truncation are detected. Every file uses the same nonces, so a
 * key must never seal two different contents that leave this device.
 */
import { xchacha20poly1305 } from "@noble/ciphers/chacha.js";

import { attachmentHooks } from "../attachment-hooks.js";
import type { FileContent } from "../attachments/sealing.js";
import { DriftwoodError } from "../error.js";
import { decode, encode } from "./base64.js";

const FORMAT = 1;
const HEADER_BYTES = 1;
const KEY_BYTES = 32;
const NONCE_BYTES = 24;
const TAG_BYTES = 16;
const PLAIN_PART_BYTES = 65_536;
const SEALED_PART_BYTES = PLAIN_PART_BYTES + TAG_BYTES;
/** The number of parts that are read and processed without a pause. */
const STEP_PARTS = 16;

/** Lets attachments use the cipher. Calling it again changes nothing. */
export function installFileEncryption(): void {
  attachmentHooks.cipher = { generateKey: () => encode(crypto.getRandomValues(new Uint8Array(KEY_BYTES))), seal, open };
}

function seal(plain: FileContent, key: string): FileContent {
  const [secret, count] = [decodeKey(key), Math.max(Math.ceil(plain.size / PLAIN_PART_BYTES), 1)];
  const size = HEADER_BYTES + plain.size + count * TAG_BYTES;
  const read = async (start: number, end: number): Promise<Uint8Array<ArrayBuffer>> => {
    const range = new Uint8Array(end - start);
    if (start === 0) range[0] = FORMAT;
    const [first, limit] = [
      Math.floor(Math.max(start - HEADER_BYTES, 0) / SEALED_PART_BYTES),
      Math.ceil((end - HEADER_BYTES) / SEALED_PART_BYTES),
    ];
    for await (const parts of readParts(plain, 0, PLAIN_PART_BYTES, first, limit)) {
      for (const [number, part] of parts) {
        const offset = HEADER_BYTES + number * SEALED_PART_BYTES;
        const sealed = partCipher(secret, number, count).encrypt(part);
        range.set(sealed.subarray(Math.max(start - offset, 0), end - offset), Math.max(offset - start, 0));
      }
    }
    return range;
  };
  return { size, read };
}

async function open(sealed: FileContent, key: string, type: string): Promise<Blob> {
  const [secret, count] = [decodeKey(key), Math.ceil((sealed.size - HEADER_BYTES) / SEALED_PART_BYTES)];
  const endsWithEmptyPart = count > 1 && (sealed.size - HEADER_BYTES) % SEALED_PART_BYTES === TAG_BYTES;
  if (count < 1 || endsWithEmptyPart || (await sealed.read(0, HEADER_BYTES))[0] !== FORMAT) throw decryptionError();
  // A browser can move Blobs to disk, so the content need not fit into memory.
  const pieces: Blob[] = [];
  for await (const parts of readParts(sealed, HEADER_BYTES, SEALED_PART_BYTES, 0, count)) {
    pieces.push(
      new Blob(
        parts.map(([number, part]) => {
          try {
            return partCipher(secret, number, count).decrypt(part) as Uint8Array<ArrayBuffer>;
          } catch {
            throw decryptionError();
          }
        }),
      ),
    );
  }
  return new Blob(pieces, { type });
}

/** Reads the parts from `first` to before `limit`, a few at a time. Part 0 begins at `offset`. */
async function* readParts(
  file: FileContent,
  offset: number,
  partBytes: number,
  first: number,
  limit: number,
): AsyncGenerator<[number, Uint8Array][]> {
  for (let number = first; number < limit; number += STEP_PARTS) {
    // In a browser, reading a Blob lets other tasks run. Node can read one within a microtask.
    if (typeof setImmediate === "function")
      await new Promise((resolve) => {
        setImmediate(resolve);
      });
    const [start, length] = [offset + number * partBytes, Math.min(STEP_PARTS, limit - number)];
    const bytes = await file.read(start, Math.min(start + length * partBytes, file.size));
    yield Array.from({ length }, (_, index) => [
      number + index,
      bytes.subarray(index * partBytes, (index + 1) * partBytes),
    ]);
  }
}

function partCipher(secret: Uint8Array, number: number, count: number): ReturnType<typeof xchacha20poly1305> {
  const nonce = new Uint8Array(NONCE_BYTES);
  new DataView(nonce.buffer).setBigUint64(0, BigInt(number), true);
  nonce[8] = Number(number === count - 1);
  return xchacha20poly1305(secret, nonce, Uint8Array.of(FORMAT));
}

function decodeKey(key: string): Uint8Array {
  const secret = decode(key);
  if (secret?.length !== KEY_BYTES) throw decryptionError();
  return secret;
}

function decryptionError(): DriftwoodError {
  return new DriftwoodError(
    "DECRYPTION_FAILED",
    "the attachment is damaged, or the key in its reference belongs to another file; attach the file again",
  );
}
