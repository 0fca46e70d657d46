import { checkedCharacters, checkedText } from "../check.js";
import { latestVaults, outsideVaultError, vaults } from "../encryption-hooks.js";
import { DriftwoodError } from "../error.js";
import { opaque } from "../opaque.js";
import { isReserved } from "../reserved-names.js";
import { internals } from "../workspace/internals.js";
import type { Workspace } from "../workspace/types.js";
import { VaultConnections } from "./connections.js";
import { generateKey, Keyring } from "./keyring.js";
import { checkKeys, reseal, type ResealOptions } from "./reseal.js";
import { unwrapKeys, wrapKeys } from "./wrapping.js";

/** Options of {@link Vault.rotate}. */
export interface RotateOptions extends ResealOptions {
  /**
   * Must resolve once the new list is durable, and the other devices can fetch it. Nothing is sealed under the new key before that.
   * It must reject if the stored list is not `keys.slice(1)`, because this vault may be outdated.
   */
  readonly storeKeys: (keys: string[]) => Promise<unknown>;
}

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

  /** Replaces the keys, makes this the latest vault on its connections, and retries the refused documents at once. `[old, new]` takes a rotation back. After an `INVALID_ARGUMENT` the previous keys stay. */
  setKeys(keys: readonly string[]): void {
    this.#connections.setKeyring(new Keyring(this.#scope, keys));
  }

  /**
   * Generates a key, stores the new list, and then {@link reseal | reseals} the workspace under it. It stays pending while offline.
   *
   * Resolves to the older keys. They can be dropped after one more `reseal`, once every device has the new list.
   *
   * Before the keys change, it rejects with `INVALID_ARGUMENT` unless the workspace's prefix is the scope, with `KEY_MISSING` if the
   * vault cannot read a download, or with the error of `storeKeys`. After a later failure, `reseal` finishes the rotation.
   */
  async rotate<S, T>(workspace: Workspace<S, T>, options: RotateOptions): Promise<string[]> {
    const publisher = internals.get(workspace)?.publisher;
    if (publisher === undefined || workspace.prefix !== this.#scope || typeof options?.storeKeys !== "function")
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        `rotate needs a workspace with the prefix "${this.#scope}", and { storeKeys }`,
      );
    publisher.checkOpen();
    const client = publisher.raw.client();
    this.#connections.attach(client, true);
    await checkKeys(workspace, publisher);
    publisher.checkOpen();
    const [key, older] = [generateKey(), [...this.keys]];
    await options.storeKeys([key, ...older]);
    const installed = (): readonly string[] => {
      const latest = latestVaults.get(client)?.get(this.#scope);
      return latest instanceof VaultConnections ? latest.keyring.texts : [];
    };
    // A list that arrived meanwhile may be newer than this one.
    const isCurrent = [this.keys, installed()].every((keys) => keys.filter((it) => it !== key).join() === older.join());
    if (isCurrent) {
      this.setKeys([key, ...older]);
      await reseal(workspace, options);
    }
    if (!isCurrent || installed()[0] !== key)
      throw new DriftwoodError("KEY_MISSING", "the keys were replaced during the rotation; keep them all, and reseal");
    return older;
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
