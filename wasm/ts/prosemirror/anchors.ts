/** Positions in a page that keep their meaning while the page changes. */
import type { Node } from "prosemirror-model";

import type { Side } from "../types.js";
import { mapOffset } from "./align.js";
import { tokenOf } from "./follow-moves.js";
import type { Page } from "./page.js";

/** A text cursor, and the block that held it. The cursor finds a deleted character again once any replica undoes the deletion. */
export interface Anchor {
  readonly cursor: string;
  readonly side: Side;
  readonly id: string;
  readonly token: string | undefined;
  readonly node: Node;
  /** The position in `node`. */
  readonly offset: number;
}

/** Anchors a position to the character on one side. Returns `undefined` unless the position is directly inside a stored textblock. */
export function anchorAt(page: Page, position: number, side: Side): Anchor | undefined {
  const line = page.lineAt(position);
  if (!line?.extent || !line.node.inlineContent || position <= line.pos) return undefined;
  const { id, node } = line;
  const offset = position - line.pos - 1;
  if (node.resolve(offset).depth > 0) return undefined;
  const own = offset === node.content.size ? "left" : side;
  return { cursor: page.text.cursor(page.offsetAt(position), own), side: own, id, token: tokenOf(line), node, offset };
}

/** Whether an anchor's block was moved. Its characters are then copies, which the cursor does not find. */
export function wasMoved(page: Page, { id, token }: Anchor): boolean {
  const line = page.byId.get(id);
  return line !== undefined && tokenOf(line) !== token;
}

export function positionOf(page: Page, anchor: Anchor): number {
  const line = page.byId.get(anchor.id);
  if (line?.node.inlineContent) {
    if (wasMoved(page, anchor)) return line.pos + 1 + mapOffset(spelled(anchor.node), spelled(line.node), anchor.offset);
    // The character before a line belongs to the previous one, and new lines may come between them.
    if (anchor.offset === 0 && anchor.side === "left") return line.pos + 1;
  }
  return page.positionAt(page.text.resolve(anchor.cursor));
}

const spelled = ({ children }: Node): string => children.map(({ text, nodeSize }) => text ?? "\ufffc".repeat(nodeSize)).join("");
