/**
 * Links, which tie copied characters to their first originals.
 *
 * A move deletes a line and writes it elsewhere. The copy gets a link, which names its dots and those of the originals. A copy of a copy
 * names the same originals, so two characters are the same exactly if their originals are. crdt/src/container/text/link.rs reads links too.
 */
import type { DeltaInsert, DocText, Value } from "../types.js";
import { DotMap, edgeOfCursor, formatRuns, lineageOf, parseRuns, plus, runsIn, tombstonesAt } from "./dots.js";
import type { Dot, DotRun, Lineage } from "./dots.js";
import { COPY, deletionsIn } from "./format.js";

/** A longer link is not written, and the move is then read like that of an older client. */
const LINK_LENGTH_MAX = 100_000;

/** How many deleted characters a cursor passes on its way to a live one. Forged links can form a cycle. */
const HOPS_MAX = 16;

/** The links that this client has written, the latest last. The text drops a link with the last of its characters, but an undo still needs it. */
export const ownLinks = new WeakMap<DocText, Value[]>();
const OWN_LINKS_MAX = 2_000;

type Located = Lineage & { readonly dot: Dot };

export interface Link {
  /** The value of a link's mark. */
  readonly value: Value;
  /** Exceeds the clock of all that it copies. */
  readonly clock: number;
  /** For a line that an undo restored, the clock of its descriptor. Older clients rank it by that, so all clients do. */
  readonly rank: number | undefined;
  /** The undos that brought the originals back after they were deleted. */
  readonly revivals: readonly DotRun[];
  /** Set if the last character ends a line: the line's ID, or "" if the link covers only a part of the line. */
  readonly line: string | undefined;
  readonly parts: readonly LinkPart[];
  readonly count: number;
}

/** A run of copies whose originals are a run too. */
export interface LinkPart extends DotRun {
  readonly link: Link;
  readonly original: Dot;
  /** How many characters of the link precede it. */
  readonly index: number;
}

/** What a new link says about the characters that it covers. */
export interface Ancestry {
  readonly originals: readonly DotRun[];
  readonly clock: number;
  readonly revivals: readonly DotRun[];
}

/** Identifies a link: the list of its own dots. */
export const linkKey = (value: Value | undefined): unknown => (Array.isArray(value) ? value[0] : undefined);

function decodeLink(value: Value): Link | undefined {
  const [copies, sources, clock, revivals, line, rank] = Array.isArray(value) ? (value as Value[]) : [];
  if (!Number.isSafeInteger(clock)) return undefined;
  const [own, parts]: [DotRun[], LinkPart[]] = [parseRuns(copies).reverse(), []];
  const link = {
    value,
    clock: clock as number,
    rank: typeof rank === "number" ? rank : undefined,
    revivals: parseRuns(revivals),
    line: typeof line === "string" ? line : undefined,
    parts,
    count: 0,
  };
  for (const original of parseRuns(sources)) {
    for (let done = 0; done < original.count;) {
      const run = own.pop();
      if (!run) return undefined;
      const count = Math.min(run.count, original.count - done);
      parts.push({ ...run, count, link, original: plus(original, done), index: link.count });
      if (count < run.count) own.push({ ...plus(run, count), count: run.count - count });
      done += count;
      link.count += count;
    }
  }
  return own.length === 0 ? link : undefined;
}

export class Links {
  readonly all: readonly Link[];
  readonly byCopy: DotMap<LinkPart>;
  readonly byOriginal: DotMap<LinkPart>;

  /** Ignores repeated and malformed values. */
  constructor(values: readonly Value[]) {
    this.all = [...new Map(values.map((value) => [linkKey(value), value])).values()].flatMap(
      (value) => decodeLink(value) ?? [],
    );
    const parts = this.all.flatMap((link) => link.parts);
    this.byCopy = new DotMap(parts, (part) => part);
    this.byOriginal = new DotMap(parts, ({ original, count }) => ({ ...original, count }));
  }

  /** The first original of a character, which is the character itself unless it is a copy. */
  originalOf(dot: Dot): Dot {
    const [part, index = 0] = this.byCopy.find(dot)[0] ?? [];
    return part ? plus(part.original, index) : dot;
  }

  /** What a copy of some characters inherits from them. */
  ancestryOf(runs: readonly DotRun[]): Ancestry {
    const [originals, links]: [DotRun[], Set<Link>] = [[], new Set()];
    for (const run of runs) {
      for (let done = 0; done < run.count; done += originals.at(-1)!.count) {
        const dot = plus(run, done);
        for (const [{ link }] of this.byCopy.find(dot)) links.add(link);
        originals.push({ ...this.originalOf(dot), count: this.byCopy.uniform({ ...dot, count: run.count - done }) });
      }
    }
    return joinAncestries([
      { originals, clock: 1, revivals: [] },
      ...[...links].map(({ clock, revivals }) => ({ originals: [], clock: clock + 1, revivals })),
    ]);
  }

  /** The offset of a valid cursor whose character is deleted, if a link tells where it or the rest of its line went. */
  follow(text: DocText, cursor: string): number | undefined {
    const edge = edgeOfCursor(cursor);
    if (!edge || lineageOf(text, edge.dot)?.isAlive) return undefined;
    let copy = this.newerCopy(text, edge.dot);
    if (copy?.isAlive)
      return copy.offset + (edge.isRight ? String.fromCodePoint(text.toString().codePointAt(copy.offset)!).length : 0);
    // A character that was deleted before its line moved has no copy. The next moved character stands in for it.
    for (let hop = 0; hop < HOPS_MAX && !copy?.isAlive; hop += 1) {
      const next = this.copyAfter(text, copy?.dot ?? edge.dot);
      if (!next) break;
      copy = next;
    }
    return copy?.offset;
  }

  /** A live copy of a deleted character, or else the latest one that is newer than the character. */
  private newerCopy(text: DocText, dot: Dot): Located | undefined {
    const clock = this.byCopy.find(dot)[0]?.[0].link.clock ?? 0;
    const copies = this.byOriginal
      .find(this.originalOf(dot))
      .sort(([a], [b]) => b.link.clock - a.link.clock)
      .flatMap(([part, index]) => {
        const found = lineageOf(text, plus(part, index));
        return found && (found.isAlive || part.link.clock > clock) ? { ...found, dot: plus(part, index) } : [];
      });
    return copies.find(({ isAlive }) => isAlive) ?? copies[0];
  }

  /** The copy of the first moved tombstone after a deleted character, if the two lie between lines. */
  private copyAfter(text: DocText, dot: Dot): Located | undefined {
    const offset = lineageOf(text, dot)?.offset;
    if (offset === undefined || (offset > 0 && text.toString()[offset - 1] !== "\n")) return undefined;
    let hasPassed = false;
    for (const run of tombstonesAt(text, offset)) {
      const isOwn: boolean = run.replica === dot.replica && run.seq <= dot.seq && dot.seq < run.seq + run.count;
      hasPassed ||= isOwn;
      for (let done = isOwn ? dot.seq - run.seq + 1 : 0; hasPassed && done < run.count;) {
        const next = plus(run, done);
        const copy = this.newerCopy(text, next);
        if (copy) return copy;
        done += this.byOriginal.uniform({
          ...this.originalOf(next),
          count: this.byCopy.uniform({ ...next, count: run.count - done }),
        });
      }
    }
    return undefined;
  }
}

export function joinAncestries(all: readonly Ancestry[]): Ancestry {
  const revivals = new Map(all.flatMap((one) => one.revivals).map((run) => [formatRuns([run]), run]));
  return {
    originals: all.flatMap(({ originals }) => originals),
    clock: all.reduce((most, { clock }) => Math.max(most, clock), 0),
    revivals: [...revivals.values()],
  };
}

/** The links on a part of a text, and then those that its deletion marks keep for deleted copies. */
export function linksIn(delta: readonly DeltaInsert[]): [own: Value[], kept: Value[]] {
  const distinct = (values: readonly Value[]): Value[] => [
    ...new Map(values.map((value) => [linkKey(value), value])).values(),
  ];
  const own = delta.flatMap(({ attributes }) => (attributes?.[COPY] ? [attributes[COPY]] : []));
  return [
    distinct(own),
    distinct(
      delta.flatMap(({ attributes }) =>
        deletionsIn(attributes).flatMap(({ links }) => (Array.isArray(links) ? (links as Value[]) : [])),
      ),
    ),
  ];
}

/** What a copy of a range inherits from it. */
export const ancestryIn = (text: DocText, from: number, to: number): Ancestry =>
  new Links(linksIn(text.toDelta(from, to))[0]).ancestryOf(runsIn(text, from, to));

/** Links the characters `own`, which lie in the `ranges`. See {@link Link} for `line` and `rank`. */
export function writeLink(
  text: DocText,
  ranges: readonly (readonly [number, number])[],
  own: readonly DotRun[],
  ancestry: Ancestry,
  line?: string,
  rank?: number,
): void {
  const [copies, originals] = [formatRuns(own), formatRuns(ancestry.originals)];
  if ((copies.length + originals.length) * ranges.length > LINK_LENGTH_MAX) return;
  const value = [
    copies,
    originals,
    ancestry.clock,
    formatRuns(ancestry.revivals),
    ...[line, rank].filter((field) => field !== undefined),
  ];
  for (const [from, to] of ranges) text.mark(from, to, COPY, value);
  const written = ownLinks.get(text) ?? [];
  if (written.push(value) > OWN_LINKS_MAX) written.shift();
  ownLinks.set(text, written);
}
