/** Erases suggestions from a companion. A record of each removal stays, because a concurrent decision or revision holds another copy. */
import { DotMap, parseRuns, plus, runsIn } from "../prosemirror/dots.js";
import type { Page } from "../prosemirror/page.js";
import type { Attributes, Doc } from "../types.js";
import { linksOfPage } from "./anchors.js";
import type { Listed } from "./listing.js";

const REMOVED = "removed";

export const isRemoved = (decisions: Attributes, id: string): boolean => Object.hasOwn(decisions, `${REMOVED} ${id}`);

/** Call it inside a transaction. */
export function recordRemoval(companion: Doc, id: string): void {
  companion.map("decisions").set(`${REMOVED} ${id}`, true);
  eraseRemoved(companion);
}

/** Erases the proposals and decisions of all removed suggestions. */
export function eraseRemoved(companion: Doc): void {
  const [proposals, decisions] = [companion.map("proposals"), companion.map("decisions")];
  const [proposed, decided] = [proposals.toJSON(), decisions.toJSON()];
  const copies = Object.keys(decided).flatMap((key) => {
    const [kind, id = ""] = key.split(" ");
    if (kind !== REMOVED) return isRemoved(decided, id) ? [() => decisions.erase(key)] : [];
    return Object.hasOwn(proposed, id) ? [() => proposals.erase(id)] : [];
  });
  if (copies.length > 0) companion.transact(() => copies.forEach((erase) => erase()), { undo: false });
}

/** The suggestions that have content of their own, and replace or format a character at the offsets `from..to`. */
export function replacingIn<T extends Listed>(page: Page, from: number, to: number, listed: readonly T[]): T[] {
  const names = listed
    .filter(({ verdict, proposal }) => verdict !== "accepted" && proposal.parts.some(({ tokens }) => tokens.length > 0))
    .flatMap((one) =>
      one.proposal.parts.flatMap(({ covers }) => covers.flatMap(parseRuns)).map((run) => ({ run, one })),
    );
  const [byName, links, found] = [new DotMap(names, ({ run }) => run), linksOfPage(page), new Set<T>()];
  for (const run of from < to ? runsIn(page.text, from, to) : [])
    for (let i = 0; i < run.count; i += 1)
      for (const [{ one }] of byName.find(links?.originalOf(plus(run, i)) ?? plus(run, i))) found.add(one);
  return [...found];
}
