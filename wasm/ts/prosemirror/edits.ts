/** Writing, step 3: collects changes at offsets of the unchanged text, and applies them together. */
import { Mark } from "prosemirror-model";
import type { Schema } from "prosemirror-model";

import type { Attributes, DeltaInsert, DocText, Value } from "../types.js";
import { decodeMarks } from "./codec.js";
import { BLOCK, DELETED, START, VERBATIM, isStructural } from "./format.js";
import type { Deletion } from "./format.js";
import { lengthOf } from "./lines.js";
import { changedKeys, isSame } from "./values.js";

/** How many deletions are remembered at one place. A character shows a limited number of marks. */
const DELETIONS_MAX = 8;

interface Splice {
  readonly pieces: { insert: DeltaInsert["insert"]; readonly attributes: Attributes }[];
  deleted: number;
  deletion?: Deletion | undefined;
  gap?: Deletion;
}

export class Edits {
  private readonly marks = new Map<string, { from: number; to: number; value: Value }[]>();
  private readonly splices = new Map<number, Splice>();
  private lastDelete: { end: number; splice: Splice } | undefined;

  constructor(
    private readonly schema: Schema,
    private readonly text: DocText,
    private readonly random = (): number => Math.random(),
  ) {}

  /** Sets marks on stored characters. `null` removes a mark. */
  mark(from: number, length: number, changes: Attributes): void {
    for (const name in changes) {
      const ranges = this.marks.get(name) ?? [];
      const last = ranges.at(-1);
      if (last?.to === from && isSame(last.value, changes[name])) last.to += length;
      else ranges.push({ from, to: from + length, value: changes[name]! });
      this.marks.set(name, ranges);
    }
  }

  /** Insertions at one offset keep their order. */
  insert(at: number, insert: DeltaInsert["insert"], attributes: Attributes): void {
    const { pieces } = this.spliceAt(at);
    const last = pieces.at(-1);
    if (last?.attributes === attributes && typeof last.insert === "string" && typeof insert === "string") last.insert += insert;
    else pieces.push({ insert, attributes });
  }

  /** Must follow all insertions. `deletion` describes whole lines. */
  delete(at: number, length: number, deletion?: Deletion): void {
    if (length === 0) return;
    const last = this.lastDelete;
    const splice = last?.end === at && last.splice.deletion === deletion && !this.splices.has(at) ? last.splice : this.spliceAt(at);
    splice.deleted += length;
    splice.deletion = deletion;
    this.lastDelete = { end: at + length, splice };
  }

  /** Gives the lines that are deleted at `at` a second mark, which covers only what others insert just before them. */
  markGap(at: number, gap: Deletion): void {
    this.spliceAt(at).gap = gap;
  }

  private spliceAt(at: number): Splice {
    if (!this.splices.has(at)) this.splices.set(at, { pieces: [], deleted: 0 });
    return this.splices.get(at)!;
  }

  apply(): void {
    const { text } = this;
    for (const [name, ranges] of this.marks) for (const { from, to, value } of ranges) text.mark(from, to, name, value);
    let growth = 0;
    for (const [offset, { pieces, deleted, deletion, gap }] of [...this.splices].sort(([a], [b]) => a - b)) {
      const [only] = pieces;
      if (pieces.length === 1 && typeof only!.insert === "string" && !only!.attributes[BLOCK]) this.type(offset + growth, only!.insert, only!.attributes);
      else if (only) text.applyDelta([{ retain: offset + growth }, ...pieces]);
      for (const piece of pieces) growth += lengthOf(piece);
      if (deletion) this.deleteLines(offset + growth, deleted, deletion, gap);
      else if (deleted > 0) text.delete(offset + growth, deleted);
      growth -= deleted;
    }
  }

  /** Inserts text that inherits the registers around it, so that an ordinary keystroke writes no mark. */
  private type(at: number, typed: string, wanted: Attributes): void {
    const { text, schema } = this;
    text.insert(at, typed);
    const inherited = text.toDelta(at, at + typed.length)[0]!.attributes ?? {};
    const looksRight = Mark.sameSet(decodeMarks(schema, inherited), decodeMarks(schema, wanted));
    for (const name of changedKeys(inherited, wanted)) {
      if (isStructural(name) ? [BLOCK, START, VERBATIM].includes(name) : !looksRight) text.mark(at, at + typed.length, name, wanted[name] ?? null);
    }
  }

  /**
   * Deletes lines under a mark that tells readers which concurrent text was typed in them. The engine drops a mark that covers nothing,
   * so this one includes live characters: the two before it, as a concurrent join deletes the first of them, or else the one after it.
   */
  private deleteLines(at: number, length: number, deletion: Deletion, gap: Deletion | undefined): void {
    const { text } = this;
    const marksOn = (from: number, to: number): string[] => text.toDelta(from, to).flatMap(({ attributes = {} }) => Object.keys(attributes));
    // An earlier mark is about to lose its live characters. A placeholder lands behind its range and extends the new mark over it.
    if (marksOn(at, at + length).some((name) => name.startsWith(DELETED))) text.insert(at + length++, " ");
    const [from, to] = at > 0 ? [this.boundary(Math.max(0, at - 2), -1), at + length] : [0, this.boundary(Math.min(length + 1, text.length), 1)];
    const used = marksOn(from, to);
    const names = Array.from({ length: DELETIONS_MAX }, (_, i) => DELETED + i);
    const free = names.filter((name) => !used.includes(name));
    // A random name makes it unlikely that a concurrent deletion hides this one.
    const [name = names[0]!] = free.splice(Math.floor(this.random() * free.length), 1);
    text.mark(from, to, name, deletion);
    if (gap && free[0]) text.mark(from, this.boundary(at + 1, 1), free[0], gap);
    text.delete(at, length);
  }

  /** Moves an offset out of a surrogate pair. */
  private boundary(offset: number, direction: 1 | -1): number {
    return (this.text.toString().charCodeAt(offset) & 0xfc00) === 0xdc00 ? offset + direction : offset;
  }
}
