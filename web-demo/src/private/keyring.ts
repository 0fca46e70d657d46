/**
 * The keys of the private notebooks. A plain document holds them, each wrapped with its passphrase, in the map "vaults".
 *
 * Each notebook has a random scope, which is also its key in that map. Two devices that create one concurrently therefore get two
 * notebooks. With a shared scope, one wrapped key would replace the other, and the notes under the lost key would be unreadable.
 */
import type { Doc } from "driftwood-sync";
import { generateKey, Vault } from "driftwood-sync/encryption";
import { asFields } from "../content";
import { randomName } from "../notebook";

export interface LockedNotebook {
  readonly scope: string;
  readonly wrappedKeys: string;
  readonly created: number;
}

const SCOPE = /^private-[0-9a-f]{16}\.e2ee\/$/;

/** Oldest first. Any writer can change the map, so every entry is checked. */
export function lockedNotebooks(vaults: unknown): LockedNotebook[] {
  return Object.entries(asFields(vaults))
    .flatMap(([scope, entry]) => {
      const { wrappedKeys, created } = asFields(entry);
      return SCOPE.test(scope) && typeof wrappedKeys === "string" && typeof created === "number"
        ? [{ scope, wrappedKeys, created }]
        : [];
    })
    .sort((a, b) => a.created - b.created);
}

/** Resolves only when the wrapped key is stored, because no note can be read again without it. */
export async function createVault(keyring: Doc, passphrase: string): Promise<Vault> {
  const vault = new Vault(`${randomName("private")}.e2ee/`, [generateKey()]);
  await keyring
    .map("vaults")
    .set(vault.scope, { wrappedKeys: await vault.wrap(passphrase), created: Date.now() })
    .saved();
  return vault;
}

export function unlockVault({ scope, wrappedKeys }: LockedNotebook, passphrase: string): Promise<Vault> {
  return Vault.unwrap(scope, wrappedKeys, passphrase);
}
