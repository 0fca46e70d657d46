/** Identifies an attachment within its document. It is a plain value: store it in a map, list or embed of that document. */
export type AttachmentRef = {
  /** The SHA-256 hash of the content, as 64 lowercase hexadecimal digits. */
  readonly sha256: string;
  /** In bytes. */
  readonly size: number;
  /** The MIME type, or `""`. Any writer can choose it, so check it before you display the content. */
  readonly type: string;
  /** The file name, if a `File` was attached. */
  readonly name?: string;
  /** The secret key of a file that was attached to an encrypted document. `sha256` and `size` then describe the ciphertext. */
  readonly key?: string;
};

/** The options of `doc.attachment`. */
export interface AttachmentOptions {
  /** Stops the download and rejects with the signal's reason. A later call resumes it. */
  readonly signal?: AbortSignal;
  /** Called after each downloaded part, with sizes in bytes. */
  readonly onProgress?: (progress: { readonly received: number; readonly total: number }) => void;
  /** With `false`, the call rejects with `OFFLINE` or `ATTACHMENT_MISSING` instead of waiting for a connection or for the upload. */
  readonly wait?: boolean;
}
