import type { Handle, RawDocument, RawKind } from "./core.js";
import { type Dated, Listeners } from "./emitter.js";
import { DriftwoodError } from "./error.js";
import { opaque } from "./opaque.js";
import type { Session } from "./session.js";
import { type Grow, takeSnapshot } from "./snapshot.js";
import type { Change, Kind, ListPatch, Observer, Origin, TextPatch, Unsubscribe, Value } from "./types.js";

/** The kinds in the order of their numbers in `core.js`. */
export const KINDS = ["map", "list", "text", "set", "counter", "tree"] as const satisfies readonly Kind[];

/** The number of a kind. */
export const kindNumber = (kind: Kind): RawKind => KINDS.indexOf(kind) as RawKind;

/** What changed in a container. */
export interface Detail {
  /** Keys of a map, nodes of a tree. */
  keys?: Iterable<string>;
  patches?: readonly (TextPatch | ListPatch)[];
}

/** What changed in a container while nobody subscribed, as it comes together. */
export interface Part extends Dated, Detail {
  readonly keys: Set<string>;
  readonly patches: (TextPatch | ListPatch)[];
}

/** A container of whatever kind. */
export type AnyNode = ContainerNode<any, any>;

/**
 * One container of an open document: the handle that users hold, and the cache of its snapshot.
 *
 * There is one node for each container that was asked for or that changed since somebody saw it. A change makes the node's
 * snapshot and those of its ancestors stale; the next `toJSON` makes new ones from the old, reading only what changed. What a
 * snapshot has of a container without a node is that container's snapshot, should it get one.
 */
export abstract class ContainerNode<Snapshot = unknown, C extends Change = Change> {
  static {
    opaque(this);
  }

  abstract readonly kind: Kind;
  // A page has thousands of these, most without either.
  /** The child nodes by key. Those with the first key are kept apart, because a map costs more than a node. */
  #first: AnyNode[] | undefined;
  #inside: Map<string | undefined, AnyNode[]> | undefined;
  #subscribers: Listeners<[Snapshot, C]> | undefined;
  #snapshot: Snapshot | undefined;
  #stale = true;

  constructor(
    readonly session: Session,
    readonly handle: Handle,
    readonly outer: AnyNode | undefined,
    /** The key in the parent map, the node in the parent tree, a root's name, or nothing for a list's element. */
    readonly key: string | undefined,
    /** Whether `outer` shows this. */
    isShown: boolean,
  ) {
    if (outer === undefined) return;
    this.link();
    if (!isShown || outer.#snapshot === undefined) return;
    this.#snapshot = outer.part(outer.#snapshot, this) as Snapshot | undefined;
    this.#stale = this.#snapshot === undefined;
  }

  /** Makes this a child of `outer`. */
  link(): void {
    const [outer, key] = [this.outer as AnyNode, this.key];
    if (outer.#first === undefined) outer.#first = [this];
    else if (!outer.#at(key)?.push(this)) (outer.#inside ??= new Map()).set(key, [this]);
  }

  /** Removes the descendants that have no children left and that `unlink` takes. Returns whether this has no children left. */
  prune(unlink: (node: AnyNode) => boolean): boolean {
    if (this.#first === undefined) return true;
    // A stale snapshot keeps the keys and nodes that have changed. Reading the next one can add and link nodes, so that comes first.
    this.catchUp();
    const children = [this.#first, ...(this.#inside?.values() ?? [])].flat().filter((child) => !(child.prune(unlink) && unlink(child)));
    this.#first = this.#inside = undefined;
    for (const child of children) child.link();
    return children.length === 0;
  }

  /** The nodes at a key, one of a kind, or those of a list, which have none; also of what was deleted, for it may come back. */
  protected inside(key?: string): readonly AnyNode[] {
    return this.#at(key) ?? [];
  }

  get hasInnerNodes(): boolean {
    return this.#first !== undefined;
  }

  #at(key: string | undefined): AnyNode[] | undefined {
    return this.#first?.[0]?.key === key ? this.#first : this.#inside?.get(key);
  }

  /** The nodes right inside of what a change takes away. */
  protected within({ keys = [] }: Detail): AnyNode[] {
    return [...keys].flatMap((key) => this.inside(key));
  }

  /** Makes the present snapshot, from the last one and what was noted since, where there is one. */
  protected abstract read(previous: Snapshot | undefined): Snapshot;
  /** Takes note of a change of what somebody has seen, for the next `read`. */
  protected abstract note(detail: Detail): void;
  /** Takes note of a change inside a child. */
  protected abstract noteChild(child: AnyNode): void;
  /** There is a new snapshot: forgets what was noted. */
  protected abstract forget(): void;
  /** What the last snapshot has of a child, unless that changed since. */
  protected abstract part(snapshot: Snapshot, child: AnyNode): unknown;
  /** What to tell a subscriber. */
  protected abstract change(origin: Origin, detail: Detail): C;

  /** What an entry of `Sink`'s changes says. */
  abstract detail(raw: unknown): Detail;
  /** What `Sink.changed` says: it is in the hatch. */
  abstract struck(): Detail;
  /** The change that emptying this container would be. */
  protected abstract emptied(): Detail;

  /** The changes that emptying this and all containers inside would be, to be asked for before it is done. */
  emptying(): [AnyNode, Detail][] {
    const detail = this.emptied();
    return [[this, detail], ...this.within(detail).flatMap((child) => child.emptying())];
  }

  /** Whether a write would re-create a map that another replica has deleted, without a new lookup of that map. */
  get isOrphaned(): boolean {
    return this.outer !== undefined && this.outer.isOrphaned;
  }

  /** Refuses a write that would leave a part of a deleted record. */
  checkNotOrphaned(): void {
    if (!this.isOrphaned) return;
    const remedy = 'to start a new one, call create(key, "map") on its parent';
    throw new DriftwoodError("DELETED", `cannot write to ${JSON.stringify(this.path())}, because another replica has deleted its record; ${remedy}`);
  }

  /** A call into the module, for reading: it works as long as the module does, also after `close`. */
  protected ask<T>(call: (raw: RawDocument) => T): T {
    return this.session.ask(call);
  }

  /** What `call` hands out of what is shown here; `undefined` if nothing is there. */
  protected handedOut(call: (raw: RawDocument) => number, grow?: Grow): Value | undefined {
    return takeSnapshot(this.ask(call), (handle) => this.session.node(handle), grow);
  }

  /** Whether somebody has seen this container, and what was in it. */
  get isShown(): boolean {
    return this.#snapshot !== undefined;
  }

  toJSON(): Snapshot {
    if (this.#stale || this.#snapshot === undefined) this.#put(this.read(this.#snapshot));
    return this.#snapshot as Snapshot;
  }

  /** The last snapshot, whatever changed since. */
  protected get lastSnapshot(): Snapshot | undefined {
    return this.#snapshot;
  }

  /** Replaces a stale snapshot. Nobody asks for the next one of what was deleted, and the last would hold all that was in it. */
  catchUp(): void {
    if (this.isShown) this.toJSON();
  }

  /** Drops the snapshots of this container and of those inside it. */
  dropSnapshots(): void {
    this.#snapshot = undefined;
    for (const child of [this.#first ?? [], ...(this.#inside?.values() ?? [])].flat()) child.dropSnapshots();
  }

  /** Notes that a rollback has changed a child, or a container inside it. */
  noteRollback(_child: AnyNode): void {}

  #put(snapshot: Snapshot): void {
    this.#snapshot = snapshot;
    this.#stale = false;
    this.forget();
  }

  /** Takes the present snapshot, as one around it has it, unless there is one. */
  adopt(snapshot: Snapshot): Snapshot {
    if (this.#snapshot === undefined) this.#put(snapshot);
    return this.toJSON();
  }

  subscribe(fn: (snapshot: Snapshot, change: C) => void): Unsubscribe {
    this.session.nodes.keep(this);
    return (this.#subscribers ??= new Listeners(this.session.audience)).add(fn);
  }

  observe(observer: Observer): Unsubscribe {
    this.session.nodes.keep(this);
    return this.session.observers.add(this.handle, observer);
  }

  get isWatched(): boolean {
    return this.#subscribers !== undefined && this.#subscribers.size > 0;
  }

  /** Marks this and all around it as changed. */
  invalidate(detail: Detail): void {
    this.#stale = true;
    if (this.isShown) this.note(detail);
    for (let node: AnyNode = this; node.outer !== undefined; node = node.outer) {
      node.outer.#stale = true;
      if (node.outer.isShown) node.outer.noteChild(node);
    }
  }

  /** What tells the subscribers, of whom there are some, that this is now as it is. */
  ready(origin: Origin, parts: Part[]): (() => void)[] {
    const snapshot = this.toJSON();
    return (this.#subscribers as Listeners<[Snapshot, C]>).ready(parts, (some) => {
      const [detail, more] = some;
      if (detail !== undefined && more === undefined) return [snapshot, this.change(origin, detail)];
      const [keys, patches] = [some.flatMap((part) => [...part.keys]), some.flatMap((part) => part.patches)];
      return [snapshot, this.change(origin, { keys, patches })];
    });
  }

  /** Which element of its list this is in; -1 if that was deleted. */
  get index(): number {
    return this.ask((raw) => raw.elementIndex(this.handle));
  }

  /** Where this is now: names, keys, list positions. A part that was deleted ends the path. */
  path(): (string | number)[] {
    const step = this.key ?? this.index;
    return this.outer === undefined ? [step] : [...this.outer.path(), step];
  }
}
