import { checkedCount, checkNoValue } from "./check.js";
import { cursorBytes, cursorText, isRight } from "./cursor.js";
import type { Handle, Mark, RawDocument } from "./core.js";
import { DriftwoodError } from "./error.js";
import { numberOf, putValue, takeNumbers } from "./hatch.js";
import { type AnyNode, ContainerNode, type Detail, kindNumber } from "./node.js";
import type {
  Container, DocCounter, DocList, DocMap, DocSet, DocText, DocTree, InsertMapsOptions, Item, Kind, ListChange, ListPatch, ListSnapshot,
  Origin, Side, Value, Write,
} from "./types.js";

/** Stands for an element that is to be read. */
const UNREAD = Symbol("unread");

/** Where more elements than these, and than that part of all, are to be read, all are: one call into the module instead of many. */
const FEW = 16;
const PART = 8;

/** Beyond this many changes that nobody has looked at the list is read anew, and they need not be kept. */
const PATCHES_MAX = 1_000;

/** A list and its snapshot, an array. */
export class ListNode extends ContainerNode<ListSnapshot, ListChange> implements DocList {
  readonly kind = "list";
  /** What changed since the last snapshot, unless that was too much. */
  #patches: ListPatch[] | undefined = [];
  #changed = new Set<AnyNode>();

  get length(): number {
    return this.ask((raw) => raw.listLength(this.handle));
  }

  insert(index: number, ...values: Value[]): Write {
    return this.#insertAll(index, values);
  }

  push(...values: Value[]): Write {
    return this.#insertAll(this.length, values);
  }

  /** There may be more than can be passed on one by one. */
  #insertAll(index: number, values: readonly Value[]): Write {
    const at = checkedCount(index, "an index");
    this.session.guard?.checkSplice(this, at, 0, values);
    const patches = values.length === 0 ? [] : [{ at, deleted: 0, inserted: values.length }];
    return this.session.write(
      this,
      (raw) => insertIn(raw, this.handle, at, values),
      { patches },
    );
  }

  delete(index: number, count = 1): Write {
    return this.#remove(index, count, (raw, at, deleted) => raw.listDelete(this.handle, at, deleted));
  }

  erase(index: number, count = 1): Write {
    return this.session.erase(() => this.#remove(index, count, (raw, at, deleted) => raw.listErase(this.handle, at, deleted)));
  }

  #remove(index: number, count: number, call: (raw: RawDocument, at: number, deleted: number) => Mark): Write {
    const at = checkedCount(index, "an index");
    const deleted = checkedCount(count, "a count");
    this.session.guard?.checkSplice(this, at, deleted, []);
    const detail = { patches: deleted === 0 ? [] : [{ at, deleted, inserted: 0 }] };
    return this.session.write(this, (raw) => call(raw, at, deleted), detail, this.within(detail));
  }

  move(from: number, to: number): Write {
    const [at, goal] = [checkedCount(from, "an index"), checkedCount(to, "an index")];
    const patches = at === goal ? [] : [{ at, deleted: 1, inserted: 0 }, { at: goal, deleted: 0, inserted: 1 }];
    return this.session.checked(() => this.session.write(this, (raw) => raw.listMove(this.handle, at, goal), { patches }));
  }

  cursor(at: number, side: Side = "left"): string {
    const index = checkedCount(at, "an index");
    return cursorText(this.ask((raw) => raw.listCursor(this.handle, index, isRight(side))));
  }

  resolve(cursor: string): number {
    return this.ask((raw) => raw.listResolve(this.handle, cursorBytes(cursor)));
  }

  protected override within({ patches = [] }: Detail): AnyNode[] {
    return patches.flatMap(({ at, deleted }) => {
      const inside = this.inside();
      if (deleted >= inside.length) return inside.filter(({ index }) => index >= at && index < at + deleted);
      const entries = Array.from({ length: deleted }, (_, i) => this.ask((raw) => raw.listEntry(this.handle, at + i)));
      return entries.flatMap((entry) => (entry !== undefined && entry[0] >= 0 ? this.session.known(entry[1] as Handle) : []));
    });
  }

  get<T extends Item = Item>(index: number): T | undefined {
    const entry = this.ask((raw) => raw.listEntry(this.handle, checkedCount(index, "an index")));
    if (entry === undefined) return undefined;
    if (entry[0] >= 0) return this.session.container(entry[1] as Handle) as T;
    const value = entry[1];
    return (typeof value === "object" && value !== null ? this.toJSON()[index] : value) as T;
  }

  insertMap(index: number, ...extra: unknown[]): DocMap { return this.#insert(index, "map", extra); }
  insertList(index: number, ...extra: unknown[]): DocList { return this.#insert(index, "list", extra); }
  insertText(index: number, ...extra: unknown[]): DocText { return this.#insert(index, "text", extra); }
  insertSet(index: number, ...extra: unknown[]): DocSet { return this.#insert(index, "set", extra); }
  insertCounter(index: number, ...extra: unknown[]): DocCounter { return this.#insert(index, "counter", extra); }
  insertTree(index: number, ...extra: unknown[]): DocTree { return this.#insert(index, "tree", extra); }

  insertMaps(index: number, records: readonly unknown[], options?: InsertMapsOptions): Write {
    const [at, depth] = [checkedCount(index, "an index"), checkedCount(options?.depth ?? 0, "depth")];
    const texts = options?.texts ?? [];
    if (!Array.isArray(records)) throw new DriftwoodError("INVALID_ARGUMENT", "insertMaps() takes an array of plain objects");
    if (!Array.isArray(texts) || texts.some((key) => typeof key !== "string")) {
      throw new DriftwoodError("INVALID_ARGUMENT", "the option texts must be an array of keys");
    }
    const patches = records.length === 0 ? [] : [{ at, deleted: 0, inserted: records.length }];
    for (const child of this.#rolledBack ?? []) {
      if (child.index < 0) child.dropSnapshots();
      else this.#rolledBack?.delete(child);
    }
    const insert = (raw: RawDocument): Mark => raw.listInsertMaps(this.handle, at, records, depth, texts);
    return this.session.checked(() => this.session.write(this, insert, { patches }));
  }

  /** The elements that a rollback has removed. A new element can get the ID of one, and with it the node and its empty snapshot. */
  #rolledBack: Set<AnyNode> | undefined;

  override noteRollback(child: AnyNode): void {
    if (child.index < 0) (this.#rolledBack ??= new Set()).add(child);
  }

  #insert<C extends Container>(index: number, kind: Kind, extra: unknown[]): C {
    if (extra.length > 0) checkNoValue(extra, kind, `insert${kind.charAt(0).toUpperCase()}${kind.slice(1)}(index)`, "insert(index, value)");
    const at = checkedCount(index, "an index");
    let handle!: Handle;
    this.session.checked(() => this.session.write(
      this,
      (raw) => {
        handle = raw.listInsertContainer(this.handle, at, kindNumber(kind));
        return 0;
      },
      { patches: [{ at, deleted: 0, inserted: 1 }] },
    ));
    return this.session.child(handle, kind, this);
  }

  map(index: number, ...extra: unknown[]): DocMap { return this.#child(index, "map", extra); }
  list(index: number, ...extra: unknown[]): DocList { return this.#child(index, "list", extra); }
  text(index: number, ...extra: unknown[]): DocText { return this.#child(index, "text", extra); }
  setOf(index: number, ...extra: unknown[]): DocSet { return this.#child(index, "set", extra); }
  counter(index: number, ...extra: unknown[]): DocCounter { return this.#child(index, "counter", extra); }
  tree(index: number, ...extra: unknown[]): DocTree { return this.#child(index, "tree", extra); }

  #child<C extends Container>(index: number, kind: Kind, extra: unknown[]): C {
    // Whoever takes this for an array is told what has its `map`.
    if (typeof index === "function") throw new DriftwoodError("INVALID_ARGUMENT", "expected an index; to iterate, use the array from toJSON()");
    if (extra.length > 0) checkNoValue(extra, kind, `${kind === "set" ? "setOf" : kind}(index)`, "insert(index, value)");
    const at = checkedCount(index, "an index");
    const handle = this.ask((raw) => raw.element(this.handle, at, kindNumber(kind)));
    if (handle < 0) throw new DriftwoodError(at < this.length ? "WRONG_KIND" : "OUT_OF_RANGE", `element ${at} is not a ${kind}`);
    return this.session.child(handle, kind, this);
  }

  protected note(detail: Detail): void {
    for (const patch of detail.patches ?? []) this.#patches?.push(patch as ListPatch);
    if ((this.#patches?.length ?? 0) > PATCHES_MAX) this.#patches = undefined;
  }

  protected noteChild(child: AnyNode): void {
    this.#changed.add(child);
  }

  protected forget(): void {
    this.#patches = [];
    for (const child of this.#changed) child.catchUp();
    this.#changed.clear();
  }

  protected part(snapshot: ListSnapshot, child: AnyNode): unknown {
    if (this.#patches === undefined) return undefined;
    let { index } = child;
    // Where it was before what came and went since.
    for (const { at, deleted, inserted } of [...this.#patches].reverse()) {
      if (index >= at + inserted) index += deleted - inserted;
      else if (index >= at) return undefined;
    }
    return snapshot[index];
  }

  protected read(previous: ListSnapshot | undefined): ListSnapshot {
    if (previous === undefined || this.#patches === undefined) return this.#readAll();
    const items: (Value | typeof UNREAD)[] = [...previous];
    for (const { at, deleted, inserted } of this.#patches) {
      if (inserted > 10_000) return this.#readAll();
      items.splice(at, deleted, ...new Array<typeof UNREAD>(inserted).fill(UNREAD));
    }
    for (const { index } of this.#changed) if (index >= 0) items[index] = UNREAD;
    const unread: number[] = [];
    for (let index = items.indexOf(UNREAD); index >= 0; index = items.indexOf(UNREAD, index + 1)) unread.push(index);
    const all = unread.length > FEW + items.length / PART ? this.#readAll() : undefined;
    for (const index of unread) {
      items[index] = all?.[index] ?? this.handedOut((raw) => raw.snapshotIn(this.handle, index)) ?? null;
    }
    const isSame = this.#patches.length === 0 && unread.every((index) => Object.is(items[index], previous[index]));
    return isSame ? previous : Object.freeze(items as Value[]);
  }

  #readAll(): ListSnapshot {
    return this.handedOut((raw) => raw.snapshot(this.handle)) as ListSnapshot;
  }

  detail(raw: unknown): Detail {
    const flat = raw as number[];
    const patches: ListPatch[] = [];
    for (let i = 0; i + 2 < flat.length; i += 3) {
      patches.push({ at: flat[i] as number, deleted: flat[i + 1] as number, inserted: flat[i + 2] as number });
    }
    return { patches };
  }

  struck(): Detail {
    const [at, deleted, inserted] = takeNumbers();
    return { patches: [{ at, deleted, inserted }] };
  }

  protected emptied(): Detail {
    const deleted = this.length;
    return { patches: deleted === 0 ? [] : [{ at: 0, deleted, inserted: 0 }] };
  }

  protected change(origin: Origin, detail: Detail): ListChange {
    return { origin, patches: (detail.patches ?? []) as readonly ListPatch[] };
  }
}

function insertIn(raw: RawDocument, handle: Handle, at: number, values: readonly Value[]): Mark {
  if (values.length === 1) {
    const tag = putValue(values[0]);
    const mark = tag < 0 ? -1 : raw.listInsertShort(handle, at, tag, numberOf(values[0]));
    if (mark >= 0) return mark;
  }
  return raw.listInsert(handle, at, values);
}
