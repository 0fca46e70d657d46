/**
 * Finds the place of an edit that is made while the editor lags behind the page, as it does during an IME composition.
 *
 * A comparison of the two documents cannot tell where a block has moved, or which of two equal cells is which. Anchors can.
 */
import { Fragment, Mark, Slice } from "prosemirror-model";
import type { Node } from "prosemirror-model";
import { ReplaceStep, Transform } from "prosemirror-transform";
import type { Mappable } from "prosemirror-transform";

import { anchorAt, positionOf } from "./anchors.js";
import type { Anchor } from "./anchors.js";
import type { Page } from "./page.js";

/** A character of the editor's document, with the anchors of its two edges. */
interface Composed {
  readonly from: number;
  readonly to: number;
  readonly edges: readonly [Anchor, Anchor];
}

export class Footholds {
  /** A position in the editor's document, with its anchor in the page. */
  private caret: { readonly doc: Node; readonly position: number; readonly anchor: Anchor } | undefined;
  /** What the current composition has typed, in order. Others may have typed between these characters, or deleted some. */
  private composed: Composed[] = [];

  constructor(private readonly page: Page) {}

  setCaret(doc: Node, position: number, anchor: Anchor | undefined): void {
    this.caret = anchor && { doc, position, anchor };
  }

  clear(): void {
    [this.caret, this.composed] = [undefined, []];
  }

  /** Follows a change of the editor's document. */
  map(mapping: Mappable, isComposing: boolean): void {
    const mapped = this.composed.map(({ from, to, edges }) => ({
      from: mapping.map(from, 1),
      to: mapping.map(to, -1),
      edges,
    }));
    this.composed = isComposing
      ? mapped.filter(
          ({ from, to }, i) =>
            to - from === widthOf(this.composed[i]!) && !mapping.mapResult(this.composed[i]!.from, 1).deletedAfter,
        )
      : [];
  }

  /** Follows an edit that was stored in the form of `stored`, whose document has `tailSize` more positions than the page. */
  afterWrite(edit: Transform, stored: Transform, tailSize: number, isComposing: boolean): void {
    this.map(edit.mapping, isComposing);
    if (edit === stored && !isComposing) return;
    const { page } = this;
    const [[start, end], [, storedEnd]] = [lastChange(edit), lastChange(stored)];
    const isInline =
      edit.doc.resolve(end).parent.inlineContent && page.doc.content.size + tailSize === stored.doc.content.size;
    this.setCaret(edit.doc, end, isInline ? anchorAt(page, storedEnd, "left") : undefined);
    const typed = edit.doc.textBetween(start, end);
    if (!isInline || !isComposing || typed.length !== end - start) return;
    let from = start;
    for (const character of typed) {
      const [to, shift] = [from + character.length, storedEnd - end];
      const [left, right] = [anchorAt(page, from + shift, "right"), anchorAt(page, to + shift, "left")];
      if (left && right) this.composed.push({ from, to, edges: [left, right] });
      from = to;
    }
    this.composed.sort((a, b) => a.from - b.from);
  }

  /** How far a range has moved in the page. Returns `undefined` unless it is in the caret's block, and the text up to the caret is unchanged. */
  shiftOf(doc: Node, from: number, to: number): number | undefined {
    if (this.caret?.doc !== doc) return undefined;
    const { page, caret } = this;
    const [start, end] = [Math.min(from, caret.position), Math.max(to, caret.position)];
    const [$old, $now] = [doc.resolve(caret.position), page.doc.resolve(positionOf(page, caret.anchor))];
    const shift = $now.pos - $old.pos;
    if (start < $old.start() || end > $old.end() || !$now.parent.inlineContent) return undefined;
    if (start + shift < $now.start() || end + shift > $now.end()) return undefined;
    const textOf = (node: Node, by: number): string => node.textBetween(start + by, end + by, "", "\ufffc");
    return textOf(doc, 0) === textOf(page.doc, shift) ? shift : undefined;
  }

  /** Applies an edit of inline content at the caret to the page's document. Returns `undefined` for any other edit. */
  relocate({ steps, before }: Transform): Transform | undefined {
    const [step] = steps;
    if (steps.length !== 1 || !(step instanceof ReplaceStep) || step.slice.openStart + step.slice.openEnd > 0)
      return undefined;
    const ranges = this.rangesOf(before, step.from, step.to);
    const relocated = new Transform(this.page.doc);
    const [first, ...others] = ranges ?? [];
    if (!first) return undefined;
    const slice = withMarksAt(step.slice, marksAt(before, step.from, step.to), marksAt(relocated.doc, ...first));
    for (const [from, to] of others.reverse()) relocated.delete(from, to);
    return relocated.maybeStep(new ReplaceStep(...first, slice)).failed ? undefined : relocated;
  }

  /** Where the content of a range is in the page, in order. */
  private rangesOf(doc: Node, from: number, to: number): [from: number, to: number][] | undefined {
    const { page } = this;
    const replaced = this.composed.filter((it) => from <= it.from && it.to <= to);
    if (from === to || replaced.reduce((sum, it) => sum + widthOf(it), 0) < to - from) {
      const shift = this.shiftOf(doc, from, to);
      return shift === undefined ? undefined : [[from + shift, to + shift]];
    }
    const places = replaced.map((it) => ({
      it,
      start: positionOf(page, it.edges[0]),
      end: positionOf(page, it.edges[1]),
    }));
    const alive = places.filter(
      ({ it, start, end }) =>
        end - start === widthOf(it) && page.doc.textBetween(start, end) === doc.textBetween(it.from, it.to),
    );
    const ranges: [number, number][] = [];
    for (const { start, end } of alive.sort((a, b) => a.start - b.start)) {
      if (ranges.at(-1)?.[1] === start) ranges.at(-1)![1] = end;
      else ranges.push([start, end]);
    }
    return ranges.length > 0 ? ranges : [[places[0]!.start, places[0]!.start]];
  }
}

const marksAt = (doc: Node, from: number, to: number): readonly Mark[] =>
  from < to ? doc.nodeAt(from)!.marks : doc.resolve(from).marks();

/** Text that has taken the `seen` marks of its place gets the `current` ones, which others may have changed. */
function withMarksAt(slice: Slice, seen: readonly Mark[], current: readonly Mark[]): Slice {
  const { firstChild, childCount } = slice.content;
  const hasInherited = childCount === 1 && firstChild!.isText && Mark.sameSet(firstChild!.marks, seen);
  return hasInherited ? new Slice(Fragment.from(firstChild!.mark(current)), 0, 0) : slice;
}

const widthOf = ({ from, to }: Composed): number => to - from;

/** The range that the last step of an edit has inserted. */
function lastChange({ mapping }: Transform): [from: number, to: number] {
  let range: [number, number] = [0, 0];
  mapping.maps.at(-1)?.forEach((_from, _to, from, to) => (range = [from, to]));
  return range;
}
