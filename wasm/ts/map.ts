import { Assignment, type Fields, isFields, own } from "./assign.js";
import type { Handle, Mark, RawDocument } from "./core.js";
import { Deletion } from "./deletion.js";
import { DriftwoodError } from "./error.js";
import { numberOf, putString, putValue, takeKeys } from "./hatch.js";
import { type AnyNode, ContainerNode, type Detail, kindNumber, KINDS } from "./node.js";
import { patched } from "./patch.js";
import { isSameValue } from "./same-value.js";
import { needsEntries, put } from "./snapshot.js";
import type {
  AssignOptions, Conflict, Container, DocCounter, DocList, DocMap, DocSet, DocText, DocTree, Item, Kind, MapChange, MapSnapshot,
  Origin, Value, Write,
} from "./types.js";
import { checkedCharacters, checkedCount, checkedName, checkedText, checkNoValue } from "./check.js";

/** A map and its snapshot. */
export class MapNode extends ContainerNode<MapSnapshot, MapChange> implements DocMap {
  readonly kind = "map";
  /** Keys of which something changed since the last snapshot, each with its plain value if somebody got that. */
  #changed: Map<string, Value | undefined> | undefined;
  /** The keys of the snapshot, in order, once keys came or went. */
  #keys: string[] | undefined;
  /** The module's `generation` at the last merge that changed this map's key. A deletion changes it, unlike an undone creation. */
  #generation = this.outer?.kind === "map" ? this.ask((raw) => raw.generation(this.handle)) : 0;
  /** Set once another replica has deleted this map. */
  #deletion: Deletion | undefined;

  override get isOrphaned(): boolean {
    if (this.#deletion?.permitsWrite === false) {
      if (!this.ask((raw) => raw.isInParent(this.handle))) return true;
      // A rollback could remove the new map again.
      if (!this.session.inTransaction) this.#deletion = undefined;
    }
    return super.isOrphaned;
  }

  /** Notes which child maps a merged change has deleted or brought back. */
  noteMerge(detail: Detail): void {
    for (const child of this.within(detail)) {
      if (!(child instanceof MapNode)) continue;
      const generation = this.ask((raw) => raw.generation(child.handle));
      const wasDeleted = child.#deletion !== undefined || generation !== child.#generation;
      child.#deletion = wasDeleted && !this.ask((raw) => raw.isInParent(child.handle)) ? new Deletion() : undefined;
      child.#generation = generation;
    }
  }

  get size(): number {
    return this.ask((raw) => raw.mapSize(this.handle));
  }

  set(key: string, value: Value): Write {
    this.session.guard?.checkSet(this, key, value);
    return this.#write(key, (raw) => setIn(raw, this.handle, checkedText(key, "a key"), value), true);
  }

  assign(fields: Fields, options?: AssignOptions): Write {
    if (!isFields(fields)) throw new DriftwoodError("INVALID_ARGUMENT", "assign() takes a plain object");
    return this.replace(patched(this.toJSON(), fields), options);
  }

  replace(fields: Fields, options?: AssignOptions): Write {
    if (!isFields(fields)) throw new DriftwoodError("INVALID_ARGUMENT", "replace() takes a plain object");
    const before = this.toJSON();
    const plan = new Assignment(this.session);
    plan.map(this, before, fields, checkedCount(options?.depth ?? 0, "depth"));
    const steps = plan.steps.length > 0 ? plan.steps : [() => this.#create(this)];
    let last!: Write;
    const write = (): void => { for (const step of steps) last = step() as Write; };
    const isWritten = (path: readonly PropertyKey[]) => !isSameValue(valueAt(before, path), valueAt(fields, path));
    if (this.session.guard === undefined) this.session.transact(write);
    else this.session.guard.checkAndWrite(this, (asStored) => asStored(fields), isWritten, write, plan.isPredictable);
    return last;
  }

  /** Writes keys that hold no container, in one call of the module. The caller has checked the schema. */
  setAll(keys: string[], values: unknown[]): Write {
    return this.session.write(this, (raw) => raw.mapSetAll(this.handle, keys, values), { keys });
  }

  create(key: string, kind: Kind, ...extra: unknown[]): any {
    checkedName(kind, KINDS, "the kind");
    checkNoValue(extra, kind, "create(key, kind)");
    const child = this.#child(key, kind) as unknown as AnyNode;
    this.session.guard?.checkSet(this, key, child.toJSON());
    this.#create(child);
    return child;
  }

  #create(node: AnyNode): Write {
    return this.session.write(node, (raw) => raw.create(node.handle), {});
  }

  delete(key: string): Write {
    this.session.guard?.checkDelete(this, key);
    return this.#write(key, (raw) => raw.mapDelete(this.handle, checkedText(key, "a key")));
  }

  erase(key: string): Write {
    this.session.guard?.checkDelete(this, key);
    return this.session.erase(() => this.#write(key, (raw) => raw.mapErase(this.handle, checkedText(key, "a key"))));
  }

  #write(key: string, call: Parameters<typeof this.session.write>[1], isSet = false): Write {
    const inside = this.inside(key);
    return this.session.write(this, call, { keys: [key] }, isSet && inside.length === 0 ? undefined : inside);
  }

  get<T extends Item = Item>(key: string): T | undefined {
    const entry = this.ask((raw) => raw.mapEntry(this.handle, checkedText(key, "a key")));
    return entry && (this.#item(key, entry) as T);
  }

  has(key: string): boolean {
    return this.ask((raw) => raw.mapEntry(this.handle, checkedText(key, "a key"))) !== undefined;
  }

  keys(): string[] {
    return this.ask((raw) => raw.mapKeys(this.handle));
  }

  entries(): [string, Item][] {
    return this.keys().map((key) => [key, this.get(key) as Item]);
  }

  conflicts(key: string): Conflict[] {
    return this.ask((raw) => raw.mapConflicts(this.handle, checkedText(key, "a key"))).map((conflict) => Object.freeze(conflict));
  }

  map(key: string, ...extra: unknown[]): DocMap { return this.#child(key, "map", extra); }
  list(key: string, ...extra: unknown[]): DocList { return this.#child(key, "list", extra); }
  text(key: string, ...extra: unknown[]): DocText { return this.#child(key, "text", extra); }
  setOf(key: string, ...extra: unknown[]): DocSet { return this.#child(key, "set", extra); }
  counter(key: string, ...extra: unknown[]): DocCounter { return this.#child(key, "counter", extra); }
  tree(key: string, ...extra: unknown[]): DocTree { return this.#child(key, "tree", extra); }

  #child<C extends Container>(key: string, kind: Kind, extra?: unknown[]): C {
    if (extra?.length) checkNoValue(extra, kind, `${kind === "set" ? "setOf" : kind}(key)`, "set(key, value)");
    const known = this.inside(key).find((child) => child.kind === kind) as unknown as C | undefined;
    const child = known ?? this.session.child<C>(
      this.ask((raw) => raw.child(this.handle, checkedCharacters(key, "a key"), kindNumber(kind))),
      kind, this, key,
    );
    const deletion = child instanceof MapNode ? child.#deletion : undefined;
    return deletion?.lookUp(child) ?? child;
  }

  /** A plain value as the snapshot has it, so that it is the same object each time. */
  #item(key: string, entry: readonly [number, unknown]): Item {
    if (entry[0] >= 0) return this.session.container(entry[1] as number);
    const value = entry[1];
    if (typeof value !== "object" || value === null) return value as Item;
    if (!this.#changed?.has(key)) return (this.lastSnapshot ?? this.toJSON())[key] as Item;
    const now = this.#now(key);
    this.#changed.set(key, now);
    return now as Item;
  }

  /** What is at a key that changed. */
  #now(key: string): Value | undefined {
    return this.#changed?.get(key) ?? this.handedOut((raw) => raw.snapshotAt(this.handle, key));
  }

  protected note(detail: Detail): void {
    for (const key of detail.keys ?? []) (this.#changed ??= new Map()).set(key, undefined);
  }

  protected noteChild(child: AnyNode): void {
    if (child.key !== undefined) (this.#changed ??= new Map()).set(child.key, undefined);
  }

  protected forget(): void {
    if (this.#changed) for (const child of this.within({ keys: this.#changed.keys() })) child.catchUp();
    this.#changed = undefined;
  }

  protected part(snapshot: MapSnapshot, child: AnyNode): unknown {
    const key = child.key as string;
    return this.#changed?.has(key) || !Object.hasOwn(snapshot, key) ? undefined : snapshot[key];
  }

  protected read(previous: MapSnapshot | undefined): MapSnapshot {
    if (previous === undefined) {
      this.#keys = undefined;
      return this.handedOut((raw) => raw.snapshot(this.handle)) as MapSnapshot;
    }
    const read = new Map<string, Value>();
    const changed = new Set(this.#changed?.keys());
    for (const key of changed) {
      const value = this.#now(key);
      if (value !== undefined) read.set(key, value);
    }
    // What was written again is what it was.
    const was = (key: string) => (Object.hasOwn(previous, key) ? previous[key] : undefined);
    if ([...changed].every((key) => Object.is(read.get(key), was(key)))) return previous;
    const keys = this.#order(previous, changed, read);
    const valueOf = (key: string): Value => (changed.has(key) ? read.get(key) : previous[key]) as Value;
    if (needsEntries(keys.length)) return Object.freeze(Object.fromEntries(keys.map((key) => [key, valueOf(key)])));
    const snapshot: Record<string, Value> = {};
    for (const key of keys) put(snapshot, key, valueOf(key));
    return Object.freeze(snapshot);
  }

  /** The keys that there are now, in the order in which every copy has them. */
  #order(previous: MapSnapshot, changed: ReadonlySet<string>, read: ReadonlyMap<string, Value>): readonly string[] {
    const gone = [...changed].filter((key) => !read.has(key) && Object.hasOwn(previous, key));
    const come = [...read.keys()].filter((key) => !Object.hasOwn(previous, key));
    if (gone.length + come.length === 0) return this.#keys ?? Object.keys(previous);
    if (this.#keys === undefined || come.length > PLACED_MAX || come.some((key) => UNLIKE.test(key))) {
      return (this.#keys = this.keys());
    }
    if (gone.length > 0) this.#keys = this.#keys.filter((key) => !changed.has(key) || read.has(key));
    for (const key of come) place(this.#keys, key);
    return this.#keys;
  }

  detail(raw: unknown): Detail {
    return { keys: raw as string[] };
  }

  struck(): Detail {
    return { keys: takeKeys() };
  }

  protected emptied(): Detail {
    return { keys: this.keys() };
  }

  protected change(origin: Origin, detail: Detail): MapChange {
    return { origin, keys: new Set(detail.keys) };
  }
}

function valueAt(root: unknown, path: readonly PropertyKey[]): unknown {
  return path.reduce((value, step) => (typeof value === "object" && value !== null ? own(value as MapSnapshot, step as string) : undefined), root);
}

function setIn(raw: RawDocument, handle: Handle, key: string, value: Value): Mark {
  const tag = putString(key) ? putValue(value, key.length) : -1;
  const mark = tag < 0 ? -1 : raw.mapSetShort(handle, key.length, tag, numberOf(value));
  return mark >= 0 ? mark : raw.mapSet(handle, key, value);
}

/** Beyond this many new keys the module is asked for all of them. */
const PLACED_MAX = 64;

/** Where JavaScript's order of strings is not that of their characters. */
const UNLIKE = /[\ud800-\uffff]/;

/** Puts a key among others that are in order. */
function place(keys: string[], key: string): void {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((keys[middle] as string) < key) low = middle + 1;
    else high = middle;
  }
  keys.splice(low, 0, key);
}
