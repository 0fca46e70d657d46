import { isEmbed } from "./check.js";
import { covering } from "./covering.js";
import { DriftwoodError } from "./error.js";
import type { DeltaInsert, DeltaOp, TextPatch } from "./types.js";

/** Kinds of operation, as `core.js` numbers them. */
const RETAIN = 0;
const INSERT = 1;
const EMBED = 2;
const DELETE = 3;

/** What an operation is, and what of; checked. */
function read(op: DeltaOp, index: number): [kind: number, what: unknown] {
  const wrong = (message: string) => new DriftwoodError("INVALID_ARGUMENT", `operation ${index}: ${message}`);
  if (typeof op !== "object" || op === null) throw wrong("must be an object");
  const named = (["retain", "insert", "delete"] as const).filter((name) => op[name] !== undefined);
  const [name] = named;
  if (name === undefined || named.length > 1) throw wrong("must have one of insert, retain and delete");
  const what: unknown = op[name];
  if (name === "insert") {
    if (typeof what === "string") return [INSERT, what];
    if (isEmbed(what)) return [EMBED, what];
    throw wrong("insert must be a string or an object");
  }
  if (!Number.isInteger(what) || (what as number) < 0) throw wrong("a length must be a non-negative integer");
  return [name === "retain" ? RETAIN : DELETE, Math.min(what as number, 0xffff_ffff)];
}

/** A delta as the module takes it: `[kind, what, attributes]*`. */
export function flatDelta(ops: readonly DeltaOp[]): unknown[] {
  if (!Array.isArray(ops)) throw new DriftwoodError("INVALID_ARGUMENT", "a delta must be an array of operations");
  // Skipping the holes of a huge sparse array takes minutes.
  if (ops.length > 2 ** 24) throw new DriftwoodError("LIMIT_VALUE", "a delta has at most 16,777,216 operations; apply it in parts");
  return ops.flatMap((op: DeltaOp, index) => [...read(op, index), op.attributes ?? undefined]);
}

/** Say among patches that marks changed between two offsets. */
export const marksIn = (start: number, end: number): TextPatch[] => [start, end].map((at) => ({ at, deleted: 0, inserted: "" }));

/** Whether a patch says that and nothing else. */
export const isMarks = ({ deleted, inserted }: TextPatch): boolean => deleted === 0 && inserted === "";

/** What a delta, as the module takes it, does to the characters, and whether it changes marks of others than it inserts. */
export function patchesOf(flat: readonly unknown[]): TextPatch[] {
  const patches: TextPatch[] = [];
  let at = 0;
  let marked: [start: number, end: number] | undefined;
  for (let i = 0; i < flat.length; i += 3) {
    const [kind, what, attributes] = flat.slice(i, i + 3);
    if (kind === RETAIN) {
      if (attributes !== undefined) marked = [marked?.[0] ?? at, at + (what as number)];
      at += what as number;
      continue;
    }
    const inserted = kind === INSERT ? (what as string) : kind === EMBED ? "\ufffc" : "";
    const deleted = kind === DELETE ? (what as number) : 0;
    if (inserted !== "" || deleted > 0) patches.push({ at, deleted, inserted });
    at += inserted.length;
  }
  return marked ? [...patches, ...marksIn(...marked)] : patches;
}

/** A delta of what the module hands out: `[insert, attributes or undefined]*`. */
export function insertsOf(flat: readonly unknown[]): DeltaInsert[] {
  const ops: unknown[] = [];
  for (let i = 0; i + 1 < flat.length; i += 2) {
    const [insert, attributes] = [flat[i], flat[i + 1]];
    ops.push(Object.freeze(attributes === undefined ? { insert } : { insert, attributes }));
  }
  return Object.freeze(ops) as DeltaInsert[];
}

/** The delta of a text after some changes, from the one before; `read` gives that of a range. */
export function amended(ops: DeltaInsert[], patches: readonly TextPatch[], read: (start: number, end: number) => DeltaInsert[]): DeltaInsert[] {
  if (patches.length === 0) return ops;
  const { start, end } = covering(patches);
  const grown = patches.reduce((sum, { deleted, inserted }) => sum - deleted + inserted.length, 0);
  // Those that only touch the range are read too: they may be one with what is in it now.
  let [first, from, next, to] = [0, 0, 0, 0];
  for (const { insert } of ops) {
    if (to > end - grown) break;
    next += 1;
    to += typeof insert === "string" ? insert.length : 1;
    if (to < start) [first, from] = [next, to];
  }
  // What is frozen is sliced slowly.
  const all = [...ops];
  return Object.freeze(all.slice(0, first).concat(read(from, to + grown), all.slice(next))) as DeltaInsert[];
}
