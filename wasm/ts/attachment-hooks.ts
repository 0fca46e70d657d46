/** The calls from the core to attachments. They do nothing until an app imports `driftwood-sync/attachments`. */
import type { DocumentAttachments, Host } from "./attachments/document.js";
import type { RawClient, Setup } from "./core.js";

export interface AttachmentHooks {
  forDocument?: (host: Host) => DocumentAttachments;
  /** A client can reach a relay. */
  upload?: (client: RawClient) => void;
  /** The documents with unsent attachments in memory. The WebAssembly module lists and removes the stored ones. */
  unsent?: (setup: Setup) => Promise<string[]>;
  /** Removes from memory the attachments of one document, or of a whole namespace. */
  remove?: (setup: Setup, document?: string) => Promise<void>;
}

export const attachmentHooks: AttachmentHooks = {};
