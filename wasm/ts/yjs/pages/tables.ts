/** Table cells that Yjs has replaced. */
import type { Id } from "../ids.js";
import type { Run } from "../run.js";
import { rangeOf, type Shared } from "../source.js";
import { hasContent, type Shape } from "./tree.js";

/** y-prosemirror retypes a cell by replacing it. Maps new cells to deleted ones, where a stretch of the row has equally many of both. */
export function replacedCells({ added, removed, ledger }: Run, row: Shared): Map<Id, Id> {
  const stretches: [fresh: Id[], old: Id[]][] = [[[], []]];
  for (const piece of row.pieces) {
    const [fresh, old] = stretches.at(-1)!;
    if (piece.type === "deleted") old.push(...removed.idsIn(rangeOf(piece)));
    // An exact pass also adds the cells that the page already has.
    else if (added.has(piece.id) && !ledger.handled.has(piece.id)) fresh.push(piece.id);
    else stretches.push([[], []]);
  }
  return new Map(
    stretches.flatMap(([fresh, old]) =>
      fresh.length === old.length ? fresh.map((id, i) => [id, old[i]!] as const) : [],
    ),
  );
}

/** Gives a new cell the column of the one that it replaces, and what is left of that one's content. */
export function joinCells(run: Run, old: Shape, cell: Shape): Shape {
  if (!hasContent(old)) return { ...cell, block: old.block };
  run.hasAdapted = true;
  if (!hasContent(cell)) return { ...cell, block: old.block, children: old.children };
  run.report(
    cell.path!,
    "CONFLICT",
    "Yjs replaced this cell, so what was added to it in Driftwood is now at its end; check the cell",
  );
  return { ...cell, block: old.block, children: [...cell.children, ...old.children] };
}
