/** Reads again only the blocks in which a text changed: all of a long page takes longer than a frame. */
import { Fragment, Slice } from "prosemirror-model";
import type { Node } from "prosemirror-model";

import type { DocText, Range } from "../types.js";
import { lineAt, offsetAt } from "./places.js";
import { readBlocks } from "./read.js";
import { isLeaf } from "./write.js";

/**
 * What a text shows of which `doc` had all lines, before it changed in a range and got so much longer by that.
 *
 * The block before and the one after are read too. Unless these are what they were, and all fit as they are, the change may reach
 * further: then this gives nothing.
 */
export function readPart(doc: Node, text: DocText, { start, end }: Range, grown: number): Node | undefined {
  if (isLeaf(doc)) return undefined;
  const [{ path, position }, { path: last }] = [lineAt(doc, start), lineAt(doc, end - grown)];
  // What a node is stands in its first line: so of those around the change, the innermost in which something comes before it.
  let depth = 0;
  for (let inner = 1; inner < path.length && path[inner - 1] === last[inner - 1]; inner += 1) if (path[inner]! > 0) depth = inner;
  const place = doc.resolve(position);
  const parent = place.node(depth);
  const [before, after] = [parent.maybeChild(path[depth]! - 1), parent.maybeChild(last[depth]! + 1)];
  const [first, next] = [path[depth]! - (before ? 1 : 0), last[depth]! + (after ? 2 : 1)];
  const [from, to] = [place.posAtIndex(first, depth), place.posAtIndex(next, depth)];
  const around = Array.from({ length: depth }, (_, outer) => place.node(outer + 1));
  const blocks = readBlocks(doc.type.schema, text.toDelta(offsetAt(doc, from), offsetAt(doc, to) + grown), around);
  if (!blocks?.length || before?.eq(blocks[0]!) === false || after?.eq(blocks.at(-1)!) === false) return undefined;
  const content = Fragment.fromArray(blocks);
  const match = parent.contentMatchAt(first).matchFragment(content);
  return match === parent.contentMatchAt(next) ? doc.replace(from, to, new Slice(content, 0, 0)) : undefined;
}
