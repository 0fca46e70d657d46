import { installAttachments } from "./attachments/install.js";
import { destroyAt, listAt, refusedAt, unsentAt, wipeAt } from "./device.js";
import { readModule } from "./module-file.js";
import { openAt } from "./open.js";
import type { Refused } from "./refused.js";
import type { SchemaOptions } from "./schema-types.js";
import { installSchemas } from "./schema/install.js";
import type { Doc, DocSnapshot, OpenOptions, RemovalOptions, StorageOptions } from "./types.js";
import { installVerification } from "./verification.js";
import type { Workspace, WorkspaceOptions } from "./workspace/types.js";
import { workspaceAt } from "./workspace/workspace.js";

export * from "./api.js";

// Only browser bundles need to opt in.
installAttachments();
installSchemas();
installVerification();

// Read at once, as `import` does: by way of the threads it takes three times as long.
const locate = () => WebAssembly.compile(readModule());

/** Opens a document, in memory unless `storage` is an adapter. See the browser's entry. */
export const open = <S = DocSnapshot, P = unknown>(name: string, options?: OpenOptions<NoInfer<P>> & SchemaOptions<S>): Promise<Doc<S, P>> =>
  openAt(locate, name, options) as Promise<Doc<any, any>>;

/** The names of the stored documents. Rejects with `STORAGE_UNAVAILABLE` unless `storage` is an adapter. */
export const list: {
  (options?: StorageOptions): Promise<string[]>;
  /** This signature allows `promise.then(list)`. */
  (): Promise<string[]>;
} = (options?: StorageOptions) => listAt(locate, options);

/** Deletes a stored document. Rejects with `STORAGE_UNAVAILABLE` unless `storage` is an adapter. */
export const destroy: {
  (name: string, options?: RemovalOptions): Promise<void>;
  /** This signature allows `names.map(destroy)`. */
  (name: string): Promise<void>;
} = (name: string, options?: RemovalOptions) => destroyAt(locate, name, options);

/** The names of the documents in this process with changes that no relay has acknowledged. */
export const unsent = (options?: StorageOptions): Promise<string[]> => unsentAt(locate, options);

/** The refused work of all documents of a namespace, oldest first. See the browser's entry. */
export const refused = (options?: StorageOptions): Promise<Refused[]> => refusedAt(locate, options);

/** Closes and deletes all documents of a namespace. Unsent changes and refused work make it reject; see the browser's entry. */
export const wipe = (options?: RemovalOptions): Promise<void> => wipeAt(locate, options);

/** Lists and syncs all documents whose names start with `prefix`; see the browser's entry. */
export const workspace = <S = DocSnapshot, T = never>(prefix: string, options?: WorkspaceOptions<S, T> & SchemaOptions<S>): Promise<Workspace<S, T>> =>
  workspaceAt(locate, prefix, options, true);
