import { type HashLabel, keyedHashes, missingVaultError } from "../encryption-hooks.js";
import type { Session } from "../session.js";

/** Derives 32 bytes from a hash in an encrypted document. Devices with the same writing key agree on them, and a relay cannot test a guess. */
export function keyedHash(session: Session, label: HashLabel, hash: string): Uint8Array {
  const bytes = keyedHashes.get(session.demand((raw) => raw.client()))?.(session.name, label, hash);
  if (bytes === undefined) throw missingVaultError(session.name);
  return bytes;
}
