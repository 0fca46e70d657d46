/** Writing, step 3: collects changes at offsets of the unchanged text, and applies them together. */
import { Mark } from "prosemirror-model";
import type { Schema } from "prosemirror-model";

import type { Attributes, DeltaInsert, DocText, Value } from "../types.js";
import { decodeMarks } from "./codec.js";
import { deleteLines } from "./deletions.js";
import { runsIn } from "./dots.js";
import { BLOCK, START, VERBATIM, isStructural } from "./format.js";
import type { Deletion } from "./format.js";
import { lengthOf } from "./lines.js";
import { ancestryIn, joinAncestries, writeLink } from "./links.js";
import { changedKeys, isSame } from "./values.js";

/** The inline marks that the engine does not expand by default. */
const FIXED_MARKS = ["link", "comment"];

/** The stored characters that an insertion copies. The edit must delete them. */
export interface Copied {
  readonly from: number;
  /** The least clock of the link. */
  readonly clock?: number;
  /** For a terminator: the line's ID, or "" unless the whole line is copied. */
  readonly line?: string;
}

interface Piece {
  insert: DeltaInsert["insert"];
  readonly attributes: Attributes;
  readonly copied: Copied | undefined;
}

/** Consecutive pieces that get one link. `offset` counts from the start of their splice. */
interface NewLink {
  readonly offset: number;
  length: number;
  readonly sources: [from: number, to: number][];
  last: Copied;
}

interface Splice {
  readonly pieces: Piece[];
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
    private readonly growsLinks = true,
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
  insert(at: number, insert: DeltaInsert["insert"], attributes: Attributes, copied?: Copied): void {
    const { pieces } = this.spliceAt(at);
    const last = pieces.at(-1);
    if (
      last?.attributes === attributes &&
      !copied &&
      !last.copied &&
      typeof last.insert === "string" &&
      typeof insert === "string"
    )
      last.insert += insert;
    else pieces.push({ insert, attributes, copied });
  }

  /** Must follow all insertions. `deletion` describes whole lines. */
  delete(at: number, length: number, deletion?: Deletion): void {
    if (length === 0) return;
    const last = this.lastDelete;
    const splice =
      last?.end === at && last.splice.deletion === deletion && !this.splices.has(at) ? last.splice : this.spliceAt(at);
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
    for (const [name, ranges] of this.marks)
      for (const { from, to, value } of ranges) this.setMark(from, to, name, value);
    // The originals must be read before they are deleted.
    const splices = [...this.splices]
      .sort(([a], [b]) => a - b)
      .map(([offset, splice]) => {
        const links = linksFor(splice.pieces).map((link) => ({
          ...link,
          ancestry: joinAncestries(link.sources.map((range) => ancestryIn(text, ...range))),
        }));
        return [offset, splice, links] as const;
      });
    let growth = 0;
    for (const [offset, { pieces, deleted, deletion, gap }, links] of splices) {
      const [only] = pieces;
      const inside = deletion ? 0 : this.offsetInsideMarks(offset + growth, deleted, pieces);
      if (inside > 0) {
        let at = offset + growth + inside;
        for (const { insert, attributes } of pieces) {
          this.type(at, insert as string, attributes);
          at += (insert as string).length;
        }
        text.delete(offset + growth, inside);
      } else if (pieces.length === 1 && typeof only!.insert === "string" && !only!.attributes[BLOCK] && !only!.copied)
        this.type(offset + growth, only!.insert, only!.attributes);
      else if (only) this.insertPieces(offset + growth, pieces);
      for (const {
        offset: inner,
        length,
        ancestry,
        last: { line, clock = 0 },
      } of links) {
        const range = [offset + growth + inner, offset + growth + inner + length] as const;
        writeLink(text, [range], runsIn(text, ...range), { ...ancestry, clock: Math.max(clock, ancestry.clock) }, line);
      }
      for (const piece of pieces) growth += lengthOf(piece);
      if (deletion) deleteLines(text, offset + growth, deleted, [deletion, gap], this.random);
      else if (deleted > inside) text.delete(offset + growth, deleted - inside);
      growth -= deleted;
    }
  }

  /**
   * Whether the editor extends a mark at its end although the engine by default does not. Typing there must inherit the mark.
   * If it set the mark itself, it would keep a link that another user has just removed.
   */
  private mustGrow(name: string): boolean {
    const kind = name.split(":", 1)[0]!;
    const type = FIXED_MARKS.includes(kind) ? this.schema.marks[kind] : undefined;
    return this.growsLinks && type !== undefined && type.spec.inclusive !== false;
  }

  private setMark(from: number, to: number, name: string, value: Value): void {
    this.text.mark(from, to, name, value, this.mustGrow(name) ? { expand: "after" } : undefined);
  }

  private insertPieces(at: number, pieces: readonly Piece[]): void {
    this.text.applyDelta([{ retain: at }, ...pieces]);
    const growing = new Edits(this.schema, this.text);
    for (const piece of pieces) {
      for (const [name, value] of Object.entries(piece.attributes))
        if (this.mustGrow(name)) growing.mark(at, lengthOf(piece), { [name]: value });
      at += lengthOf(piece);
    }
    growing.apply();
  }

  /**
   * Text that replaces the start of a marked passage goes after its first character, whose length this returns. It then inherits the
   * marks. If it set them itself, it would keep a mark that another user has just removed.
   */
  private offsetInsideMarks(at: number, deleted: number, pieces: readonly Piece[]): number {
    const { text, schema } = this;
    const isPlain = ({ insert, attributes, copied }: Piece): boolean =>
      typeof insert === "string" && !attributes[BLOCK] && !copied;
    if (deleted === 0 || pieces.length === 0 || !pieces.every(isPlain)) return 0;
    const wanted = decodeMarks(schema, pieces[0]!.attributes);
    if (wanted.length === 0) return 0;
    const [{ insert, attributes = {} }] = text.toDelta(at, at + deleted) as [DeltaInsert];
    if (typeof insert !== "string" || !Mark.sameSet(decodeMarks(schema, attributes), wanted)) return 0;
    return String.fromCodePoint(insert.codePointAt(0)!).length;
  }

  /** Inserts text that inherits the registers around it, so that an ordinary keystroke writes no mark. */
  private type(at: number, typed: string, wanted: Attributes): void {
    const { text, schema } = this;
    text.insert(at, typed);
    const inherited = text.toDelta(at, at + typed.length)[0]!.attributes ?? {};
    const looksRight = Mark.sameSet(decodeMarks(schema, inherited), decodeMarks(schema, wanted));
    for (const name of changedKeys(inherited, wanted)) {
      if (isStructural(name) ? [BLOCK, START, VERBATIM].includes(name) : !looksRight)
        this.setMark(at, at + typed.length, name, wanted[name] ?? null);
    }
  }
}

/** A link ends with its line. */
function linksFor(pieces: readonly Piece[]): NewLink[] {
  const links: NewLink[] = [];
  let [offset, open]: [number, NewLink | undefined] = [0, undefined];
  for (const piece of pieces) {
    const [{ copied }, length] = [piece, lengthOf(piece)];
    if (copied) {
      if (!open) links.push((open = { offset, length: 0, sources: [], last: copied }));
      const source = open.sources.at(-1);
      if (source?.[1] === copied.from) source[1] += length;
      else open.sources.push([copied.from, copied.from + length]);
      [open.length, open.last] = [open.length + length, copied];
    }
    if (!copied || copied.line !== undefined) open = undefined;
    offset += length;
  }
  return links;
}
