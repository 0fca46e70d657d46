/**
 * Links the lines that an undo restores.
 *
 * An undo writes deleted characters anew, so it is a move to the same place. Undoing a move also deletes the copy without a deletion mark.
 */
import type { DocText } from "../types.js";
import { Atoms, linksOf } from "./atoms.js";
import type { Atom } from "./atoms.js";
import { coverTombstones } from "./deletions.js";
import { DotMap, lineageOf, plus, restoredBy, runsIn } from "./dots.js";
import type { Dot, DotRun } from "./dots.js";
import { COPY, idOf, moveOf } from "./format.js";
import type { StoredLine } from "./lines.js";
import { Links, writeLink } from "./links.js";
import type { Link } from "./links.js";
import { traceOutdated } from "./outdated.js";
import type { Page } from "./page.js";
import { restoreMarks, traceRemovedMarks } from "./removed-marks.js";

/** Restored characters, and the dots that they had before. */
type Restored = Atom & { readonly old: DotRun };

const lastDot = (run: DotRun): Dot => plus(run, run.count - 1);

/**
 * Runs an undo or a redo. Returns its result, and a function that writes the links, which must run outside the undo history.
 * That function returns the outdated characters.
 */
export function traceRestored(page: Page, revert: () => boolean): [isDone: boolean, link: () => Set<string>] {
  const { text, random } = page;
  const before = new Atoms(text, page.storedLines);
  const rememberMarks = traceRemovedMarks(text, page.storedLines);
  const findOutdated = traceOutdated(text, before);
  const [isDone, runs] = restoredBy(text, revert);
  const link = (): Set<string> => {
    let restored = restoredAtoms(page, runs);
    if (restoreMarks(text, restored)) restored = restoredAtoms(page, runs);
    rememberMarks();
    const outdated = findOutdated(restored);
    const links = new Links([
      ...before.links.all.map(({ value }) => value),
      ...linksOf([...new Set(restored.map(({ line }) => line))]),
    ]);
    coverRemoved(page, page.storedLines, before);
    // Undoing a join or the deletion of words restores no line.
    const hasLine = restored.some(
      ({ isTerminator, line }) => isTerminator && (line.length === 1 || restored.length > 1),
    );
    if (!hasLine && !restored.some(({ old }) => before.winners.find(links.originalOf(old)).length > 0)) return outdated;
    for (const atoms of groups(restored, (a, b) => a.line === b.line)) linkLine(text, atoms, links, before);
    for (const atoms of groups(restored, (a, b) => a.at + a.length === b.at)) {
      const [first, last] = [atoms[0]!, atoms.at(-1)!];
      const end = last.at + last.length;
      const own = new Set(atoms.flatMap(({ old }) => links.byCopy.find(old).map(([part]) => part.link.value)));
      const at = Math.max(first.at, Math.min(end, lineageOf(text, first.old)?.offset ?? end));
      coverTombstones(text, [at, end], lastDot(last.old), [...own], random);
    }
    return outdated;
  };
  return [isDone, link];
}

function groups<T>(items: readonly T[], belongTogether: (a: T, b: T) => boolean): T[][] {
  const found: T[][] = [];
  items.forEach((item, i) =>
    i > 0 && belongTogether(items[i - 1]!, item) ? found.at(-1)!.push(item) : found.push([item]),
  );
  return found;
}

function restoredAtoms(page: Page, runs: readonly { old: DotRun; now: DotRun }[]): Restored[] {
  page.refresh();
  if (runs.length === 0) return [];
  const { text, storedLines: lines } = page;
  const byDot = new DotMap(runs, ({ now }) => now);
  // A restored run can include the dots of marks, so its own ends do not tell where its characters are.
  const live = runsIn(text, 0, text.length).filter((run) => byDot.lastBefore(plus(run, run.count)) >= run.seq);
  if (live.length === 0) return [];
  const [from, to] = [lineageOf(text, live[0]!)!.offset, lineageOf(text, lastDot(live.at(-1)!))!.offset];
  return new Atoms(text, lines, ({ at, length }) => at <= to && at + length > from).all.flatMap((atom) => {
    const parts: Restored[] = [];
    for (let done = 0, count = 0; done < atom.count; done += count) {
      count = byDot.uniform({ ...plus(atom, done), count: atom.count - done });
      const [run, index = 0] = byDot.find(plus(atom, done))[0] ?? [];
      if (run)
        parts.push({
          ...atom,
          seq: atom.seq + done,
          at: atom.at + done,
          count,
          length: (count * atom.length) / atom.count,
          old: { ...plus(run.old, index), count },
        });
    }
    return parts;
  });
}

function linkLine(text: DocText, atoms: readonly Restored[], links: Links, before: Atoms): void {
  const [first, last] = [atoms[0]!, atoms.at(-1)!];
  const { originals, revivals, clock: least } = links.ancestryOf(atoms.map(({ old }) => old));
  let [clock, isRevived] = [least, false];
  const inherited = new Set<Link>();
  for (const run of originals) {
    for (
      let done = 0;
      done < run.count;
      done += before.winners.uniform({ ...plus(run, done), count: run.count - done })
    ) {
      const [[winner] = []] = before.winners.find(plus(run, done));
      if (winner) inherited.add(winner.copy.link);
      isRevived ||= !winner;
    }
  }
  for (const link of inherited) clock = Math.max(clock, link.clock + 1);
  // A replica that has this undo also has those before it.
  const undos = isRevived
    ? [{ ...plus(first, 0), count: 1 }]
    : [...new Set([...revivals, ...[...inherited].flatMap((link) => link.revivals)])];
  const { descriptor, segments, at } = first.line;
  const isWhole =
    last.isTerminator &&
    segments.some(({ from, id }) => at + from === first.at && (id === undefined || id === idOf(descriptor)));
  const [line, rank] = isWhole
    ? [idOf(descriptor), moveOf(descriptor.path.at(-1)!.props)?.[0] ?? 0]
    : [last.isTerminator ? "" : undefined];
  // Lines that others have inserted among the tombstones must not be covered, because that could hide their own links.
  const pieces = groups(atoms, (a, b) => a.at + a.length === b.at && lineageOf(text, lastDot(a.old))?.offset !== b.at);
  // The undo has restored the line's old link as one mark, which does cover them.
  const isContiguous = first.at + atoms.reduce((sum, { length }) => sum + length, 0) === last.at + last.length;
  if (isWhole && isContiguous && pieces.length > 1 && atoms.every(({ attributes }) => attributes[COPY]))
    text.unmark(first.at, last.at + last.length, COPY);
  writeLink(
    text,
    pieces.map((piece) => [piece[0]!.at, piece.at(-1)!.at + piece.at(-1)!.length]),
    atoms,
    { originals, clock, revivals: undos },
    line,
    rank,
  );
}

/** Marks the places of the copies that the undo has deleted. */
function coverRemoved({ text, random }: Page, lines: readonly StoredLine[], before: Atoms): void {
  const removed = [...before.byLink].flatMap(([link, copies]) => {
    const last = lastDot(copies.at(-1)!);
    const end = lineageOf(text, last);
    return end?.isAlive === false ? { link, last, from: lineageOf(text, copies[0]!)!.offset, to: end.offset } : [];
  });
  for (const group of groups(
    removed.sort((a, b) => a.from - b.from),
    (a, b) => a.to >= b.from,
  )) {
    const { link, from } = group[0]!;
    // Text that was typed at the start of the line precedes its first copy.
    const line = lines.find(({ at, length }) => at < from && from <= at + length);
    const typed = line?.segments.find(
      (segment) =>
        segment.id === link.line && line.at + segment.from < from && from <= line.at + segment.from + segment.length,
    );
    const at = typed ? line!.at + typed.from : from;
    coverTombstones(
      text,
      [at, at],
      group.at(-1)!.last,
      group.map((one) => one.link.value),
      random,
    );
  }
}
