/** Applies the steps of an outdated transform to the same content in the current page. It refuses a step rather than guess its place. */
import type { Node, ResolvedPos } from "prosemirror-model";
import { Step, StepMap, Transform } from "prosemirror-transform";

import { DriftwoodError } from "../error.js";
import { spell } from "./align.js";
import { compose, find, invert, keptBy, pairing, within } from "./pairing.js";
import type { Pair, Pairing } from "./pairing.js";
import { roleOf } from "./tables.js";

type Range = readonly [from: number, to: number];

/** The positions in the JSON of ProseMirror's steps. */
type Positions = Partial<Record<"from" | "to" | "gapFrom" | "gapTo" | "pos", number>>;

const LETTER = /[\p{Lu}\p{Ll}\p{N}]/u;
/** Scripts that are written without spaces count each character as a word. */
const WORDS = /[\p{Lu}\p{Ll}\p{N}\p{M}]+|\p{L}/gu;

const textOf = (doc: Node, from: number, to: number): string => spell(doc, from, to, () => "\ufffc");
const isLetter = (doc: Node, pos: number): boolean => LETTER.test(textOf(doc, pos, pos + 1));
const contentAt = ($pos: ResolvedPos, depth = $pos.depth): Range => [$pos.start(depth), $pos.end(depth)];

function conflict(cause?: unknown): never {
  throw new DriftwoodError(
    "EDIT_CONFLICT",
    "the edit was not stored because the content it applied to has changed; read the page again and repeat the edit",
    cause ? { cause } : undefined,
  );
}

/**
 * `pairs` relates the document from which the transform began to `doc`. Also returns the pairing of the two results.
 * Throws `EDIT_CONFLICT` if a step has no certain place.
 */
export function relocate({ steps, docs, doc: result }: Transform, doc: Node, pairs: Pairing): [Transform, Pairing] {
  const relocated = new Transform(doc);
  if (result.eq(doc)) return [relocated, keptBy(StepMap.empty)];
  steps.forEach((step, i) => {
    const json = step.toJSON() as Positions & { stepType: string };
    const moved = Step.fromJSON(doc.type.schema, {
      ...json,
      ...new Locator(docs[i]!, relocated.doc, pairs).positions(json),
    });
    try {
      relocated.step(moved);
    } catch (cause) {
      conflict(cause);
    }
    // A block that has become code ignores marks without an error.
    const isMarked = (node: Node, { from, to, mark }: Step & Positions & { mark?: Node["marks"][number] }): boolean =>
      mark !== undefined && node.rangeHasMark(from!, to!, mark);
    if (json.stepType === "addMark" && isMarked(docs[i + 1] ?? result, step) && !isMarked(relocated.doc, moved))
      conflict();
    const [inserted, copies] = [insertedBy(step), insertedBy(moved)];
    const kept = compose(compose(invert(keptBy(step.getMap())), pairs), keptBy(moved.getMap()));
    pairs = pairing([...kept, ...inserted.map(([a, end], n): Pair => ({ a, b: copies[n]![0], length: end - a }))]);
  });
  return [relocated, pairs];
}

function insertedBy(step: Step): Range[] {
  const ranges: Range[] = [];
  step.getMap().forEach((_from, _to, from, to) => ranges.push([from, to]));
  return ranges;
}

/** Finds the positions of `before` in `after`. */
class Locator {
  private readonly inverse: Pairing;

  constructor(
    private readonly before: Node,
    private readonly after: Node,
    private readonly pairs: Pairing,
  ) {
    this.inverse = invert(pairs);
  }

  positions({
    stepType,
    from = 0,
    to = 0,
    gapFrom = 0,
    gapTo = 0,
    pos = 0,
  }: Positions & { stepType: string }): Positions {
    switch (stepType) {
      case "docAttr":
        return {};
      case "attr":
      case "addNodeMark":
      case "removeNodeMark": {
        const at = find(this.pairs, pos) ?? conflict();
        this.checkContext(
          [pos, pos + this.before.nodeAt(pos)!.nodeSize],
          [at, at + (this.after.nodeAt(at) ?? conflict()).nodeSize],
        );
        return { pos: at };
      }
      case "addMark":
      case "removeMark":
      case "replaceAround":
      case "replace": {
        const [start, end] =
          from === to ? this.point(from) : stepType === "replace" ? this.replaced(from, to) : this.span(from, to);
        this.checkWordEdge(from, start);
        this.checkWordEdge(to, end);
        this.checkContext([from, to], [start, end]);
        if (stepType.startsWith("replace")) this.checkTable(this.before.resolve(from), this.after.resolve(start));
        if (stepType !== "replaceAround") return { from: start, to: end };
        if (
          (from < gapFrom && find(this.pairs, from, gapFrom - from) === undefined) ||
          (gapTo < to && find(this.pairs, gapTo, to - gapTo) === undefined)
        )
          conflict();
        this.checkMarkup(from, gapFrom, start);
        return { from: start, to: end, gapFrom: start + gapFrom - from, gapTo: end - (to - gapTo) };
      }
      default:
        return conflict();
    }
  }

  /** A range to replace. It must be unchanged, apart from the marks of inline content. */
  private replaced(from: number, to: number): Range {
    const { before, after } = this;
    const start = find(this.pairs, from, to - from) ?? conflict();
    const end = start + to - from;
    const $from = before.resolve(from);
    const isInline = $from.parent.inlineContent && to <= $from.end();
    if (
      isInline
        ? textOf(before, from, to) !== textOf(after, start, end)
        : !before.slice(from, to).eq(after.slice(start, end))
    )
      conflict();
    return [start, end];
  }

  /** A step that replaces the opening tokens `from..to`, as `setNodeMarkup` does, must not revert a type or an attribute that it has not seen. */
  private checkMarkup(from: number, to: number, start: number): void {
    for (let pos = from; pos < to; pos += 1) {
      const [old, now] = [this.before.nodeAt(pos), this.after.nodeAt(start + pos - from)];
      if (old?.isBlock && !(now && old.sameMarkup(now))) conflict();
    }
  }

  /** A range to mark or wrap. Its inside may have been edited, but nothing may have moved in or out. */
  private span(from: number, to: number): Range {
    const [start, end] = [find(this.pairs, from) ?? conflict(), (find(this.pairs, to - 1) ?? conflict()) + 1];
    const isInside = (pairs: readonly Pair[], low: number, high: number): boolean =>
      pairs.every(({ b, length }) => b >= low && b + length <= high);
    if (!isInside(within(this.pairs, from, to), start, end) || !isInside(within(this.inverse, start, end), from, to))
      conflict();
    return [start, end];
  }

  /** A place to insert at. In text it stays with the word that it touches. Between blocks it needs both neighbours. */
  private point(pos: number): Range {
    const { before, after, pairs } = this;
    const { parent, parentOffset } = before.resolve(pos);
    const previous = find(pairs, pos - 1);
    const [left, right] = [previous === undefined ? undefined : previous + 1, find(pairs, pos)];
    if (parent.inlineContent) {
      const [endsWord, startsWord] = [isLetter(before, pos - 1), isLetter(before, pos)];
      if (endsWord === startsWord && (left === undefined || right === undefined || (endsWord && left !== right)))
        conflict();
      const at = (startsWord || (parentOffset === 0 && parent.childCount > 0) ? right : left) ?? conflict();
      return [at, at];
    }
    if (left === undefined || right === undefined || left > right) return conflict();
    const [$left, $right] = [after.resolve(left), after.resolve(right)];
    if (!$left.sameParent($right)) conflict();
    for (let at = left; at < right; at += after.nodeAt(at)!.nodeSize)
      if (find(this.inverse, at) !== undefined) conflict();
    return [right, right];
  }

  /** Refuses a position at the edge of a word that has since grown across it, as `100` does when it becomes `1000`. */
  private checkWordEdge(pos: number, at: number): void {
    const isInWord = (doc: Node, where: number): boolean => isLetter(doc, where - 1) && isLetter(doc, where);
    if (isInWord(this.after, at) && find(this.pairs, pos - 1, 2) !== at - 1) conflict();
  }

  /** Rows and cells are added or removed only in a table whose grid is unchanged. They would otherwise be out of line. */
  private checkTable($old: ResolvedPos, $new: ResolvedPos): void {
    const role = roleOf($old.parent.type);
    if (role !== "table" && role !== "row") return;
    const cells = ($pos: ResolvedPos): number[] => {
      const depth = $pos.depth - Number(role === "row");
      const found: number[] = [];
      $pos
        .node(depth)
        .forEach((row, offset) => row.forEach((_, inRow) => found.push($pos.start(depth) + offset + 1 + inRow)));
      return found;
    };
    if (
      roleOf($new.parent.type) !== role ||
      cells($old)
        .map((pos) => find(this.pairs, pos))
        .join() !== cells($new).join()
    )
      conflict();
  }

  /**
   * An editor that replaces a whole block or table stores only the words that differ. When it swaps two rows, the words that both share
   * therefore keep their identity, although they now belong to the other row. So the block, row and column header must be recognisable too.
   */
  private checkContext(old: Range, now: Range): void {
    const [$old, $new] = [this.before.resolve(old[0]), this.after.resolve(now[0])];
    if ($old.parent.inlineContent !== $new.parent.inlineContent) conflict();
    if ($old.parent.inlineContent) this.checkWords(contentAt($old), contentAt($new), old);
    else this.checkWords(old, now, [0, 0]);
    const [inOld, inNew] = [rowAndHeader($old), rowAndHeader($new)];
    inOld.forEach((range, i) => this.checkWords(range, inNew[i] ?? conflict(), old));
    for (let depth = 1; depth <= $old.depth; depth += 1) this.checkId($old.before(depth));
    if (old[0] < old[1] && $old.nodeAfter?.isBlock) this.checkId(old[0]);
  }

  /** Refuses a block whose `id` attribute has changed, because editors such as BlockNote then regard it as another block. */
  private checkId(pos: number): void {
    const [id, at] = [this.before.nodeAt(pos)!.attrs["id"] as unknown, find(this.pairs, pos)];
    if (typeof id === "string" && at !== undefined && (this.after.nodeAt(at)?.attrs["id"] ?? id) !== id) conflict();
  }

  /** Refuses a range in which most words besides the `target` were replaced, or that has exchanged words with another range. */
  private checkWords(old: Range, now: Range, target: Range): void {
    const { before, after, pairs, inverse } = this;
    if (find(pairs, old[0], old[1] - old[0]) !== undefined) return;
    const [{ changed: lost, kept }, { changed: gained }] = [
      wordsOf(before, pairs, old, target),
      wordsOf(after, inverse, now, [0, 0]),
    ];
    if (lost.length === 0 || gained.length === 0) return;
    const occursOutside = (words: readonly string[], doc: Node, paired: Pairing, range: Range): boolean => {
      const outside = new Set(wordsOf(doc, paired, [0, doc.content.size], range).changed);
      return words.some((word) => outside.has(word));
    };
    if (lost.length > kept || occursOutside(lost, after, inverse, now) || occursOutside(gained, before, pairs, old))
      conflict();
  }
}

/** The words of a range, apart from those that overlap `except`. A word has changed if one of its characters is unpaired. */
function wordsOf(doc: Node, pairs: Pairing, [from, to]: Range, except: Range): { changed: string[]; kept: number } {
  const words = [...textOf(doc, from, to).matchAll(WORDS)].filter(
    ({ index, 0: word }) => from + index >= except[1] || from + index + word.length <= except[0],
  );
  const paired = (at: number, length: number): number =>
    within(pairs, at, at + length).reduce((sum, pair) => sum + pair.length, 0);
  const changed = words.flatMap(({ index, 0: word }) => (paired(from + index, word.length) < word.length ? word : []));
  return { changed, kept: words.length - changed.length };
}

/** For a position in a table cell: its row, and the cell at the top of its column. */
function rowAndHeader($pos: ResolvedPos): Range[] {
  for (let depth = $pos.depth - 1; depth > 0; depth -= 1) {
    if (roleOf($pos.node(depth).type) !== "row") continue;
    const top = $pos.doc.resolve($pos.start(depth - 1) + 1);
    const index = Math.min($pos.index(depth), top.parent.childCount);
    return [
      contentAt($pos, depth),
      [top.posAtIndex(index), top.posAtIndex(Math.min(index + 1, top.parent.childCount))],
    ];
  }
  return [];
}
