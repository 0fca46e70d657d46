/** Gives a vault's current keys to the connections that use it. */
import type { Cipher, RawClient } from "../core.js";
import { keyedHashes, latestVaults, type VaultSupport } from "../encryption-hooks.js";
import { guarded } from "../load.js";
import { companionOf } from "../reserved-names.js";
import type { Keyring } from "./keyring.js";
import { coordinate, isRotatedBySibling } from "./rotations.js";

/** The module skips a scope with this cipher. */
const NO_KEYS: Cipher = {
  fingerprints: () => new Uint8Array(),
  keyId: () => undefined,
  hasKey: () => false,
  seal: () => undefined,
  open: () => undefined,
};

const latest = latestVaults as WeakMap<RawClient, Map<string, VaultConnections>>;

export class VaultConnections implements VaultSupport {
  readonly #scope: string;
  /** The connections that were given this vault, including those where another has taken its place. */
  readonly #clients = new Set<RawClient>();
  /** The connections on which `setKeys` has repeated the present keys. */
  #confirmed = new WeakSet<RawClient>();
  #keyring: Keyring;

  constructor(scope: string, keyring: Keyring) {
    this.#scope = scope;
    this.#keyring = keyring;
  }

  get keyring(): Keyring {
    return this.#keyring;
  }

  setKeyring(keyring: Keyring): void {
    const previous = this.#keyring;
    const hasChanged = keyring.texts.join() !== previous.texts.join();
    if (hasChanged) [this.#keyring, this.#confirmed] = [keyring, new WeakSet()];
    this.#dropEnded();
    for (const client of this.#clients) {
      const current = latest.get(client)?.get(this.#scope);
      // An app that answers each refusal with the same keys must not cause a retry loop, or bring back displaced shared keys.
      if (!hasChanged && current === this) this.#confirm(client);
      if (!hasChanged && (current === this || current === undefined)) continue;
      if (current === this) this.#install(client, previous);
      else this.attach(client, true);
    }
  }

  covers(name: string, isPrefix: boolean): boolean {
    return this.#keyring.covers(name, isPrefix);
  }

  attach(client: RawClient, replaces: boolean): void {
    const scopes = latest.get(client) ?? new Map<string, VaultConnections>();
    const previous = scopes.get(this.#scope);
    if (previous === this || (previous !== undefined && !replaces)) return;
    latest.set(client, scopes.set(this.#scope, this));
    keyedHashes.set(client, (name, label, hash) => {
      const id = client.keyId(name)?.join();
      return [...scopes.values()]
        .find(({ keyring }) => keyring.keyId(name)?.join() === id)
        ?.keyring.keyedHash(name, label, hash);
    });
    this.#dropEnded();
    this.#clients.add(client);
    if (previous?.keyring.texts.join() !== this.#keyring.texts.join()) this.#install(client, previous?.keyring);
  }

  displaceShared(client: RawClient, name: string): void {
    const other = latest.get(client)?.get(name);
    if (other === undefined || other === this || other.covers(name, true) || !this.covers(name, false)) return;
    latest.get(client)?.delete(name);
    for (const scope of [name, companionOf(name)]) guarded((raw) => raw.setCipher(scope, NO_KEYS), client);
  }

  #install(client: RawClient, previous: Keyring | undefined): void {
    guarded((raw) => this.#setCipher(raw, coordinate(raw, this.#keyring, previous)), client);
  }

  /** Companions have a scope of their own, so an unreadable one holds back no page. */
  #setCipher(client: RawClient, cipher: Cipher): void {
    for (const scope of [this.#scope, companionOf(this.#scope)]) client.setCipher(scope, cipher);
  }

  /** Takes back a rotation of an earlier session. Creating the vault does not, because its list may be outdated. */
  #confirm(client: RawClient): void {
    const keyring = this.#keyring;
    if (keyring.texts.length < 2 || this.#confirmed.has(client) || isRotatedBySibling(client, keyring)) return;
    this.#confirmed.add(client);
    guarded((raw) => this.#setCipher(raw, { ...coordinate(raw, keyring, keyring), takesBack: true }), client);
  }

  #dropEnded(): void {
    for (const client of this.#clients) if (client.info() === undefined) this.#clients.delete(client);
  }
}
