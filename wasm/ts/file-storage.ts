/** `driftwood-sync/node`: storage in a folder. */
import { createHash } from "node:crypto";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";

import { DriftwoodError } from "./error.js";
import { createFolder } from "./file-storage/files.js";
import { FolderLocks } from "./file-storage/locks.js";
import { LogStore } from "./file-storage/log-store.js";
import type { StorageAdapter, StorageConnection } from "./storage/types.js";

/**
 * Stores documents and attachments in a folder on a local disk, which is created if necessary.
 * `saved("local")` resolves after `fsync`. Several processes of one machine can use the folder at once.
 *
 * ```js
 * const doc = await open("notes", { storage: fileStorage("./data") });
 * ```
 */
export function fileStorage(folder: string | URL): StorageAdapter {
  const path = folder instanceof URL && folder.protocol === "file:" ? fileURLToPath(folder) : folder;
  if (typeof path !== "string" || path === "")
    throw new DriftwoodError("INVALID_ARGUMENT", "fileStorage takes the path or file URL of a folder");
  const root = resolve(path);
  return {
    name: `file:${root}`,
    open: (namespace) => connect(join(root, namespace === "" ? "default" : fileName(namespace))),
  };
}

/** A name that every file system accepts and keeps distinct. */
function fileName(name: string): string {
  return createHash("sha256").update(name).digest("hex").slice(0, 32);
}

async function connect(folder: string): Promise<StorageConnection> {
  await createFolder(join(folder, "locks"));
  const locks = await FolderLocks.open(join(folder, "locks"));
  try {
    const store = await locks.exclusively(() => LogStore.open(folder));
    return {
      epoch: store.epoch,
      transact: (run) => locks.exclusively(() => store.transact(run)),
      // Two simultaneous attempts could otherwise both fail.
      tryLock: (name) => locks.exclusively(() => locks.tryLock(fileName(name))),
      keepLock: (name) => locks.keep(fileName(name)),
      close: async () => locks.close(),
    };
  } catch (error) {
    locks.close();
    throw error;
  }
}
