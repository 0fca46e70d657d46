/** Keeps the selection of a suggesting editor in its place while the page and the suggestions change. */
import type { ResolvedPos } from "prosemirror-model";
import { TextSelection } from "prosemirror-state";
import type { Selection, Transaction } from "prosemirror-state";

import { anchorAt, positionOf } from "../../prosemirror/anchors.js";
import type { Anchor } from "../../prosemirror/anchors.js";
import type { Page } from "../../prosemirror/page.js";
import { replacementsOf } from "./draft.js";
import type { Draft } from "./draft.js";

/** One end of a selection. */
interface End {
  readonly anchor: Anchor | undefined;
  /** Set at the user's own replacement. The anchor then serves only once that is decided or withdrawn. */
  readonly own?: { readonly id: string; readonly index: number; readonly size: number; readonly offset: number };
  /** Whether that replacement ends its block, where no character follows that could hold the anchor. */
  readonly isLast?: boolean;
}

export interface Caret {
  readonly selection: Selection;
  readonly ends: readonly [from: End, to: End];
}

/** `draft` must be one of the current page. */
export function trackCaret(page: Page, draft: Draft, selection: Selection): Caret | undefined {
  if (!(selection instanceof TextSelection)) return undefined;
  const endAt = ({ pos, parent, parentOffset }: ResolvedPos): End => {
    const id = draft.regions.find(({ fromB, toB }) => fromB <= pos && pos <= toB)?.change?.suggestion?.id;
    const hunks = id === undefined ? [] : replacementsIn(draft, id);
    const index = hunks.findIndex(({ fromB, toB }) => fromB <= pos && pos <= toB);
    const hunk = hunks[index];
    if (!hunk)
      return { anchor: anchorAt(page, draft.map.invert().map(pos, -1), pos < selection.to ? "right" : "left") };
    return {
      anchor: anchorAt(page, hunk.toA, "right"),
      own: { id: id!, index, size: hunk.toB - hunk.fromB, offset: pos - hunk.fromB },
      isLast: parentOffset === parent.content.size,
    };
  };
  const to = endAt(selection.$to);
  return { selection, ends: [selection.empty ? to : endAt(selection.$from), to] };
}

/** Sets the selection of a transaction that displays `draft`. `before` is the editor's selection. */
export function keepCaret(
  transaction: Transaction,
  page: Page,
  draft: Draft,
  before: Selection,
  caret: Caret | undefined,
): void {
  if (!(before instanceof TextSelection)) return;
  const { doc, mapping } = transaction;
  const ends = caret?.selection.eq(before) ? caret.ends : undefined;
  const place = (pos: number, end: End | undefined): number => {
    const assoc = pos < before.to ? 1 : -1;
    const { own, anchor, isLast } = end ?? {};
    const hunks = own ? replacementsIn(draft, own.id) : [];
    const hunk = own && hunks[own.index];
    if (hunk && hunk.toB - hunk.fromB === own.size) return hunk.fromB + own.offset;
    if (!anchor || hunks.length > 0) return mapping.map(pos, assoc);
    const $pos = doc.resolve(draft.map.map(positionOf(page, anchor), own ? 1 : assoc));
    return isLast && $pos.parent.inlineContent ? $pos.end() : $pos.pos;
  };
  const [from, to] = [place(before.from, ends?.[0]), place(before.to, ends?.[1])];
  const range = [from, Math.max(from, to)].map((pos) => doc.resolve(pos));
  const [$anchor, $head] = before.anchor > before.head ? range.reverse() : range;
  transaction.setSelection(TextSelection.between($anchor!, $head!));
}

const replacementsIn = ({ regions }: Draft, id: string): ReturnType<typeof replacementsOf> =>
  regions.filter(({ change }) => change?.suggestion?.id === id).flatMap(replacementsOf);
