/** Reads and writes the content of files for the transfers. `Work` in the client core describes each kind. */

import type { TransferAnswer, TransferCommand } from "../core.js";
import type { DriftwoodError } from "../error.js";
import { type AttachmentStore, type FileId, isComplete, lostError } from "./store.js";

const KINDS: ReadonlySet<string> = new Set([
  "wasWanted",
  "describe",
  "verify",
  "read",
  "received",
  "append",
  "complete",
  "deletePartial",
  "delete",
]);

export function isWork(kind: string): boolean {
  return KINDS.has(kind);
}

/** `verified` receives the content of an intact file. */
export async function perform(
  [kind, , , sha256, value, size = 0, offset = 0]: TransferCommand,
  store: AttachmentStore,
  verified: (content: Blob) => void,
): Promise<TransferAnswer> {
  switch (kind) {
    case "append":
      await append(store, { sha256, size }, offset, value as Uint8Array<ArrayBuffer>);
      return ["done"];
    case "complete":
      return ["flag", await store.verify({ sha256, size })];
    case "deletePartial":
      await store.deletePartial(sha256);
      return ["done"];
    case "delete":
      await store.delete(({ state }, other) => other === sha256 && state !== "local");
      return ["done"];
  }
  // The state is read after the part, because the upload may be cancelled in between.
  const part = kind === "read" ? await store.read(sha256, offset, offset + size) : undefined;
  const file = await store.file(sha256);
  switch (kind) {
    case "read":
      if (file?.isLost) throw lostError(sha256);
      return ["part", file?.state === "local" ? part : undefined];
    case "wasWanted":
      return ["flag", file?.wasWanted === true];
    case "received":
      return ["length", isComplete(file) ? undefined : file?.size === size ? file.received : 0];
    case "verify": {
      const content = isComplete(file) ? await store.blob({ sha256, size: file!.size }) : undefined;
      if (content !== undefined) verified(content);
      return ["flag", content !== undefined];
    }
    default:
      return ["file", isComplete(file) ? { ...file, sha256 } : undefined];
  }
}

async function append(
  store: AttachmentStore,
  id: FileId,
  offset: number,
  part: Uint8Array<ArrayBuffer>,
): Promise<void> {
  try {
    await store.append(id, offset, part, true);
  } catch (error) {
    // A file that does not fit must not keep the space that documents need.
    if ((error as DriftwoodError).code === "STORAGE_FULL") await store.deletePartial(id.sha256);
    throw error;
  }
  store.checkOpen();
}
