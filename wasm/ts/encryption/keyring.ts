/** The format of keys, the derivation of each document's keys, and the cipher that the WebAssembly module calls. */
import { xchacha20poly1305 } from "@noble/ciphers/chacha.js";
import { concatBytes, equalBytes, managedNonce, randomBytes } from "@noble/ciphers/utils.js";
import { hkdf } from "@noble/hashes/hkdf.js";
import { sha256 } from "@noble/hashes/sha2.js";

import type { Cipher } from "../core.js";
import type { HashLabel } from "../encryption-hooks.js";
import { DriftwoodError } from "../error.js";
import { companionOf } from "../reserved-names.js";
import { decode, encode } from "./base64.js";

export const KEY_BYTES = 32;
const KEY_ID_BYTES = 6;
const [VAULT_KEY, SHARED_KEY] = ["k1", "d1"];
const CACHED_NAMES_MAX = 2_048;

/** Its output starts with a random nonce. */
const randomNonceCipher = managedNonce(xchacha20poly1305);
const encoder = new TextEncoder();

interface Key {
  /** Whether this is the document key of the name that equals the scope. */
  readonly isShared: boolean;
  readonly bytes: Uint8Array;
}

interface DerivedKeys {
  readonly delta: Uint8Array;
  readonly presence: Uint8Array;
  readonly id: Uint8Array;
}

/** Returns a new random key for a vault. Content cannot be recovered without its key. */
export function generateKey(): string {
  return VAULT_KEY + encode(randomBytes(KEY_BYTES));
}

export function derive(
  secret: Uint8Array,
  label: "document" | "history" | "keys" | "wrap" | HashLabel,
  name: string,
  length: number,
): Uint8Array {
  return hkdf(sha256, secret, undefined, encoder.encode(`driftwood e2ee 1 ${label}\0${name}`), length);
}

/** An immutable snapshot of a vault's keys. */
export class Keyring implements Cipher {
  readonly #scope: string;
  readonly #texts: readonly string[];
  readonly #keys: readonly Key[];
  /** For each name, the results for the keys that have been tried, by index. */
  readonly #derived = new Map<string, DerivedKeys[]>();

  constructor(scope: string, keys: readonly string[]) {
    if (!Array.isArray(keys) || keys.length === 0) {
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        "a vault needs an array of one or more keys, such as [generateKey()]",
      );
    }
    this.#scope = scope;
    this.#texts = Object.freeze([...keys]);
    this.#keys = this.#texts.map(parseKey);
  }

  get texts(): readonly string[] {
    return this.#texts;
  }

  /** Whether a key covers a name, or all names with a prefix. */
  covers(name: string, isPrefix: boolean): boolean {
    return this.#keys.some((key) => this.#keyCovers(key, name) && !(isPrefix && key.isShared));
  }

  share(name: string): string[] {
    return this.#keys
      .filter((key) => this.#keyCovers(key, name))
      .map((key) => SHARED_KEY + encode(this.#documentKey(key, name)));
  }

  /** Identifies each key within the scope. */
  ids(): string[] {
    return this.#keys.map((key) => encode(deriveKeys(this.#documentKey(key, this.#scope), this.#scope).id));
  }

  /** Derives 32 bytes from a hash and the document's writing key. */
  keyedHash(name: string, label: HashLabel, hash: string): Uint8Array | undefined {
    const key = this.#keys.find((other) => this.#keyCovers(other, name));
    return key && derive(this.#documentKey(key, name), label, hash, KEY_BYTES);
  }

  fingerprints(): Uint8Array {
    return concatBytes(
      ...this.#keys.filter((key) => !key.isShared).map(({ bytes }) => derive(bytes, "history", "", KEY_ID_BYTES)),
    );
  }

  keyId(name: string): Uint8Array | undefined {
    return this.#find(name)?.id;
  }

  hasKey(name: string, id: Uint8Array): boolean {
    return this.#find(name, id) !== undefined;
  }

  seal(name: string, isPresence: boolean, associated: Uint8Array, plain: Uint8Array): Uint8Array | undefined {
    const keys = this.#find(name);
    return keys && randomNonceCipher(isPresence ? keys.presence : keys.delta, associated).encrypt(plain);
  }

  open(
    name: string,
    isPresence: boolean,
    id: Uint8Array,
    associated: Uint8Array,
    body: Uint8Array,
  ): Uint8Array | undefined {
    const keys = this.#find(name, id);
    try {
      return keys && randomNonceCipher(isPresence ? keys.presence : keys.delta, associated).decrypt(body);
    } catch {
      // The module reports DECRYPTION_FAILED.
      return undefined;
    }
  }

  #keyCovers({ isShared }: Key, name: string): boolean {
    return [this.#scope, companionOf(this.#scope)].some((scope) =>
      isShared ? name === scope : name.startsWith(scope),
    );
  }

  /** A companion's key is derived from that of its page, so the keys that share a page also open its suggestions. */
  #documentKey({ isShared, bytes }: Key, name: string): Uint8Array {
    const isOwn = isShared ? name === this.#scope : name.startsWith(this.#scope);
    if (isOwn) return isShared ? bytes : derive(bytes, "document", name, KEY_BYTES);
    return derive(
      this.#documentKey({ isShared, bytes }, name.slice(companionOf("").length)),
      "document",
      name,
      KEY_BYTES,
    );
  }

  /** The keys with an ID or, without one, those that write. */
  #find(name: string, id?: Uint8Array): DerivedKeys | undefined {
    let derived = this.#derived.get(name);
    if (derived === undefined) {
      if (this.#derived.size >= CACHED_NAMES_MAX) this.#derived.clear();
      this.#derived.set(name, (derived = []));
    }
    for (const [index, key] of this.#keys.entries()) {
      if (!this.#keyCovers(key, name)) continue;
      const keys = (derived[index] ??= deriveKeys(this.#documentKey(key, name), name));
      if (id === undefined || equalBytes(keys.id, id)) return keys;
    }
    return undefined;
  }
}

function parseKey(text: unknown, index: number): Key {
  if (typeof text === "string" && [VAULT_KEY, SHARED_KEY].includes(text.slice(0, 2))) {
    const bytes = decode(text.slice(2));
    if (bytes?.length === KEY_BYTES) return { isShared: text.startsWith(SHARED_KEY), bytes };
  }
  throw new DriftwoodError(
    "INVALID_ARGUMENT",
    `the key at index ${index} is malformed; pass keys from generateKey(), vault.keys or vault.share()`,
  );
}

function deriveKeys(documentKey: Uint8Array, name: string): DerivedKeys {
  const bytes = derive(documentKey, "keys", name, 2 * KEY_BYTES + KEY_ID_BYTES);
  return {
    delta: bytes.subarray(0, KEY_BYTES),
    presence: bytes.subarray(KEY_BYTES, 2 * KEY_BYTES),
    id: bytes.subarray(2 * KEY_BYTES),
  };
}
