import { checkedCharacters, checkedText } from "../check.js";
import { outsideVaultError, vaults } from "../encryption-hooks.js";
import { DriftwoodError } from "../error.js";
import { opaque } from "../opaque.js";
import { isReserved } from "../reserved-names.js";
import { VaultConnections } from "./connections.js";
import { Keyring } from "./keyring.js";
import { unwrapKeys, wrapKeys } from "./wrapping.js";

/**
 * The keys of the documents whose names start with a scope. Pass it to `open` or `workspace` as `vault`.
 *
 * ```ts
 * const keys = [generateKey()];
 * await storeKeys(keys); // your function; store a key before you write under it
 * const vault = new Vault("teams/7.e2ee/", keys);
 * const notes = await workspace(vault.scope, { relay, vault });
 * ```
 */
export class Vault {
  static {
    opaque(this);
  }

  readonly #scope: string;
  readonly #connections: VaultConnections;

  /** Throws `INVALID_ARGUMENT` if the scope does not contain `.e2ee/`, if there is no key, or if a key is malformed. */
  constructor(scope: string, keys: readonly string[]) {
    this.#scope = checkedScope(scope);
    this.#connections = new VaultConnections(scope, new Keyring(scope, keys));
    vaults.set(this, this.#connections);
  }

  /** Reverses {@link wrap}, and takes as long. Rejects with `WRONG_PASSPHRASE` for another passphrase, another scope or an altered blob. */
  static async unwrap(scope: string, blob: string, passphrase: string): Promise<Vault> {
    return new Vault(
      scope,
      await unwrapKeys(
        checkedScope(scope),
        checkedText(blob, "the blob"),
        checkedCharacters(passphrase, "the passphrase"),
      ),
    );
  }

  /** Generated keys cover the names that start with the scope. Keys from {@link share} cover only the name that equals it. */
  get scope(): string {
    return this.#scope;
  }

  /** A frozen array. The first key that covers a document writes it, and all keys read. */
  get keys(): readonly string[] {
    return this.#connections.keyring.texts;
  }

  /** Replaces the keys, makes this the latest vault on its connections, and retries the refused documents at once. After an `INVALID_ARGUMENT` the previous keys stay. */
  setKeys(keys: readonly string[]): void {
    this.#connections.setKeyring(new Keyring(this.#scope, keys));
  }

  /** Returns keys that open only this document and its files, for `new Vault(name, keys)`. Keys that are added later must be shared again. */
  share(name: string): string[] {
    const keys = this.#connections.keyring.share(checkedCharacters(name, "the document name"));
    if (keys.length === 0) throw outsideVaultError(name, this.#scope);
    return keys;
  }

  /** Encrypts all keys under a passphrase. It takes 64 MiB and a few seconds, during which the page stays responsive. */
  async wrap(passphrase: string): Promise<string> {
    if (checkedCharacters(passphrase, "the passphrase") === "")
      throw new DriftwoodError("INVALID_ARGUMENT", "the passphrase must not be empty");
    return wrapKeys(this.#scope, this.keys, passphrase);
  }
}

function checkedScope(scope: string): string {
  if (isReserved(checkedCharacters(scope, "the scope"))) return scope;
  // The message omits the value, which is a secret if the arguments were swapped.
  throw new DriftwoodError("INVALID_ARGUMENT", 'the scope of a vault must contain ".e2ee/", as in "teams/7.e2ee/"');
}
