/** `driftwood-sync/encryption`: end-to-end encryption of the documents whose names contain `.e2ee/`. */
import { installFileEncryption } from "./encryption/files.js";

export { generateKey } from "./encryption/keyring.js";
export { reseal, type ResealOptions } from "./encryption/reseal.js";
export { type RotateOptions, Vault } from "./encryption/vault.js";

installFileEncryption();
