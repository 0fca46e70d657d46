/** Saves a selection of any kind as plain JSON that stays valid while the page changes, so that an undo can restore it. */
import type { Node } from "prosemirror-model";
import { Selection, TextSelection } from "prosemirror-state";

import { anchorAt, positionOf } from "./anchors.js";
import type { Anchor } from "./anchors.js";
import type { Page } from "./page.js";

/** The JSON of a selection, with each position as an anchor in text, or as the ID of the block that starts there. */
export interface SavedSelection {
  readonly type: string;
  readonly anchor?: Anchor | string | undefined;
  readonly head?: Anchor | string | undefined;
}

const ENDS = ["anchor", "head"] as const;

/** Returns `undefined` for a caret, because an undo puts that at its change. */
export function saveSelection(page: Page, selection: Selection): SavedSelection | undefined {
  if (selection.empty) return undefined;
  const json = selection.toJSON() as { type: string; anchor?: number; head?: number };
  const [anchor, head] = ENDS.map((end) => {
    const position = json[end];
    if (position === undefined) return undefined;
    const side = position < selection.to ? "right" : "left";
    return anchorAt(page, position, side) ?? page.blocks.all.find(({ pos }) => pos === position)?.id;
  });
  return { type: json.type, anchor, head };
}

/** Returns `undefined` if what was selected is gone. `doc` must equal the page. */
export function restoreSelection(page: Page, doc: Node, saved: SavedSelection): Selection | undefined {
  const [anchor, head] = ENDS.map((name) => {
    const end = saved[name];
    return typeof end === "string" ? page.byId.get(end)?.pos : end && positionOf(page, end);
  });
  if (saved.type !== "all" && (anchor === undefined || (saved.type !== "node" && head === undefined))) return undefined;
  try {
    const selection =
      saved.type === "text"
        ? TextSelection.between(doc.resolve(anchor!), doc.resolve(head!))
        : Selection.fromJSON(doc, { type: saved.type, anchor, head });
    return selection.empty ? undefined : selection;
  } catch {
    // A selection of cells or of a node throws if its positions no longer fit its kind.
    return undefined;
  }
}
