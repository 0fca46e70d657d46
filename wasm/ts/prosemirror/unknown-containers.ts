/** Keeps edited blocks inside the containers that the editor's schema lacks, and that the editor therefore does not display. */
import { pathOf } from "./blocks.js";
import type { Block, Blocks } from "./blocks.js";
import type { NodeRecord } from "./format.js";
import type { Matching } from "./match.js";
import type { TreeNode } from "./tree.js";

function unknownAround(source: TreeNode | undefined): NodeRecord[] {
  const parent = source?.parent;
  return parent?.stored && !parent.stored.type
    ? [...unknownAround(parent), { id: parent.id, props: parent.stored.props }]
    : [];
}

/** For each new block that has any, the unknown containers between it and its displayed parent, outermost first. */
export function unknownContainers(
  before: Blocks,
  after: Blocks,
  { old, terminators }: Matching,
): Map<Block, NodeRecord[]> {
  const containers = new Map<Block, NodeRecord[]>();
  if (!before.all.some(({ source }) => source?.parent?.stored && !source.parent.stored.type)) return containers;
  const firstLine = (block: Block): Block => (block.children[0] ? firstLine(block.children[0]) : block);
  for (const parent of [after.root, ...after.all]) {
    // A block stays in the containers of the block that its first line comes from.
    const kept = parent.children.map((block) => {
      const line = old.get(firstLine(block)) ?? terminators.get(firstLine(block));
      const origin = line && pathOf(line).find((one) => one.parent === old.get(parent));
      return origin && unknownAround(origin.source);
    });
    let previous: NodeRecord[] = [];
    parent.children.forEach((block, i) => {
      // A new block is in the containers that both its neighbours are in.
      const next = kept[i] || previous.length === 0 ? undefined : kept.slice(i).find(Boolean);
      previous = kept[i] ?? previous.filter(({ id }, depth) => next?.[depth]?.id === id);
      if (previous.length > 0) containers.set(block, previous);
    });
  }
  return containers;
}
