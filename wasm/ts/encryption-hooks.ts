/** Checks and applies the options `vault` and `plain`. All cryptography is in `driftwood-sync/encryption`. */
import type { RawClient, Setup } from "./core.js";
import { DriftwoodError } from "./error.js";
import { isReserved } from "./reserved-names.js";
import type { OpenOptions } from "./types.js";

/** A vault's interface to the core. */
export interface VaultSupport {
  covers(name: string, isPrefix: boolean): boolean;
  /** Makes a connection use the vault. If it has another vault for that scope, `replaces` decides. */
  attach(client: RawClient, replaces: boolean): void;
  /** Removes another vault that has only shared keys for a name, so that this one applies. */
  displaceShared(client: RawClient, name: string): void;
}

export type HashLabel = "picture" | "import" | "seed";

/** For each connection with a vault, derives 32 bytes from a hexadecimal hash and a document's writing key. */
export const keyedHashes = new WeakMap<
  RawClient,
  (name: string, label: HashLabel, hash: string) => Uint8Array | undefined
>();

export const vaults = new WeakMap<object, VaultSupport>();

/** The latest vault for each scope of a connection. */
export const latestVaults = new WeakMap<RawClient, Map<string, VaultSupport>>();

/** Gives a connection the vaults of the one whose outbox it uploads. */
export function inheritVaults(client: RawClient, previous: RawClient | undefined): void {
  for (const support of (previous && latestVaults.get(previous))?.values() ?? []) support.attach(client, true);
}

/** A `"member"` is a document that its workspace opens. */
type Target = "document" | "workspace" | "member";

/** Returns the function that applies the options to a connection, if they change anything. */
export function prepareEncryption(
  name: string,
  { vault, plain = false }: Pick<OpenOptions, "vault" | "plain">,
  target: Target,
): Setup["configure"] {
  const isPrefix = target === "workspace";
  if (typeof plain !== "boolean") throw new DriftwoodError("INVALID_ARGUMENT", "plain must be true or false");
  if (vault === undefined) {
    if (plain)
      return (client) => {
        if (isPrefix || client.isEncrypted(name)) client.allowPlain(name, isPrefix);
      };
    if (isReserved(name)) throw missingVaultError(name);
    return undefined;
  }
  const support = vaults.get(vault);
  if (support === undefined)
    throw new DriftwoodError("INVALID_ARGUMENT", "vault must be a Vault from driftwood-sync/encryption");
  if (plain) throw new DriftwoodError("INVALID_ARGUMENT", "pass either vault or plain, not both");
  if (!support.covers(name, isPrefix)) throw outsideVaultError(name, vault.scope);
  return (client) => {
    // A workspace's vault may be outdated by now, and must not displace its successor.
    support.attach(client, target !== "member");
    if (target === "document") support.displaceShared(client, name);
  };
}

export function missingVaultError(name: string): DriftwoodError {
  return new DriftwoodError(
    "KEY_MISSING",
    `"${name}" is encrypted, because it contains ".e2ee/"; pass { vault } to open() or to a workspace within the vault's scope, or { plain: true } for existing unencrypted documents`,
  );
}

export function outsideVaultError(name: string, scope: string): DriftwoodError {
  return new DriftwoodError(
    "INVALID_ARGUMENT",
    `"${name}" is outside the vault for "${scope}"; it must start with that scope, and shared keys cover only one document`,
  );
}
