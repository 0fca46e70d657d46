/**
 * Reading, step 0: rearranges a text in which edits have met a move. Stranded text and marks join their line, and repeated copies are left out.
 *
 * The other steps read the result like a stored text. tidy.ts stores it before the next edit, so writing never sees an arrangement.
 */
import type { Attributes, DeltaInsert, DocText, Side, Value } from "../types.js";
import type { Atom, Atoms } from "./atoms.js";
import { bisect } from "./blocks.js";
import { gapMarksIn, lineageOf } from "./dots.js";
import {
  BLOCK,
  COPY,
  DELETED,
  ROOT,
  START,
  VERBATIM,
  decodeDescriptor,
  deletionsIn,
  idOf,
  isRegister,
  markerIdOf,
  moveOf,
  parseRegisterName,
} from "./format.js";
import type { Register } from "./format.js";
import { lengthOf, newer, piecesOf } from "./lines.js";
import type { StoredLine } from "./lines.js";
import { pairing } from "./pairing.js";
import type { Pairing } from "./pairing.js";
import { Stranded } from "./stranded.js";
import type { Displacement, Place } from "./stranded.js";
import { isSame } from "./values.js";

/** Stored characters that are displayed together. */
export interface Part {
  /** The offset in the text. */
  readonly at: number;
  readonly length: number;
  readonly insert: DeltaInsert["insert"];
  readonly stored: Attributes;
  /** The marks to display. */
  attributes: Attributes;
  readonly line: StoredLine;
  isTerminator: boolean;
  /** How it must be written anew, if it must: as a linked copy, or as a character of its own. */
  rewrite?: "copy" | "new";
  place?: Place | undefined;
  /** For a part that is left out, the offset of the characters that are displayed instead. */
  winner?: number;
}

/** A mark that was set on characters while they were moved. */
interface StrandedMark {
  readonly name: string;
  readonly value: Value;
  readonly start: Place;
  readonly end: Place;
  /** The range of the text that it covers. */
  readonly from: number;
  readonly to: number;
}

export class Arrangement {
  /** The offset of each displayed part in the arranged text. */
  private readonly offsets: number[] = [];
  private readonly byOffset: readonly (readonly [part: Part, shown: number | undefined])[];

  constructor(
    readonly shown: readonly Part[],
    readonly hidden: readonly Part[],
    /** The offsets at which stranded marks start. */
    readonly gaps: readonly number[],
    /** Exceeds the clock of every copy that competes with another. */
    readonly clock: number,
  ) {
    shown.reduce((offset, { length }) => (this.offsets.push(offset), offset + length), 0);
    this.byOffset = [
      ...shown.map((part, i) => [part, this.offsets[i]] as const),
      ...hidden.map((part) => [part, undefined] as const),
    ].sort(([a], [b]) => a.at - b.at);
  }

  get delta(): DeltaInsert[] {
    return this.shown.map(({ insert, attributes, rewrite }) => ({
      insert,
      attributes: rewrite === "copy" ? { ...attributes, [COPY]: true } : attributes,
    }));
  }

  /** Pairs the offsets of the arranged text with those of the stored one. */
  get pairs(): Pairing {
    return pairing(this.shown.map(({ at, length }, i) => ({ a: this.offsets[i]!, b: at, length })));
  }

  /** Converts an offset of the arranged text. It stays beside the character on its `side`, but at the start of a line with that line. */
  toStored(offset: number, side: Side): number {
    const { shown, offsets } = this;
    let i = Math.max(0, bisect(offsets, (start) => start > offset) - 1);
    if (side === "left" && i > 0 && offsets[i] === offset && !shown[i - 1]!.isTerminator) i -= 1;
    return shown[i] ? shown[i]!.at + offset - offsets[i]! : 0;
  }

  /** The inverse of {@link toStored}. */
  toShown(offset: number, side: Side): number {
    const { byOffset } = this;
    let i = Math.max(0, bisect(byOffset, ([{ at }]) => at > offset) - 1);
    if (side === "left" && i > 0 && byOffset[i]![0].at === offset && !byOffset[i - 1]![0].isTerminator) i -= 1;
    const [{ at, winner }, shown] = byOffset[i]!;
    if (shown !== undefined) return shown + offset - at;
    if (winner !== undefined) return this.toShown(winner + offset - at, offset > at ? "left" : "right");
    return byOffset.slice(i).find(([, next]) => next !== undefined)?.[1] ?? 0;
  }
}

/** Returns `undefined` if the text is displayed as it is stored. `lines` are all its lines, whose offsets may be outdated. */
export function arrange(text: DocText, lines: readonly StoredLine[], atoms: Atoms): Arrangement | undefined {
  const offsets: number[] = [];
  lines.reduce((offset, { length }) => (offsets.push(offset), offset + length), 0);
  const stranded = new Stranded(text, atoms, lines);
  const moves: Displacement[] = [
    ...stranded.newLines(offsets),
    ...[...stranded.places].map(([{ at, length }, place]) => ({ from: at, to: at + length, place })),
  ];
  const marks = strandedMarks(text, atoms, stranded);
  if (moves.length + atoms.losers.size + marks.length === 0) return undefined;

  const cuts = [
    ...atoms.all.flatMap(({ at, length }) => [at, at + length]),
    ...moves.map(({ place }) => place.at),
    ...marks.flatMap(({ start, end }) => [start.at, end.at]),
  ];
  const parts = partsOf(
    lines,
    cuts.sort((a, b) => a - b),
  );
  const between = (from: number, to: number): Part[] =>
    parts.slice(
      bisect(parts, ({ at }) => at >= from),
      bisect(parts, ({ at }) => at >= to),
    );
  const partsIn = ({ at, length }: Atom): Part[] => between(at, at + length);
  for (const { from, to, place } of moves) for (const part of between(from, to)) part.place = place;
  /** By the offset of a winning terminator, the descriptors that its other copies have. */
  const descriptors = new Map<number, Value>();
  const renewed = new Set<StoredLine>();
  let clock = 0;
  for (const [loser, winner] of atoms.losers) {
    for (const part of partsIn(loser))
      Object.assign(part, { place: undefined, winner: winner.at + part.at - loser.at });
    for (const part of partsIn(winner))
      for (const [name, value] of Object.entries(loser.attributes))
        if (follows(name, value) && (isRegister(value) || !(name in part.attributes))) setMark(part, name, value);
    if (loser.isTerminator && loser.attributes[BLOCK]) descriptors.set(winner.at, loser.attributes[BLOCK]);
    // A restored line ranks below the move that it undoes. Another replica may have deleted the winner in favour of that move.
    if (loser.copy!.link.rank !== undefined) renewed.add(winner.line);
    clock = Math.max(clock, loser.copy!.link.clock + 1, winner.copy.link.clock + 1);
  }
  const losingEnds = new Set(
    atoms.all.flatMap(({ at, isTerminator, copy }) =>
      isTerminator && copy?.link.line && stranded.losing.has(copy.link) ? at : [],
    ),
  );

  const [shown, hidden]: [Part[], Part[]] = [[], []];
  for (const part of inDisplayedOrder(parts)) {
    const startsLine = shown.at(-1)?.isTerminator ?? true;
    const isLosingEnd = losingEnds.has(part.at);
    if (isLosingEnd ? startsLine : part.winner !== undefined) {
      hidden.push(part);
      continue;
    }
    // Code that is typed in a moved block loses the mark that it inherited, without which its line breaks would end the block.
    if (part.place && !startsLine && !part.attributes[BLOCK] && shown.at(-1)!.attributes[VERBATIM])
      [part.attributes, part.isTerminator] = [{ ...part.attributes, [VERBATIM]: true }, false];
    if (isLosingEnd) part.rewrite = "new";
    else if (part.place || renewed.has(part.line)) part.rewrite = "copy";
    const startsBlock =
      startsLine ||
      !part.place ||
      (!part.place.isAfter && markerIdOf(part.attributes) === idOf(hostOf(parts, part.place).line.descriptor));
    if (part.rewrite)
      part.attributes = filtered(
        part.attributes,
        (name) => name !== COPY && !name.startsWith(DELETED) && (name !== START || startsBlock),
      );
    shown.push(part);
  }
  inheritMarks(shown);
  const gaps = applyMarks(marks, shown, between, descriptors);
  nameSecondHalves(shown, descriptors);
  const isChanged = hidden.length + gaps.length > 0 || shown.some(({ rewrite }) => rewrite);
  return isChanged ? new Arrangement(shown, hidden, gaps, clock) : undefined;
}

const filtered = (attributes: Attributes, test: (name: string) => boolean): Attributes =>
  Object.fromEntries(Object.entries(attributes).filter(([name]) => test(name)));

/** Whether a mark follows its characters. The marks that say where a line is do not, because the move decides that. */
function follows(name: string, value: Value): boolean {
  const [id, prop] = parseRegisterName(name) ?? [];
  if (prop !== undefined) return isRegister(value) && id !== ROOT && prop !== "parent" && prop !== "slot";
  return name !== "" && name !== BLOCK && name !== START && name !== COPY && !name.startsWith(DELETED);
}

function setMark(part: Part, name: string, value: Value): void {
  const old = part.attributes[name];
  const winner = parseRegisterName(name) && isRegister(old) ? (newer(old, value as Register) as Value) : value;
  part.attributes =
    winner === null ? filtered(part.attributes, (other) => other !== name) : { ...part.attributes, [name]: winner };
}

/** Cuts all lines into parts. `cuts` are sorted offsets. */
function partsOf(lines: readonly StoredLine[], cuts: readonly number[]): Part[] {
  const parts: Part[] = [];
  let [at, next] = [0, 0];
  for (const line of lines) {
    const last = line.terminator ? at + line.length - 1 : -1;
    for (const piece of piecesOf(line)) {
      const { insert, attributes = {} } = piece;
      for (const [start, end] = [at, at + lengthOf(piece)]; at < end; at += parts.at(-1)!.length) {
        while (next < cuts.length && cuts[next]! <= at) next += 1;
        const to = Math.min(end, cuts[next] ?? end);
        parts.push({
          at,
          length: to - at,
          insert: typeof insert === "string" ? insert.slice(at - start, to - start) : insert,
          stored: attributes,
          attributes,
          line,
          isTerminator: at === last,
        });
      }
    }
  }
  return parts;
}

const hostOf = (parts: readonly Part[], { at, isAfter }: Place): Part =>
  parts[bisect(parts, (part) => part.at >= at) - Number(isAfter)]!;

/** Puts each part at its place. Parts whose places form a cycle stay where they are stored. */
function inDisplayedOrder(parts: readonly Part[]): Part[] {
  const guests = new Map<Part, [before: Part[], after: Part[]]>();
  const settled = new Set<Part>();
  for (const part of parts) {
    const path = new Set<Part>();
    for (let next = part; next.place && !settled.has(next); next = next.place ? hostOf(parts, next.place) : next) {
      if (path.has(next)) next.place = undefined;
      path.add(next);
    }
    for (const passed of path) settled.add(passed);
    if (!part.place) continue;
    const host = hostOf(parts, part.place);
    if (!guests.has(host)) guests.set(host, [[], []]);
    guests.get(host)![Number(part.place.isAfter)]!.push(part);
  }
  const order: Part[] = [];
  for (const stack = parts.filter(({ place }) => !place).reverse(); stack.length > 0;) {
    const part = stack.pop()!;
    const [before, after] = guests.get(part) ?? [];
    if (guests.delete(part)) for (const next of [...before!, part, ...after!].reverse()) stack.push(next);
    else order.push(part);
  }
  return order;
}

/** Stranded text has lost the marks that it inherited, because the move removed them. It gets those that the text on both sides has. */
function inheritMarks(shown: readonly Part[]): void {
  for (let from = 0, to = 0; from < shown.length; from = to + 1) {
    for (to = from; shown[to]?.place;) to += 1;
    const [left, right] = [shown[from - 1], shown[to]];
    if (from === to || !left || !right || left.isTerminator) continue;
    const common = filtered(
      left.attributes,
      (name) =>
        follows(name, left.attributes[name]!) &&
        !parseRegisterName(name) &&
        isSame(left.attributes[name], right.attributes[name]),
    );
    for (const part of shown.slice(from, to))
      if (!part.isTerminator) part.attributes = { ...common, ...part.attributes };
  }
}

/** The marks whose both ends lie in moved text. A move removes the marks that it has copied, so these were set concurrently. */
function strandedMarks(text: DocText, { all }: Atoms, stranded: Stranded): StrandedMark[] {
  const ranges: [from: number, to: number][] = [];
  for (const { at, length, attributes } of all) {
    if (!deletionsIn(attributes).some(({ keeps }) => keeps !== undefined)) continue;
    if (ranges.at(-1)?.[1] === at) ranges.at(-1)![1] += length;
    else ranges.push([at, at + length]);
  }
  return ranges
    .flatMap((range) => gapMarksIn(text, ...range))
    .flatMap(({ name, value, ...edges }) => {
      if (name !== BLOCK && !follows(name, value)) return [];
      const start = stranded.placeOf(edges.start);
      const end = start && stranded.placeOf(edges.end);
      if (!end) return [];
      const [from, to] = [edges.start, edges.end].map(({ dot, isRight }) => {
        const { offset, isAlive } = lineageOf(text, dot)!;
        return offset + Number(isAlive && isRight);
      });
      return { name, value, start, end, from: from!, to: to! };
    });
}

/** Sets the stranded marks on the displayed parts, and returns the offsets of those that apply. Descriptors are only collected. */
function applyMarks(
  marks: readonly StrandedMark[],
  shown: readonly Part[],
  between: (from: number, to: number) => Part[],
  descriptors: Map<number, Value>,
): number[] {
  const [starts, ends] = [
    new Map(shown.map(({ at }, i) => [at, i])),
    new Map(shown.map(({ at, length }, i) => [at + length, i + 1])),
  ];
  const indexOf = ({ at, isAfter }: Place): number => (isAfter ? ends : starts).get(at) ?? NaN;
  return marks.flatMap(({ name, value, start, end, from, to }) => {
    const [first, last] = [indexOf(start), indexOf(end)];
    // A mark that also covers text which stayed may be older than the move.
    if (!(first < last) || between(from, to).some(({ place, winner }) => !place && winner === undefined)) return [];
    const covered = shown.slice(first, last);
    const tokens = new Set(
      covered.flatMap(({ place, line }) => (place ? [] : [moveOf(line.descriptor.path.at(-1)!.props)?.[1]])),
    );
    if (tokens.size > 1 && covered.slice(0, -1).some(({ isTerminator }) => isTerminator)) return [];
    if (name !== BLOCK) for (const part of covered) setMark(part, name, value);
    else if (covered.at(-1)!.isTerminator) descriptors.set(covered.at(-1)!.at, value);
    return name === BLOCK ? [] : from;
  });
}

/** A split gives the line's ID to a new terminator, and a new ID to the old one. If the new one has followed a move, so must that ID. */
function nameSecondHalves(shown: readonly Part[], descriptors: ReadonlyMap<number, Value>): void {
  const taken = new Set<string>();
  for (const part of shown) {
    if (!part.isTerminator) continue;
    const [id, other] = [idOf(part.line.descriptor), descriptors.get(part.at)];
    if (part.place) taken.add(id);
    else if (other && taken.has(id) && ![id, ""].includes(idOf(decodeDescriptor(other))))
      part.attributes = { ...part.attributes, [BLOCK]: other };
  }
}
