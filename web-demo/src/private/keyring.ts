/**
 * The keys of the private notebooks. A plain document holds them, each wrapped with its passphrase, in the map "vaults".
 *
 * Each notebook has a random scope, which is also its key in that map. Two devices that create one concurrently therefore get two
 * notebooks. With a shared scope, one wrapped key would replace the other, and the notes under the lost key would be unreadable.
 */
import type { Doc, DriftwoodErrorShape } from "driftwood-sync";
import { generateKey, Vault } from "driftwood-sync/encryption";
import { asFields } from "../content";
import { randomName } from "../notebook";

export interface LockedNotebook {
  readonly scope: string;
  readonly wrappedKeys: string;
  readonly created: number;
}

/** The scope of the private notebook that a document belongs to. */
export function privateScopeOf(name: string | null): string | undefined {
  return name?.match(/^private-[0-9a-f]{16}\.e2ee\//)?.[0];
}

/** Oldest first. Any writer can change the map, so every entry is checked. */
export function lockedNotebooks(vaults: unknown): LockedNotebook[] {
  return Object.entries(asFields(vaults))
    .flatMap(([scope, entry]) => {
      const { wrappedKeys, created } = asFields(entry);
      return privateScopeOf(scope) === scope && typeof wrappedKeys === "string" && typeof created === "number"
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

/** Unlocks the first of the notebooks that has this passphrase, if any. */
export async function unlockVault(
  notebooks: readonly LockedNotebook[],
  passphrase: string,
): Promise<Vault | undefined> {
  for (const { scope, wrappedKeys } of notebooks) {
    try {
      return await Vault.unwrap(scope, wrappedKeys, passphrase);
    } catch (error) {
      if ((error as DriftwoodErrorShape).code !== "WRONG_PASSPHRASE") throw error;
    }
  }
  return undefined;
}
