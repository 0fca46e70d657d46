/** Positions in a page that keep their meaning while the page changes. */
import type { Node } from "prosemirror-model";

import type { Side } from "../types.js";
import { tokenOf } from "./blocks.js";
import type { Page } from "./page.js";

/** A text cursor, and the block that held it. The cursor finds a deleted character again once any replica undoes the deletion. */
export interface Anchor {
  readonly cursor: string;
  readonly side: Side;
  readonly id: string;
  readonly token: string | undefined;
  /** The position in the block. */
  readonly offset: number;
}

/** Anchors a position to the character on one side. Returns `undefined` unless the position is directly inside a stored textblock. */
export function anchorAt(page: Page, position: number, side: Side): Anchor | undefined {
  const line = page.lineAt(position);
  if (!line?.extent || !line.node.inlineContent || position <= line.pos) return undefined;
  const { id, node } = line;
  const offset = outsidePair(node, position - line.pos - 1);
  if (node.resolve(offset).depth > 0) return undefined;
  const own = offset === node.content.size ? "left" : side;
  return {
    cursor: page.text.cursor(page.offsetAt(line.pos + 1 + offset, own), own),
    side: own,
    id,
    token: tokenOf(line),
    offset,
  };
}

/** Moves a position that lies between the halves of a surrogate pair to the pair's start. */
export function outsidePair(parent: Node, position: number): number {
  const $position = parent.resolve(position);
  const unit = $position.parent.maybeChild($position.index())?.text?.charCodeAt($position.textOffset) ?? 0;
  return position - Number($position.textOffset > 0 && (unit & 0xfc00) === 0xdc00);
}

/** Whether an anchor's block was moved. Its cursor then depends on a link, and should be renewed. */
export function wasMoved(page: Page, { id, token }: Anchor): boolean {
  const line = page.byId.get(id);
  return line !== undefined && tokenOf(line) !== token;
}

export function positionOf(page: Page, anchor: Anchor): number {
  const line = page.byId.get(anchor.id);
  if (!line?.node.inlineContent) return page.resolve(anchor.cursor);
  // The character before a line belongs to the previous one, and new lines may come between them.
  if (anchor.offset === 0 && anchor.side === "left") return line.pos + 1;
  // An older client moves a block without a link, which leaves the cursor behind.
  const isLeftBehind = wasMoved(page, anchor) && page.isLeftBehind(anchor.cursor);
  return isLeftBehind ? line.pos + 1 + Math.min(anchor.offset, line.node.content.size) : page.resolve(anchor.cursor);
}
