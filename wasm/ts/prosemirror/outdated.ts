/**
 * Keeps an undone move from bringing back the words that have since been deleted from the block.
 *
 * The undo restores the line as the move found it. A restored character is outdated if this client has made a later copy of it, and no
 * copy was alive before the undo.
 */
import type { DocText, Value } from "../types.js";
import { Atoms } from "./atoms.js";
import type { Atom } from "./atoms.js";
import { DotMap, allRestored, formatDot, plus, runsIn } from "./dots.js";
import type { Dot, DotRun } from "./dots.js";
import { Links, ownLinks } from "./links.js";
import type { Page } from "./page.js";

/** Call it before an undo. Its result takes the restored characters, and gives the dots and the originals of the outdated ones. */
export function traceOutdated(
  text: DocText,
  before: Atoms,
): (restored: readonly (Atom & { readonly old: DotRun })[]) => Set<string> {
  const own: readonly Value[] = [...(ownLinks.get(text) ?? [])];
  if (own.length === 0) return () => new Set();
  const live = new DotMap(runsIn(text, 0, text.length), (run) => run);
  return (restored) => {
    const links = new Links([...own, ...before.links.all.map(({ value }) => value)]);
    let aliases: DotMap<{ old: DotRun; now: DotRun }> | undefined;
    /** An earlier undo may have restored a deleted copy without a link. */
    const wasAlive = (dot: Dot): boolean =>
      live.find(dot).length > 0 ||
      (aliases ??= new DotMap(allRestored(text), ({ old }) => old))
        .find(dot)
        .some(([{ now }, index]) => wasAlive(plus(now, index)));
    const isOutdated = (old: Dot): boolean => {
      const [original, clock] = [links.originalOf(old), links.byCopy.find(old)[0]?.[0].link.clock ?? 0];
      const later = links.byOriginal.find(original).filter(([{ link }]) => link.clock > clock);
      return (
        later.length > 0 &&
        before.winners.find(original).length === 0 &&
        !later.some(([part, index]) => wasAlive(plus(part, index)))
      );
    };
    const outdated = new Set<string>();
    const keptLines = new Set<Atom["line"]>();
    for (const { old, count, line, isTerminator, ...now } of restored) {
      for (let i = 0; i < count; i += 1) {
        // A block that was joined with the next one still needs its terminator here.
        if (isOutdated(plus(old, i)) && !(isTerminator && keptLines.has(line)))
          outdated.add(formatDot(plus(now, i))).add(formatDot(links.originalOf(plus(old, i))));
        else keptLines.add(line);
      }
    }
    return outdated;
  };
}

/** Deletes the outdated characters, or the copies that have replaced them. The page must be tidy, and this must run outside undo. */
export function deleteOutdated(page: Page, outdated: ReadonlySet<string>): void {
  if (outdated.size === 0) return;
  const ranges: [from: number, to: number][] = [];
  for (const atom of new Atoms(page.text, page.storedLines, () => true).all) {
    const { at, length, count, copy, isTerminator, line } = atom;
    for (let i = 0; i < count; i += 1) {
      if (!outdated.has(formatDot(plus(copy?.original ?? atom, i)))) continue;
      const [from, to] = [at + (i * length) / count, at + ((i + 1) * length) / count];
      const last = ranges.at(-1)?.[1] === from ? ranges.at(-1) : undefined;
      // Text that has followed the move keeps its line.
      if (isTerminator && (last?.[0] ?? from) > line.at) continue;
      if (last) last[1] = to;
      else ranges.push([from, to]);
    }
  }
  for (const [from, to] of ranges.reverse()) page.text.delete(from, to - from);
}
