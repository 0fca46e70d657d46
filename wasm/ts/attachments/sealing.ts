/** What attachments know about encrypted files. The cipher itself is in `driftwood-sync/encryption`. */
import { attachmentHooks } from "../attachment-hooks.js";
import { DriftwoodError } from "../error.js";
import type { ReadRange } from "./hash.js";

/** The first byte of a sealed file. */
export const SEALED_FORMAT = 1;

export interface FileContent {
  readonly size: number;
  readonly read: ReadRange;
}

export interface FileCipher {
  generateKey(): string;
  /** Each range of the result is sealed when it is read, so the whole ciphertext is never in memory. */
  seal(plain: FileContent, key: string): FileContent;
  /** Rejects with `DECRYPTION_FAILED`. */
  open(sealed: FileContent, key: string, type: string): Promise<Blob>;
}

export function fileCipher(): FileCipher {
  if (attachmentHooks.cipher !== undefined) return attachmentHooks.cipher;
  throw new DriftwoodError(
    "ENCRYPTION_NOT_IMPORTED",
    'the attachment is encrypted; to read it, add: import "driftwood-sync/encryption"',
  );
}

export function plainFileError(document: string, sha256: string): DriftwoodError {
  return new DriftwoodError(
    "ATTACHMENT_MISSING",
    `attachment ${sha256} is not encrypted, so the encrypted document "${document}" cannot hold it; attach the file to that document, and store the new reference`,
  );
}
