import type { ErrorCode } from "../error-code.js";
import type { DriftwoodError } from "../error.js";
import type { Refused } from "../refused.js";
import type { Doc, DocSnapshot, OfflineOptions, OpenOptions, Status, Unsubscribe, Warning } from "../types.js";

/** Selects documents by their summaries. It is not called for a document without one. */
type Selector<T> = (summary: NoInfer<Exclude<T, undefined>>, name: string) => unknown;

/** The options of `workspace()`. `S` is the content of a document, and `T` is its summary. */
export interface WorkspaceOptions<S = DocSnapshot, T = never> extends Pick<
  OpenOptions,
  | "relay"
  | "token"
  | "namespace"
  | "storage"
  | "wasm"
  | "vault"
  | "plain"
  | "newRelay"
  | "storeFirst"
  | "waitForDownload"
> {
  /**
   * `"all"`, the default, downloads every document. `"opened"` lists all names, but updates only the documents that are on this device.
   *
   * A function lists a summary of every document, and downloads those for which it returns true. Others download on use. `summarize` then
   * gets only the roots that the relay's rules file names in `summary`. Without those, the call rejects with `FIELDS_UNAVAILABLE`.
   */
  readonly keep?: "all" | "opened" | Selector<T>;
  /**
   * The limit on the copies that `keep` does not select. The least recently used are evicted, unless they are open or have anything that
   * the relay lacks. The default is 50 MB with a `keep` function, and `Infinity` with `"opened"`.
   */
  readonly cacheBytes?: number;
  /**
   * Also downloads the attachments of the documents on this device, or of those that a function selects, for offline use. `synced()` waits for those that the relay has.
   * In a browser it needs `import "driftwood-sync/attachments"`.
   */
  readonly keepAttachments?: boolean | Selector<T>;
  /** Derives a small JSON value, such as a title, from a document's content. It must be synchronous. Results are stored. */
  readonly summarize?: (content: Partial<S>, name: string) => T;
  /** Stored summaries are recomputed when this value or the source text of `summarize` changes. */
  readonly summaryVersion?: string | number;
}

/** The documents that changed since the previous event. All four arrays are empty if only {@link Workspace.deletedNames} has changed. */
export interface WorkspaceChange {
  /** Names that entered the list. If the content is still downloading, `changed` reports its arrival. */
  readonly created: readonly string[];
  /** Documents whose local copy changed, or, if there is none, whose copy on the relay changed. */
  readonly changed: readonly string[];
  /** Names that left the list, because the document was deleted or purged or the user lost access. */
  readonly deleted: readonly string[];
  /** The names in `created` that belong to previously deleted documents. */
  readonly restored: readonly string[];
}

export interface WorkspaceStatus extends Pick<Status, "state" | "switchedOff" | "refusal" | "persistent"> {
  /** Whether the list, the kept documents and the summaries are current, and all changes and attachments are uploaded. Other users' typing does not end that. */
  readonly synced: boolean;
  /** Whether the list and its summaries have been complete, now or on an earlier visit, and storage could be read. If false, an empty list may still be loading. */
  readonly loaded: boolean;
  /** The number of listed documents. */
  readonly documents: number;
  /** The number of listed documents that are on this device. */
  readonly stored: number;
  /** The number of documents, open or closed, with an edit, deletion or attachment that no relay has acknowledged. */
  readonly unsent: number;
  /** The documents, open or closed, that still hold changes which the relay refuses, and the encrypted ones that the keys fail for. They are sorted by name, and each has the error's code and message. */
  readonly refused: readonly { readonly name: string; readonly code: ErrorCode; readonly message: string }[];
  /** The approximate size of the local copies, including deleted documents and excluding attachments. */
  readonly bytes: number;
  /** Counts documents while a download is running. */
  readonly progress: { readonly done: number; readonly total: number } | undefined;
  /** Whether this tab downloads on behalf of all tabs. Only a connected tab can lead. */
  readonly leader: boolean;
  /** Present once the workspace is closed. Its state is then `"offline"`. */
  readonly closed?: true;
}

export interface WorkspaceEvents {
  change: WorkspaceChange;
  status: WorkspaceStatus;
  /** The name of a document that was listed again by an edit, after the relay had removed its content. See {@link Workspace.recover}. */
  expired: string;
  /** `EDIT_HIDDEN`: a concurrent deletion has hidden an edit of this device, in an open or a closed document. */
  warning: Warning;
  /** A new entry of {@link Workspace.refused}, made in this tab or another. */
  refused: Refused;
  /** A connection, storage or summary error. After `DESTROYED` or `ACCOUNT_CHANGED` the workspace is closed. */
  error: DriftwoodError;
}

/** The options of {@link Workspace.update}. */
export interface UpdateOptions {
  /** Called each time a document is stored or has failed. */
  readonly onProgress?: (progress: { readonly done: number; readonly total: number }) => void;
  /** Stops the update. The documents that were not edited yet are in `failed` with `ABORTED`, which does not reject the call. */
  readonly signal?: AbortSignal;
}

/** The result of {@link Workspace.update}. Each name is in one of the two arrays, in the order in which it was passed. */
export interface UpdateResult {
  readonly updated: string[];
  /** Each `error` is a {@link DriftwoodError}, or the error that the callback threw. With `edited`, only storing the edit failed, so do not repeat it. */
  readonly failed: { readonly name: string; readonly error: Error; readonly edited?: true }[];
}

/** All documents whose names start with a prefix. Every name in this interface includes the prefix. Calls on one name take effect in order. */
export interface Workspace<S = DocSnapshot, T = never> {
  readonly prefix: string;
  /** The same frozen object until a field changes. */
  readonly status: WorkspaceStatus;
  /** The sorted names. Returns the same array until the list changes. */
  names(): readonly string[];
  /** The sorted names of the deleted documents, which {@link restore} can bring back. Discarded and expired ones are not among them. Returns the same array until it changes. */
  deletedNames(): readonly string[];
  has(name: string): boolean;
  /** Whether this device has a copy, so that the document opens offline. The `status` event follows when that changes. */
  isStored(name: string): boolean;
  /** The summaries of the listed documents that are on this device, or of all with a `keep` function. They include this tab's latest edits. Returns the same map until one changes. */
  summaries(): ReadonlyMap<string, T>;
  /** A document's content, without opening it. One that this device lacks is downloaded first. `undefined` if the name is not listed and has no copy. It rejects if a listed document is refused or cannot be decrypted. Without a relay's answer, it rejects with `OFFLINE` for a listed or deleted document that this device lacks, and if the relay is silent before `status.loaded` is true. */
  read(name: string, options?: Pick<OpenOptions, "waitForDownload">): Promise<Partial<S> | undefined>;
  /** This signature allows `names.map(notes.read)`. */
  read(name: string): Promise<Partial<S> | undefined>;
  /** An opaque string that changes with the local copy and survives reloads. `undefined` if there is no copy. */
  revision(name: string): string | undefined;
  /**
   * Opens a document, which the caller must close. It waits for the first download as `open()` does. A new document is listed after its first edit.
   * A deleted document opens with its content, and an edit restores it.
   */
  open<D = S, P = unknown>(
    name: string,
    options?: Pick<OpenOptions<NoInfer<P>>, "presence" | "journal" | "view" | "waitForDownload">,
  ): Promise<Doc<D, P>>;
  /**
   * Calls `edit` once for each document, and resolves when the edits are stored locally. `synced()` waits for their upload.
   * Only a few documents are in memory at a time, and the callback must not close them or keep them.
   *
   * The update is not atomic. A failure affects only its own document, which a synchronous function leaves unchanged. The call then
   * rejects with an `UpdateError`, which has the result. If nothing awaits the call, the `error` event reports that instead.
   */
  update<D = S>(
    names: Iterable<string>,
    edit: (doc: Doc<D>, name: string) => unknown,
    options?: UpdateOptions,
  ): Promise<UpdateResult>;
  /**
   * Deletes a document on all devices, and resolves when the deletion is stored locally. Any edit that this device has not
   * seen restores the document. The content is kept for that purpose, unless `discard` is set, which also discards its suggestions.
   *
   * Rejects with `FORBIDDEN` or `PURGED`, with a storage error, or with `OFFLINE` if the document has to be downloaded first.
   */
  delete(name: string, options?: { readonly discard?: boolean }): Promise<void>;
  /** Reverses {@link delete}. It rejects for the same reasons, and with `DISCARDED` if the document has expired. */
  restore(name: string): Promise<void>;
  /** The sorted names of the documents for which this device has a copy that {@link recover} can use. */
  expiredNames(): Promise<string[]>;
  /**
   * Brings back the content that the relay removed when it expired a document, and keeps later edits. After another device's recovery,
   * it adds what that device's copy lacked. Resolves to false if this device has nothing to add.
   */
  recover(name: string): Promise<boolean>;
  /** The refused work of all documents under the prefix, open or closed, oldest first. It works offline. */
  refused(): Promise<Refused[]>;
  on<E extends keyof WorkspaceEvents>(event: E, listener: (event: WorkspaceEvents[E]) => void): Unsubscribe;
  /** Waits until the changes that exist now are downloaded and uploaded. Stays pending while offline. Rejects if the relay refuses, if a change is set aside meanwhile, or if a document cannot be synced. */
  synced(): Promise<void>;
  /** As {@link Doc.offline}. The workspace shares its connection with its documents. */
  offline(off: boolean, options?: OfflineOptions): void;
  /** As {@link Doc.setToken}. */
  setToken(token: string): void;
  /** Stops listing and downloading, and waits for the calls that have been made. Open documents stay open. It rejects as {@link Doc.close} does if a closed document's edit is neither stored nor on a relay. If an `update` function holds it up for ten seconds, it closes and rejects with `CALL_BLOCKED`. */
  close(): Promise<void>;
}
