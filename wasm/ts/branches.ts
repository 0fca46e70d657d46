import { DEPTH_MAX, type Grow } from "./snapshot.js";
import type { MapSnapshot, TreeNode, TreeSnapshot } from "./types.js";

/** Where a node is in a tree: under which one (`null`: at the top), and which of its siblings it is. */
export interface Place {
  readonly id: string;
  readonly under: string | null;
  readonly index: number;
}

interface Branch {
  node: TreeNode;
  under: string | null;
}

/** The nodes of a tree's snapshot by their ids, to make the next snapshot from it where little changed. */
export class Branches {
  readonly #all = new Map<string, Branch>();
  /** At least the depth of the deepest; that of the top is 0. */
  #depth: number;

  constructor(public top: TreeSnapshot) {
    this.#add(top, null);
    let last: string | null = null;
    // What is added meanwhile comes too, so the deepest come last.
    for (const [id, { node }] of this.#all) this.#add(node.children, (last = id));
    this.#depth = this.#depthOf(last);
  }

  #add(nodes: readonly TreeNode[], under: string | null): void {
    for (const node of nodes) this.#all.set(node.id, { node, under });
  }

  #depthOf(id: string | null): number {
    let depth = -1;
    for (let at = id; at !== null; at = this.#all.get(at)?.under ?? null) depth += 1;
    return depth;
  }

  get size(): number {
    return this.#all.size;
  }

  ids(): Iterable<string> {
    return this.#all.keys();
  }

  get(id: string): TreeNode | undefined {
    return this.#all.get(id)?.node;
  }

  #at(id: string): Branch {
    return this.#all.get(id) as Branch;
  }

  /** The nodes that are under something else in a new snapshot, or after one that they were before; but for those of `moved`. */
  elsewhere(next: Branches, moved: ReadonlySet<string>): string[] {
    // What is new has siblings beside each other, in order.
    const order = new Map([...new Branches(this.top).ids()].map((id, i) => [id, i]));
    let [around, last]: [string | null | undefined, number] = [undefined, -1];
    return [...next.ids()].filter((id) => {
      const { under } = next.#at(id);
      const place = order.get(id);
      if (place === undefined || moved.has(id)) return false;
      if (this.#at(id).under !== under) return true;
      if (around !== under) [around, last] = [under, -1];
      const isAfter = place > last;
      if (isAfter) last = place;
      return !isAfter;
    });
  }

  /**
   * Makes the next snapshot, whose nodes these are then. `moved` has all that came, went (`undefined`) or moved, `changed` those that
   * came or have other data, which `data` reads. `undefined` if nodes are as deep as snapshots show them: then these are of no use any
   * more. O(depth + siblings) a node.
   */
  next(
    moved: ReadonlyMap<string, Place | undefined>,
    changed: ReadonlySet<string>,
    data: (id: string) => MapSnapshot,
    grow: Grow,
  ): TreeSnapshot | undefined {
    const lists = new Map<string | null, TreeNode[]>();
    const list = (under: string | null): TreeNode[] => {
      let nodes = lists.get(under);
      if (nodes === undefined) lists.set(under, (nodes = [...(under === null ? this.top : this.#at(under).node.children)]));
      return nodes;
    };
    for (const id of moved.keys()) {
      const under = this.#all.get(id)?.under;
      if (under !== undefined && !lists.has(under)) lists.set(under, list(under).filter((node) => !moved.has(node.id)));
    }
    const places: Place[] = [];
    for (const [id, place] of moved) {
      if (place === undefined) {
        this.#all.delete(id);
      } else {
        this.#all.set(id, { node: this.get(id) ?? { id, data: {}, children: Object.freeze([]) }, under: place.under });
        places.push(place);
      }
    }
    // From the first to the last, so that each comes to where it is in the end.
    places.sort((a, b) => a.index - b.index);
    for (const { id, under, index } of places) list(under).splice(index, 0, this.#at(id).node);
    for (const { id } of places) {
      this.#depth = Math.max(this.#depth, this.#depthOf(id) + height(this.#at(id).node));
    }
    if (moved.size > 0 && this.#depth >= DEPTH_MAX) return undefined;

    /** Nodes to make anew, by depth: whoever is around them follows. */
    const due: Set<string>[] = [];
    const mark = (id: string | null) => {
      if (id !== null && this.#all.has(id)) (due[this.#depthOf(id)] ??= new Set()).add(id);
    };
    for (const id of [...lists.keys(), ...changed]) mark(id);
    while (due.length > 0) {
      for (const id of due.pop() ?? []) {
        const branch = this.#at(id);
        const { node, under } = branch;
        const children = Object.freeze(lists.get(id) ?? node.children);
        branch.node = grow(id, changed.has(id) ? data(id) : node.data, children);
        if (branch.node === node) continue;
        const siblings = list(under);
        siblings[siblings.indexOf(node)] = branch.node;
        mark(under);
      }
    }
    return (this.top = Object.freeze(lists.get(null) ?? this.top));
  }
}

/** How many levels are under a node. */
function height(node: TreeNode): number {
  let height = 0;
  for (let level = node.children; level.length > 0; level = level.flatMap(({ children }) => children)) height += 1;
  return height;
}
