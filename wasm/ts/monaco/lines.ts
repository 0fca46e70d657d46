/**
 * Converts between a text's offsets and a model's positions.
 *
 * A model gives all its lines the same end and hides a byte order mark, so its offsets differ from the text's. Its lines and columns
 * do not, because it takes each of CRLF, CR and LF for one line end.
 */
import type { Hunk } from "../text-diff.js";
import type { TextPatch } from "../types.js";
import type { Edit, Position, Range } from "./types.js";

const BOM = "\ufeff";

export const withLf = (text: string): string => text.replace(/\r\n?/g, "\n");

const splitsCrlf = (text: string, at: number): boolean => text[at - 1] === "\r" && text[at] === "\n";

/** Whether `a` ends before `b` starts, without touching it. */
const isBefore = (a: Range, b: Range): boolean =>
  a.endLineNumber < b.startLineNumber || (a.endLineNumber === b.startLineNumber && a.endColumn < b.startColumn);

/** A text as it is stored, with the offset of each line. */
export class Lines {
  #starts: number[];

  /** `hidden` is the length of the byte order mark that the model does not show. */
  constructor(
    public text: string,
    readonly hidden: number = Number(text.startsWith(BOM)),
  ) {
    this.#starts = [hidden, ...startsIn(text, 0, text.length)];
  }

  /** The model's content, with LF as its line end. */
  get value(): string {
    return withLf(this.text.slice(this.hidden));
  }

  offsetAt(lineNumber: number, column: number): number {
    return Math.min(this.text.length, (this.#starts[lineNumber - 1] ?? Infinity) + column - 1);
  }

  positionAt(offset: number): Position {
    const at = Math.max(this.hidden, Math.min(offset, this.text.length) - Number(splitsCrlf(this.text, offset)));
    const lineNumber = this.#linesUpTo(at);
    return { lineNumber, column: at - this.#starts[lineNumber - 1]! + 1 };
  }

  rangeOf(from: number, to: number): Range {
    const [start, end] = [this.positionAt(from), this.positionAt(to)];
    return {
      startLineNumber: start.lineNumber,
      startColumn: start.column,
      endLineNumber: end.lineNumber,
      endColumn: end.column,
    };
  }

  /** Applies edits of the model in order. Returns the patch of each, and the text that it removes. */
  edit(edits: readonly Edit[]): [patch: TextPatch, removed: string][] {
    const applied: [TextPatch, string][] = [];
    // An edit does not move what is before it, so a run of edits from last to first takes one pass over the text.
    let run: TextPatch[] = [];
    for (const [index, edit] of edits.entries()) {
      const [patch, next] = [this.#patchOf(edit), edits[index + 1]];
      applied.push([patch, this.text.slice(patch.at, patch.at + patch.deleted)]);
      run.push(patch);
      if (next && isBefore(next.range, edit.range)) continue;
      this.#applyRun(run);
      run = [];
    }
    return applied;
  }

  /** The patch for an edit of the model. New lines end in CRLF if the first line does. */
  #patchOf({ range, text }: Edit): TextPatch {
    const at = this.offsetAt(range.startLineNumber, range.startColumn);
    const to = this.offsetAt(range.endLineNumber, range.endColumn);
    const isCrlf = splitsCrlf(this.text, (this.#starts[1] ?? 0) - 1);
    const inserted = text.replace(/\r\n?|\n/g, isCrlf ? "\r\n" : "\n");
    // A lone CR and an LF that come together would be one line end, where the model has two.
    const isJoined = this.text[at - 1] === "\r" && (inserted[0] ?? this.text[to]) === "\n";
    return { at, deleted: to - at, inserted: isJoined ? `\n${inserted}` : inserted };
  }

  /** Applies patches that are ordered from last to first. */
  #applyRun(patches: readonly TextPatch[]): void {
    if (patches.length === 1) return this.#apply(patches[0]!);
    let [tail, end] = ["", this.text.length];
    for (const { at, deleted, inserted } of patches)
      [tail, end] = [inserted + this.text.slice(at + deleted, end) + tail, at];
    this.text = this.text.slice(0, end) + tail;
    this.#starts = [this.hidden, ...startsIn(this.text, 0, this.text.length)];
  }

  #apply({ at, deleted, inserted }: TextPatch): void {
    this.text = this.text.slice(0, at) + inserted + this.text.slice(at + deleted);
    // A line starts or not depending on the characters on both sides, so the starts at the patch's edges are found again.
    const before = this.#starts.slice(0, Math.max(1, this.#linesUpTo(at - 1)));
    const after = this.#starts.slice(Math.max(1, this.#linesUpTo(at + deleted)));
    this.#starts = before.concat(
      startsIn(this.text, Math.max(0, at - 1), at + inserted.length),
      after.map((start) => start + inserted.length - deleted),
    );
  }

  /** The lines of the text that `hunks` turn this one into. */
  after(hunks: readonly Hunk[], text: string): Lines {
    const [hunk] = hunks;
    if (!hunk || hunks.length > 1 || this.hidden !== Number(text.startsWith(BOM))) return new Lines(text);
    const next = new Lines("", this.hidden);
    [next.text, next.#starts] = [this.text, this.#starts];
    next.#apply({ at: hunk.fromA, deleted: hunk.toA - hunk.fromA, inserted: text.slice(hunk.fromB, hunk.toB) });
    next.text = text;
    return next;
  }

  /** The edits that turn a model of these lines into one of `next`, last first. */
  editsTo(next: Lines, hunks: readonly Hunk[]): Edit[] {
    const atStart = this.hidden === next.hidden ? [] : [{ fromA: 0, toA: 0, fromB: 0, toB: 0 }];
    // An edit covers a CRLF or a hidden mark whole, if it touches one before or after the change.
    const widened = joined([...atStart, ...hunks]).map(({ fromA, toA, fromB, toB }) => {
      const splits = (a: number, b: number): boolean => splitsCrlf(this.text, a) || splitsCrlf(next.text, b);
      const left = Number(splits(fromA, fromB));
      const right = Number(splits(toA, toB) || toA < this.hidden || toB < next.hidden);
      return { fromA: fromA - left, toA: toA + right, fromB: fromB - left, toB: toB + right };
    });
    return joined(widened)
      .map(({ fromA, toA, fromB, toB }) => ({
        range: this.rangeOf(fromA, toA),
        text: withLf(next.text.slice(Math.max(fromB, next.hidden), toB)),
      }))
      .reverse();
  }

  /** How many lines start at or before an offset. */
  #linesUpTo(offset: number): number {
    let [low, high] = [0, this.#starts.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#starts[middle]! <= offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** The starts of the lines whose predecessor's last character is in `from..to`. */
function startsIn(text: string, from: number, to: number): number[] {
  const starts: number[] = [];
  for (let at = from; at < to; at += 1)
    if (text[at] === "\n" || (text[at] === "\r" && text[at + 1] !== "\n")) starts.push(at + 1);
  return starts;
}

function joined(hunks: readonly Hunk[]): Hunk[] {
  const result: Hunk[] = [];
  for (const hunk of hunks) {
    const last = result.at(-1);
    if (last && hunk.fromA <= last.toA) [last.toA, last.toB] = [hunk.toA, hunk.toB];
    else result.push({ ...hunk });
  }
  return result;
}
