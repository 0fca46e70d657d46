/** Cuts the lines around moves into atoms: characters with consecutive dots, equal marks and one fate. Finds the copies that repeat others. */
import type { Attributes, DocText, Value } from "../types.js";
import { DotMap, formatDot, parseRuns, plus, runsIn } from "./dots.js";
import type { Dot, DotRun } from "./dots.js";
import { hasMoveMark, piecesOf } from "./lines.js";
import type { StoredLine } from "./lines.js";
import { Links } from "./links.js";
import type { Link } from "./links.js";

export interface Atom extends DotRun {
  /** The offset in the text. */
  readonly at: number;
  /** Equals `count`, unless the atom is one surrogate pair. */
  readonly length: number;
  readonly attributes: Attributes;
  readonly line: StoredLine;
  readonly isTerminator: boolean;
  /** For a copy: its link, its index in the link, and its original. */
  readonly copy: { readonly link: Link; readonly index: number; readonly original: Dot } | undefined;
}

export type Copy = Atom & { readonly copy: object };

const isCopy = (atom: Atom): atom is Copy => atom.copy !== undefined;
const originalsOf = ({ copy, count }: Copy): DotRun => ({ ...copy.original, count });
const rankOf = ({ copy: { link } }: Copy): number => link.rank ?? link.clock;

/** The links of some lines, and those that their deletion marks keep. */
export const linksOf = (lines: readonly StoredLine[]): Value[] =>
  lines.flatMap(({ links = [], deletions }) => [
    ...links,
    ...deletions.flatMap(({ links: kept }) => (Array.isArray(kept) ? (kept as Value[]) : [])),
  ]);

export class Atoms {
  readonly links: Links;
  /** The live characters that deletion marks cover only in order to exist. */
  readonly kept: DotMap<DotRun>;
  /** In the order of the text. */
  readonly all: readonly Atom[];
  readonly byDot: DotMap<Atom>;
  /** The live copies of each link, in order. */
  readonly byLink = new Map<Link, Copy[]>();
  /** For each original with live copies, the one to display. */
  readonly winners: DotMap<Copy>;
  /** For each other copy, its winner. */
  readonly losers = new Map<Atom, Copy>();

  /** `lines` are all lines of the text. Their offsets may be outdated. Those that `isWanted` accepts get atoms. */
  constructor(
    text: DocText,
    lines: readonly StoredLine[],
    isWanted = (line: StoredLine): boolean =>
      line.links !== undefined || line.segments.length > 1 || !line.terminator || hasMoveMark(line),
  ) {
    const stretches: { at: number; length: number; lines: StoredLine[] }[] = [];
    let at = 0;
    for (const line of lines) {
      if (isWanted(line)) {
        if (stretches.length === 0 || stretches.at(-1)!.at + stretches.at(-1)!.length < at)
          stretches.push({ at, length: 0, lines: [] });
        stretches.at(-1)!.lines.push(line);
        stretches.at(-1)!.length += line.length;
      }
      at += line.length;
    }
    const wanted = stretches.flatMap((stretch) => stretch.lines);
    this.links = new Links(linksOf(wanted));
    this.kept = new DotMap(
      [...new Set(wanted.flatMap(({ deletions }) => deletions.map(({ keeps }) => keeps)))].flatMap(parseRuns),
      (run) => run,
    );
    const uncut = stretches.flatMap((stretch) =>
      this.read(stretch.lines, stretch.at, runsIn(text, stretch.at, stretch.at + stretch.length)),
    );
    const live = new DotMap(uncut.filter(isCopy), originalsOf);
    this.all = uncut.flatMap((atom) => (isCopy(atom) ? cutBy(live, atom) : atom));
    this.byDot = new DotMap(this.all, (atom) => atom);

    const copies = this.all.filter(isCopy);
    const winners = new Map<string, Copy>();
    for (const atom of copies) {
      const key = formatDot(atom.copy.original);
      if (!winners.has(key) || rankOf(atom) > rankOf(winners.get(key)!)) winners.set(key, atom);
      if (!this.byLink.get(atom.copy.link)?.push(atom)) this.byLink.set(atom.copy.link, [atom]);
    }
    for (const atom of winners.size < copies.length ? copies : []) {
      const winner = winners.get(formatDot(atom.copy.original))!;
      // Only a forged link pairs different characters.
      if (winner !== atom && winner.length === atom.length) this.losers.set(atom, winner);
    }
    this.winners = new DotMap([...winners.values()], originalsOf);
  }

  private read(lines: readonly StoredLine[], at: number, runs: DotRun[]): Atom[] {
    const atoms: Atom[] = [];
    runs.reverse();
    for (const line of lines) {
      const end = at + line.length;
      for (const { insert, attributes = {} } of piecesOf(line)) {
        for (const part of typeof insert === "string" ? insert.split(/([\u{10000}-\u{10ffff}])/u) : ["\ufffc"]) {
          const width = (part.codePointAt(0) ?? 0) > 0xffff ? 2 : 1;
          for (let rest = part.length / width; rest > 0;) {
            const run = runs.pop()!;
            const count = Math.min(rest, this.links.byCopy.uniform(run), this.kept.uniform(run));
            const [linked, index = 0] = this.links.byCopy.find(run)[0] ?? [];
            const copy = linked && {
              link: linked.link,
              index: linked.index + index,
              original: plus(linked.original, index),
            };
            atoms.push({
              replica: run.replica,
              seq: run.seq,
              count,
              at,
              length: count * width,
              attributes,
              line,
              isTerminator: line.terminator !== undefined && at === end - 1,
              copy,
            });
            if (count < run.count) runs.push({ ...plus(run, count), count: run.count - count });
            at += count * width;
            rest -= count;
          }
        }
      }
    }
    return atoms;
  }
}

/** Cuts a copy wherever another live copy of its originals starts or ends. */
function cutBy(live: DotMap<Copy>, atom: Copy): Copy[] {
  const parts: Copy[] = [];
  for (let done = 0; done < atom.count; done += parts.at(-1)!.count) {
    const original = plus(atom.copy.original, done);
    const count = live.uniform({ ...original, count: atom.count - done });
    parts.push(
      count === atom.count
        ? atom
        : {
            ...atom,
            seq: atom.seq + done,
            at: atom.at + done,
            count,
            length: count,
            copy: { ...atom.copy, index: atom.copy.index + done, original },
          },
    );
  }
  return parts;
}
