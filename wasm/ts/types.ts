/**
 * The public types of `driftwood-sync`, written by hand: what wasm-bindgen generates stays private.
 *
 * Three rules hold everywhere:
 * - containers are light handles: ask for one as often as you like, compare them with `===`, never free them;
 * - snapshots are plain, deeply frozen values, and a part that did not change keeps its identity;
 * - every offset into a text counts UTF-16 code units, like JavaScript's strings.
 */
import type { ErrorCode } from "./error-code.js";
import type { AttachmentOptions, AttachmentRef } from "./attachment-types.js";
import type { Container, DocCounter, DocList, DocMap, DocSet, DocText, DocTree } from "./container-types.js";
import type { Vault } from "./encryption/vault.js";
import type { Observer, TransactOptions } from "./observe-types.js";
import type { Refused } from "./refused.js";
import type { AsElement, AsMap, AsNode, KeyOf, Shown } from "./shape.js";
import type { StorageAdapter } from "./storage/types.js";
import type { Range } from "./text-types.js";
import type { UndoManager, UndoOptions } from "./undo-types.js";

export type * from "./attachment-types.js";
export type * from "./container-types.js";
export type * from "./observe-types.js";
export type * from "./shape.js";
export type * from "./text-types.js";
export type * from "./undo-types.js";

/**
 * What a map, a list or a set can hold as one value. Numbers are all that JavaScript has, `NaN` and infinities too. Whole
 * ones that are safe in JavaScript come back as `number`, larger 64-bit ones as `bigint`. An object or array stored as a value is replaced whole; use a child container to
 * edit the inside of it concurrently. Properties that are `undefined` are left out, as JSON does.
 *
 * To TypeScript an `interface` may have more properties than it says: declare what you store as a `type`.
 */
export type Value =
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | readonly Value[]
  | { readonly [key: string]: Value | undefined };

/** The kinds of container. */
export type Kind = "map" | "list" | "text" | "set" | "counter" | "tree";

/** How far a change is saved: committed on this device, flushed by one relay, flushed by two or more relays. */
export type Level = "local" | "relay" | "replicated";

/** Whose change it was: made through this page's handle of the document, or by another tab, device or import. */
export type Origin = "local" | "remote";

/** Ends a subscription. Calling it again does nothing. */
export type Unsubscribe = () => void;

/** What a write hands back: ask it how far the change got, or ignore it. */
export interface Write {
  /**
   * Resolves when the change is saved at `level`. It stays pending while no relay can be reached. It rejects with the relay's
   * refusal or, at the level `"local"`, with the storage's failure. The change stays queued, and the client keeps trying,
   * unless the refusal is final, as `RULE_REFUSED` is: the change then moves to {@link Doc.refused}.
   *
   * It also rejects with a {@link DriftwoodErrorShape} of code `NOT_PERSISTENT` (level `"local"`, but the document lives in
   * memory only), `FORMAT_TOO_NEW` (level `"local"`, but a later release has upgraded the database),
   * `NO_RELAY` (the document was opened without one), `NOT_REPLICATED` (level `"replicated"`, but the
   * relay has no peer, or its database no synchronous standby) or `CLOSED` (closed before it was saved).
   *
   * Above `"local"`, it also waits for the document's pending attachments, and rejects if a relay refuses one.
   */
  saved(level?: Level, options?: SavedOptions): Promise<void>;
}

/** The options of {@link Write.saved}. */
export interface SavedOptions {
  /** With `false`, the promise stays pending while the relay refuses the changes or the storage fails, until a retry succeeds. A change that was set aside still rejects it. */
  readonly rejectOnRefusal?: boolean;
}

/** One step of a text change: at offset `at`, `deleted` code units went and `inserted` came. */
export interface TextPatch {
  readonly at: number;
  readonly deleted: number;
  readonly inserted: string;
}

/** One step of a list change: at index `at`, `deleted` elements went and `inserted` elements came. */
export interface ListPatch {
  readonly at: number;
  readonly deleted: number;
  readonly inserted: number;
}

/** Says whose change a subscriber is told about. Local and remote changes never share a call. */
export interface Change {
  readonly origin: Origin;
}

/** A change of a map. */
export interface MapChange extends Change {
  /** The keys that changed, themselves or inside. */
  readonly keys: ReadonlySet<string>;
}

/**
 * One thing that happened in a container, and who did it when. Offsets and indexes are those of now. Writes say their
 * time to the millisecond, insertions and deletions to the minute.
 */
export type Difference = { readonly replica: string; readonly time: number } & (
  | { readonly type: "set"; readonly key: string; readonly value?: Value; readonly shown: boolean }
  | { readonly type: "delete"; readonly key: string }
  | { readonly type: "delete"; readonly value: Value }
  | { readonly type: "delete"; readonly node: string }
  | { readonly type: "insert"; readonly at: number; readonly text: string }
  | { readonly type: "insert"; readonly at: number; readonly value?: Value }
  | { readonly type: "remove"; readonly at: number; readonly count: number }
  | { readonly type: "mark"; readonly start: number; readonly end: number; readonly name: string; readonly value: Value }
  | { readonly type: "move"; readonly at: number }
  | { readonly type: "move"; readonly node: string }
  | { readonly type: "add"; readonly value: Value }
  | { readonly type: "create"; readonly node: string }
  | { readonly type: "count" }
);

/** What happened since a version; see {@link Doc.changesSince}. */
export interface Differences {
  /** Whether all deletions are in it: they are remembered for a while only. */
  readonly complete: boolean;
  readonly containers: readonly {
    readonly kind: Kind;
    readonly path: readonly (string | number)[];
    readonly differences: readonly Difference[];
  }[];
}

/** What {@link Doc.seed} writes to: an empty document. */
export type Seed<S = DocSnapshot> = Pick<Doc<S>, Kind>;

/** One of the values or containers that were written to a key at the same time. */
export interface Conflict<V = Value> {
  /** The value, or the content of the container. */
  readonly value: V;
  /** The kind of the container. A plain value has none. */
  readonly kind?: Kind;
  /** Which replica wrote it: a copy of the document, in a tab of a device. */
  readonly replica: string;
  /** When, by the clock of who wrote it, in milliseconds since 1970. */
  readonly time: number;
  /** The name of the write. */
  readonly id: string;
}

/**
 * A change of a text: apply the patches in order, each to the result of the one before. Empty `patches` mean that
 * only marks changed; beside others, those that delete and insert nothing say that marks changed too.
 */
export interface TextChange extends Change {
  readonly patches: readonly TextPatch[];
  /** If marks changed: a range of the text as it is now, outside of which it has the characters and the marks that it had. */
  readonly marked?: Range;
}

/**
 * A change of a list: apply the patches in order. What came is in the snapshot, where it is after all of them. Empty `patches`
 * mean that only the inside of elements changed.
 */
export interface ListChange extends Change {
  readonly patches: readonly ListPatch[];
}

/** A change of a tree. */
export interface TreeChange extends Change {
  /** The nodes that came, went, moved, or changed inside. The others are in the same order as before. */
  readonly nodes: ReadonlySet<string>;
}

/** A change of the document. */
export interface DocChange extends Change {
  /** The containers that changed, as paths from the root: names, keys, and list positions (as they are now; -1 where deleted). */
  readonly paths: readonly (readonly (string | number)[])[];
}

/** A map as plain data; children appear as what they hold. */
export type MapSnapshot = { readonly [key: string]: Value };
/** A list as plain data. */
export type ListSnapshot<T = Value> = readonly T[];
/** A node of a tree as plain data. */
export interface TreeNode<T = MapSnapshot> {
  readonly id: string;
  readonly data: T;
  readonly children: readonly TreeNode<T>[];
}
/** A tree as plain data: its nodes at the top. Nodes below the 32nd level appear at that level. */
export type TreeSnapshot<T = MapSnapshot> = readonly TreeNode<T>[];
/** The whole document as plain data, by root name; those in which nobody has written are left out. */
export type DocSnapshot = { readonly [name: string]: Value };

export interface OfflineOptions {
  /** Stay offline after this tab closes or reloads, until `offline(false)` or `wipe`. It needs `localStorage`. */
  readonly remember?: boolean;
}

/** How a document stands. A frozen object that is replaced when something in it changes. */
export interface Status {
  /**
   * `"local"`: opened without a relay. `"connecting"`: dialling or logging in. `"online"`: in touch with at least one
   * relay. `"refused"`: the connection, this document or its changes were refused; `refusal` says
   * why. `"offline"`: no relay can be reached (it keeps trying), or `doc.offline(true)`.
   */
  readonly state: "local" | "connecting" | "online" | "refused" | "offline";
  /** Whether `offline(true)` is in effect, after a call in this tab or another. */
  readonly switchedOff: boolean;
  /** Open links: relays and sibling tabs that this page exchanges changes with now. */
  readonly peers: number;
  /** Whether everything that this document holds is saved at each level, as far as this tab knows. */
  readonly saved: { readonly local: boolean; readonly relay: boolean; readonly replicated: boolean };
  /** How many changes wait for their upload, which excludes those from a relay. Without a relay, how many are not yet stored on this device. */
  readonly unsaved: number;
  /** Whether edits are stored on this device. False in memory, and after `FORMAT_TOO_NEW`. */
  readonly persistent: boolean;
  /** Whether the browser may delete the stored copy to free space. `persist()` asks it not to. Always true in memory. */
  readonly evictable: boolean;
  /** Whether the document has caught up with a connected relay. It is false while offline, and true without a relay. */
  readonly synced: boolean;
  /** Whether the document has synced, now or on an earlier visit. While it is false, an empty document may still be loading. */
  readonly loaded: boolean;
  /** The bytes of a download over 64 KiB, while the document is catching up. `total` may grow. */
  readonly progress: { readonly received: number; readonly total: number } | undefined;
  /** The bytes of the attachments that await uploading, if there are any. `saved` and `unsaved` count them too. */
  readonly upload?: { readonly sent: number; readonly total: number };
  /** What the relay allows. It is `"unknown"` until a relay has answered, which is before `synced`, and `"write"` without a relay. */
  readonly access: "read" | "write" | "none" | "unknown";
  /** The reason while `state` is `"refused"`, such as `UNAUTHENTICATED`, `FORBIDDEN`, `ORIGIN_REFUSED` or `WRONG_ADDRESS`. */
  readonly refusal: { readonly code: ErrorCode; readonly message: string } | undefined;
}

/**
 * News about the storage on this device. Codes: `STORAGE_UNAVAILABLE` (no IndexedDB here, or it does not answer: the
 * document works in memory), `STORAGE_FULL` (quota), `STORAGE_FAILED` (anything else; both are retried),
 * `STORAGE_RECOVERED` (what had failed is saved now), `STORE_CORRUPT` (a damaged record was left out),
 * `STORAGE_CLEARED` (the browser has deleted the site's storage; open documents are stored again),
 * `FORMAT_TOO_NEW` (a later release has upgraded the database, and this tab stores nothing more; reload the page).
 */
export interface StorageReport {
  readonly code:
    | "STORAGE_UNAVAILABLE"
    | "STORAGE_FULL"
    | "STORAGE_FAILED"
    | "STORAGE_RECOVERED"
    | "STORAGE_CLEARED"
    | "STORE_CORRUPT"
    | "FORMAT_TOO_NEW";
  readonly message: string;
}

/** Who else has the document open, and what they say about themselves (name, colour, cursor: plain JSON, 4 KiB). */
export interface Presence<State = unknown> {
  /** What was last set here. */
  readonly self: State | undefined;
  /** The others by id. A new frozen-in-time Map after every `presence` event. */
  readonly others: ReadonlyMap<string, State>;
  /** Tells the others; `null` leaves. It goes to whoever is there now and is never stored. */
  set(state: State | null): void;
}

/** What `doc.on` can listen to. */
export interface DocEvents<P = unknown> {
  change: DocChange;
  /**
   * What was written here, encoded for `import` of other copies, for whoever sends it by ways of their own: one for
   * each `transact`, at its end, and one for all that a task wrote outside of any. In order, each follows on the last.
   */
  delta: Uint8Array;
  status: Status;
  presence: ReadonlyMap<string, P>;
  storage: StorageReport;
  warning: Warning;
  /** A new entry of {@link Doc.refused}, made in this tab or another. */
  refused: Refused;
  error: DriftwoodErrorShape;
}

/** Something that the user may need to know, although nothing has failed: `EDIT_HIDDEN`, or a limit that is 75 % used, for example. */
export interface Warning extends DriftwoodErrorShape {
  /** For `EDIT_HIDDEN`, this device's edit that a concurrent deletion has hidden. */
  readonly edit?: HiddenEdit;
}

/** The edits in a container that another replica deleted without having seen them. An undo of the deletion shows them again. */
export interface HiddenEdit {
  /** The document's name. */
  readonly document: string;
  /** The path of the deleted container. A deleted list element has the index -1. */
  readonly path: readonly (string | number)[];
  /** The kind of that container. */
  readonly kind: Kind;
  /** The content that the deletion has missed, such as the changed fields of a record or the typed part of a text. */
  readonly content: Value;
  /** Whether this device wrote any of that content. */
  readonly isOwn: boolean;
}

/** The shape of every error thrown, rejected or reported: an `Error` with a `code` that stays the same. */
export interface DriftwoodErrorShape extends Error {
  readonly name: "DriftwoodError";
  readonly code: ErrorCode;
}

/** An open document. `S` is what `toJSON` shows of it, and `P` what people say about themselves: both are yours to declare. */
export interface Doc<S = DocSnapshot, P = unknown> {
  readonly name: string;
  map<K extends KeyOf<S, object, readonly unknown[]>>(name: K): DocMap<AsMap<S[K]>>;
  list<K extends KeyOf<S, readonly unknown[]>>(name: K): DocList<AsElement<S[K]>>;
  text(name: KeyOf<S, string>): DocText;
  set<K extends KeyOf<S, readonly unknown[]>>(name: K): DocSet<AsElement<S[K]>>;
  counter(name: KeyOf<S, number>): DocCounter;
  tree<K extends KeyOf<S, TreeSnapshot<any>>>(name: K): DocTree<AsNode<S[K]>>;
  /**
   * Runs `fn` and tells subscribers once at its end; its writes travel and are stored together. If `fn` throws, its writes are
   * rolled back, no subscriber is called, and the error is passed on. A nested call rolls back only its own writes. It ends
   * when `fn` returns: what an `async` function writes after its first `await` is not part of it.
   */
  transact<T>(fn: () => T, options?: TransactOptions): T;
  /**
   * Writes what every copy of the document begins with: defaults, a template. It takes effect once, however many
   * tabs and devices do it, at the same time or later, texts and counters included; what somebody has deleted of it
   * since stays deleted.
   *
   * ```js
   * doc.seed("welcome", (seed) => {
   *   seed.text("body").insert(0, "Hello");
   *   seed.list("todos").push("Say hello back");
   * });
   * ```
   *
   * `fill` writes to an empty document, and is called at least three times: it must do the same each time, no clock, no random
   * numbers. Throws `SEED_NOT_THE_SAME` if it does not, and `SEED_CHANGED` when the document has another seed of this
   * name: give a new version of a seed a new name.
   */
  seed(name: string, fill: (seed: Seed<S>) => void): Write;
  toJSON(): Shown<S>;
  subscribe(fn: (snapshot: Shown<S>, change: DocChange) => void): Unsubscribe;
  /** Like a container's `observe`. Each path starts with the name of a root container. */
  observe(observer: Observer): Unsubscribe;
  on<E extends keyof DocEvents>(event: E, fn: (event: DocEvents<P>[E]) => void): Unsubscribe;
  readonly status: Status;
  readonly presence: Presence<P>;
  /**
   * Resolves when everything that the document holds now is saved at `level`; rejects as {@link Write.saved} does.
   * Above `"local"`, it also waits for the first download if a relay is reachable.
   */
  saved(level?: Level, options?: SavedOptions): Promise<void>;
  /**
   * Resolves when the document has everything that its relay holds now, which takes at least one round trip. It stays pending while offline.
   * Rejects with the code of {@link Status.refusal}, with the refusal of a change that is set aside meanwhile, or with `CLOSED`.
   */
  synced(): Promise<void>;
  /**
   * Stores a file on this device, queues its upload, and returns a reference to put into the document. It works offline.
   * In a browser it needs `import "driftwood-sync/attachments"`.
   *
   * ```js
   * await doc.map("files").set("plan", await doc.attach(file)).saved("relay");
   * ```
   *
   * Rejects with `LIMIT_ATTACHMENT_SIZE` (1 GiB unless the relay sets another limit), `FILE_UNREADABLE`, `STORAGE_FULL` or `CLOSED`.
   */
  attach(blob: Blob): Promise<AttachmentRef>;
  /**
   * The content of an attachment, from this device or downloaded and verified. It stays pending while a download is needed and the
   * device is offline or the author has not finished uploading. Rejects with `HASH_MISMATCH`, `CLOSED` or the relay's refusal.
   * The blob has the reference's type, unless that could run scripts, as HTML and SVG can. It is then `application/octet-stream`.
   */
  attachment(ref: AttachmentRef, options?: AttachmentOptions): Promise<Blob>;
  /**
   * The work that a relay has refused, oldest first. It is stored with the document, so the call works offline and after a reload.
   *
   * ```js
   * for (const entry of await doc.refused()) await (confirm(`${entry.message} Try again?`) ? entry.retry() : entry.drop());
   * ```
   */
  refused(): Promise<Refused[]>;
  /**
   * Drops all changes that the relay does not have, in every tab, and returns to the relay's state. To drop only refused work, use {@link refused}.
   * Undo stacks and the journal start again, and pending `saved()` promises reject with `DISCARDED`.
   *
   * It downloads the document first. If that fails, it rejects (`OFFLINE`, `NO_RELAY`, `FORBIDDEN`, …) and nothing is dropped.
   */
  discardUnsent(): Promise<void>;
  /** The version vector, encoded: what to pass to `changesSince`, and to `export` of another copy. */
  version(): Uint8Array;
  /** The replica ID of this tab's next edit. It changes only in rare cases, such as a refused commit, so read it in the same task as the edit. */
  readonly replica: string;
  /** Storage and traffic figures for diagnostics. No event reports their changes. */
  stats(): DocStats;
  /**
   * Permanently deletes a container on all replicas, also from their undo stacks and histories. That includes the copies
   * that a concurrent undo, restore or move makes. Containers have an `erase` for parts of them.
   *
   * ```js
   * await doc.erase(doc.text("diary")).saved("relay");
   * doc.map("people").erase("ada");
   * ```
   */
  erase(container: Container): Write;
  /**
   * Makes an {@link UndoManager}. A container belongs to one at most, with all that is in it: throws `INVALID_ARGUMENT` where it, or something
   * in it or around it, has one that was not closed. Editors make one for their text.
   */
  undoManager(options?: UndoOptions): UndoManager;
  /**
   * What happened since a `version` that this copy has held, who did it and when, as far as the present state tells.
   *
   * ```js
   * const left = doc.version();
   * // … later
   * for (const { path, differences } of doc.changesSince(left).containers) tell(path, differences);
   * ```
   */
  changesSince(version: Uint8Array): Differences;
  /**
   * The edits that concurrent deletions hide, of all authors. A client with the right to write removes them a week after the deletion.
   *
   * ```js
   * for (const { path, content, isOwn } of doc.hiddenEdits()) if (isOwn) offer(path, content);
   * ```
   */
  hiddenEdits(): HiddenEdit[];
  readonly journal: Journal;
  /**
   * Makes the document what it was at a version of its {@link Journal}, as one new change; no undo manager takes it
   * back, but another `revert` does. Throws as {@link Journal.at}, and nothing has changed then.
   */
  revert(version: string | Uint8Array): Write;
  /** The document, encoded for `import` of another copy: all of it, or what a copy at the version `since` lacks. */
  export(options?: ExportOptions): Uint8Array;
  /**
   * Merges what `export` returned, whole or not at all. Throws `GAP` when changes before it lack, and `NEED_SKELETON` when they
   * wrote in what was erased here: then their whole `export()` can be merged.
   */
  import(bytes: Uint8Array): Write;
  /** Cuts (`true`) or restores (`false`) the link to the relays, in all tabs, for every document of the namespace that uses them, now or later. */
  offline(off: boolean, options?: OfflineOptions): void;
  /**
   * Shows the relays another token from now on, without a break where they are connected: before the old one expires, or
   * after an `error` event with `UNAUTHENTICATED`. It is for every document of this page that was opened with the same
   * relays and the same token; pass the new one to `open` from then on.
   *
   * Without a namespace, a token of another user closes the previous user's documents with `ACCOUNT_CHANGED`.
   */
  setToken(token: string): void;
  /**
   * Lets go of the document. All in this page who open it have this same `Doc`, and it ends when `close` was called as often
   * as `open`: then what is left is stored, and later writes throw `CLOSED`. So call it once for each `open`: one more is taken
   * for somebody else's. Unsent changes are uploaded in the background.
   *
   * Without storage, it waits for that upload, and rejects with `UNSENT_CHANGES` after a refusal or five seconds without progress.
   * While a workspace covers the document, the workspace's `close` does that instead.
   */
  close(): Promise<void>;
}

/** A version with a name. */
export interface NamedVersion {
  readonly label: string;
  /** As {@link Doc.version} gave it. */
  readonly version: Uint8Array;
  /** When it was named, to the minute. */
  readonly time: number;
}

/**
 * The past of a document that was opened with `{ journal: true }`: every change since then, also while it was closed. It is stored beside the
 * document on this device, by one tab: of two tabs with the same journal, the one that stores last has the last word.
 * What is erased goes from it. Without one, all throw `INVALID_ARGUMENT`.
 */
export interface Journal {
  /** Gives the present version a name; an older one of that name loses it. */
  name(label: string): NamedVersion;
  /** The named versions, in the order in which they were named. */
  names(): readonly NamedVersion[];
  /**
   * The whole document as it was at a name, or at what {@link Doc.version} gave, in the form of {@link Doc.toJSON}.
   * Throws `NOT_RECORDED` when the journal does not know it.
   */
  at(version: string | Uint8Array): DocSnapshot;
  /**
   * Lets go of all that came before a name or a version, with the names there. Else a journal grows with every change, and so
   * does the time that it takes to store it, to look into it and to erase. Throws `NOT_RECORDED` for a name that it does not know.
   */
  forget(before: string | Uint8Array): void;
}

/** What to put into {@link Doc.export}. */
export interface ExportOptions {
  /** The version of the copy that it is for; without one it is the whole document. */
  readonly since?: Uint8Array;
}

/** Returns a current token. It is called by `open`, before each reconnect, and before the token expires. With a namespace, `open` does not wait for a slow call. */
export type TokenProvider = () => string | Promise<string>;

/**
 * Selects the documents for `list`, `unsent`, `refused`, `destroy` and `wipe`. Without a token, `list` and `refused` cover the guest's documents, and `unsent` and
 * `destroy` also cover those of the last user. In Node, `relay` verifies the token.
 */
export type StorageOptions = Pick<OpenOptions, "relay" | "namespace" | "token" | "storage" | "wasm">;

/** The options of `destroy` and `wipe`. */
export interface RemovalOptions extends StorageOptions {
  /** Also deletes refused work, and the changes and files that no relay has acknowledged, instead of rejecting with `UNSENT_CHANGES`. */
  readonly discardUnsent?: boolean;
}

/** How to open a document. */
export interface OpenOptions<P = unknown> {
  /** The address of a relay, or of several, such as `ws://localhost:4455`, or `https://example.org/team` behind a proxy. */
  readonly relay?: string | readonly string[];
  /** What relays that ask for a login want to see; {@link Doc.setToken} replaces it. */
  readonly token?: string | TokenProvider;
  /** Keeps storage, tab channels, locks and replica IDs apart from other namespaces. Use the account ID. Relays never see it. */
  readonly namespace?: string;
  /** The keys, from `driftwood-sync/encryption`. A name that contains `.e2ee/` needs them. The connection keeps the latest vault for each scope. */
  readonly vault?: Vault;
  /** Syncs an existing document without encryption although its name contains `.e2ee/`. The relay needs `--plain-prefix`. */
  readonly plain?: boolean;
  /** Lets this relay have stored documents that belong to an unrelated one. Otherwise they are refused with `UNRELATED_RELAY`. */
  readonly newRelay?: boolean;
  /** The first presence, as by `doc.presence.set`. */
  readonly presence?: P;
  /** `"memory"` keeps the document out of IndexedDB. An adapter, such as `fileStorage(folder)`, replaces IndexedDB. */
  readonly storage?: "indexeddb" | "memory" | StorageAdapter;
  /** Stores every change before sending it, also during typing. It applies to all of this tab's documents that share the connection. */
  readonly storeFirst?: boolean;
  /** With `false`, the call resolves with the state on this device, and the app shows the first download by `status.loaded` and `status.progress`. */
  readonly waitForDownload?: boolean;
  /** Keeps a {@link Journal}. */
  readonly journal?: boolean;
  /**
   * Stores a view of the document in IndexedDB, which `driftwood-sync/preview` reads on the next visit. `true` stores `toJSON()`.
   * A function returns other plain data, or `undefined` for no view. It must be synchronous and must not write.
   */
  readonly view?: boolean | ((doc: Doc<any, any>) => unknown);
  /** Where the WebAssembly comes from, when not from beside this package: an address, bytes, a compiled module or the promise of `WebAssembly.compileStreaming`. If that resolves to `undefined`, the package loads its own file. */
  readonly wasm?: string | URL | BufferSource | WebAssembly.Module | Promise<WebAssembly.Module | undefined>;
}

/** The result of {@link Doc.stats}. */
export interface DocStats {
  /** The size of the stored snapshot and deltas. It is 0 for a document in memory. */
  readonly storedBytes: number;
  /** The version that is saved at each level, encoded like {@link Doc.version}. */
  readonly saved: Readonly<Record<Level, Uint8Array>>;
  /** Running totals for all documents that share this connection, without transport overhead and attachments. */
  readonly traffic: Readonly<Record<"relay" | "tabs", { readonly sentBytes: number; readonly receivedBytes: number }>>;
}
