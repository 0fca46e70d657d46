import { attachmentHooks } from "./attachment-hooks.js";
import type { AttachmentOptions, AttachmentRef } from "./attachment-types.js";
import type { DocumentAttachments } from "./attachments/document.js";
import { checkedBytes, checkedCharacters, checkedFunction, checkedName } from "./check.js";
import type { Changes, Handle, Login, RawDocument, RawHiddenEdit, Sink } from "./core.js";
import { editWatchers } from "./edit-watchers.js";
import { type Audience, Listeners } from "./emitter.js";
import { DriftwoodError, linkError } from "./error.js";
import { hiddenEditOf, warningOf } from "./hidden-edits.js";
import { isHiddenRoot } from "./hidden-roots.js";
import { JournalFace } from "./journal.js";
import { guardedAsync } from "./load.js";
import { parseToken, requestLogin } from "./login.js";
import { microtask } from "./microtask.js";
import { type AnyNode, ContainerNode, KINDS } from "./node.js";
import { opaque } from "./opaque.js";
import { watchPersistence } from "./persistence.js";
import { PresenceState } from "./presence.js";
import { listRefused, type Refused, watchRefused } from "./refused.js";
import { checkTransactions } from "./schema-hooks.js";
import { type Batch, Session } from "./session.js";
import { put } from "./snapshot.js";
import { onPoison, untilPoisoned } from "./trap.js";
import { TreeContainer } from "./tree.js";
import type {
  Container, Difference, Differences, Doc, DocChange, DocCounter, DocEvents, DocList, DocMap, DocSet, DocSnapshot, DocStats, DocText, DocTree, ExportOptions, HiddenEdit, Journal, Level, Observer, OfflineOptions, Origin, Presence, SavedOptions, Seed,
  Status, StorageReport, TokenProvider, TransactOptions, UndoManager, UndoOptions, Unsubscribe, Value, Write,
} from "./types.js";
import { UndoFace } from "./undo.js";
import { ViewWriter } from "./view.js";

/** What the module may say before the document is there. */
type News = Parameters<Sink["tell"]>;

/** An open document, as users see it. */
export class DocumentFace implements Doc {
  static {
    opaque(this);
  }

  /** For the optional entry points. */
  static sessionOf(document: DocumentFace): Session {
    return document.#session;
  }

  readonly #session: Session;
  readonly #presence: PresenceState;
  readonly #journal: JournalFace;
  readonly #audience: Audience = { size: 0, came: 0 };
  readonly #events: { [E in keyof DocEvents]: Listeners<[DocEvents[E]]> } = {
    change: new Listeners(this.#audience),
    delta: new Listeners(),
    status: new Listeners(),
    presence: new Listeners(),
    storage: new Listeners(),
    warning: new Listeners(),
    refused: new Listeners(),
    error: new Listeners(),
  };
  readonly #subscribers = new Listeners<[DocSnapshot, DocChange]>(this.#audience);
  /** Asks how far all that is here got, also what came since. */
  readonly #soFar: Write = Object.freeze<Write>({
    saved: (level = "local", options) => this.#session.saving.version(this.version(), level, options),
  });
  /** Deltas that are still to be told. */
  readonly #deltas: Uint8Array[] = [];
  readonly #forget: () => void;
  readonly #unwatch = watchPersistence(() => this.#statusMoved());
  #unwatchRefused: Unsubscribe | undefined;
  #view: ViewWriter | undefined;
  #snapshot: DocSnapshot | undefined;
  #stale = true;
  /** What listeners know; whoever reads the status may be ahead of them. */
  #told: Status | undefined;
  #statusDue = false;
  #presenceDue = false;
  /** Whether the module has panicked, and cannot be asked for news. */
  #hasFailed = false;
  #isTelling = false;
  #isOpening = true;
  /** Waits for the changes and files of the closed document that exist only in memory. */
  #finishUploads: (() => Promise<void>) | undefined;
  /** The errors, storage reports and hidden edits from while `open` was waiting for the journal, the attachments or a download. */
  readonly #heldEvents: (() => void)[] = [];

  constructor(
    readonly name: string,
    raw: RawDocument,
    news: readonly News[],
    /** Lets go of the document; several holders of it may have to. */
    private readonly release: () => Promise<void>,
    /** It was let go of, and hears nothing more. */
    private readonly ended: () => void,
    usesAdapter: boolean,
  ) {
    this.#session = new Session(raw, (origin) => this.#touched(origin), (batch) => this.#ready(batch), this.#audience);
    this.#session.name = name;
    this.#session.isEncrypted = raw.client().isEncrypted(name);
    this.#session.status.usesAdapter = usesAdapter;
    this.#presence = new PresenceState(this.#session);
    this.#journal = new JournalFace(this.#session);
    this.#forget = onPoison((error) => {
      this.#hasFailed = true;
      this.#view?.stop();
      this.#session.saving.end(error);
      this.#session.status.end(error);
      this.#events.error.call(error);
    });
    // Nobody can be listening yet: what happened while opening is told when the opener has had the chance.
    if (news.length > 0) setTimeout(() => { for (const item of news) this.hear(...item); });
  }

  #touched(origin: Origin): void {
    this.#stale = true;
    this.#session.guard?.changed();
    if (origin === "local" && editWatchers.size > 0) for (const watcher of editWatchers) watcher.edited(this, this.#session);
  }

  /** Takes what the module says. It is called from inside the module: what is told is told later. */
  hear(event: News[0], a: unknown, b: unknown): void {
    if (event === "changes") this.#session.receive(a as Changes, b === true ? "local" : "remote");
    else if (event === "status") this.#statusMoved();
    else if (event === "presence") this.#presenceMoved(a as string, b as Uint8Array | undefined);
    else if (event === "delta") this.#deltaNews(a as Uint8Array);
    else if (event === "storage") this.#storageNews(a as StorageReport["code"], b as string);
    else if (event === "warning") queueMicrotask(() => this.#events.warning.call(new DriftwoodError(a as string, b as string)));
    else if (event === "hidden") this.#editHidden(a as RawHiddenEdit);
    else if (event === "evicted") this.#evicted(new DriftwoodError(a as string, b as string));
    else if (event === "resetting") this.#resetting(a === true);
    else if (event === "hashes") (this.#session.closed ? this.#session.attachments : this.attachments())?.review();
    else this.report(linkError(a as string, b as string));
  }

  #editHidden(edit: RawHiddenEdit): void {
    const warning = warningOf(edit, this.name);
    if (warning !== undefined) queueMicrotask(() => this.#emitOrHold(() => this.#events.warning.call(warning)));
  }

  #evicted(reason: DriftwoodError): void {
    this.#session.closed = true;
    this.#session.isDestroyed ||= reason.code === "DESTROYED";
    if (reason.code === "DESTROYED" || reason.code === "FORBIDDEN") void this.#session.attachments?.removed(reason.code === "FORBIDDEN");
    this.report(reason);
    this.#statusMoved();
  }

  /** The module is about to replace the content with the relay's. A restart keeps all but a refused commit, and also that commit's files. */
  #resetting(isRestart: boolean): void {
    if (isRestart) {
      this.#session.saving.restarted();
      this.#session.status.restarted();
    } else {
      this.#session.saving.end(new DriftwoodError("DISCARDED", "the change was discarded by discardUnsent()"));
    }
    this.#session.recordEmptying(isRestart);
    if (!isRestart) queueMicrotask(() => void this.#session.attachments?.removed());
    queueMicrotask(() => { if (!this.#session.closed) this.#presence.set(this.#presence.self); });
  }

  /** Emits the `error` event in a microtask. Editor bindings call it too. */
  report(error: DriftwoodError): void {
    queueMicrotask(() => this.#emitOrHold(() => this.#events.error.call(error)));
  }

  /** Call it when `open` resolves. The held events follow once the app has had the chance to listen. */
  opened(): void {
    this.#isOpening = false;
    if (this.#heldEvents.length > 0) setTimeout(() => this.#emitOrHold());
  }

  #emitOrHold(...events: (() => void)[]): void {
    this.#heldEvents.push(...events);
    if (!this.#isOpening) for (const emit of this.#heldEvents.splice(0)) emit();
  }

  /** Who is told of changes, as `Sink` has it. */
  get listens(): 0 | 1 | 2 {
    if (this.#subscribers.size + this.#events.change.size > 0) return 2;
    return this.#audience.size > 0 ? 1 : 0;
  }

  /** Takes one change, as the module says it from inside. */
  changed(handle: Handle): void {
    this.#session.receiveOne(handle);
  }

  map(name: string, ...extra: unknown[]): DocMap { return this.#session.root(name, "map", extra); }
  list(name: string, ...extra: unknown[]): DocList { return this.#session.root(name, "list", extra); }
  text(name: string, ...extra: unknown[]): DocText { return this.#session.root(name, "text", extra); }
  set(name: string, ...extra: unknown[]): DocSet { return this.#session.root(name, "set", extra); }
  counter(name: string, ...extra: unknown[]): DocCounter { return this.#session.root(name, "counter", extra); }
  tree(name: string, ...extra: unknown[]): DocTree { return this.#session.root(name, "tree", extra); }

  transact<T>(fn: () => T, options?: TransactOptions): T {
    checkedFunction(fn, "the transact callback");
    const tag = options?.tag;
    try {
      return this.#session.transact(tag === undefined ? fn : () => this.#session.observers.labelled({ tag }, fn), options?.undo);
    } finally {
      if (this.#isDeltaWanted) this.#tellDeltas(this.#session.takeDelta());
    }
  }

  get #isDeltaWanted(): boolean {
    return this.#events.delta.size > 0 && !this.#session.inTransaction;
  }

  /** It is told later: it may come from inside the module. */
  #deltaNews(delta: Uint8Array): void {
    if (this.#deltas.push(delta) === 1) microtask(() => this.#tellDeltas());
  }

  /** Tells those that wait, and then the newest; mostly none waits. */
  #tellDeltas(newest?: Uint8Array): void {
    const waiting = this.#deltas;
    // What a listener writes comes after what it is told, for those after it too.
    const isNext = !this.#isTelling && waiting.length === 0;
    if (newest !== undefined && !isNext) waiting.push(newest);
    if (this.#isTelling) return;
    this.#isTelling = true;
    if (newest !== undefined && isNext) this.#events.delta.call(newest);
    while (waiting.length > 0) this.#events.delta.call(waiting.shift() as Uint8Array);
    this.#isTelling = false;
  }

  toJSON(): DocSnapshot {
    if (this.#stale || this.#snapshot === undefined) {
      this.#snapshot = this.#read(this.#snapshot);
      this.#stale = false;
    }
    return this.#snapshot;
  }

  #read(previous: DocSnapshot | undefined): DocSnapshot {
    const snapshot: Record<string, Value> = {};
    const roots = this.#session.ask((raw) => raw.roots());
    for (let i = 0; i + 1 < roots.length; i += 2) {
      if (!isHiddenRoot(roots[i])) put(snapshot, roots[i] as string, this.#session.node(roots[i + 1] as Handle).toJSON() as Value);
    }
    const names = Object.keys(snapshot);
    const isSame = names.length === Object.keys(previous ?? {}).length && names.every((name) => Object.is(snapshot[name], previous?.[name]));
    return previous !== undefined && isSame ? previous : Object.freeze(snapshot);
  }

  subscribe(fn: (snapshot: DocSnapshot, change: DocChange) => void): Unsubscribe {
    return this.#subscribers.add(fn);
  }

  observe(observer: Observer): Unsubscribe {
    return this.#session.observers.add(undefined, observer);
  }

  on<E extends keyof DocEvents>(event: E, fn: (event: DocEvents[E]) => void): Unsubscribe {
    checkedName(event, Object.keys(this.#events), "the event");
    const end = this.#events[event].add(fn);
    if (event === "refused" && !this.#session.closed) this.#unwatchRefused ??= watchRefused(this, () => this.#session.raw.client(), this.#events.refused);
    if (event !== "delta") return end;
    this.#session.ask((raw) => raw.tellDeltas(true));
    return () => {
      end();
      if (this.#events.delta.size === 0) this.#session.askState((raw) => raw.tellDeltas(false));
    };
  }

  /** What tells those who listen to the whole document. */
  #ready({ origin, changed }: Batch): (() => void)[] {
    if (this.listens < 2) return [];
    const all = [...changed].map(([where, at]) => ({ at, path: where instanceof ContainerNode ? where.path() : where }));
    const change = (some: typeof all): DocChange =>
      Object.freeze({ origin, paths: Object.freeze(some.map(({ path }) => Object.freeze(path))) });
    const snapshot = this.#subscribers.size > 0 ? this.toJSON() : {};
    const calls = this.#subscribers.ready(all, (some) => [snapshot, change(some)]);
    return calls.concat(this.#events.change.ready(all, (some) => [change(some)]));
  }

  get status(): Status {
    return this.#session.status.current;
  }

  #statusMoved(): void {
    if (this.#statusDue) return;
    this.#statusDue = true;
    microtask(() => {
      this.#statusDue = false;
      if (this.#hasFailed) return;
      this.#view?.schedule();
      this.#session.saving.look();
      this.#session.status.update();
      this.#session.attachments?.update();
      if (this.#session.closed) this.#session.settled.call(undefined);
      if (this.#events.status.size === 0) return void (this.#told = undefined);
      const status = this.status;
      if (status === this.#told) return;
      this.#told = status;
      this.#events.status.call(status);
    });
  }

  get presence(): Presence {
    return this.#presence;
  }

  #presenceMoved(peer: string, state: Uint8Array | undefined): void {
    if (!this.#presence.receive(peer, state) || this.#presenceDue) return;
    this.#presenceDue = true;
    queueMicrotask(() => {
      this.#presenceDue = false;
      this.#events.presence.call(this.#presence.others);
    });
  }

  #storageNews(code: StorageReport["code"], message: string): void {
    queueMicrotask(() => {
      if (code === "STORAGE_CLEARED") this.#session.attachments?.cleared();
      this.#emitOrHold(() => this.#events.storage.call(Object.freeze({ code, message })));
    });
    this.#statusMoved();
  }

  async saved(level?: Level, options?: SavedOptions): Promise<void> {
    await this.#soFar.saved(level, options);
    if ((level ?? "local") !== "local") await this.#session.status.downloaded(options?.rejectOnRefusal);
  }

  synced(): Promise<void> {
    return this.#session.status.synced();
  }

  async attach(blob: Blob): Promise<AttachmentRef> {
    return untilPoisoned(this.attachments().attach(blob));
  }

  async attachment(ref: AttachmentRef, options?: AttachmentOptions): Promise<Blob> {
    return untilPoisoned(this.attachments().get(ref, options));
  }

  attachments(): DocumentAttachments {
    const [{ forDocument }, session] = [attachmentHooks, this.#session];
    if (forDocument === undefined) throw new DriftwoodError("ATTACHMENTS_NOT_IMPORTED", 'to use attachments, add: import "driftwood-sync/attachments"');
    return (session.attachments ??= forDocument({ name: this.name, session, report: (error) => this.report(error), warn: ({ code, message }) => this.hear("warning", code, message), statusChanged: () => this.#statusMoved() }));
  }

  async loadAttachments(): Promise<void> {
    if (!this.#session.closed) await this.attachments().loaded;
  }

  refused(): Promise<Refused[]> {
    return listRefused((call) => call(this.#session.raw.client()), this.name);
  }

  async discardUnsent(): Promise<void> {
    await guardedAsync(() => this.#session.demand((raw) => raw.discardUnsent()));
  }

  version(): Uint8Array {
    return this.#session.askState((raw) => raw.version());
  }

  get replica(): string {
    return this.#session.ask((raw) => raw.replica());
  }

  stats(): DocStats {
    const [storedBytes, traffic, local, relay, replicated] = this.#session.ask((raw) => raw.stats());
    return { storedBytes, traffic, saved: { local, relay, replicated } };
  }

  export(options?: ExportOptions): Uint8Array {
    // A copy that has nothing lacks everything: the encoded empty version is one zero byte.
    const { since = new Uint8Array(1) } = options ?? {};
    this.#session.checkpoint();
    // Later this delta would wait for what is merged meanwhile, which may wait for these very edits: nobody could merge either.
    const delta = this.#isDeltaWanted ? this.#session.takeDelta() : undefined;
    if (delta !== undefined) this.#deltaNews(delta);
    return this.#session.ask((raw) => raw.exportChanges(checkedBytes(since)));
  }

  import(changes: Uint8Array): Write {
    this.#session.import(checkedBytes(changes));
    return this.#soFar;
  }

  seed(name: string, fill: (seed: Seed) => void): Write {
    checkedCharacters(name, "the seed name");
    checkedFunction(fill, "the seed callback");
    this.#session.checked(() => {
      this.#session.guard?.beginSeed();
      this.#session.seed(name, (draft) => {
        const answer: unknown = fill(rootsOf(draft));
        if (answer instanceof Promise) throw new DriftwoodError("INVALID_ARGUMENT", "the seed callback must be synchronous");
      }, false);
    });
    this.#session.settle();
    return this.#soFar;
  }

  erase(container: Container): Write {
    if (!(container instanceof ContainerNode) || container.session !== this.#session) {
      throw new DriftwoodError("INVALID_ARGUMENT", "only a container of this document can be erased");
    }
    const node = container as AnyNode;
    // All under a node goes with its data.
    if (node.outer instanceof TreeContainer) return node.outer.erase(node.key as string);
    return this.#session.erase(() => this.#session.write(node, (raw) => raw.erase(node.handle), {}, [node]));
  }

  undoManager(options?: UndoOptions): UndoManager {
    return new UndoFace(this.#session, options ?? {});
  }

  get journal(): Journal {
    return this.#journal;
  }

  /** Begins to keep the journal, unless it is kept already. */
  async keepJournal(): Promise<void> {
    await guardedAsync(() => this.#session.raw.journalOpen());
  }

  /** Stores the result of `compute` for previews from now on. */
  keepView(compute: () => unknown): void {
    if (this.#session.closed) return;
    this.#view?.stop();
    this.#view = new ViewWriter(this.#session, compute, (error) => this.report(error));
  }

  revert(version: string | Uint8Array): Write {
    const bytes = this.#journal.version(version);
    this.#session.checked(() => {
      this.#session.guard?.beginReversal();
      this.#session.take("local", this.#session.demand((raw) => raw.revert(bytes)));
    });
    this.#session.settle();
    return this.#soFar;
  }

  changesSince(version: Uint8Array): Differences {
    const [complete, ...rest] = this.#session.ask((raw) => raw.differences(checkedBytes(version)));
    const containers: Differences["containers"][number][] = [];
    for (let i = 0; i + 1 < rest.length; i += 2) {
      const node = this.#session.node(rest[i] as Handle);
      if (node.outer === undefined && isHiddenRoot(node.key)) continue;
      const differences = rest[i + 1] as readonly Difference[];
      containers.push(Object.freeze({ kind: node.kind, path: Object.freeze(node.path()), differences }));
    }
    return Object.freeze({ complete: complete as boolean, containers: Object.freeze(containers) });
  }

  hiddenEdits(): HiddenEdit[] {
    return this.#session.ask((raw) => raw.hiddenEdits()).flatMap((edit) => hiddenEditOf(edit) ?? []);
  }

  offline(off: boolean, options?: OfflineOptions): void {
    checkTransactions();
    this.#session.demand((raw) => raw.setOffline(off, options?.remember ?? false));
  }

  setToken(token: string): void {
    const login = parseToken(token);
    checkTransactions();
    this.#session.demand((raw) => raw.setLogin(login, false));
  }

  /** Uses the token of a further `open` call if it is newer than the connection's. */
  offerLogin(login: Login): void {
    this.#session.ask((raw) => raw.setLogin(login, true));
  }

  useTokenProvider(provider: TokenProvider): void {
    // A closure here would capture `this`, and the connection would keep the closed document alive.
    this.#session.ask((raw) => raw.setTokenProvider(requestLogin.bind(undefined, provider)));
  }

  async close(): Promise<void> {
    await this.release();
    const finish = this.#finishUploads;
    this.#finishUploads = undefined;
    if (!this.#session.isDestroyed && !this.#hasFailed) await finish?.();
  }

  /** Ends a draft, which the module stores without having opened it. */
  endDraft(closed: DriftwoodError): void {
    for (const watcher of editWatchers) watcher.closing(this);
    this.#session.closed = true;
    this.#forget();
    this.#unwatch();
    this.#unwatchRefused?.();
    this.#session.status.end(closed);
    this.ended();
  }

  /** The last holder has let go. */
  async end(): Promise<void> {
    for (const watcher of editWatchers) watcher.closing(this);
    this.#view?.store();
    this.#view?.stop();
    this.#view = undefined;
    this.#session.closed = true;
    this.#forget();
    this.#unwatch();
    this.#unwatchRefused?.();
    try {
      const files = this.#session.attachments?.close();
      const companions = Promise.all([...this.#session.companions].map((companion) => companion.close()));
      companions.catch(() => undefined);
      const closing = guardedAsync(() => {
        if (this.#session.isDestroyed) this.#session.raw.abandon();
        return this.#session.raw.close();
      });
      // The upload can fail before `close` awaits it.
      closing.then((upload) => upload?.[0]).catch(() => undefined);
      const [, upload] = await Promise.all([files, closing]);
      this.#finishUploads = async () => {
        await companions.catch(() => undefined);
        if (upload !== undefined) await guardedAsync(() => upload[0]);
        await this.#session.attachments?.finishUploads();
        await companions;
      };
    } finally {
      this.#session.saving.look();
      this.#session.saving.end(new DriftwoodError("CLOSED", "the document was closed before it was saved"));
      this.#session.status.end(new DriftwoodError("CLOSED", "the document was closed before it had synced"));
      // A `wipe` or another holder may have closed the document, and this one still shows its status.
      this.#statusMoved();
      this.ended();
    }
    this.#session.park();
  }
}

/** The containers of a document by name. */
function rootsOf(session: Session): Seed {
  return Object.fromEntries(KINDS.map((kind) => [kind, (name: string, ...extra: unknown[]) => session.root(name, kind, extra)])) as unknown as Seed;
}
