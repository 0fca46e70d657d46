import { type HashLabel, keyedHashes, missingVaultError } from "./encryption-hooks.js";
import type { Session } from "./session.js";

/** Derives 32 bytes from a hash in an encrypted document. Devices with the same writing key agree on them, and a relay cannot test a guess. */
export function keyedHash(session: Session, label: HashLabel, hash: string): Uint8Array {
  const bytes = keyedHashes.get(session.demand((raw) => raw.client()))?.(session.name, label, hash);
  if (bytes === undefined) throw missingVaultError(session.name);
  return bytes;
}

/**
 * Returns the name and mask for a seed that the package makes of its own accord. A seed's replica ID hashes its name and content, and
 * relays see it. `content` must differ whenever the seed's content does.
 */
export function seedIdentity(session: Session, name: string, content = ""): { name: string; mask: number } {
  if (!session.isEncrypted) return { name, mask: 0 };
  const bytes = keyedHash(session, "seed", JSON.stringify([name, content]));
  return { name: bytes.subarray(4).join(), mask: new DataView(bytes.buffer, bytes.byteOffset).getUint32(0) };
}
