/**
 * Encrypts a vault's keys under a passphrase.
 *
 * ```text
 * blob = "w1", base64url(salt (16), nonce (24), check (32), ciphertext, tag (16))
 * ```
 *
 * The version fixes the cost of Argon2id, so a server cannot lower it. The check commits to the key, which the cipher does not.
 */
import { xchacha20poly1305 } from "@noble/ciphers/chacha.js";
import { concatBytes, equalBytes, randomBytes } from "@noble/ciphers/utils.js";
import { argon2idAsync } from "@noble/hashes/argon2.js";

import { DriftwoodError } from "../error.js";
import { decode, encode } from "./base64.js";
import { derive, KEY_BYTES } from "./keyring.js";

const VERSION = "w1";
const [SALT_BYTES, NONCE_BYTES, CHECK_BYTES] = [16, 24, 32];
const CHECK_OFFSET = SALT_BYTES + NONCE_BYTES;
const CIPHERTEXT_OFFSET = CHECK_OFFSET + CHECK_BYTES;
const ARGON2 = { version: 0x13, m: 65_536, t: 3, p: 1, dkLen: KEY_BYTES };
/** How long Argon2id runs before it yields. A hidden tab may resume it only once a second. */
const [SLICE_MS, HIDDEN_SLICE_MS] = [16, 1_000];

const encoder = new TextEncoder();

export async function wrapKeys(scope: string, keys: readonly string[], passphrase: string): Promise<string> {
  const [salt, nonce] = [randomBytes(SALT_BYTES), randomBytes(NONCE_BYTES)];
  const { key, check } = await stretch(scope, passphrase, salt);
  const ciphertext = xchacha20poly1305(key, nonce, encoder.encode(VERSION)).encrypt(encoder.encode(keys.join(".")));
  return VERSION + encode(concatBytes(salt, nonce, check, ciphertext));
}

export async function unwrapKeys(scope: string, blob: string, passphrase: string): Promise<string[]> {
  const bytes = blob.startsWith(VERSION) ? decode(blob.slice(VERSION.length)) : undefined;
  if (bytes === undefined || bytes.length < CIPHERTEXT_OFFSET) throw wrongPassphrase(scope);
  const { key, check } = await stretch(scope, passphrase, bytes.subarray(0, SALT_BYTES));
  if (!equalBytes(check, bytes.subarray(CHECK_OFFSET, CIPHERTEXT_OFFSET))) throw wrongPassphrase(scope);
  try {
    const cipher = xchacha20poly1305(key, bytes.subarray(SALT_BYTES, CHECK_OFFSET), encoder.encode(VERSION));
    return new TextDecoder().decode(cipher.decrypt(bytes.subarray(CIPHERTEXT_OFFSET))).split(".");
  } catch {
    throw wrongPassphrase(scope);
  }
}

async function stretch(
  scope: string,
  passphrase: string,
  salt: Uint8Array,
): Promise<{ key: Uint8Array; check: Uint8Array }> {
  const asyncTick = globalThis.document?.hidden ? HIDDEN_SLICE_MS : SLICE_MS;
  const secret = await inBackground(() =>
    argon2idAsync(encoder.encode(passphrase.normalize("NFC")), salt, { ...ARGON2, asyncTick }),
  );
  const bytes = derive(secret, "wrap", scope, KEY_BYTES + CHECK_BYTES);
  return { key: bytes.subarray(0, KEY_BYTES), check: bytes.subarray(KEY_BYTES) };
}

/** Argon2id yields with `scheduler.yield()`. That resumes ahead of timers and IndexedDB, unless it inherits a lower priority. */
function inBackground<T>(work: () => Promise<T>): Promise<T> {
  const { scheduler } = globalThis as {
    scheduler?: { postTask?(task: () => Promise<T>, options: { priority: "background" }): Promise<T> };
  };
  return scheduler?.postTask?.(work, { priority: "background" }) ?? work();
}

function wrongPassphrase(scope: string): DriftwoodError {
  return new DriftwoodError(
    "WRONG_PASSPHRASE",
    `the passphrase does not unlock the keys of "${scope}"; check the passphrase, and that the blob is unaltered and for this scope`,
  );
}
