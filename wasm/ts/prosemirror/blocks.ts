/** An index of a ProseMirror document's blocks, with their positions and their places in the text. */
import type { Node } from "prosemirror-model";

import { isLine } from "./codec.js";
import { ROOT, moveOf } from "./format.js";
import type { Extent } from "./leaves.js";
import { startOf } from "./lines.js";
import type { TreeNode } from "./tree.js";

/** What a displayed node was read from. A node that only the schema requires has no origin. */
export interface Origin {
  readonly source?: TreeNode | undefined;
  readonly extent?: Extent | undefined;
}

export interface Block extends Origin {
  id: string;
  node: Node;
  /** The position before the node. */
  pos: number;
  readonly parent: Block | undefined;
  index: number;
  children: Block[];
  /** How many ancestors it shares with the previous line. */
  shared: number;
}

export interface Blocks {
  readonly root: Block;
  /** Every block but the root, in document order. */
  readonly all: readonly Block[];
  readonly lines: readonly Block[];
}

/** Indexes the blocks that overlap the range `from..to`. */
export function indexBlocks(doc: Node, origins?: ReadonlyMap<Node, Origin>, from = 0, to = Infinity): Blocks {
  const root: Block = {
    id: ROOT,
    node: doc,
    pos: -1,
    parent: undefined,
    index: 0,
    children: [],
    shared: 0,
    source: undefined,
    extent: undefined,
  };
  const [all, lines]: [Block[], Block[]] = [[], []];
  const visit = (parent: Block, depth: number): void => {
    parent.node.forEach((node, offset, index) => {
      const pos = parent.pos + 1 + offset;
      if (pos >= to || pos + node.nodeSize <= from) return;
      const { source, extent } = origins?.get(node) ?? {};
      const shared = index > 0 ? depth : parent.shared;
      const block = { id: source?.id ?? "", node, pos, parent, index, children: [], shared, source, extent };
      parent.children.push(block);
      all.push(block);
      if (isLine(node)) lines.push(block);
      else visit(block, depth + 1);
    });
  };
  if (doc.inlineContent) lines.push(Object.assign(root, origins?.get(doc)));
  else visit(root, 0);
  return { root, all, lines };
}

/** Brings the positions of all blocks up to date after their `children` have changed. */
export function reindex(root: Block): Blocks {
  const [all, lines]: [Block[], Block[]] = [[], []];
  const visit = (parent: Block, depth: number): void => {
    let pos = parent.pos + 1;
    parent.children.forEach((block, index) => {
      block.pos = pos;
      block.index = index;
      block.shared = index > 0 ? depth : parent.shared;
      pos += block.node.nodeSize;
      all.push(block);
      if (block.children.length === 0) lines.push(block);
      else visit(block, depth + 1);
    });
  };
  visit(root, 0);
  return { root, all, lines };
}

/** Whether a block is exactly one stored line, displayed with its stored type. */
export function isSimple({ extent, source, node }: Block): boolean {
  return (
    extent?.segments.length === 1 &&
    extent.end?.segments.length === 1 &&
    extent.segments[0] === extent.end.segments[0] &&
    source?.stored?.type === node.type
  );
}

/** What identifies the move that put a block where it is. */
export const tokenOf = ({ source }: Block): string | undefined => source && moveOf(source.props)?.[1];

/** A block's ancestors without the root, outermost first, and then the block. */
export const pathOf = (block: Block): Block[] => (block.parent ? [...pathOf(block.parent), block] : []);

/** The offset of a block's first character in the line that ends it, so without stray segments. */
export function startOffset({ segments, end }: Extent): number {
  const first = segments.find(({ line }) => line === (end ?? segments.at(-1)!.line));
  return first ? startOf(first) : end!.at + end!.length - 1;
}

/** The offset after a block, including its terminator. */
export function endOffset({ segments, end }: Extent): number {
  return end ? end.at + end.length : startOf(segments.at(-1)!) + segments.at(-1)!.length;
}

/** The index of the first item that passes a test which all later items pass too. */
export function bisect<T>(items: readonly T[], passes: (item: T) => boolean): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (passes(items[middle]!)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Names a block after its first line. Unlike `id`, this also works for a block that only the schema requires. */
export function keyByLine({ children: [first], id, pos }: Block): string {
  return first ? `${keyByLine(first)}^` : id || `@${pos}`;
}
