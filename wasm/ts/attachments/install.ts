import { attachmentHooks } from "../attachment-hooks.js";
import { removeCopyNotes } from "./copy-notes.js";
import { DocumentAttachments } from "./document.js";
import { memoryTables } from "./memory-table.js";
import { forgetCopies } from "./records.js";
import { AttachmentStore, readOutbox } from "./store.js";
import { finishCopies } from "./tracker.js";
import { interruptUploads, uploaderOf } from "./uploader.js";
import { WorkspaceAttachments } from "./workspace.js";

/** Connects attachments to the core. Calling it again changes nothing. */
export function installAttachments(): void {
  attachmentHooks.forDocument = (host) => new DocumentAttachments(host);
  attachmentHooks.upload = (client, hasLostData, late) =>
    late ? uploaderOf(client).queueLate(...late) : uploaderOf(client).scan(hasLostData);
  attachmentHooks.retried = (client, document, changes) => uploaderOf(client).queueRetried(document, changes);
  attachmentHooks.forWorkspace = (...parameters) => new WorkspaceAttachments(...parameters);
  attachmentHooks.unsent = async (setup) => {
    const outboxes = memoryTables(setup).map((table) => readOutbox(table, table.ownersVisibleTo(setup.login?.user)));
    return (await Promise.all(outboxes)).flat().map(({ document }) => document);
  };
  attachmentHooks.finishCopies = finishCopies;
  attachmentHooks.remove = async (setup, document) => {
    removeCopyNotes(setup, document);
    forgetCopies(setup.namespace, document);
    interruptUploads(setup.namespace, document);
    for (const table of memoryTables(setup)) {
      if (document === undefined) table.clear();
      else
        for (const owner of table.ownersVisibleTo(setup.login?.user))
          await new AttachmentStore(table, document, () => owner).delete(() => true);
    }
  };
}
