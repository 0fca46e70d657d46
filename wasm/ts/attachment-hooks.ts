/** The calls from the core to attachments. They do nothing until an app imports `driftwood-sync/attachments`. */
import type { DocumentAttachments, Host } from "./attachments/document.js";
import type { FileCipher } from "./attachments/sealing.js";
import type { WorkspaceAttachments, WorkspaceHost } from "./attachments/workspace.js";
import type { ClientInfo, LateReferences, RawClient, RawWorkspace, RowKey, Setup } from "./core.js";

export interface AttachmentHooks {
  forDocument?: (host: Host) => DocumentAttachments;
  forWorkspace?: (
    raw: RawWorkspace,
    keepsFiles: (document: string) => boolean,
    host: WorkspaceHost,
  ) => WorkspaceAttachments;
  /** A client can reach a relay, or has found that the relay has lost data. */
  upload?: (client: RawClient, hasLostData: boolean, late?: LateReferences) => void;
  /** Refused work was written again. Its files are those whose hashes `changes` contains. */
  retried?: (client: RawClient, document: string, changes: string) => Promise<void> | undefined;
  /** The documents with unsent attachments in memory. The WebAssembly module lists and removes the stored ones. */
  unsent?: (setup: Setup) => Promise<string[]>;
  /** Waits for the files that are being copied between documents. */
  finishCopies?: () => Promise<void>;
  /** Removes from memory and `localStorage` the attachments of one document, or of a whole namespace. */
  remove?: (setup: Setup, document?: string) => Promise<void>;
  /** Set by `driftwood-sync/encryption`. */
  cipher?: FileCipher;
}

export const attachmentHooks: AttachmentHooks = {};

/** The key of the row that records a relay's loss of data, until the stored files are queued again. */
export function lossKey({ user, relays }: ClientInfo): RowKey {
  return ["att-lost", user ?? "", relays.join(" ")];
}

/** The loss is stored even on a page that has not imported attachments, so that a later page uploads the files. */
export function startUploads(client: RawClient, hasLostData: boolean, late?: LateReferences): void {
  // If storage fails, the client core cannot store that it has seen the loss either, and reports it again.
  if (hasLostData || (late && !attachmentHooks.upload))
    Promise.resolve()
      .then(() => recordLoss(client))
      .catch(() => undefined);
  attachmentHooks.upload?.(client, hasLostData, late);
}

async function recordLoss(client: RawClient): Promise<void> {
  const info = client.info();
  if (info?.stored) await client.update([], () => [[lossKey(info), true]]);
}
