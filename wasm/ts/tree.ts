import { Branches, type Place } from "./branches.js";
import { checkedCount, checkedText, checkNoValue, isFromArrayMethod } from "./check.js";
import type { Mark, RawDocument } from "./core.js";
import { DriftwoodError } from "./error.js";
import { type AnyNode, ContainerNode, type Detail } from "./node.js";
import { type Grow, NONE } from "./snapshot.js";
import type { DocMap, DocTree, MapSnapshot, Origin, TreeChange, TreeSnapshot, Write } from "./types.js";

/** Where more nodes than these, and than that part of all, changed, all are read anew. */
const FEW = 16;
const PART = 32;

/** A tree and its snapshot. */
export class TreeContainer extends ContainerNode<TreeSnapshot, TreeChange> implements DocTree {
  readonly kind = "tree";
  /** Nodes that came, went or moved since the last snapshot, and those whose data changed. */
  readonly #moved = new Set<string>();
  readonly #changed = new Set<string>();
  /** While the module says the same, no others have moved since. */
  #reshuffles = -1;
  /** Others that moved, of which nobody was told. */
  #displaced: string[] = [];
  /** The nodes of a snapshot, once somebody wanted to know. */
  #branches = new Branches(NONE);

  create(parent: string | null = null, index?: number, ...extra: unknown[]): string {
    if (extra.length > 0 && !isFromArrayMethod([index, ...extra])) {
      throw new DriftwoodError("INVALID_ARGUMENT", "create(parent, index) takes no data; write it with data(id).assign(fields)");
    }
    const made: string[] = [];
    this.session.checked(() => this.session.write(
      this,
      (raw) => {
        made.push(raw.treeCreate(this.handle, above(parent), place(index)));
        return 0;
      },
      { keys: made },
    ));
    return made[0] as string;
  }

  move(id: string, parent: string | null, index?: number): Write {
    return this.session.checked(() => this.session.write(
      this,
      (raw) => raw.treeMove(this.handle, checkedId(id), above(parent), place(index)),
      { keys: [id] },
    ));
  }

  delete(id: string): Write {
    return this.#remove(id, (raw) => raw.treeDelete(this.handle, id));
  }

  erase(id: string): Write {
    return this.session.erase(() => this.#remove(id, (raw) => raw.treeErase(this.handle, id)));
  }

  #remove(id: string, call: (raw: RawDocument) => Mark): Write {
    const detail = { keys: this.#under(checkedId(id)) };
    return this.session.checked(() => this.session.write(this, call, detail, this.within(detail)));
  }

  /** A node and all under it. */
  #under(id: string): Set<string> {
    const nodes = new Set<string>(this.has(id) ? [id] : []);
    for (const node of nodes) for (const child of this.children(node)) nodes.add(child);
    return nodes;
  }

  children(parent: string | null = null): string[] {
    return this.ask((raw) => raw.treeChildren(this.handle, above(parent)));
  }

  parent(id: string): string | null | undefined {
    return this.ask((raw) => raw.treeParent(this.handle, checkedId(id)));
  }

  has(id: string): boolean {
    return this.parent(id) !== undefined;
  }

  data(id: string, ...extra: unknown[]): DocMap {
    checkNoValue(extra, "map", "data(id)");
    return this.session.container(this.ask((raw) => raw.treeData(this.handle, checkedId(id))));
  }

  protected note({ keys }: Detail): void {
    for (const id of keys ?? []) this.#moved.add(id);
  }

  protected noteChild(child: AnyNode): void {
    this.#changed.add(child.key as string);
  }

  protected forget(): void {
    this.#moved.clear();
    for (const child of this.within({ keys: this.#changed })) child.catchUp();
    this.#changed.clear();
  }

  protected part(snapshot: TreeSnapshot, child: AnyNode): unknown {
    const id = child.key as string;
    return this.#changed.has(id) ? undefined : this.#of(snapshot).get(id)?.data;
  }

  #of(snapshot: TreeSnapshot): Branches {
    if (this.#branches.top !== snapshot) this.#branches = new Branches(snapshot);
    return this.#branches;
  }

  protected read(previous: TreeSnapshot | undefined): TreeSnapshot {
    const old = this.#of(previous ?? NONE);
    /** A node as it was, if it is as it was. */
    const grow: Grow = (id, read, children) => {
      const before = old.get(id);
      const data = before === undefined || this.#changed.has(id) ? read : before.data;
      const same =
        before !== undefined && before.data === data && before.children.length === children.length &&
        before.children.every((child, i) => child === children[i]);
      return same ? before : Object.freeze({ id, data, children });
    };
    // What was deleted before goes with the last that others wrote in it.
    for (const id of this.#changed) if (!this.has(id)) this.#moved.add(id);
    const before = this.#reshuffles;
    this.#reshuffles = this.ask((raw) => raw.treeReshuffles(this.handle));
    const isKnown = this.#moved.size === 0 || before === this.#reshuffles;
    const isLittle = this.#moved.size + this.#changed.size <= FEW + old.size / PART;
    if (previous !== undefined && isKnown && isLittle) {
      const next = old.next(this.#places(old), this.#changed, (id) => this.#data(id), grow);
      if (next !== undefined) return next;
    }
    const all = this.handedOut((raw) => raw.snapshot(this.handle), grow) as unknown as TreeSnapshot;
    if (!isKnown && this.isWatched) this.#displaced.push(...old.elsewhere(this.#of(all), this.#moved));
    return all;
  }

  /** Where the nodes are that moved; those that came are read as those that changed. */
  #places(old: Branches): Map<string, Place | undefined> {
    const places = new Map<string, Place | undefined>();
    for (const id of this.#moved) {
      const under = this.parent(id);
      const index = under === undefined ? -1 : this.ask((raw) => raw.treeIndex(this.handle, id));
      places.set(id, under === undefined ? undefined : { id, under, index });
      if (old.get(id) === undefined) this.#changed.add(id);
    }
    return places;
  }

  #data(id: string): MapSnapshot {
    return this.handedOut((raw) => raw.snapshotAt(this.handle, id)) as MapSnapshot;
  }

  detail(raw: unknown): Detail {
    return { keys: raw as string[] };
  }

  struck(): Detail {
    return {};
  }

  protected emptied(): Detail {
    return { keys: [...this.#of(this.toJSON()).ids()] };
  }

  protected change(origin: Origin, detail: Detail): TreeChange {
    const nodes = new Set(detail.keys);
    for (const id of this.#displaced.splice(0)) nodes.add(id);
    return { origin, nodes };
  }
}

const checkedId = (id: unknown): string => checkedText(id, "a node's id");
const above = (parent: unknown): string | undefined => (parent === null ? undefined : checkedId(parent));
const place = (index: unknown): number | undefined => (index === undefined ? undefined : checkedCount(index, "an index"));
