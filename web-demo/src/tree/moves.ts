/** Translates pointer positions and keys into moves in the page tree. */
import { fractionDown } from "../drag";
import type { NoteSummary } from "../notebook";
import { canMove } from "./page-tree";
import type { Placement } from "./page-tree";

export interface Move {
  readonly placement: Placement;
  readonly target: NoteSummary;
}

/** The edges of a row mean before and after it, and the middle means inside it. */
export function moveForPointer(rows: readonly NoteSummary[], id: string, over: Element, y: number): Move | null {
  const element = over.closest<HTMLElement>("[data-item]");
  const index = element
    ? rows.findIndex((row) => row.id === element.dataset["item"])
    : rows.findLastIndex((row) => row.ancestors.length === 0);
  const [target, next] = [rows[index], rows[index + 1]];
  if (!target || !canMove(id, target)) return null;
  // The space below the last row is the end of the top level.
  if (!element) return { placement: "after", target };
  const fraction = fractionDown(element, y);
  if (fraction < 0.75) return { placement: fraction < 0.25 ? "before" : "inside", target };
  return next?.ancestors.includes(target.id) ? { placement: "before", target: next } : { placement: "after", target };
}

/** Up and down reorder siblings, right indents, and left outdents. */
export function moveForKey(rows: readonly NoteSummary[], note: NoteSummary, key: string): Move | null {
  const parent = note.ancestors.at(-1);
  const siblings = rows.filter(({ ancestors }) => ancestors.at(-1) === parent);
  const index = siblings.indexOf(note);
  const moves: Record<string, [Placement, NoteSummary | undefined]> = {
    ArrowUp: ["before", siblings[index - 1]],
    ArrowDown: ["after", siblings[index + 1]],
    ArrowRight: ["inside", siblings[index - 1]],
    ArrowLeft: ["after", rows.find(({ id }) => id === parent)],
  };
  const [placement, target] = moves[key] ?? [];
  return placement && target ? { placement, target } : null;
}
