/** The identities of a text's characters, and what the engine knows about them. A dot names one code point, alive or deleted. */
import { cursorBytes } from "../cursor.js";
import { marksIn } from "../delta.js";
import type { TextNode } from "../text.js";
import type { DocText, Value } from "../types.js";
import { bisect } from "./blocks.js";

export interface Dot {
  /** In hexadecimal. */
  readonly replica: string;
  readonly seq: number;
}

export interface DotRun extends Dot {
  readonly count: number;
}

/** The left or right edge of a character. */
export interface Edge {
  readonly dot: Dot;
  readonly isRight: boolean;
}

export interface Lineage {
  /** For a tombstone, the offset of its gap. */
  readonly offset: number;
  readonly isAlive: boolean;
  /** The dots from this sequence number up to the described one are tombstones, each the right child of the previous. */
  readonly first: number;
  /** Where the first of them is attached in the Fugue tree. */
  readonly parent: Edge | undefined;
}

/** A mark that is anchored to a tombstone. */
export interface GapMark {
  readonly name: string;
  readonly value: Value;
  readonly start: Edge;
  readonly end: Edge;
}

export const plus = ({ replica, seq }: Dot, count: number): Dot => ({ replica, seq: seq + count });
export const formatDot = ({ replica, seq }: Dot): string => `${replica}:${seq}`;

const EMPTY_VERSION = Uint8Array.of(0);

const RUN = /^(?:([0-9a-f]{16}):)?([1-9]\d{0,14})\+([1-9]\d{0,14})$/;

/** Parses a list such as `00000000000000ff:7+3,20+1`, where a run without a replica has that of the previous one. A malformed list is empty. */
export function parseRuns(list: unknown): DotRun[] {
  const runs: DotRun[] = [];
  for (const item of typeof list === "string" ? list.split(",") : []) {
    if (item === "") break;
    const [, replica = runs.at(-1)?.replica, seq, count] = RUN.exec(item) ?? [];
    if (replica === undefined || seq === undefined) return [];
    runs.push({ replica, seq: Number(seq), count: Number(count) });
  }
  return runs;
}

export function formatRuns(runs: readonly DotRun[]): string {
  const merged: DotRun[] = [];
  for (const run of runs) {
    const last = merged.at(-1);
    if (last?.replica === run.replica && last.seq + last.count === run.seq)
      merged[merged.length - 1] = { ...last, count: last.count + run.count };
    else merged.push(run);
  }
  return merged
    .map((run, i) => `${merged[i - 1]?.replica === run.replica ? run.seq : formatDot(run)}+${run.count}`)
    .join();
}

/** Values for runs of dots. The runs may overlap. */
export class DotMap<T> {
  /** Sorted by `seq`. `reach` is the greatest end of an entry and all before it. */
  private readonly replicas = new Map<string, { seq: number; end: number; reach: number; value: T }[]>();

  constructor(values: readonly T[], runOf: (value: T) => DotRun) {
    for (const value of values) {
      const { replica, seq, count } = runOf(value);
      const entry = { seq, end: seq + count, reach: 0, value };
      if (!this.replicas.get(replica)?.push(entry)) this.replicas.set(replica, [entry]);
    }
    for (const entries of this.replicas.values()) {
      entries
        .sort((a, b) => a.seq - b.seq)
        .forEach((entry, i) => (entry.reach = Math.max(entry.end, entries[i - 1]?.reach ?? 0)));
    }
  }

  /** The values whose runs contain a dot, each with the dot's index in the run. */
  find({ replica, seq }: Dot): [value: T, index: number][] {
    const entries = this.replicas.get(replica) ?? [];
    const found: [T, number][] = [];
    for (let i = bisect(entries, (entry) => entry.seq > seq) - 1; i >= 0 && entries[i]!.reach > seq; i -= 1) {
      if (entries[i]!.end > seq) found.push([entries[i]!.value, seq - entries[i]!.seq]);
    }
    return found;
  }

  /** How many of the first dots of a run have the same values. */
  uniform({ replica, seq, count }: DotRun): number {
    const entries = this.replicas.get(replica) ?? [];
    const next = bisect(entries, (entry) => entry.seq > seq);
    let end = Math.min(seq + count, entries[next]?.seq ?? Infinity);
    for (let i = next - 1; i >= 0 && entries[i]!.reach > seq; i -= 1)
      if (entries[i]!.end > seq) end = Math.min(end, entries[i]!.end);
    return end - seq;
  }

  /** The greatest sequence number before a dot that has a value, or 0. */
  lastBefore({ replica, seq }: Dot): number {
    const entries = this.replicas.get(replica) ?? [];
    return Math.min(seq, entries[bisect(entries, (entry) => entry.seq >= seq) - 1]?.reach ?? 1) - 1;
  }
}

function edgeOf(dot: unknown, isRight: unknown): Edge {
  const [replica, seq] = (dot as string).split(":");
  return { dot: { replica: replica!, seq: Number(seq) }, isRight: isRight === true };
}

/** The dots of a range of a text, in order. */
export function runsIn(text: DocText, from: number, to: number): DotRun[] {
  const { session, handle } = text as TextNode;
  return parseRuns(session.ask((raw) => raw.textRuns(handle, from, to)));
}

/** The dots of the tombstones at an offset, in order. */
export function tombstonesAt(text: DocText, offset: number): DotRun[] {
  const { session, handle } = text as TextNode;
  return parseRuns(session.ask((raw) => raw.textGap(handle, offset)));
}

/** Returns `undefined` for a dot that the text never had, or has collected. */
export function lineageOf(text: DocText, dot: Dot): Lineage | undefined {
  const { session, handle } = text as TextNode;
  const [offset, isAlive = false, first = 0, parent, isRight] = session.ask((raw) =>
    raw.textLineage(handle, formatDot(dot)),
  );
  return offset === undefined
    ? undefined
    : { offset, isAlive, first, parent: parent === undefined ? undefined : edgeOf(parent, isRight) };
}

/** The marks that are anchored to a tombstone in or beside a range. Of overlapping marks, the last one wins. */
export function gapMarksIn(text: DocText, from: number, to: number): GapMark[] {
  const { session, handle } = text as TextNode;
  const flat = session.ask((raw) => raw.textGapMarks(handle, from, to));
  const marks: GapMark[] = [];
  for (let i = 0; i < flat.length; i += 6) {
    marks.push({
      name: flat[i] as string,
      value: flat[i + 1] as Value,
      start: edgeOf(flat[i + 2], flat[i + 3]),
      end: edgeOf(flat[i + 4], flat[i + 5]),
    });
  }
  return marks;
}

/** Sets a mark from an offset up to and including `last`, which may be a tombstone. */
export function markThrough(text: DocText, from: number, last: Dot, name: string, value: Value): void {
  const node = text as TextNode;
  const patches = marksIn(from, Math.min(text.length, (lineageOf(text, last)?.offset ?? from) + 1));
  node.session.write(node, (raw) => raw.textMarkThrough(node.handle, from, formatDot(last), name, value), { patches });
}

/** Runs an undo, and also returns the dots that it has restored in any text of the document. */
export function restoredBy<T>(text: DocText, undo: () => T): [result: T, restored: { old: DotRun; now: DotRun }[]] {
  const { session } = text as TextNode;
  const version = session.ask((raw) => raw.version());
  return [undo(), allRestored(text, version)];
}

/** The dots that undos have restored since a version, or ever. */
export function allRestored(text: DocText, since: Uint8Array = EMPTY_VERSION): { old: DotRun; now: DotRun }[] {
  const runs = parseRuns((text as TextNode).session.ask((raw) => raw.restoredSince(since)));
  return runs.flatMap((old, i) => (i % 2 === 0 ? { old, now: runs[i + 1]! } : []));
}

/** The character that a valid text cursor holds on to, unless it is at an end of the text. */
export function edgeOfCursor(cursor: string): Edge | undefined {
  // A cursor is a flag byte, eight bytes of replica ID, the sequence number as a varint, and an offset.
  const bytes = cursorBytes(cursor);
  if ((bytes[0]! & 2) === 0) return undefined;
  const replica = new DataView(bytes.buffer).getBigUint64(1, true).toString(16).padStart(16, "0");
  const digits = bytes.subarray(9, bytes.findIndex((byte, i) => i >= 9 && byte < 0x80) + 1);
  return {
    dot: { replica, seq: digits.reduceRight((seq, byte) => seq * 128 + (byte & 0x7f), 0) },
    isRight: (bytes[0]! & 1) === 1,
  };
}
