/** Reading, step 1: splits a text into lines at its terminators, and each line into segments at its start markers. */
import type { Attributes, DeltaInsert, DocText, Value } from "../types.js";
import {
  BLOCK,
  COPY,
  DELETED,
  START,
  VERBATIM,
  decodeDescriptor,
  idOf,
  isDeletion,
  isId,
  isRegister,
  parseRegisterName,
} from "./format.js";
import type { Deletion, Descriptor, Register } from "./format.js";
import { isObject, isSame, keyOf } from "./values.js";

export interface StoredLine {
  /** The offset in the text. */
  at: number;
  /** Includes the terminator. */
  length: number;
  /** There is more than one only after concurrent edits, or edits by another kind of editor. */
  readonly segments: Segment[];
  /** The terminator's marks. The last line of a text may have no terminator. */
  terminator?: Attributes;
  descriptor: Descriptor;
  /** The line's register and deletion marks, by name. */
  readonly registers: Record<string, Register>;
  readonly deletions: Deletion[];
  /** The values of its link marks, if it has any. */
  links?: Value[] | undefined;
  /** See {@link characterId}. */
  derivedId?: string;
}

export interface Segment {
  readonly line: StoredLine;
  /** The offset in the line. */
  readonly from: number;
  length: number;
  pieces: DeltaInsert[];
  /** The content of the start marker, if there is one. */
  readonly id?: string | undefined;
  descriptor?: Descriptor | undefined;
}

const PLAIN = decodeDescriptor(undefined);

export const lengthOf = ({ insert }: DeltaInsert): number => (typeof insert === "string" ? insert.length : 1);
export const startOf = ({ line, from }: Segment): number => line.at + from;

/** Whether a line touches the deletion mark of a move that has links. */
export const hasMoveMark = ({ deletions }: StoredLine): boolean => deletions.some(({ keeps }) => keeps !== undefined);

/** The length of the text at a line's start that is outside its block: it precedes the block's start marker, or the line has no terminator. */
export const looseLength = ({ segments, terminator, descriptor, length }: StoredLine): number =>
  terminator ? (segments.find(({ id }) => id === idOf(descriptor))?.from ?? 0) : length;

/** The delta of a line, with its terminator. */
export const piecesOf = ({ segments, terminator }: StoredLine): DeltaInsert[] => [
  ...segments.flatMap(({ pieces }) => pieces),
  ...(terminator ? [{ insert: "\n", attributes: terminator }] : []),
];

/** The part of a delta between two offsets. */
export function slicePieces(pieces: readonly DeltaInsert[], from: number, to: number): DeltaInsert[] {
  let start = 0;
  return pieces.flatMap((piece) => {
    const [first, last] = [Math.max(0, from - start), Math.min(lengthOf(piece), to - start)];
    start += lengthOf(piece);
    return first >= last
      ? []
      : typeof piece.insert === "string"
        ? { ...piece, insert: piece.insert.slice(first, last) }
        : piece;
  });
}

/** Concatenates deltas, and merges the text on both sides of a seam if its marks are equal. */
export function joinPieces(...deltas: (readonly DeltaInsert[])[]): DeltaInsert[] {
  return deltas.reduce<DeltaInsert[]>((joined, delta) => {
    const [last, first] = [joined.at(-1), delta[0]];
    if (
      typeof last?.insert !== "string" ||
      typeof first?.insert !== "string" ||
      !isSame(last.attributes ?? {}, first.attributes ?? {})
    )
      return joined.concat(delta);
    return joined.slice(0, -1).concat({ ...last, insert: last.insert + first.insert }, delta.slice(1));
  }, []);
}

export function sliceSegment({ line, from: start, pieces }: Segment, from: number, to: number): Segment {
  return { line, from: start + from, length: to - from, pieces: slicePieces(pieces, from, to) };
}

/** Parses a part of a text that begins at offset `at`, the start of a line. */
export function parseLines(delta: readonly DeltaInsert[], at: number): StoredLine[] {
  const lines: StoredLine[] = [];
  const add = (insert: DeltaInsert["insert"], attributes: Attributes, isTerminator: boolean): void => {
    let line = lines.at(-1);
    if (!line || line.terminator)
      lines.push((line = { at, length: 0, segments: [], descriptor: PLAIN, registers: {}, deletions: [] }));
    const segment = segmentFor(line, attributes);
    for (const name in attributes) {
      const value = attributes[name];
      if (isRegister(value) && parseRegisterName(name)) line.registers[name] = newer(line.registers[name], value);
      else if (name.startsWith(DELETED) && isDeletion(value)) line.deletions.push(value);
      else if (name === COPY) (line.links ??= []).push(value!);
    }
    const piece = { insert, attributes };
    line.length += lengthOf(piece);
    at += lengthOf(piece);
    if (isTerminator) {
      line.terminator = attributes;
      if (attributes[BLOCK]) line.descriptor = decodeDescriptor(attributes[BLOCK]);
    } else {
      segment.pieces.push(piece);
      segment.length += lengthOf(piece);
    }
  };
  for (const { insert, attributes = {} } of delta) {
    // A concurrent change to code may cover a new terminator, which still ends its line.
    const isVerbatim = attributes[VERBATIM] && !(isObject(attributes[BLOCK]) && attributes[BLOCK]["ids"]);
    if (typeof insert !== "string" || isVerbatim) add(insert, attributes, false);
    else for (const part of insert.match(/\n|[^\n]+/g) ?? []) add(part, attributes, part === "\n");
  }
  return lines;
}

function segmentFor(line: StoredLine, { [START]: marker }: Attributes): Segment {
  const decoded = isObject(marker) ? decodeDescriptor(marker) : undefined;
  const descriptor = decoded?.isLegacy ? undefined : decoded;
  const id = descriptor ? idOf(descriptor) : isId(marker) ? marker : undefined;
  let segment = line.segments.at(-1);
  if (!segment || (id !== undefined && id !== segment.id))
    line.segments.push((segment = { line, from: line.length, length: 0, pieces: [], id }));
  segment.descriptor ??= descriptor;
  return segment;
}

/** The register that wins. Concurrent writes have equal clocks and are ordered by value. */
export function newer(a: Register | undefined, b: Register): Register {
  return a && (a[0] === b[0] ? keyOf(a) >= keyOf(b) : a[0] > b[0]) ? a : b;
}

/** An ID that every replica derives alike from the character at an offset: its replica ID and sequence number. */
export function characterId(text: DocText, offset: number): string {
  // A cursor is a flag byte, eight bytes of replica ID, the sequence number as a varint, and an offset.
  const bytes = atob(text.cursor(offset, "right"));
  let end = 9;
  while (bytes.charCodeAt(end) >= 0x80) end += 1;
  return btoa(bytes.slice(1, end + 1)).replaceAll("=", "");
}
