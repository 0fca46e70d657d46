/** The plain tree of a merged page, which is adjusted until it fits the schema. */
import type { Node } from "prosemirror-model";

import type { Block } from "../../prosemirror/blocks.js";
import type { Id } from "../ids.js";
import type { Slot } from "../sequence.js";
import type { YjsPath } from "../types.js";
import type { PageGlyph } from "./outline.js";

export interface Shape {
  readonly markup: Node;
  children: Shape[];
  glyphs: Slot<PageGlyph>[];
  readonly id?: Id | undefined;
  readonly block?: Block | undefined;
  readonly path?: YjsPath | undefined;
  /** Set on a cell that was deleted in Yjs. Its table decides whether it goes. */
  readonly isRemoved?: boolean;
}

/** The shape of a node without text that only the schema requires. */
export const filler = (markup: Node): Shape => ({
  markup,
  children: markup.inlineContent ? [] : markup.children.map(filler),
  glyphs: [],
});

export const hasContent = ({ markup, glyphs, children }: Shape): boolean =>
  markup.isLeaf || glyphs.length > 0 || children.some(hasContent);
