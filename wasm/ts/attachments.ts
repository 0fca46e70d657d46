/** `driftwood-sync/attachments`: importing this module enables `doc.attach` and `doc.attachment`, and resumes pending uploads. */
import type { DocumentAttachments } from "./attachments/document.js";
import { installAttachments } from "./attachments/install.js";
import { DocumentFace } from "./document.js";
import { DriftwoodError } from "./error.js";
import type { AttachmentOptions, AttachmentRef, Doc } from "./types.js";

installAttachments();

function attachmentsOf(doc: unknown): DocumentAttachments {
  if (!(doc instanceof DocumentFace))
    throw new DriftwoodError("INVALID_ARGUMENT", "the first argument must be an open document");
  return doc.attachments();
}

/**
 * Downloads attachments for offline use. It waits and rejects as {@link Doc.attachment} does, and also rejects with `STORAGE_FULL`.
 * Without `refs`, it downloads those that the relay holds for the document. Any other referenced file then causes an
 * `ATTACHMENT_MISSING` warning, unless `wait: true` makes the call wait for its upload.
 */
export async function prefetchAttachments(
  doc: Pick<Doc, "attach">,
  refs?: Iterable<AttachmentRef>,
  options?: AttachmentOptions,
): Promise<void> {
  await attachmentsOf(doc).prefetch(refs, options);
}

/**
 * Frees space on this device: deletes unfinished downloads, and the local copies of the attachments that a relay confirms it has.
 * Offline, complete files are therefore kept. A file that the relay lacks is uploaded again.
 */
export async function evictAttachments(doc: Pick<Doc, "attach">): Promise<void> {
  await attachmentsOf(doc).evict();
}

/** Deletes the local copy of an attachment and cancels its upload. If no relay has the file, it is lost. */
export async function discardAttachment(doc: Pick<Doc, "attach">, ref: AttachmentRef): Promise<void> {
  await attachmentsOf(doc).discard(ref);
}
