import type { DocumentAttachments } from "./attachments/document.js";
import type { Changes, Handle, Mark, RawDocument, RawKind, Setup } from "./core.js";
import { checkedCharacters, checkNoValue } from "./check.js";
import { CounterNode } from "./counter.js";
import { type Audience, Listeners } from "./emitter.js";
import { DriftwoodError } from "./error.js";
import { putBytes, takeBytes } from "./hatch.js";
import { ListNode } from "./list.js";
import { guarded, type Locate } from "./load.js";
import { MapNode } from "./map.js";
import { microtask } from "./microtask.js";
import { type AnyNode, type Detail, kindNumber, type Part } from "./node.js";
import { NodeTable } from "./node-table.js";
import { Observers } from "./observers.js";
import { Savepoint } from "./savepoint.js";
import { Saving } from "./saving.js";
import type { Guard } from "./schema/guard.js";
import { SetNode } from "./set.js";
import { StatusTracker } from "./status.js";
import { replaceIn, TextNode } from "./text.js";
import { callBack, checkSound, fromModule } from "./trap.js";
import { TreeContainer } from "./tree.js";
import type { Container, Kind, OpenOptions, Origin, Write } from "./types.js";

const NODES = [MapNode, ListNode, TextNode, SetNode, CounterNode, TreeContainer] as const;

/** The changes of one origin that subscribers are told about together. */
export interface Batch {
  readonly origin: Origin;
  /** What is told of the containers to which somebody subscribed. */
  readonly news: Map<AnyNode, Part[]>;
  /** Which changed themselves, those without a node as paths, and how many had ever subscribed by then. */
  readonly changed: Map<AnyNode | Path, number>;
  /** What tells it, once it is known what to say. */
  calls?: (() => void)[];
}

type Path = readonly (string | number)[];

const countSavepoints = (raw: RawDocument): number => raw.savepoints();
const openSavepoint = (raw: RawDocument): number => raw.openSavepoint();

let lastClosed: Session | undefined;

/** One open document from the inside: its containers, and who is told what when. */
export class Session {
  readonly saving: Saving;
  readonly status: StatusTracker = new StatusTracker(this);
  readonly observers: Observers = new Observers(this);
  /** Called once subscribers and observers know of a change, and when the document has closed. */
  readonly settled = new Listeners<[undefined]>();
  /** By text, what must run around each undo and redo. A page links the lines that they restore. */
  readonly aroundUndo = new Map<object, (step: () => boolean) => boolean>();
  /** How many undo managers there are. */
  recorders = 0;
  /** How often the document has restarted without a refused commit. The later edits then have new IDs, so cursors lose them. */
  restarts = 0;
  closed = false;
  /** Whether the document is end-to-end encrypted. It does not change while the document is open. */
  isEncrypted = false;
  /** The document's name. */
  name = "";
  /** Whether `destroy` or `wipe` has closed the document, and removes its copy. */
  isDestroyed = false;
  /** Whether the app has asked to wait for a save or a sync. A draft must then be opened. */
  isAwaited = false;
  attachments: DocumentAttachments | undefined;
  /** How the document was opened. Its companion opens in the same way. */
  opening: readonly [Locate, OpenOptions, Pick<Setup, "provider" | "scope">] | undefined;
  /** What closes with the document. Each returns the same promise when it is closed again. `prepareErase` returns what must follow an erase. */
  readonly companions = new Set<{ close(): Promise<void>; prepareErase(text: object, from: number, to: number): () => void }>();
  /** Enforces the document's schema, if it has one. */
  guard: Guard | undefined;
  readonly nodes: NodeTable = new NodeTable(this);
  /** The content of a closed document, while the module does not have it. */
  #parked: Uint8Array | undefined;
  #batches: Batch[] = [];
  #depth = 0;
  /** The savepoints of the open transactions, outermost first. A transaction gets one with its first write. */
  readonly #savepoints: Savepoint[] = [];
  /** The functions that take a transaction's changes out of a batch that is older than its savepoint. */
  readonly #reversals: (() => void)[] = [];
  /** The edits of other documents that follow from the open transactions' writes. */
  readonly #followers: (() => void)[] = [];
  #delivering = false;
  #deliveryDue = false;
  #apart = false;
  #isSettleDue = false;

  constructor(
    readonly raw: RawDocument,
    /** Told of every change, at once. */
    private readonly touched: (origin: Origin) => void,
    /** What is to be called after the containers' own subscribers. */
    private readonly told: (batch: Batch) => (() => void)[],
    /** All who are told of changes: as long as there is none, nothing is remembered for them. */
    readonly audience: Audience,
  ) {
    this.saving = new Saving(this);
  }

  /** A call that reads. */
  ask<T>(call: (raw: RawDocument) => T): T {
    if (this.#parked !== undefined) this.#unpark(this.#parked);
    return this.askState(call);
  }

  /** A call that reads no content. */
  askState<T>(call: (raw: RawDocument) => T): T {
    this.#checkHere();
    return guarded(call, this.raw);
  }

  /**
   * Frees the module's memory of a closed document in the next task, or when another one closes. Until then `changesSince` still
   * knows the deletions, which saving drops.
   */
  park(): void {
    if (lastClosed === undefined) setTimeout(Session.#parkLast);
    Session.#parkLast();
    lastClosed = this;
  }

  static #parkLast(): void {
    const session = lastClosed;
    lastClosed = undefined;
    if (session !== undefined) session.#parked ??= callBack(() => session.raw.park()) as Uint8Array | undefined;
  }

  #unpark(saved: Uint8Array): void {
    guarded((raw) => raw.unpark(saved), this.raw);
    this.#parked = undefined;
  }

  /** A call that writes. */
  demand<T>(call: (raw: RawDocument) => T, origin: Origin = "local"): T {
    this.#prepare(origin);
    return guarded(call, this.raw);
  }

  #prepare(origin: Origin): void {
    if (this.closed) throw new DriftwoodError("CLOSED", "the document was closed");
    this.#checkHere();
    // This is told apart from what came before, for which things are as they are now.
    const last = this.#batches.at(-1);
    if (last !== undefined && last.origin !== origin) last.calls ??= this.#ready(last);
    this.observers.prepare(origin);
    if (this.#depth > 0 && origin === "local") this.#openSavepoints();
  }

  #checkHere(): void {
    if (this.#apart) throw new DriftwoodError("INVALID_ARGUMENT", "a seed callback may use only the containers of its argument");
  }

  /** Runs `fn` on a session of its own, while the module has another document in the place of this one. */
  apart(fn: (draft: Session) => void): void {
    const draft = new Session(this.raw, () => undefined, () => [], { size: 0, came: 0 });
    draft.isEncrypted = this.isEncrypted;
    this.#apart = true;
    try {
      fn(draft);
    } finally {
      this.#apart = false;
      draft.closed = true;
    }
  }

  /** Applies a seed. Returns `false` if the document has it already. */
  seed(name: string, fill: (draft: Session) => void, isUndoable: boolean, mask = 0): boolean {
    let thrown: { error: unknown } | undefined;
    const once = () => {
      try {
        this.apart(fill);
      } catch (error) {
        thrown = { error };
        throw error;
      }
    };
    try {
      const changes = this.demand((raw) => raw.seed(name, mask, once, isUndoable));
      if (changes !== undefined) this.take("local", changes);
      return changes !== undefined;
    } catch (error) {
      throw thrown === undefined ? error : thrown.error;
    }
  }

  /** The node of a handle; the same one every time. */
  node(handle: Handle): AnyNode {
    let node = this.nodes.get(handle);
    if (node === undefined) {
      const [kind, parent, key, inside] = this.ask((raw) => raw.describe(handle));
      node = this.#add(handle, kind, parent < 0 ? undefined : this.node(parent), key, inside);
    }
    return node;
  }

  /** The same, if there is one. */
  known(handle: Handle): AnyNode[] {
    const node = this.nodes.get(handle);
    // Only a node frees its handle again.
    if (node === undefined) this.node(handle);
    return node === undefined ? [] : [node];
  }

  #add(handle: Handle, kind: RawKind, outer: AnyNode | undefined, key: string | undefined, isShown: boolean): AnyNode {
    const node = new NODES[kind](this, handle, outer, key, isShown) as AnyNode;
    this.nodes.add(node);
    return node;
  }

  /** The container of a handle, as users see it. */
  container<C extends Container>(handle: Handle): C {
    return this.node(handle) as unknown as C;
  }

  /** The same of one that was just asked for by its place. The module is asked for more only if `outer` may show it already. */
  child<C extends Container>(handle: Handle, kind: Kind, outer: AnyNode, key?: string): C {
    if (outer.isShown || this.nodes.get(handle) !== undefined) return this.container(handle);
    return this.#add(handle, kindNumber(kind), outer, key, false) as unknown as C;
  }

  root<C extends Container>(name: string, kind: Kind, extra?: unknown[]): C {
    if (extra?.length) checkNoValue(extra, kind, `doc.${kind}(name)`, "doc.map(name).set(key, value)");
    return this.container(this.ask((raw) => raw.root(checkedCharacters(name, "a name"), kindNumber(kind))));
  }

  /**
   * Makes a local change and tells what it did. The content of the containers in `gone` goes with it. Where nothing may be left, the
   * elements of lists around may go too: those that were deleted before, and were there for what others wrote in them.
   */
  write(node: AnyNode, call: (raw: RawDocument) => Mark, detail: Detail, gone?: readonly AnyNode[]): Write {
    // Erasing a whole container creates nothing.
    if (gone?.[0] !== node) node.checkNotOrphaned();
    this.guard?.beginWrite();
    const emptied = gone?.flatMap((child) => child.emptying());
    const first = detail.patches?.[0];
    let elements: [AnyNode, number][] | undefined;
    if (gone || (first?.at === 0 && !first.inserted)) {
      elements = [];
      for (let at = node; at.outer !== undefined; at = at.outer) if (at.outer.kind === "list") elements.push([at, at.index]);
    }
    const mark = this.demand(call);
    if (!this.#wrote(mark, node, detail)) return this.saving.write(mark);
    if (emptied) for (const [child, content] of emptied) this.record("local", child, content);
    if (elements) for (const [element, at] of elements) {
      if (at >= 0 && element.index < 0) this.record("local", element.outer as AnyNode, { patches: [{ at, deleted: 1, inserted: 0 }] });
    }
    this.settle();
    return this.saving.write(mark);
  }

  /** As {@link write}, of what comes most, so without a function made for it: a replacement that does not empty its text. */
  replace(text: AnyNode, at: number, deleted: number, inserted: string, detail: Detail): Write {
    text.checkNotOrphaned();
    this.#prepare("local");
    checkSound();
    let mark: Mark;
    try {
      mark = replaceIn(this.raw, text.handle, at, deleted, inserted);
    } catch (error) {
      throw fromModule(error);
    }
    if (this.#wrote(mark, text, detail)) this.settle();
    return this.saving.write(mark);
  }

  /** The delta of what was written since the last one, if anything was; it may be a keystroke too. */
  takeDelta(): Uint8Array | undefined {
    this.#checkHere();
    checkSound();
    try {
      const length = this.raw.takeDelta();
      return length > 0 ? takeBytes(length) : undefined;
    } catch (error) {
      throw fromModule(error);
    }
  }

  /** Records a write, unless nothing was written, such as where what is not there was deleted. */
  #wrote(mark: Mark, node: AnyNode, detail: Detail): boolean {
    if (!Number.isInteger(mark)) return false;
    this.record("local", node, detail);
    if (this.guard !== undefined) this.guard.hasWritten = true;
    return true;
  }

  get inTransaction(): boolean {
    return this.#depth > 0;
  }

  get isSeeding(): boolean {
    return this.#apart;
  }

  /**
   * Runs `fn`, and takes back its writes if it throws. Subscribers are notified when the outermost transaction ends. Undo managers
   * record the writes only if `isUndone`.
   */
  transact<T>(fn: () => T, isUndone = true): T {
    const paused = !isUndone && this.ask((raw) => raw.undoPause(true));
    const undone = this.#depth === 0 && this.recorders > 0;
    if (undone) this.ask((raw) => raw.transaction(true));
    this.#depth += 1;
    try {
      // A tag would split the enclosing transaction's events before the first write opens the savepoint.
      if (this.#savepoints.length > 0 && !this.closed) this.#openSavepoints();
      return this.#depth === 1 && this.guard !== undefined ? this.guard.transact(fn) : fn();
    } catch (error) {
      this.rollBack(error);
      throw error;
    } finally {
      this.#release(--this.#depth);
      if (this.#depth === 0 && this.#reversals.length > 0) this.#reversals.length = 0;
      if (undone) this.ask((raw) => raw.transaction(false));
      if (paused) this.ask((raw) => raw.undoPause(false));
      this.settle();
      if (this.#depth === 0 && this.#followers.length > 0) for (const follow of this.#followers.splice(0)) follow();
    }
  }

  /** Calls `follow` once the last write can no longer be rolled back, and never if it is. */
  afterCommit(follow: () => void): void {
    if (this.#depth === 0) follow();
    else this.#followers.push(follow);
  }

  /** Runs an erasure, and then erases the live copies of its content, which can be in any container. */
  erase(write: () => Write): Write {
    return this.transact(() => {
      const result = write();
      const changes = this.demand((raw) => raw.eraseCopies());
      if (changes !== undefined) this.take("local", changes);
      return result;
    });
  }

  /** Runs a write whose result a schema cannot predict. It gets a transaction, which the schema checks at its end. */
  checked<T>(write: () => T): T {
    return this.guard?.hasSchema ? this.transact(write) : write();
  }

  /** The savepoint of the innermost transaction that has written. */
  get savepoint(): Savepoint | undefined {
    return this.#savepoints[this.#savepoints.length - 1];
  }

  /** Gives each open transaction a savepoint, unless it has one. A commit releases them, so they are checked before every write. */
  #openSavepoints(): void {
    let count = this.#savepoints.length === 0 ? 0 : this.ask(countSavepoints);
    while (count < this.#depth) {
      count = this.ask(openSavepoint);
      this.#savepoints.length = count - 1;
      const [batches, reversals, isSettleDue] = [this.#batches.length, this.#reversals.length, this.#isSettleDue];
      const [hadWritten, dropCalls] = [this.guard?.hasWritten ?? false, this.observers.savepoint()];
      const followers = this.#followers.length;
      this.#savepoints.push(new Savepoint(this.savepoint, batches, () => {
        for (const reverse of this.#reversals.splice(reversals).reverse()) reverse();
        [this.#batches.length, this.#followers.length, this.#isSettleDue] = [batches, followers, isSettleDue];
        if (this.guard !== undefined) this.guard.hasWritten = hadWritten;
        dropCalls();
      }));
    }
  }

  /** Keeps the writes of all but the `kept` outermost transactions. */
  #release(kept: number): void {
    if (this.#savepoints.length <= kept) return;
    this.#savepoints.length = kept;
    this.askState((raw) => raw.releaseSavepoints(kept));
  }

  /**
   * Takes back the writes of all but the `kept` outermost transactions, with their notifications. By default that is the innermost one.
   * Returns `false` if there are none, or if they were committed.
   */
  rollBack(error: unknown, kept = this.#depth - 1): boolean {
    const [savepoint] = this.#savepoints.splice(kept);
    const [known] = (savepoint && this.askState((raw) => raw.rollBack(kept))) ?? [];
    if (known === undefined) return false;
    savepoint!.fail(error);
    for (let i = 0; i + 1 < known.length; i += 2) {
      const node = this.node(known[i] as Handle);
      this.nodes.keep(node);
      node.invalidate(node.detail(known[i + 1]));
      for (let child = node; child.outer !== undefined; child = child.outer) child.outer.noteRollback(child);
    }
    this.touched("remote");
    return true;
  }

  /** Commits the writes of the open transactions so far, if the schema accepts them. Call it before they can leave the document. */
  checkpoint(): void {
    this.guard?.checkpoint();
    this.#release(0);
  }

  /** Takes changes that came from elsewhere. It is called from inside the module: subscribers are told later. */
  receive(changes: Changes, origin: Origin): void {
    this.take(origin, changes);
    this.#deliverLater();
  }

  /** Records that every container is about to be emptied. It is called from inside the module. */
  recordEmptying(isRestart: boolean): void {
    if (isRestart) this.restarts += 1;
    const roots = this.ask((raw) => raw.roots());
    for (let i = 1; i < roots.length; i += 2) this.node(roots[i] as Handle);
    const emptied = this.nodes.all().filter((node) => node.outer === undefined).flatMap((root) => root.emptying());
    for (const [node, detail] of emptied) {
      if (isRestart && node instanceof TextNode) node.expectRefill(detail);
      this.record("remote", node, detail);
    }
    this.#deliverLater();
  }

  /** The same as `receive` of one change, as `Sink.changed` has it. */
  receiveOne(handle: Handle): void {
    this.#struck(handle);
    this.#deliverLater();
  }

  /** Merges what the app got by ways of its own. */
  import(changes: Uint8Array): void {
    this.checkpoint();
    const handle = this.demand((raw) => {
      const done = putBytes(changes) ? raw.importShort(changes.length) : -1;
      if (done === -1) raw.importChanges(changes);
      return done;
    }, "remote");
    if (handle >= 0) this.#struck(handle);
    this.settle();
  }

  /** Records the one change that is in the hatch. */
  #struck(handle: Handle): void {
    const node = this.node(handle);
    this.record("remote", node, node.struck());
  }

  #deliverLater(): void {
    if (this.#deliveryDue) return;
    this.#deliveryDue = true;
    microtask(() => {
      // Subscribers must not see a copy of erased content that is about to go.
      if (!this.closed) callBack(() => this.ask((raw) => raw.repairCopies()));
      this.#deliveryDue = false;
      callBack(() => this.settle());
    });
  }

  /** Records changes as the module has them. */
  take(origin: Origin, [known, inside, paths]: Changes): void {
    // There may be changes that nobody has to be told of.
    this.#touch(origin);
    for (let i = 0; i + 1 < known.length; i += 2) {
      const node = this.node(known[i] as Handle);
      this.record(origin, node, node.detail(known[i + 1]));
    }
    for (let i = 0; i + 1 < inside.length; i += 2) {
      this.#note(origin, this.node(inside[i] as Handle), { keys: [inside[i + 1] as string] });
    }
    for (const path of paths) this.#noteChanged(origin, path);
  }

  /** Marks what changed, and remembers to tell it. */
  record(origin: Origin, node: AnyNode, detail: Detail): void {
    this.nodes.keep(node);
    node.invalidate(detail);
    if (origin === "remote" && node.hasInnerNodes && node instanceof MapNode) node.noteMerge(detail);
    this.#touch(origin);
    if (this.audience.size === 0) return;
    this.#noteChanged(origin, node);
    this.#note(origin, node, detail);
  }

  #noteChanged(origin: Origin, where: AnyNode | Path): void {
    const { changed } = this.#batch(origin);
    if (this.#isBatchOlder) {
      const before = changed.get(where);
      this.#reversals.push(() => (before === undefined ? changed.delete(where) : changed.set(where, before)));
    }
    changed.set(where, this.audience.came);
  }

  /** Whether the last batch existed at the innermost savepoint, so that a rollback cannot drop it whole. */
  get #isBatchOlder(): boolean {
    return this.#depth > 0 && this.savepoint?.batches === this.#batches.length;
  }

  #touch(origin: Origin): void {
    this.touched(origin);
    this.observers.touch(origin);
    this.#isSettleDue ||= this.settled.size > 0;
  }

  /** Remembers a change for those who subscribed to a container, or to one around it. */
  #note(origin: Origin, node: AnyNode, { keys = [], patches = [] }: Detail): void {
    if (node.isWatched) {
      const { news } = this.#batch(origin);
      const at = this.audience.came;
      let parts = news.get(node);
      if (parts === undefined) news.set(node, (parts = []));
      let part = parts.at(-1);
      if (this.#isBatchOlder) {
        // A part of its own can be dropped whole.
        const own = parts;
        this.#reversals.push(() => own.pop() && own.length === 0 && news.delete(node));
        part = undefined;
      }
      if (part?.at !== at) parts.push((part = { at, keys: new Set(), patches: [] }));
      for (const key of keys) part.keys.add(key);
      for (const patch of patches) part.patches.push(patch);
    }
    // An element has no key; but then this is a list, which tells none.
    if (node.outer !== undefined) this.#note(origin, node.outer, { keys: [node.key as string] });
  }

  #batch(origin: Origin): Batch {
    let batch = this.#batches.at(-1);
    if (batch === undefined || batch.origin !== origin || batch.calls !== undefined) {
      batch = { origin, news: new Map(), changed: new Map() };
      this.#batches.push(batch);
    }
    return batch;
  }

  /** Tells everything there is to tell, unless a transaction is open. */
  settle(): void {
    if (this.#depth === 0) this.guard?.recordVersion();
    // What subscribers change themselves is told by the loop that called them.
    if (this.#depth > 0 || this.#delivering || !this.#hasNews) return;
    this.#delivering = true;
    try {
      do {
        const batch = this.#batches.shift();
        const calls = batch && (batch.calls ?? this.#ready(batch));
        for (const call of this.observers.take()) call();
        if (calls) for (const call of calls) call();
        if (this.#isSettleDue) {
          this.#isSettleDue = false;
          this.settled.call(undefined);
        }
      } while (this.#hasNews);
    } finally {
      this.#delivering = false;
    }
  }

  get #hasNews(): boolean {
    return this.#batches.length > 0 || this.#isSettleDue || this.observers.isDue;
  }

  /** What tells a batch. Everything is read before anybody is called, who might write. */
  #ready(batch: Batch): (() => void)[] {
    const calls: (() => void)[] = [];
    for (const [node, parts] of batch.news) calls.push(...node.ready(batch.origin, parts));
    calls.push(...this.told(batch));
    return calls;
  }
}
