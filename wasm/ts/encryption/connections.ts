/** Gives a vault's current keys to the connections that use it. */
import type { RawClient } from "../core.js";
import type { VaultSupport } from "../encryption-hooks.js";
import { guarded } from "../load.js";
import type { Keyring } from "./keyring.js";

/** The latest vault for each scope of a connection. */
const latest = new WeakMap<RawClient, Map<string, VaultConnections>>();

export class VaultConnections implements VaultSupport {
  readonly #scope: string;
  readonly #clients = new Set<RawClient>();
  #keyring: Keyring;

  constructor(scope: string, keyring: Keyring) {
    this.#scope = scope;
    this.#keyring = keyring;
  }

  get keyring(): Keyring {
    return this.#keyring;
  }

  setKeyring(keyring: Keyring): void {
    // An app that answers each refusal with the same keys must not cause a retry loop.
    if (keyring.texts.join() === this.#keyring.texts.join()) return;
    this.#keyring = keyring;
    this.#dropEnded();
    for (const client of this.#clients) this.#install(client);
  }

  covers(name: string, isPrefix: boolean): boolean {
    return this.#keyring.covers(name, isPrefix);
  }

  attach(client: RawClient, replaces: boolean): void {
    const scopes = latest.get(client) ?? new Map<string, VaultConnections>();
    const previous = scopes.get(this.#scope);
    if (previous === this || (previous !== undefined && !replaces)) return;
    if (previous !== undefined) previous.#clients.delete(client);
    latest.set(client, scopes.set(this.#scope, this));
    this.#dropEnded();
    this.#clients.add(client);
    if (previous?.keyring.texts.join() !== this.#keyring.texts.join()) this.#install(client);
  }

  #install(client: RawClient): void {
    guarded((raw) => raw.setCipher(this.#scope, this.#keyring), client);
  }

  #dropEnded(): void {
    for (const client of this.#clients) if (client.info() === undefined) this.#clients.delete(client);
  }
}
