import { destroyAt, listAt, refusedAt, unsentAt, wipeAt } from "./device.js";
import { openAt } from "./open.js";
import type { Refused } from "./refused.js";
import type { SchemaOptions } from "./schema-types.js";
import type { Doc, DocSnapshot, OpenOptions, RemovalOptions, StorageOptions } from "./types.js";
import { foundByVite } from "./vite.js";
import type { Workspace, WorkspaceOptions } from "./workspace/types.js";
import { workspaceAt } from "./workspace/workspace.js";

export * from "./api.js";

// Bundlers see this and take the module along; nothing is fetched before the first `open`.
const locate = () => foundByVite(new URL("./core.wasm", import.meta.url));

/**
 * Opens a document: from this device if it is stored here, and in touch with sibling tabs and relays from then on.
 *
 * Without content on this device, it waits for the first download. If the client is offline or refused, or the relay is silent for
 * two seconds, it resolves with `status.loaded` false. A stored document opens without a relay. Where IndexedDB is missing or does not answer, the document lives in
 * memory, and a `storage` event says so. A slow IndexedDB is retried and merged later.
 * Opening a document that is open in this page gives the same `Doc`; it is
 * let go of when `close` was called as often as `open`.
 *
 * TypeScript can be told what is in it, and what people say about themselves:
 *
 * ```ts
 * type Notes = { todos: Record<string, { title: string; done?: boolean }>; order: string[]; body: string };
 * const doc = await open<Notes, { name: string }>("notes");
 * doc.map("todos").map("a").set("title", "Milk");
 * ```
 *
 * Rejects with `FORMAT_TOO_NEW` (a later version of this package stored it; nothing is changed), `LIMIT_NAME` (1 to
 * 256 bytes), `LOAD_FAILED` (the WebAssembly did not come), `KEY_MISSING` (a name with `.e2ee/` needs `vault`), `INVALID_ARGUMENT`.
 */
export const open = <S = DocSnapshot, P = unknown>(name: string, options?: OpenOptions<NoInfer<P>> & SchemaOptions<S>): Promise<Doc<S, P>> =>
  openAt(locate, name, options) as Promise<Doc<any, any>>;

/** The names of the documents stored on this device. Rejects with `STORAGE_UNAVAILABLE` without IndexedDB. */
export const list: {
  (options?: StorageOptions): Promise<string[]>;
  /** This signature allows `promise.then(list)`. */
  (): Promise<string[]>;
} = (options?: StorageOptions) => listAt(locate, options);

/**
 * Deletes a document and its suggestions from this device; it is closed first if it is open in this page. What relays and other devices
 * have stays. Other tabs close their copies and emit an `error` with the code `DESTROYED`. Unsent changes and refused work make it reject, as in {@link wipe}.
 */
export const destroy: {
  (name: string, options?: RemovalOptions): Promise<void>;
  /** This signature allows `names.map(destroy)`. */
  (name: string): Promise<void>;
} = (name: string, options?: RemovalOptions) => destroyAt(locate, name, options);

/** The names of the documents, open or closed, with changes or files that no relay has acknowledged, even if none was configured. */
export const unsent = (options?: StorageOptions): Promise<string[]> => unsentAt(locate, options);

/**
 * The refused work of all documents of a namespace, open or closed, oldest first. It works offline. Pass the options of {@link open}:
 * they select the user, and the relay that a retry uploads to.
 */
export const refused = (options?: StorageOptions): Promise<Refused[]> => refusedAt(locate, options);

/**
 * Deletes all documents of a namespace from this device. Call it at sign-out. Every tab closes its copies. Without `namespace`,
 * it deletes the default namespace for all users.
 *
 * It waits up to five seconds for uploads and for the changes of workspace calls. If anything is then unfinished, {@link unsent} or {@link refused},
 * it deletes nothing and rejects with an `UnsentError`, unless `discardUnsent` is set.
 */
export const wipe = (options?: RemovalOptions): Promise<void> => wipeAt(locate, options);

/**
 * Lists and syncs all documents whose names start with `prefix`, without keeping them open.
 *
 * It resolves with the list on this device. Without one, it waits for the relay's list as {@link open} waits for a document.
 *
 * ```ts
 * const notes = await workspace("notes/", { relay: "ws://localhost:4455" });
 * notes.on("change", () => console.log(notes.names()));
 * ```
 *
 * Rejects for the same reasons as {@link open}.
 */
export const workspace = <S = DocSnapshot, T = never>(prefix: string, options?: WorkspaceOptions<S, T> & SchemaOptions<S>): Promise<Workspace<S, T>> =>
  workspaceAt(locate, prefix, options);
