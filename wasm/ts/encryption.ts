/** `driftwood-sync/encryption`: end-to-end encryption of the documents whose names contain `.e2ee/`. */
import { DocumentFace } from "./document.js";
import { installFileEncryption } from "./encryption/files.js";
import { DriftwoodError } from "./error.js";
import { guardedAsync } from "./load.js";
import type { Doc } from "./types.js";

export { generateKey } from "./encryption/keyring.js";
export { Vault } from "./encryption/vault.js";

installFileEncryption();

/**
 * Uploads the whole document under the vault's first key, so that the relay can drop the records under older keys. It is not an edit.
 *
 * Resolves when a relay has stored it, and stays pending while offline. Rejects with the document's refusal, `CLOSED`, `NO_RELAY`,
 * or `INVALID_ARGUMENT` for a plain document.
 */
export async function reseal<S, P>(doc: Doc<S, P>): Promise<void> {
  const session = doc instanceof DocumentFace ? DocumentFace.sessionOf(doc) : undefined;
  if (!session?.isEncrypted) throw new DriftwoodError("INVALID_ARGUMENT", "reseal needs an encrypted document; pass the result of await open(name, { vault })");
  if (!session.closed && doc.status.state === "local") throw new DriftwoodError("NO_RELAY", "this document was opened without a relay");
  await guardedAsync(() => session.demand((raw) => raw.reseal()));
}
