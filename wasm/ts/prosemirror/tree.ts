/** Reading, step 3: merges descriptors and registers into one state per node, and arranges the leaves in a tree. */
import type { NodeType, Schema } from "prosemirror-model";

import type { Attributes, Value } from "../types.js";
import { typeOf } from "./codec.js";
import { DEPTH_MAX, ROOT, decodeDescriptor, idOf, parseRegisterName } from "./format.js";
import type { Descriptor, Register } from "./format.js";
import type { Leaf, Leaves } from "./leaves.js";
import { newer } from "./lines.js";
import type { StoredLine } from "./lines.js";
import { isDeletedCell, roleOf } from "./tables.js";

/** The winning registers, by node ID and property. */
export type Registers = ReadonlyMap<string, ReadonlyMap<string, Register>>;

/** The merged state of a node. */
export interface StoredNode {
  readonly id: string;
  readonly props: Attributes;
  readonly type: NodeType | undefined;
  readonly parent: string;
  readonly wasMoved: boolean;
  readonly isLegacy: boolean;
}

/** A node of the page before it is fitted to the schema. */
export interface TreeNode {
  /** Unique in the page. */
  id: string;
  /** What to display. Table layout may adjust the stored properties. */
  props: Attributes;
  /** Absent for a cell that only fills a gap. */
  stored?: StoredNode;
  readonly parent?: TreeNode;
  children: TreeNode[];
  leaf?: Leaf | undefined;
}

interface Branch extends TreeNode {
  stored: StoredNode;
  children: Branch[];
  parent?: Branch;
  /** Its first line. */
  readonly first?: Leaf;
  /** The child that received the previous line. */
  current?: Branch;
}

export function mergeRegisters(lines: readonly StoredLine[]): Registers {
  const merged = new Map<string, Map<string, Register>>();
  for (const { registers } of lines) {
    for (const name in registers) {
      const [id, prop] = parseRegisterName(name)!;
      const own = merged.get(id) ?? new Map<string, Register>();
      merged.set(id, own.set(prop, newer(own.get(prop), registers[name]!)));
    }
  }
  return merged;
}

export function applyRegisters(props: Attributes, registers: ReadonlyMap<string, Register> | undefined): Attributes {
  if (!registers) return props;
  const merged = new Map<string, Value>(Object.entries(props));
  for (const [prop, [, value]] of registers) {
    if (value === undefined || prop === "parent") merged.delete(prop);
    else merged.set(prop, value);
  }
  return Object.fromEntries(merged);
}

function mergeNodes(schema: Schema, leaves: readonly Leaf[], registers: Registers): Map<string, StoredNode> {
  const nodes = new Map<string, StoredNode>();
  // A `parent` register holds the parent's descriptor, which may be the only one left of it. The loop visits what it appends.
  const sources: Pick<Leaf, "descriptor" | "parent">[] = [...leaves];
  for (const {
    descriptor: { path, isLegacy = false },
    parent: outermost = ROOT,
  } of sources) {
    path.forEach(({ id, props: initial }, depth) => {
      if (nodes.has(id) || id === ROOT) return;
      // Writing a register upgrades the line, so a legacy descriptor is the newer of the two.
      const own = isLegacy ? undefined : registers.get(id);
      const move = own?.get("parent");
      const target = move && decodeDescriptor(move[1]);
      if (target) sources.push({ descriptor: target });
      const props = applyRegisters(initial, own);
      const parent = target ? idOf(target) : (path[depth - 1]?.id ?? outermost);
      nodes.set(id, { id, props, type: typeOf(schema, props), parent, wasMoved: move !== undefined, isLegacy });
    });
  }
  return nodes;
}

/** The first line of a container, and a line that returns to it after lines that are outside it. */
export type Interruption = readonly [first: Leaf, resumed: Leaf];

/** Returns the page's top-level nodes, and adds the content of deleted cells to `hidden`. */
export function buildTree(
  schema: Schema,
  { leaves, hidden, deleted }: Omit<Leaves, "losers" | "winners">,
  registers: Registers,
  onInterruption: (lines: Interruption) => void,
): TreeNode[] {
  const nodes = mergeNodes(schema, leaves, registers);
  const builder = new TreeBuilder(onInterruption);
  for (const leaf of leaves) {
    const path: StoredNode[] = [];
    // Concurrent moves can form a cycle, which is cut where it closes.
    for (
      let node = nodes.get(idOf(leaf.descriptor));
      node && path.length <= DEPTH_MAX && !path.includes(node);
      node = nodes.get(node.parent)
    )
      path.unshift(node);
    if (isDeletedCell(path, leaf, deleted)) hidden.push(leaf);
    else builder.add(path, leaf);
  }
  return builder.root.children;
}

class TreeBuilder {
  readonly root = { children: [] as Branch[] } as Branch;
  private readonly byId = new Map<string, Branch>();

  constructor(private readonly onInterruption: (lines: Interruption) => void) {}

  add(path: readonly StoredNode[], leaf: Leaf): void {
    let parent = this.root;
    path.forEach((node, depth) => {
      const existing = depth < path.length - 1 ? this.container(parent, path.slice(depth), leaf) : undefined;
      parent = parent.current = existing ?? this.create(parent, node, leaf);
    });
    parent.leaf = leaf;
  }

  private create(parent: Branch, stored: StoredNode, first: Leaf): Branch {
    let { id } = stored;
    while (this.byId.has(id)) id += `'${this.byId.size}`;
    const branch = { id, props: stored.props, stored, children: [], parent, first };
    this.byId.set(id, branch);
    parent.children.push(branch);
    return branch;
  }

  /** The existing child of `parent` that takes a line with the remaining `path`. */
  private container(parent: Branch, path: readonly StoredNode[], leaf: Leaf): Branch | undefined {
    const { descriptor } = leaf;
    const node = path[0]!;
    const { current } = parent;
    if (current?.stored === node && !current.leaf) return current;
    const earlier = this.byId.get(node.id);
    if (earlier) this.onInterruption([earlier.first!, leaf]);
    if (earlier?.parent === parent && !earlier.leaf && this.reopen(earlier, path, descriptor)) return earlier;
    if (!current || current.leaf || (roleOf(node.type) && !current.stored.isLegacy)) return undefined;
    if (
      current.stored.props["type"] !== node.props["type"] &&
      !(node.type && current.stored.type?.spec.content === node.type.spec.content)
    )
      return undefined;
    // The author saw the line continue a container, which has since been split, joined or replaced.
    if (descriptor.path.slice(0, descriptor.shared).some(({ id }) => id === node.id)) return current;
    if (current.id === current.stored.id || earlier || !path[1]!.wasMoved) return undefined;
    // `current` holds items that were added to a list while it was split. They belong to the second half, which starts here.
    this.byId.set(node.id, Object.assign(current, { id: node.id, props: node.props, stored: node }));
    return current;
  }

  /** Keeps a container whole when concurrent lines interrupt it. Returns `false` if the interruption is deliberate. */
  private reopen(container: Branch, path: readonly StoredNode[], { after }: Descriptor): boolean {
    // A block around a table stays whole like the table. Its cells are stored apart if it is moved while someone adds or moves a row or column.
    const holdsTable = path.some(({ id, type }) => roleOf(type) === "table" && this.contains(container, id));
    const role = roleOf(container.stored.type) ?? (holdsTable ? "table" : undefined);
    if (role && role !== "table") return true;
    if (!role && !this.contains(container, after)) return false;
    const siblings = container.parent!.children;
    const index = siblings.lastIndexOf(container);
    const next = siblings[index + 1];
    if (!next) return true;
    // A line of plain text has no neighbour to follow, so it keeps its place in the text.
    if (next.first!.descriptor.isLegacy && !role) return false;
    const anchor = next.first!.descriptor.after;
    const isSplitOff = ({ first }: Branch): boolean => !role && first!.segments[0]?.descriptor !== undefined;
    if (
      !isSplitOff(container) &&
      (anchor === undefined || (this.byId.has(anchor) && !this.contains(container, anchor)))
    ) {
      // The other lines were inserted before the container.
      siblings.push(...siblings.splice(index, 1));
    } else if (!role && path.slice(1).some(({ wasMoved }) => wasMoved)) {
      // They were inserted between blocks that were being wrapped.
      if (next.stored.type === container.stored.type) return false;
      for (const child of siblings.splice(index + 1))
        container.children.push((container.current = Object.assign(child, { parent: container })));
    } else if (isSplitOff(next)) {
      // They were split off the container's last line, and text must keep its order.
      return false;
    }
    return true;
  }

  private contains(container: Branch, id: string | undefined): boolean {
    let node = this.byId.get(id ?? ROOT);
    while (node && node !== container) node = node.parent;
    return node !== undefined;
  }
}
