/**
 * Finds the text that a concurrent move has left behind, and the place where it belongs.
 *
 * Text is *stranded* if it lies under the deletion mark of a move, or in a copy that lost to another. Its place is beside the winning copy of
 * its nearest linked Fugue ancestor. The ancestors of a live character are never collected, so all replicas find the same place.
 *
 * The engine drops a deletion mark that covers no live character. Text that arrives later is *loose*: it lies outside every block.
 */
import type { DocText } from "../types.js";
import type { Atom, Atoms, Copy } from "./atoms.js";
import { bisect } from "./blocks.js";
import { formatDot, lineageOf, parseRuns, plus } from "./dots.js";
import type { Dot, Edge } from "./dots.js";
import { deletionsIn, idOf, markerIdOf, moveOf } from "./format.js";
import type { Deletion } from "./format.js";
import { looseLength } from "./lines.js";
import type { StoredLine } from "./lines.js";
import { Links } from "./links.js";
import type { Link } from "./links.js";

/** The gap at an offset of the text, as the end of the character before it or as the start of the one after it. */
export interface Place {
  readonly at: number;
  readonly isAfter: boolean;
}

/** A range of the text that is displayed elsewhere. */
export interface Displacement {
  readonly from: number;
  readonly to: number;
  readonly place: Place;
}

/** What a search through a character's ancestors has found. */
interface Ancestor {
  /** Names the ancestor and its side. */
  readonly key: string;
  readonly place?: Place | undefined;
  /** The copy beside which that place is. */
  readonly host?: Copy;
  /** Whether the character was inserted between lines. It then follows only by its start marker. */
  readonly isBetweenLines?: boolean;
  readonly isInLoser?: boolean;
  /** Whether the ancestry shows, without a deletion mark, that the character was inserted in the moved text. */
  readonly isInside?: boolean;
}

function beside({ at, length, count }: Atom, index: number, isAfter: boolean): Place {
  return { at: at + ((index + Number(isAfter)) * length) / count, isAfter };
}

const before = (atom: Atom): Place => beside(atom, 0, false);
const after = (atom: Atom): Place => beside(atom, atom.count - 1, true);

/** The marks of the moves among whose tombstones an atom lies. A whole line that is a copy was put there on purpose. */
function movesOver({ attributes, copy, replica, seq }: Atom): Deletion[] {
  const isKept = (keeps: string): boolean =>
    parseRuns(keeps).some((run) => run.replica === replica && run.seq <= seq && seq < run.seq + run.count);
  return copy?.link.line
    ? []
    : deletionsIn(attributes).filter(({ keeps }) => typeof keeps === "string" && !isKept(keeps));
}

export class Stranded {
  /** Where the atoms belong that are not displayed where they are stored. */
  readonly places = new Map<Atom, Place>();
  /** The links whose line or text is displayed by another copy. */
  readonly losing = new Set<Link>();
  private readonly candidates = new Set<Atom>();
  /** The atoms between the start marker and the terminator of one block. */
  private readonly inOwnLine = new Set<Atom>();
  private readonly loose = new Set<Atom>();
  private readonly ancestors = new Map<Atom, Ancestor>();
  /** By the ID of a moved line, the copies of its winning link. */
  private readonly homes = new Map<string, Copy[]>();

  constructor(
    private readonly text: DocText,
    private readonly atoms: Atoms,
    private readonly lines: readonly StoredLine[],
  ) {
    const { all, losers, byLink } = atoms;
    const contested = new Set<Atom>(losers.values());
    for (const [{ copy }, winner] of losers) {
      const last = byLink.get(copy!.link)!.at(-1)!;
      if (
        !copy!.link.line ||
        losers.has(last) ||
        (winner.copy.link.line && !(last.isTerminator && contested.has(last)))
      )
        this.losing.add(copy!.link);
    }
    for (const [link, copies] of byLink) {
      if (this.losing.has(link)) this.placeSoleCopies(copies);
      else if (link.line && link.clock > (this.homes.get(link.line)?.[0]!.copy.link.clock ?? 0))
        this.homes.set(link.line, copies);
    }
    const nearLosers = new Set([...this.losing].flatMap((link) => byLink.get(link)!.map(({ line }) => line)));
    let [line, id, last]: [StoredLine?, string?, Atom?] = [];
    let wasUnderMark = false;
    let looseEnd = 0;
    for (const atom of all) {
      if (atom.line !== line) looseEnd = atom.at + looseLength(atom.line);
      const isUnderMark = movesOver(atom).length > 0;
      // Text that follows the deletion mark in the same line is from a later block, which the mover has joined to an earlier one.
      const continuesBlock: boolean =
        atom.line === line && (isUnderMark || !wasUnderMark || idOf(line.descriptor) === id);
      [line, id, wasUnderMark] = [atom.line, markerIdOf(atom.attributes) ?? (continuesBlock ? id! : ""), isUnderMark];
      // Text that is typed at the start of a line precedes the deletion mark if other lines were inserted there too.
      const isStray = (this.homes.get(id)?.[0]!.line ?? line) !== line && idOf(line.descriptor) !== id;
      if (atom.copy && (losers.has(atom) || this.losing.has(atom.copy.link))) continue;
      if (line.terminator && idOf(line.descriptor) === id) this.inOwnLine.add(atom);
      const isLoose = atom.at < looseEnd && (id === "" || isStray) && !atom.copy;
      if (isLoose) this.loose.add(atom);
      // Another mark of the same name may hide the move's mark from the end of a word.
      const isContinued =
        last !== undefined &&
        !last.isTerminator &&
        last.at + last.length === atom.at &&
        formatDot(plus(last, last.count)) === formatDot(atom);
      if (isContinued || isUnderMark || isLoose || ((isStray || nearLosers.has(line)) && !atom.copy?.link.line))
        this.candidates.add((last = atom));
    }
    this.placeCandidates();
  }

  /** The place of a character's edge, if the character is displayed elsewhere, was moved, or was deleted from text that was moved. */
  placeOf({ dot, isRight }: Edge): Place | undefined {
    const [atom, index = 0] = this.atoms.byDot.find(dot)[0] ?? [];
    if (atom && this.places.has(atom)) return beside(atom, index, isRight);
    if (atom ? !this.atoms.losers.has(atom) : lineageOf(this.text, dot)?.isAlive !== false) return undefined;
    return (this.follow({ dot, isRight }) ?? this.climb(dot)).place;
  }

  /**
   * The new lines of a container that was moved. Each belongs after the line that preceded it when it was written. `offsets` are those of
   * the lines.
   */
  newLines(offsets: readonly number[]): Displacement[] {
    const { lines, atoms } = this;
    const isGone = new Set(
      atoms.all
        .filter(
          (atom) => atom.isTerminator && (this.places.has(atom) || (atom.copy && this.losing.has(atom.copy.link))),
        )
        .map(({ line }) => line),
    );
    const ends = new Map<string | undefined, [line: StoredLine, place: Place]>();
    for (const [id, copies] of this.homes)
      if (copies.at(-1)!.isTerminator) ends.set(id, [copies.at(-1)!.line, after(copies.at(-1)!)]);
    const found: Displacement[] = [];
    let previous: StoredLine | undefined;
    lines.forEach((line, i) => {
      if (isGone.has(line)) return;
      const { descriptor, segments, terminator } = line;
      const [home, place] = ends.get(descriptor.after) ?? [];
      const depthIn = ({ descriptor: { path } }: StoredLine, id: string): number =>
        path.findIndex((node) => node.id === id);
      const container =
        home &&
        terminator &&
        descriptor.path
          .slice(0, -1)
          .reverse()
          .find(({ id }) => depthIn(home, id) >= 0);
      const own = container && segments.find(({ id }) => id === idOf(descriptor));
      const wasMoved =
        own && moveOf(container.props)?.[1] !== moveOf(home.descriptor.path[depthIn(home, container.id)]!.props)?.[1];
      if (!wasMoved || this.homes.has(idOf(descriptor)) || (previous && depthIn(previous, container.id) >= 0))
        return void (previous = line);
      found.push({ from: offsets[i]! + own.from, to: offsets[i]! + line.length, place: place! });
      ends.set(idOf(descriptor), [home, { at: offsets[i]! + line.length, isAfter: true }]);
    });
    return found;
  }

  /** A losing copy may have characters that the winner's author had not seen. They go beside their neighbours' winners. */
  private placeSoleCopies(copies: readonly Copy[]): void {
    const { losers } = this.atoms;
    let place = before(losers.get(copies.find((atom) => losers.has(atom))!)!);
    for (const atom of copies) {
      if (losers.has(atom)) place = after(losers.get(atom)!);
      else if (!atom.isTerminator || !atom.copy.link.line) this.places.set(atom, place);
    }
  }

  private placeCandidates(): void {
    const terminators = new Map(
      this.atoms.all.flatMap((atom) => (atom.isTerminator ? [[atom.line, atom] as const] : [])),
    );
    let ids: Set<string> | undefined;
    let last: { atom: Atom; key: string; place: Place | undefined } | undefined;
    for (const atom of this.candidates) {
      const { key, isBetweenLines } = this.ancestorOf(atom);
      const [own, id] = [this.placeInLine(atom), markerIdOf(atom.attributes)];
      const previous = last && last.atom.at + last.atom.length === atom.at ? last : undefined;
      const continues = previous?.place !== undefined && previous.place.at === own?.at;
      let place = own;
      if (id === undefined) {
        if (previous && (previous.key === key || (isBetweenLines && !previous.atom.isTerminator && !atom.isTerminator)))
          place = previous.place;
      } else if (!continues) {
        // Text that starts a line belongs to that line, wherever it was inserted.
        const end = terminators.get(atom.line);
        const home = this.homes.get(id)?.[0];
        // A terminator that is older than its line's move is from a split. It leaves even if the first half has none of the moved text.
        const isSplit = home && (moveOf(atom.line.descriptor.path.at(-1)!.props)?.[0] ?? 0) < home.copy.link.clock;
        const leaves =
          end &&
          ((end.copy && this.losing.has(end.copy.link)) ||
            (this.placeInLine(end) && (isSplit || this.ancestorOf(end).key !== key)));
        if (idOf(atom.line.descriptor) === id && !leaves) place = undefined;
        else if (home) place = home.line === atom.line ? undefined : before(home);
        else if (
          idOf(atom.line.descriptor) !== id &&
          (ids ??= new Set(this.lines.map(({ descriptor }) => idOf(descriptor)))).has(id)
        )
          place = undefined;
      }
      if (place) this.places.set(atom, place);
      last = { atom, key, place };
    }
  }

  /** The place of a candidate that was inserted inside a line. Outside a deletion mark, it must be loose or in a losing copy. */
  private placeInLine(atom: Atom): Place | undefined {
    if (!this.candidates.has(atom)) return undefined;
    const { place, host, isBetweenLines, isInLoser, isInside } = this.ancestorOf(atom);
    if (!place || isBetweenLines || isInLoser) return isBetweenLines ? undefined : place;
    if (isInside && this.loose.has(atom) && this.homes.has(idOf(host!.line.descriptor))) return place;
    // Text that is typed in a line can descend from the tombstones of a line that left earlier. It leaves only under the mark of that move.
    const id = host!.copy.link.line;
    const names = ({ ids, links }: Deletion): boolean =>
      ids.includes(id!) || new Links(Array.isArray(links) ? links : []).all.some(({ line }) => line === id);
    return movesOver(atom).some((deletion) => !this.inOwnLine.has(atom) || host!.line === atom.line || names(deletion))
      ? place
      : undefined;
  }

  private ancestorOf(atom: Atom): Ancestor {
    if (!this.ancestors.has(atom)) this.ancestors.set(atom, this.climb(atom));
    return this.ancestors.get(atom)!;
  }

  /** Climbs through tombstones and stranded text to the first ancestor that is linked, or that is displayed where it is stored. */
  private climb(start: Dot): Ancestor {
    const { links, kept, byDot, losers } = this.atoms;
    const [passed, descended] = [[] as Atom[], new Set<Link | undefined>()];
    let found: Ancestor | undefined;
    let hasPassedTombstone = false;
    for (let [dot, lineage] = [start, lineageOf(this.text, start)!]; !found;) {
      descended.add(links.byCopy.find(dot)[0]?.[0].link);
      const seq = Math.max(links.byCopy.lastBefore(dot), links.byOriginal.lastBefore(dot), kept.lastBefore(dot));
      const edge = seq >= lineage.first ? { dot: { replica: dot.replica, seq }, isRight: true } : lineage.parent;
      if (!edge) break;
      hasPassedTombstone ||= Math.max(seq + 1, lineage.first) < dot.seq;
      const key = formatDot(edge.dot) + String(edge.isRight);
      const [atom, index = 0] = byDot.find(edge.dot)[0] ?? [];
      dot = atom ?? edge.dot;
      if (atom && this.candidates.has(atom)) {
        found = this.ancestors.get(atom);
        passed.push(atom);
      } else if (atom?.copy && (losers.has(atom) || this.losing.has(atom.copy.link))) {
        found = { ...this.follow(edge)!, ...(this.places.has(atom) && { place: beside(atom, index, edge.isRight) }) };
      } else {
        found = atom ? { key } : this.follow(edge);
        // The deleted start of the next block can be a right child of moved text, because a split leaves the Fugue tree as it is.
        if (found?.host)
          found = { ...found, isInside: edge.isRight ? !hasPassedTombstone : Boolean(found.host.copy.link.line) };
      }
      if (found) break;
      hasPassedTombstone ||= !atom;
      lineage = lineageOf(this.text, dot)!;
      if (!atom && (lineage.isAlive || kept.find(dot).length > 0)) found = { key };
    }
    // Restored characters descend from their own tombstones.
    if (!found || (found.host && descended.has(found.host.copy.link))) found = { key: found?.key ?? "" };
    for (const atom of passed) this.ancestors.set(atom, found);
    return found;
  }

  /** Finds a linked character's winning copy or, if all its copies are deleted, their nearest live neighbour. */
  private follow({ dot, isRight }: Edge): Ancestor | undefined {
    const { links, winners, losers, byLink, byDot } = this.atoms;
    const key = formatDot(dot) + String(isRight);
    const own = links.byCopy.find(dot)[0];
    const isInLoser = own !== undefined && this.losing.has(own[0].link);
    // A character was deleted from a copy that is still displayed.
    if (own && !isInLoser && byLink.has(own[0].link) && byDot.find(dot).length === 0)
      return own[0].link.line ? { key } : undefined;
    const original = links.originalOf(dot);
    const parts = (own ? [own] : [])
      .concat(links.byOriginal.find(original))
      .map(([{ link, index }, offset]) => ({ link, index: index + offset }));
    const isBetweenLines = parts
      .slice(0, own ? 1 : undefined)
      .some(({ link, index }) => link.line && index === (isRight ? link.count - 1 : 0));
    const [winner, index = 0] = winners.find(original)[0] ?? [];
    if (winner) return { key, place: beside(winner, index, isRight), host: winner, isBetweenLines, isInLoser };
    const nearest = parts
      .filter(({ link }) => byLink.has(link))
      .sort((a, b) => byLink.get(a.link)![0]!.at - byLink.get(b.link)![0]!.at)[0];
    if (!nearest) return undefined;
    const copies = byLink.get(nearest.link)!;
    const next = bisect(copies, ({ copy }) => copy.index > nearest.index);
    const isAfter = next === copies.length || (isRight && next > 0);
    const neighbour = copies[isAfter ? next - 1 : next]!;
    const host = losers.get(neighbour) ?? neighbour;
    return { key, place: (isAfter ? after : before)(host), host, isBetweenLines, isInLoser };
  }
}
