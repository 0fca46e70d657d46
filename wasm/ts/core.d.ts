/**
 * The part of wasm-bindgen's glue (`core.js`) that the facade uses, written by hand: the generated types need a
 * newer `lib` than many users have. It must agree with `wasm/src`.
 */
import type { Refused } from "./refused.js";
import type { Blame, Conflict, DocStats, NamedVersion, Status } from "./types.js";

/** An instantiable module, or where to get one. */
export type Source = string | URL | Response | Promise<Response> | BufferSource | WebAssembly.Module;

export default function init(options: { module_or_path: Source | Promise<Source> }): Promise<{ memory: WebAssembly.Memory }>;

/** The same at once, of a module that is compiled. */
export function initSync(options: { module: WebAssembly.Module }): { memory: WebAssembly.Memory };

/** Called when Rust panics; nothing in the module may be called afterwards. */
export function onPanic(report: (message: string) => void): void;

/**
 * What a document tells its face. It is called from inside the module: it may call `describe` and `elementIndex`, and nothing
 * else. It does not throw. `tell`:
 * - `changes`: changes from elsewhere, as {@link Changes}
 * - `status`: the status, or how far changes are saved
 * - `presence`: peer, bytes or `undefined`
 * - `storage`: code, message
 * - `error`: code, message
 * - `delta`: a delta of what was written here, where `tellDeltas` asked for them
 * - `warning`: code, message
 * - `evicted`: the module has closed the document: code, message
 * - `resetting`: the document is about to be emptied; it may be read during this call. With `true`, it only loses a refused commit,
 *   and is filled again in the same task
 * - `identity`: the connection's token has a new identity: the identity
 * - `hidden`: a concurrent deletion has hidden an edit of this device: a {@link RawHiddenEdit}
 * - `hashes`: a local change with the hash of a file is about to be stored
 */
export interface Sink {
  tell(event: "changes" | "status" | "presence" | "storage" | "error" | "delta" | "warning" | "evicted" | "resetting" | "identity" | "hashes" | "hidden", a: unknown, b: unknown): void;
  /**
   * One change from elsewhere, of a container that was described. What it did is in the hatch: of a text where, how much is
   * deleted, and what is inserted; of a list the same in elements; of a map the keys.
   */
  changed(handle: Handle): void;
  /** Who is told of changes: 0 nobody, 1 somebody, 2 also of where they are in the document. */
  listens(): 0 | 1 | 2;
}

/** What changed. */
export type Changes = readonly [
  /**
   * `[handle, detail]*`, flat; the detail is keys (map), ids (tree), `[at, deleted, inserted]*` (text, list), or `undefined`.
   * Containers that the face has never seen are left out, but for those at the top.
   */
  known: readonly unknown[],
  /** `[handle, key]*`, flat, for whoever listens: containers that the face knows, and where in them those are. */
  inside: readonly unknown[],
  /** And their paths, for whoever listens to the document. */
  paths: readonly (readonly (string | number)[])[],
];

/** Where in the memory the hatch is: see `hatch.ts`. What ends in `Short` takes its strings and bytes from there. */
export function hatch(): number;
/** What was handed out and is longer than the hatch. */
export function takeLong(): Uint8Array;

/** A token and its unverified claims. */
export interface Login {
  readonly token: string;
  readonly user?: string;
  /** Equal for tokens that can replace each other on one connection. */
  readonly identity: string;
  readonly expiresMs?: number;
  /** How far the device's clock is behind the token's issue time. */
  readonly clockLagMs?: number;
}

/** Selects the storage and the connection. */
export interface Setup {
  readonly namespace?: string | undefined;
  readonly relays?: readonly string[];
  readonly login?: Login | undefined;
  /** The app's token function, if there is a namespace. It selects the connection while there is no login. */
  readonly provider?: object | undefined;
  /** Set while the token function has not answered. It resolves to `undefined` if the function fails. */
  readonly lateLogin?: Promise<Login | undefined> | undefined;
  readonly hasTokenFailed?: boolean | undefined;
  /** Whether a guest's connection passes to a user only once a relay has accepted the token. */
  readonly verifiesLogins?: boolean;
  readonly newRelay?: boolean;
  readonly memory?: boolean;
  /** The name under which `storageSetup` registered an adapter. */
  readonly adapter?: string;
  /** Only setups with the same scope share a client. */
  readonly scope?: string | undefined;
  /** Applies the options `vault` and `plain` to the client, before it opens the document or workspace. */
  readonly configure?: ((client: RawClient) => void) | undefined;
}

/** An immutable set of keys. It is called from inside the module, and must not keep the bytes that it is given. */
export interface Cipher {
  /** Whether this list takes a rotation back, so that a retired first key may write. */
  readonly takesBack?: boolean;
  /** Six bytes for each generated key, which identify it in any scope. */
  fingerprints(): Uint8Array;
  /** The ID of the writing key, if a key covers the name. */
  keyId(name: string): Uint8Array | undefined;
  hasKey(name: string, id: Uint8Array): boolean;
  /** Returns a random nonce, the ciphertext and the tag. */
  seal(name: string, isPresence: boolean, associated: Uint8Array, plain: Uint8Array): Uint8Array | undefined;
  open(name: string, isPresence: boolean, id: Uint8Array, associated: Uint8Array, body: Uint8Array): Uint8Array | undefined;
}

export function checkLinks(): void;
export function setAdapterOpener(open: (database: string) => Promise<unknown>): void;
export function setPreloader(take: (database: string) => Promise<unknown> | undefined): void;
export function setSharedSocketOpener(open: (url: string, database: string) => EventTarget | undefined): void;
/** `listener` is called from inside the module. */
export function onRestart(inherit: (client: RawClient, previous: RawClient | undefined) => void): void;
export function onUpload(listener: (client: RawClient, hasLostData: boolean, late?: LateReferences) => void): void;
/** The files that a relay may have freed before their references arrived. The hashes are concatenated. */
export type LateReferences = [document: string, hashes: string];

export interface ClientInfo {
  readonly namespace: string | undefined;
  readonly relays: readonly string[];
  readonly token: string | undefined;
  readonly user: string | undefined;
  /** Whether the guest's copies are this client's too. */
  readonly guests: boolean;
  readonly state: Status["state"];
  /** Whether the client is meant to store documents, even if storage is failing now. */
  readonly stored: boolean;
  readonly adapter: boolean;
}

export type RawRefused = Omit<Refused, "retry" | "drop" | "setAside">;

/** `listener` is called from inside the module whenever a document's refused work changes. `entry` is a new entry. */
export function onRefused(listener: (client: RawClient, name: string, entry: RawRefused | undefined) => void): void;
/** Finds or starts a client, which the caller must release. */
export function retainClient(setup: Setup): Promise<RawClient>;

export type RowKey = readonly (string | number)[];
export type Row = readonly [RowKey, unknown];

/** See `src/bindings/client.rs`. */
export class RawClient {
  private constructor();
  info(): ClientInfo | undefined;
  /** 0: the relay connections are confirmed. 1: they are being checked. 2: they are also stale, so nothing counts as synced. */
  liveness(): 0 | 1 | 2;
  setCipher(scope: string, cipher: Cipher): void;
  keyId(name: string): Uint8Array | undefined;
  /** The live list of key rotations. The caller and the notices of other tabs append to it. */
  rotations(): string[];
  announceRotations(): void;
  allowPlain(name: string, isPrefix: boolean): void;
  allowNewRelay(): void;
  /** The stored documents that belong to other relays. */
  foreignDocuments(): Promise<string[]>;
  /** Makes the client store every later change before it sends it. */
  storeFirst(): void;
  isEncrypted(name: string): boolean;
  /** The stored documents that were synced with this client's relays. */
  syncedDocuments(): Promise<string[]>;
  /** The joined hashes that a document refers to, or `undefined` if it has erased nothing. */
  unerasedHashes(document: string): Promise<string | undefined>;
  noteUnsentFiles(): void;
  /** The refused work of one document, of those under a prefix, or of all. The oldest comes first. */
  refused(name: string | undefined, prefix: string | undefined): Promise<RawRefused[]>;
  /** 0 retries an entry, 1 drops it, and 2 sets it aside. */
  resolveRefused(name: string, id: string, action: 0 | 1 | 2): Promise<void>;
  retain(): void;
  release(): void;
  read(prefixes: readonly RowKey[]): Promise<Row[]>;
  update(prefixes: readonly RowKey[], change: (rows: Row[]) => Row[]): Promise<unknown>;
}

export type TransferError = readonly [code: string, message: string];
/** See `src/bindings/transfers/messages.rs`. The numbers of a request or of work are a size, an offset and a timeout in milliseconds. */
export type TransferCommand = readonly [kind: string, ticket: number, document: string, sha256: string, value: unknown, ...numbers: number[]];
/** An error has a code, a message and a result of {@link retryRuleOf}. */
export type TransferAnswer = readonly [
  kind: "done" | "flag" | "file" | "files" | "part" | "length" | "range" | "listing" | "limits" | "status" | "outbox" | "error",
  ...values: unknown[],
];
export interface TransferTask {
  readonly kind: "download" | "fetch" | "list" | "evict" | "sizeLimit";
  readonly document: string;
  readonly sha256?: string;
  readonly size?: number;
  readonly wait?: boolean;
  readonly files?: readonly unknown[];
}
export interface FileStatus {
  readonly isOnRelay: boolean;
  readonly isReplicated: boolean;
  /** The number of unsent files, and their uploaded and total bytes. */
  readonly unsent: number;
  readonly sent: number;
  readonly total: number;
  readonly isRecording: boolean;
  readonly isUploading: boolean;
}

/** The documents with unsent files; whether all transfers have ended, or else why one has failed; and the documents with a refused file. */
export type FilesOutcome = readonly [unsent: string[], isSyncedOrError: boolean | TransferError, refusals: (readonly [document: string, error: TransferError])[]];

/** See `src/bindings/transfers.rs`. */
export class RawTransfers {
  constructor(client: RawClient);
  advance(nowMs: number): [commands: TransferCommand[], deadline: number, isBusy: boolean];
  complete(ticket: number, answer: TransferAnswer): void;
  recorded(document: string, answer: TransferAnswer): void;
  reportToAll(event: "retry" | "retryPrefetches" | "rescan" | "observe" | "lost"): void;
  report(event: "open" | "close" | "reload" | "prefetch" | "endPrefetch" | "late" | "references", document: string, data: readonly unknown[]): void;
  review(document: RawDocument): [sha256: string, size: number][];
  start(task: TransferTask): number;
  cancel(ticket: number): void;
  wait(document: string, level: 0 | 1 | 2): number | undefined | TransferError;
  status(document: string): FileStatus;
  prefetching(): string[];
  isScanning(): boolean;
  outcome(workspace: RawWorkspace): FilesOutcome;
}

export function retryRuleOf(status: number, retryAfterSeconds: number): number;

export type RawStatus = Omit<Status, "evictable">;

export function openWith(name: string, setup: Setup, sink: Sink): Promise<RawDocument>;
export function verifyLogin(setup: Setup, digest: string, wasAccepted: boolean): Promise<boolean>;
/** Without a relay: rejects unless the storage records the token as accepted, or its user has never had a relay there. */
export function checkStoredLogin(setup: Setup, tokenHash: string): Promise<void>;
export function listStored(setup: Setup): Promise<string[]>;
export function listUnsent(setup: Setup, ofAllUsers: boolean): Promise<string[]>;
/** The documents with refused work that has left them. */
export function listSetAside(setup: Setup, ofAllUsers: boolean): Promise<string[]>;
export function uploadUnsent(setup: Setup, name: string): boolean;
/** With `keepsUnsent`, these two delete nothing while an outbox lists a document, and resolve to the names of those. */
export function destroyStored(name: string, setup: Setup, keepsUnsent: boolean): Promise<string[]>;
export function wipeStored(setup: Setup, keepsUnsent: boolean): Promise<string[]>;

/** Receives a workspace's events. The module calls it synchronously, so it must not throw or call the workspace. */
export interface WorkspaceSink {
  /** The listing or the status may have changed. */
  statusChanged(): void;
  entry(name: string, state: string, change: string | undefined): void;
  /** A local copy has changed, in this tab or another. Without a name, any copy may have appeared or disappeared. */
  written(name: string | undefined): void;
  /** Whether the description of a copy must have its content. */
  readonly needsContent: boolean;
  /** A changed document is about to leave memory. A draft was never open, so its summary has not been shown yet. */
  closing(copy: CopyInfo, isDraft: boolean): void;
  /** The following are the methods of `Index` in the driver. */
  update(names: string[] | undefined): Promise<void>;
  /** `fields` is a list of JSON values: an object, 0 for a document without fields, or `null` while they are unknown. Resolves to 1 for each kept document. */
  choose(names: string[], fields: string): Promise<Uint8Array>;
  storeDownloads(): Promise<boolean>;
  storeCaches(withListing: boolean): Promise<void>;
  /** 0 withdraws, 1 waits for the lock, 2 steals it. */
  compete(candidacy: 0 | 1 | 2): boolean;
  readonly hasTransfers: boolean;
  /** This tab has kept a copy of a document that a relay has expired. */
  expired(name: string): void;
  /** A concurrent deletion has hidden an edit of this device. */
  editHidden(edit: RawHiddenEdit): void;
  /** Decodes the document snapshot of this length from the shared buffer. */
  content(length: number): unknown;
  error(error: unknown, isFatal?: boolean): void;
}

export type RawHiddenEdit = [document: string, path: (string | number)[], kind: RawKind, content: import("./types.js").Value, isOwn: boolean];

export type WorkspaceAction = "store" | "read" | "edit" | "create" | "delete" | "discard" | "restore" | "recover" | "download";
/** A local copy. Its owner is `null` for a guest, and `undefined` if the copy is open and not stored. A fragment has only edits that were made before the download of a listed document. */
export type CopyInfo = [name: string, owner: string | null | undefined, version: Uint8Array, bytes: number, content: unknown, isFragment?: boolean];
/** The index row of a copy at a version. */
export type IndexWrite = [name: string, owner: string | null, version: Uint8Array, row: string];

export interface RawWorkspaceStatus extends Pick<Status, "state" | "switchedOff" | "refusal" | "persistent"> {
  /** Whether a relay is connected and its listing is current. */
  readonly listed: boolean;
  readonly loaded: boolean;
  /** Whether each listed document has had its row or its copy. */
  readonly filled: boolean;
  readonly leader: boolean;
  /** The number of documents that this tab or the leader has yet to download. */
  readonly pending: number;
  /** Whether this device may have stored documents that cannot be read yet. */
  readonly unreadable: boolean;
}

export interface RawOutcome {
  /** The documents with changes that no relay has acknowledged. */
  readonly unsent: readonly string[];
  /** The documents whose changes a relay refuses, each with the reason. */
  readonly refusals: readonly (readonly [name: string, reason: NonNullable<Status["refusal"]>])[];
}

/** See `SyncState` in the driver. */
export type SyncState =
  | [state: "pending" | "synced" | "unconfirmed" | "unreadable"]
  | [state: "refused", reason: NonNullable<Status["refusal"]>]
  | [state: "uploadFailed", document: string]
  | [state: "downloadsFailed", count: number];

export function openWorkspace(prefix: string, setup: Setup, sink: WorkspaceSink): Promise<RawWorkspace>;

/** Documented in `src/bindings/workspace.rs`. */
export class RawWorkspace {
  private constructor();
  load(expectsMemory: boolean): Promise<void>;
  client(): RawClient;
  owner(): string | undefined;
  references(name: string): Promise<[sha256: string, size: number, key?: string][]>;
  storedNames(): Promise<string[]>;
  /** The text has the JSON `[index in names, end of the version in versions, row]` of each current row, with commas between them. */
  readIndex(names: string[]): Promise<[text: string, versions: Uint8Array]>;
  isOpen(name: string): boolean;
  covers(name: string): boolean;
  isStoring(): boolean;
  isFollowing(): boolean;
  isReadOnly(name: string): boolean;
  inspect(name: string, withContent: boolean): Promise<CopyInfo | undefined>;
  readOutdated(max: number): Promise<void> | undefined;
  takeDownload(withContent: boolean): CopyInfo | undefined;
  writeDownloads(rows: IndexWrite[]): Promise<void>;
  markDirty(name: string): void;
  isDirty(name: string): boolean;
  call(names: string[], isWrite: boolean): RawCall;
  removals(): number;
  queueRows(rows: IndexWrite[], removals: number): void;
  storeHiddenNames(row: unknown): Promise<void>;
  setStored(name: string, version: Uint8Array, isNew: boolean): void;
  downloadEnded(name: string, version: Uint8Array, failure: string | undefined): void;
  run(name: string, action: WorkspaceAction): Promise<boolean>;
  expiredNames(): Promise<string[]>;
  downloadListing(): Promise<void> | undefined;
  checkAccess(): Promise<void> | undefined;
  withholds(name: string): boolean;
  checkCopy(name: string): Promise<void> | undefined;
  downloadDocuments(): Promise<void>;
  start(): void;
  emitEntries(all: boolean): void;
  setPartial(hasRows: boolean, cacheBytes: number | undefined): void;
  isStored(name: string): boolean;
  isFragment(name: string): boolean;
  selection(): string | undefined;
  updateRows(): Promise<void>;
  runLoop(keepsAll: boolean): void;
  onLock(isHeld: boolean): void;
  wake(): void;
  status(): RawWorkspaceStatus;
  outcome(): RawOutcome;
  syncState(): SyncState;
  synced(): Promise<SyncState>;
  unsentCount(): number;
  token(): string | undefined;
  setLogin(login: Login): void;
  setTokenProvider(provider: () => Promise<Login>): void;
  setOffline(off: boolean, remember: boolean): void;
  blocksFunction(): Promise<boolean>;
  finish(): Promise<void>;
}

/** The app's side of a bulk edit; see `Editor` in the driver. */
export interface RawEditor {
  wants(name: string): boolean;
  isFresh(name: string): boolean;
  pause(): Promise<void> | undefined;
  /** Returns the sink of a draft. `edit` follows at once, unless the document must be opened after all. */
  begin(name: string): Sink | undefined;
  edit(draft: RawDocument): void;
  /** It must not reject. */
  editOpen(name: string): Promise<void>;
  ended(name: string, failure: unknown): void;
}

/** Documented in `src/bindings/workspace.rs`. */
export class RawCall {
  private constructor();
  turn(): Promise<void> | undefined;
  update(editor: RawEditor): Promise<void> | undefined;
  last(): number;
  awaitFunction(before: number): (() => void) | undefined;
  end(): void;
}

/** 0 map, 1 list, 2 text, 3 set, 4 counter, 5 tree. */
export type RawKind = 0 | 1 | 2 | 3 | 4 | 5;
/** A container of this document, for as long as the page lives. */
export type Handle = number;
/** Names a change, so that one can ask how far it is saved. Of a write that changed nothing it is no whole number. */
export type Mark = number;
/** What follows a tag: -1 a plain value, 0 to 5 the handle of a container of that kind. */
export type Tag = -1 | RawKind;

export class RawDocument {
  private constructor();
  /** For all documents that share the links to these relays. */
  setLogin(login: Login, ifNewer: boolean): void;
  setTokenProvider(provider: () => Promise<Login>): void;
  client(): RawClient;
  owner(): string | undefined;
  revision(): string | undefined;
  storeView(value: unknown): void;
  staysDraft(): boolean;
  keepOpen(): void;
  hasWrittenHashes(commits: boolean): boolean;
  takeMergedHashes(): boolean;
  references(): [sha256: string, size: number, key?: string][];
  discardUnsent(): Promise<void>;
  reseal(): Promise<void>;
  root(name: string, kind: RawKind): Handle;
  roots(): (string | Handle)[];
  child(map: Handle, key: string, kind: RawKind): Handle;
  /** -1 where the element is no container of this kind. */
  element(list: Handle, index: number, kind: RawKind): Handle;
  /**
   * `[kind, parent or -1, key or undefined, inside]`: a root's key is its name, that of a node's data its id; an element has
   * none. `inside` says that the last snapshot of the parent, if there is one, has this container's.
   */
  describe(handle: Handle): [RawKind, Handle, string | undefined, boolean];
  /** Where the list element that holds this container is, -1 when it was deleted. */
  elementIndex(handle: Handle): number;
  /** Hand out what a container shows, a key of a map, or an element of a list, and give its length: see `snapshot.ts`. */
  snapshot(handle: Handle): number;
  snapshotAt(map: Handle, key: string): number;
  snapshotIn(list: Handle, index: number): number;
  /** Starts or stops collecting the changes of a container, or of the document. */
  observe(target: Handle | undefined, isObserved: boolean): void;
  /** Returns the length of the changes that `observers.ts` reads. */
  takeObserved(): number;

  mapSet(handle: Handle, key: string, value: unknown): Mark;
  mapSetAll(handle: Handle, keys: readonly string[], values: readonly unknown[]): Mark;
  /** Negative where it is refused, here and below; `key` is a length, `tag` and `number` are those of `putValue`. */
  mapSetShort(handle: Handle, key: number, tag: number, number: number): Mark;
  /** Throws what `mapSet` would throw for this key or value. */
  checkEntry(key: string, value: unknown): void;
  create(handle: Handle): Mark;
  mapDelete(handle: Handle, key: string): Mark;
  mapEntry(handle: Handle, key: string): [Tag, unknown] | undefined;
  mapKeys(handle: Handle): string[];
  mapSize(handle: Handle): number;
  mapConflicts(handle: Handle, key: string): Conflict[];

  listInsert(handle: Handle, index: number, values: readonly unknown[]): Mark;
  listInsertShort(handle: Handle, index: number, tag: number, number: number): Mark;
  listInsertMaps(handle: Handle, index: number, records: readonly unknown[], depth: number, texts: readonly string[]): Mark;
  listInsertContainer(handle: Handle, index: number, kind: RawKind): Handle;
  listDelete(handle: Handle, index: number, count: number): Mark;
  listMove(handle: Handle, from: number, to: number): Mark;
  listEntry(handle: Handle, index: number): [Tag, unknown] | undefined;
  listLength(handle: Handle): number;

  textReplace(handle: Handle, at: number, count: number, text: string): Mark;
  textReplaceShort(handle: Handle, at: number, count: number, length: number): Mark;
  /** 0 none, 1 before, 2 after, 3 both. */
  textMark(
    handle: Handle, start: number, end: number, name: string, value: unknown, expand: number | undefined,
  ): Mark;
  textEmbed(handle: Handle, at: number, value: unknown): Mark;
  /** `[kind, what, attributes]*`; 0 retain, 1 insert, 2 embed, 3 delete. */
  textApplyDelta(handle: Handle, flat: readonly unknown[]): Mark;
  /** Hands out a snapshot of `[insert, attributes or undefined]*`. */
  textDelta(handle: Handle, start: number, end: number | undefined): number;
  textString(handle: Handle): string;
  textLength(handle: Handle): number;

  /** A cursor beside what is left or right of a place, encoded. */
  textCursor(handle: Handle, at: number, right: boolean): Uint8Array;
  textResolve(handle: Handle, cursor: Uint8Array): number;
  listCursor(handle: Handle, at: number, right: boolean): Uint8Array;
  listResolve(handle: Handle, cursor: Uint8Array): number;
  textBlame(handle: Handle, start: number, end: number): Blame[];
  /** The visible runs in order, flat: `[UTF-16 length, replica, first sequence number, characters, time]*`. */
  textDots(handle: Handle): (number | string)[];
  textRuns(handle: Handle, start: number, end: number): string;
  textGap(handle: Handle, offset: number): string;
  textLineage(handle: Handle, dot: string): [offset?: number, isAlive?: boolean, first?: number, parent?: string, isRight?: boolean];
  /** Flat: `[name, value, start, is right, end, is right]*`. */
  textGapMarks(handle: Handle, start: number, end: number): unknown[];
  textMarkThrough(handle: Handle, start: number, last: string, name: string, value: unknown): Mark;
  restoredSince(version: Uint8Array): string;

  setAdd(handle: Handle, value: unknown): Mark;
  setDelete(handle: Handle, value: unknown): Mark;
  setSize(handle: Handle): number;
  setHas(handle: Handle, value: unknown): boolean;

  counterAdd(handle: Handle, n: number): Mark;
  counterValue(handle: Handle): number;

  treeCreate(handle: Handle, parent: string | undefined, index: number | undefined): string;
  treeMove(handle: Handle, id: string, parent: string | undefined, index: number | undefined): Mark;
  treeDelete(handle: Handle, id: string): Mark;
  treeChildren(handle: Handle, parent: string | undefined): string[];
  treeParent(handle: Handle, id: string): string | null | undefined;
  /** Which of its siblings a node is; -1 for one that is not there. */
  treeIndex(handle: Handle, id: string): number;
  treeData(handle: Handle, id: string): Handle;
  /** Another number after each change that may have moved nodes which it does not name. */
  treeReshuffles(handle: Handle): number;

  version(): Uint8Array;
  replica(): string;
  stats(): [storedBytes: number, traffic: DocStats["traffic"], local: Uint8Array, relay: Uint8Array, replicated: Uint8Array];
  exportChanges(version: Uint8Array): Uint8Array;
  /** Hands out the delta of what was written here since the last one, and gives its length; 0 if nothing was. */
  takeDelta(): number;
  tellDeltas(wanted: boolean): void;
  /** `[complete, handle, differences, handle, differences, …]` */
  differences(version: Uint8Array): unknown[];
  /** `undefined` where the seed is there already. `fill` is called three times. */
  seed(name: string, mask: number, fill: () => void, isUndoable: boolean): Changes | undefined;
  /** See `src/runtime/document/savepoint.rs`. */
  savepoints(): number;
  openSavepoint(): number;
  releaseSavepoints(kept: number): void;
  rollBack(kept: number): Changes | undefined;
  /** Runs `fill` on a copy, under the replica ID with these halves. Returns the canonical bytes of its edit. */
  previewDraft(high: number, low: number, fill: () => void): Uint8Array;
  /** The same, but merges the edit. */
  applyDraft(high: number, low: number, fill: () => void): Changes;
  /** Whether anything in the document was ever erased. */
  hasErasures(): boolean;
  erase(handle: Handle): Mark;
  /** Erases the live copies of what the last call has erased. */
  eraseCopies(): Changes | undefined;
  repairCopies(): void;
  hiddenEdits(): RawHiddenEdit[];
  mapErase(handle: Handle, key: string): Mark;
  listErase(handle: Handle, index: number, count: number): Mark;
  textErase(handle: Handle, at: number, count: number): Mark;
  setErase(handle: Handle, value: unknown): Mark;
  treeErase(handle: Handle, id: string): Mark;
  /** Begins or ends a transaction: what is written in one is undone at once. */
  transaction(open: boolean): void;
  /** Has undo managers leave out what is written, or no longer; whether that is news. */
  undoPause(paused: boolean): boolean;
  /** The number of a new undo manager, for these containers or for all. */
  undoOpen(scopes: Uint32Array, groupMs: number, depth: number): number;
  undoClose(number: number): void;
  /** What was attached, and what changed. */
  undoUndo(number: number): [string, Changes] | undefined;
  undoRedo(number: number): [string, Changes] | undefined;
  /** Whether there is something to undo, and to redo. */
  undoState(number: number): [boolean, boolean];
  undoClear(number: number): void;
  undoExtend(number: number): void;
  undoStart(number: number): void;
  undoStop(number: number): void;
  undoAttach(number: number, data: string): void;
  journalOpen(): Promise<void>;
  journalName(label: string): Uint8Array;
  journalNames(): NamedVersion[];
  journalAt(version: Uint8Array): number;
  journalForget(before: Uint8Array): void;
  revert(version: Uint8Array): Changes;
  /** Whether the document has all changes of an encoded document. */
  includesState(state: Uint8Array): boolean;
  /** Prepares the edit that restores an encoded document, in the containers `only` or else in all. Returns its delta, unless nothing differs. */
  prepareRestore(state: Uint8Array, only: Uint32Array): Uint8Array<ArrayBuffer> | undefined;
  /** Whether the document has merged a restore that the prepared one has not seen. */
  isRestoreOvertaken(): boolean;
  /** Applies the prepared restore, or else drops it. The sink receives its changes, and undo managers record it. */
  endRestore(applies: boolean): void;
  importChanges(bytes: Uint8Array): void;
  /** -1 if it was not done; the container in which something changed, where that is in the hatch and not told yet; or -2. */
  importShort(length: number): number;
  /** 0 local, 1 relay, 2 replicated. Above 0, this and `isVersionSaved` throw the refusal of a change that was set aside. */
  isSaved(level: number, mark: Mark): boolean;
  download(): Promise<void> | undefined;
  checkAccess(): Promise<void> | undefined;
  isDiscarded(mark: Mark): boolean;
  isVersionSaved(level: number, version: Uint8Array): boolean;
  requestAck(): void;
  /** Starts the writes that wait for a group or for a retry. Returns the `failures` for `checkSave`. */
  storeNow(): number;
  /** Throws `NOT_REPLICATED` and, unless the wait is patient, a refusal or a storage failure. */
  checkSave(level: number, isPatient: boolean, failures: number | undefined): void;
  askRelays(): number;
  hasAnswer(probe: number): boolean;
  hasWorkspace(): boolean;
  /** Throws `FORMAT_TOO_NEW`. */
  checkStorage(): void;
  /** `undefined` if it is the same as at the last call. */
  changedStatus(): RawStatus | undefined;
  setPresence(state: Uint8Array | undefined): void;
  setOffline(off: boolean, remember: boolean): void;
  /** Keeps `close` from uploading a document from memory. */
  abandon(): void;
  park(): Uint8Array | undefined;
  unpark(saved: Uint8Array): void;
  isInParent(handle: Handle): boolean;
  generation(handle: Handle): number;
  releaseHandle(handle: Handle): void;
  /** The result holds the upload of changes that remain only in memory. */
  close(): Promise<[Promise<void>] | undefined>;
}
