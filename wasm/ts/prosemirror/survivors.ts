import type { Value } from "../types.js";
import type { Block } from "./blocks.js";
import { Edits } from "./edits.js";
import { tokenOf } from "./follow-moves.js";
import { BLOCK, MOVE, decodeDescriptor, encodeDescriptor } from "./format.js";
import { startOf } from "./lines.js";
import type { Page } from "./page.js";

/**
 * Undoing the creation of a block removes its terminator, but not the text that others, or the app, have put in it since. That text
 * would run into the next block, so it gets its terminator back. `before` are the lines of the page before the undo.
 */
export function keepSurvivors(page: Page, before: readonly Block[]): void {
  const indices = new Map(before.map(({ id }, index) => [id, index]));
  const edits = new Edits(page.schema, page.text);
  for (const { extent } of page.blocks.lines) {
    extent?.segments.forEach((segment, i) => {
      const next = extent.segments[i + 1];
      if (next ? next.line !== segment.line : extent.end) return;
      // Without a marker of its own, the text is from the block before the next one.
      const old = before[indices.get(segment.id!) ?? (next ? (indices.get(next.id!) ?? 0) : before.length) - 1];
      const descriptor = old?.extent?.end?.terminator?.[BLOCK];
      if (!descriptor || (next && !indices.has(next.id!))) return;
      const [present, token] = [page.byId.get(old.id), tokenOf(old)];
      const isMoved = present !== undefined && tokenOf(present) !== token;
      if (!present || isMoved) edits.insert(startOf(segment) + segment.length, "\n", { [BLOCK]: isMoved ? asLosingCopy(descriptor, token) : descriptor });
    });
  }
  edits.apply();
}

/** After a move is undone, the block is back at its old place. The text in its copy must lose to it, so that its author carries it over. */
function asLosingCopy(stored: Value, token = ""): Value {
  const descriptor = decodeDescriptor(stored);
  const { id, props } = descriptor.path.at(-1)!;
  return encodeDescriptor({ ...descriptor, path: [...descriptor.path.slice(0, -1), { id, props: { ...props, [MOVE]: [-1, token, 0] } }] });
}
