/** Where the places of a ProseMirror document are in a text that has all its lines, and the other way round. */
import type { Node } from "prosemirror-model";

import { childrenOf, isLeaf } from "./write.js";

/** Of blocks with others in them: a document changes in one place, and all else in it are the same nodes. */
const widths = new WeakMap<Node, number>();

/** How much of the text a block takes, the ends of its lines included. */
export function widthOf(node: Node): number {
  if (isLeaf(node)) return widthBefore(node, node.childCount) + 1;
  let width = widths.get(node);
  if (width === undefined) {
    width = 0;
    for (const child of childrenOf(node)) width += widthOf(child);
    widths.set(node, width);
  }
  return width;
}

/** The offset in the text of a position in the document. */
export function offsetAt(doc: Node, position: number): number {
  const place = doc.resolve(position);
  let offset = 0;
  for (let depth = 0; depth <= place.depth; depth += 1) {
    const [node, index] = [place.node(depth), place.index(depth)];
    if (node.inlineContent) return offset + widthBefore(node, index) + (depth === place.depth ? place.textOffset : 0);
    for (let i = 0; i < index; i += 1) offset += widthOf(node.child(i));
  }
  return offset;
}

/** The line in which an offset of the text is. */
export interface Place {
  readonly leaf: Node;
  /** Where the line begins: before its node in the document, and in the text. */
  readonly position: number;
  readonly start: number;
  /** Which child has it, from the document down. */
  readonly path: readonly number[];
}

/** Finds the line of an offset. */
export function lineAt(doc: Node, offset: number): Place {
  let [leaf, position, start] = [doc, -1, 0];
  const path: number[] = [];
  while (!isLeaf(leaf)) {
    let i = 0;
    position += 1;
    for (; i < leaf.childCount - 1; i += 1) {
      const width = widthOf(leaf.child(i));
      if (offset < start + width) break;
      start += width;
      position += leaf.child(i).nodeSize;
    }
    path.push(i);
    leaf = leaf.child(i);
  }
  return { leaf, position, start, path };
}

/** The position in the document of an offset in the text. */
export function positionAt(doc: Node, offset: number): number {
  const { leaf, position, start } = lineAt(doc, offset);
  if (leaf.isLeaf) return position;
  let [at, rest] = [position + 1, offset - start];
  for (let i = 0; i < leaf.childCount && rest > 0; i += 1) {
    const child = leaf.child(i);
    if (child.isText && rest < child.nodeSize) return at + rest;
    rest -= inlineWidth(child);
    at += child.nodeSize;
  }
  return at;
}

/** The width of the first nodes in a line. */
function widthBefore(line: Node, count: number): number {
  let width = 0;
  for (let i = 0; i < count; i += 1) width += inlineWidth(line.child(i));
  return width;
}

/** Whatever is in it, an embed is one character. */
const inlineWidth = (node: Node): number => (node.isText ? node.nodeSize : 1);
