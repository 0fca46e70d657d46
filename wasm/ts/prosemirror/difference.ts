/** What leads from some pieces of a text to others. */
import type { Attributes, DeltaInsert, DeltaOp, Value } from "../types.js";
import { isSame, keyOf } from "./write.js";

/** A piece, character by character. */
interface Unit {
  /** The character, or what an embed holds. */
  readonly what: string;
  readonly width: number;
  /** Its marks: equal ones are the same string. */
  readonly look: string;
  readonly piece: DeltaInsert;
}

/** Where two lists begin to differ, and where they end to: `[start, endA, endB]`. The beginnings are compared up to `most`. */
export function unlike<T>(a: readonly T[], b: readonly T[], same: (x: T, y: T) => boolean, most = Infinity): [number, number, number] {
  let [start, endA, endB] = [0, a.length, b.length];
  while (start < Math.min(most, endA, endB) && same(a[start]!, b[start]!)) start += 1;
  while (Math.min(endA, endB) > start && same(a[endA - 1]!, b[endB - 1]!)) [endA, endB] = [endA - 1, endB - 1];
  return [start, endA, endB];
}

/**
 * The operations that make the first pieces the second. What is the same stays, and so do characters of which only the marks differ: these
 * change by what differs. Nothing is taken for the same from offset `most` on if it needs not be: in "hello" the second "l" may be what is new.
 */
export function difference(before: readonly DeltaInsert[], now: readonly DeltaInsert[], most = Infinity): DeltaOp[] {
  const [a, b] = [unitsOf(before), unitsOf(now)];
  let [count, width] = [0, 0];
  while (count < a.length && width < most) width += a[count++]!.width;
  const [start, endA, endB] = unlike(a, b, (x, y) => x.what === y.what && x.look === y.look, count);
  const rest = unlike(a.slice(start, endA), b.slice(start, endB), (x, y) => x.what === y.what);
  const [from, toA, toB] = rest.map((at) => at + start) as typeof rest;

  const ops: DeltaOp[] = [];
  retain(ops, a, b, 0, 0, from);
  if (toA > from) ops.push({ delete: widthOf(a.slice(from, toA)) });
  insert(ops, b.slice(from, toB));
  retain(ops, a, b, toA, toB, a.length - toA);
  while (ops.length > 0 && isIdle(ops.at(-1)!)) ops.pop();
  return ops;
}

/** Whether an operation only goes on, which the end of a delta needs not. */
const isIdle = ({ retain, attributes }: DeltaOp) => retain !== undefined && attributes === undefined;

function unitsOf(pieces: readonly DeltaInsert[]): Unit[] {
  return pieces.flatMap((piece) => {
    const { insert, attributes } = piece;
    const look = attributes ? keyOf(attributes) : "";
    if (typeof insert !== "string") return [{ what: keyOf(insert), width: 1, look, piece }];
    return Array.from(insert, (what) => ({ what, width: what.length, look, piece }));
  });
}

const widthOf = (units: readonly Unit[]): number => units.reduce((width, unit) => width + unit.width, 0);

/** Goes over characters that stay, and changes their marks. */
function retain(ops: DeltaOp[], a: readonly Unit[], b: readonly Unit[], atA: number, atB: number, count: number): void {
  for (let i = 0; i < count; ) {
    const [old, now] = [a[atA + i]!, b[atB + i]!];
    let width = 0;
    for (; i < count && a[atA + i]!.look === old.look && b[atB + i]!.look === now.look; i += 1) width += a[atA + i]!.width;
    const attributes = old.look === now.look ? undefined : change(old.piece.attributes, now.piece.attributes);
    ops.push(attributes ? { retain: width, attributes } : { retain: width });
  }
}

function change(old: Attributes = {}, now: Attributes = {}): Attributes {
  const changed: Record<string, Value> = {};
  for (const name of Object.keys(old)) if (now[name] === undefined) changed[name] = null;
  for (const [name, value] of Object.entries(now)) {
    if (!isSame(old[name], value)) changed[name] = value;
  }
  return changed;
}

function insert(ops: DeltaOp[], units: readonly Unit[]): void {
  for (let i = 0; i < units.length; ) {
    const { piece } = units[i]!;
    const start = i;
    while (i < units.length && units[i]!.piece === piece) i += 1;
    const what = typeof piece.insert === "string" ? units.slice(start, i).map((unit) => unit.what).join("") : piece.insert;
    ops.push(piece.attributes ? { insert: what, attributes: piece.attributes } : { insert: what });
  }
}
