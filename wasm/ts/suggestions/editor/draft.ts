/**
 * A page with suggestions applied, and the regions in which the two differ.
 *
 * Outside the regions, only attributes and marks that plugins have set may differ. The regions are sorted and do not overlap.
 * Each can be applied to the page without the others, so a writer can accept suggestions in any order.
 */
import type { Node } from "prosemirror-model";
import { ReplaceAroundStep, ReplaceStep, StepMap, Transform } from "prosemirror-transform";
import type { Step } from "prosemirror-transform";

import { changedRange, narrow } from "../../prosemirror/align.js";
import { bisect } from "../../prosemirror/blocks.js";
import { changesOf } from "../../prosemirror/steps.js";
import type { Hunk } from "../../text-diff.js";
import type { Suggestion, SuggestionPart } from "../types.js";

/** One state of a suggestion. An edit replaces the object and keeps its key. */
export interface Change {
  readonly key: string | symbol;
  /** Set once this state is stored. */
  suggestion?: Suggestion | undefined;
}

/** `A` is the page, and `B` the draft. */
export interface Region extends Readonly<Hunk> {
  /** Absent if a plugin made the difference by itself. Such a region is not suggested until the user edits it. */
  readonly change: Change | undefined;
  /** The ranges whose content is replaced, counted from the region's start. The rest differs only in marks and attributes. */
  readonly replacements: readonly Hunk[];
  /** Whether the user last deleted the text after the caret. The caret then stands behind the struck text. */
  readonly isForward?: boolean;
}

export class Draft {
  #map: StepMap | undefined;

  constructor(
    readonly page: Node,
    readonly doc: Node = page,
    readonly regions: readonly Region[] = [],
  ) {}

  /** The page with one stored suggestion. */
  static of(page: Node, suggestion: Suggestion, parts: readonly SuggestionPart[], steps: readonly Step[]): Draft {
    const [transform, regions] = [new Transform(page), new Regions([])];
    if (!steps.every((step) => tryStep(transform, step))) return new Draft(page);
    let shift = 0;
    for (const { from, to, slice, marks } of parts) {
      const growth = marks ? 0 : slice.size - (to - from);
      regions.touch(from + shift, to + shift, growth);
      shift += growth;
    }
    regions.isolate(page, transform.doc);
    const change = { key: suggestion.id, suggestion };
    return new Draft(
      page,
      transform.doc,
      regions.all.map((range) => regionOf(page, transform.doc, range, change)),
    );
  }

  /** Joins drafts of one page. A draft that collides with an earlier one is left out. */
  static join(page: Node, drafts: readonly Draft[]): Draft {
    const taken: [Region, Draft][] = [];
    for (const draft of drafts) {
      const collides = (a: Region): boolean => taken.some(([b]) => a.fromA < b.toA && b.fromA < a.toA);
      if (!draft.regions.some(collides)) for (const region of draft.regions) taken.push([region, draft]);
    }
    taken.sort(([a], [b]) => a.fromA - b.fromA || a.toA - b.toA);
    const [result, regions] = [new Transform(page), [] as Region[]];
    for (const [region, draft] of taken) {
      const shift = result.doc.content.size - page.content.size;
      const [fromB, slice] = [region.fromA + shift, draft.doc.slice(region.fromB, region.toB)];
      if (!tryStep(result, new ReplaceStep(fromB, region.toA + shift, slice)))
        return Draft.join(
          page,
          drafts.filter((other) => other !== draft),
        );
      regions.push({ ...region, fromB, toB: fromB + slice.size });
    }
    return new Draft(page, result.doc, regions);
  }

  /** Maps positions of the page to the draft. */
  get map(): StepMap {
    return (this.#map ??= new StepMap(
      this.regions.flatMap(replacementsOf).flatMap(({ fromA, toA, fromB, toB }) => [fromA, toA - fromA, toB - fromB]),
    ));
  }

  get changes(): Set<Change> {
    const changes = new Set<Change>();
    for (const { change } of this.regions) if (change) changes.add(change);
    return changes;
  }

  /**
   * Applies a transform of `doc`. It becomes one suggestion together with those that it touches, or else one with the given key.
   * Without a key, it only extends the suggestions that it touches.
   */
  edit(transform: Transform, key: Change["key"] | undefined, isForward = false): Draft {
    const { doc, docs, steps } = transform;
    const regions = new Regions(this.regions);
    steps.forEach((step, i) =>
      footprint(step, docs[i]!, docs[i + 1] ?? doc, key === undefined).forEach((oldFrom, oldTo, from, newTo) => {
        const to = from + oldTo - oldFrom;
        // A plugin's ID on a block of the page shifts no position, and must not become part of a suggestion beside it.
        if (key !== undefined || newTo !== to || regions.all.some(({ fromB, toB }) => fromB < to && from < toB))
          regions.touch(from, to, newTo - to);
      }),
    );
    regions.isolate(this.page, doc);
    if (key !== undefined) regions.absorbNeighbours(this.page, doc);
    const [first] = regions.absorbed;
    const change = first || key !== undefined ? { key: first?.key ?? key! } : undefined;
    return new Draft(
      this.page,
      doc,
      regions.all.flatMap((region): Region | [] => {
        if (!region.isTouched) return regions.absorbed.has(region.change!) ? { ...region, change } : region;
        const { fromA, toA, fromB, toB } = region;
        if (toA - fromA === toB - fromB && this.page.slice(fromA, toA).eq(doc.slice(fromB, toB))) return [];
        return {
          ...regionOf(this.page, doc, region, key !== undefined || region.change ? change : undefined),
          isForward,
        };
      }),
    );
  }

  /** The same suggestions on a later state of the page. Returns `undefined` if the page has changed at one of them. */
  rebase(page: Node): Draft | undefined {
    const { fromA, toA, fromB, toB } = changedRange(this.page, page);
    if (!this.page.sameMarkup(page)) return undefined;
    if (fromA === toA && fromB === toB) return new Draft(page, this.doc, this.regions);
    const next = bisect(this.regions, (region) => region.toA >= fromA);
    if ((this.regions[next]?.fromA ?? Infinity) <= toA) return undefined;
    const [from, growth, result] = [this.map.map(fromA), toB - toA, new Transform(this.doc)];
    if (!tryStep(result, new ReplaceStep(from, from + toA - fromA, page.slice(fromB, toB)))) return undefined;
    return new Draft(
      page,
      result.doc,
      this.regions.map((region, i) => (i < next ? region : shifted(region, growth, growth))),
    );
  }

  /** The empty blocks that a plugin has appended, on a later state of the page that still ends in the same kind of block. */
  tailOn(page: Node): Draft {
    const [last, transform] = [this.regions.at(-1), new Transform(page)];
    const isTail =
      last &&
      !last.change &&
      last.fromA === this.page.content.size &&
      page.lastChild?.type === this.page.lastChild?.type;
    if (isTail) tryStep(transform, stepOf({ ...last, fromA: page.content.size, toA: page.content.size }, this.doc));
    return new Draft(page).edit(transform, undefined);
  }

  /** The edit of the page that makes one change. */
  transformOf(change: Change): Transform {
    const transform = new Transform(this.page);
    for (const region of this.regions.filter((one) => one.change === change).reverse())
      transform.step(stepOf(region, this.doc));
    return transform;
  }
}

/** The regions of a draft during an edit. */
class Regions {
  readonly all: (Region & { readonly isTouched?: boolean })[];
  /** The changes that the edit has touched. */
  readonly absorbed = new Set<Change>();

  constructor(regions: readonly Region[]) {
    this.all = [...regions];
  }

  /** Records that a range of the draft was replaced, and has grown by `growth`. Returns the index of its region. */
  touch(from: number, to: number, growth: number): number {
    const { all } = this;
    const [first, next] = [bisect(all, ({ toB }) => toB >= from), bisect(all, ({ fromB }) => fromB > to)];
    const met = all.slice(first, next);
    for (const { change } of met) if (change) this.absorbed.add(change);
    const [fromB, toB] = [Math.min(from, met[0]?.fromB ?? from), Math.max(to, met.at(-1)?.toB ?? to)];
    const shiftAfter = (index: number): number => (index < 0 ? 0 : all[index]!.toA - all[index]!.toB);
    all.splice(first, met.length, {
      fromA: fromB + shiftAfter(first - 1),
      toA: toB + shiftAfter(next - 1),
      fromB,
      toB: toB + growth,
      change: met.find(({ change }) => change)?.change,
      replacements: [],
      isTouched: true,
    });
    for (let i = first + 1; i < all.length && growth !== 0; i += 1) all[i] = shifted(all[i]!, 0, growth);
    return first;
  }

  /** Joins changes of blocks that have no text between them. Their result would depend on the order in which they are accepted. */
  absorbNeighbours(page: Node, doc: Node): void {
    const isInline = (within: Node, from: number, to: number): boolean => {
      const $from = within.resolve(from);
      return $from.parent.inlineContent && to <= $from.end();
    };
    const hasBlocks = ({ fromA, toA, fromB, toB }: Hunk): boolean =>
      !isInline(page, fromA, toA) || !isInline(doc, fromB, toB);
    this.all.forEach((b, i) => {
      const a = this.all[i - 1];
      if (
        !a ||
        !(a.isTouched || b.isTouched) ||
        !hasBlocks(a) ||
        !hasBlocks(b) ||
        doc.textBetween(a.toB, b.fromB, "", "\ufffc")
      )
        return;
      for (const { change } of [a, b]) if (change) this.absorbed.add(change);
    });
  }

  /** Widens each touched region until it applies to the page alone. A region that spans the draft always does. */
  isolate(page: Node, doc: Node): void {
    const { all } = this;
    for (let i = 0; i < all.length; i += 1) {
      while (all[i]!.isTouched && !tryStep(new Transform(page), stepOf(all[i]!, doc))) {
        const { fromB, toB, toA } = all[i]!;
        if (fromB === 0 && toB === doc.content.size) break;
        const [$from, $to] = [doc.resolve(fromB), doc.resolve(toB)];
        // A region that leaves a block open needs the one that closes it.
        const closing = $to.depth === page.resolve(toA).depth ? undefined : all[i + 1];
        const depth = Math.max($from.depth, $to.depth);
        if (closing) i = this.touch(fromB, closing.toB, 0);
        else if (depth === 0)
          i = this.touch(fromB - ($from.nodeBefore?.nodeSize ?? 0), toB + ($to.nodeAfter?.nodeSize ?? 0), 0);
        else i = this.touch($from.depth === depth ? $from.before() : fromB, $to.depth === depth ? $to.after() : toB, 0);
      }
    }
  }
}

/** The replaced ranges of a region, as positions of the page and the draft. */
export const replacementsOf = (region: Region): Hunk[] =>
  region.replacements.map((hunk) => shifted(hunk, region.fromA, region.fromB));

const shifted = <T extends Hunk>(hunk: T, inA: number, inB: number): T => ({
  ...hunk,
  fromA: hunk.fromA + inA,
  toA: hunk.toA + inA,
  fromB: hunk.fromB + inB,
  toB: hunk.toB + inB,
});

function regionOf(page: Node, doc: Node, { fromA, toA, fromB, toB }: Hunk, change: Change | undefined): Region {
  const [range, old, now] = [{ fromA, toA, fromB, toB }, page.nodeAt(fromA), doc.nodeAt(fromB)];
  // Typing takes the marks of the text that it replaces. Other marks therefore mean that the text was formatted, and may have stayed.
  const isFormatted = fromA < toA && fromB < toB && old?.isText && now?.isText && !old.sameMarkup(now);
  const hunks = isFormatted ? narrow(page, doc, [range]) : changesOf(page, doc, [{ ...range, step: StepMap.empty }]);
  return { ...range, change, replacements: hunks.map((hunk) => shifted(hunk, -fromA, -fromB)) };
}

const stepOf = ({ fromA, toA, fromB, toB }: Hunk, doc: Node): Step =>
  new ReplaceStep(fromA, toA, doc.slice(fromB, toB));

/** Unlike `maybeStep`, this also survives content that a parent does not allow. */
function tryStep(transform: Transform, step: Step): boolean {
  try {
    return !transform.maybeStep(step).failed;
  } catch {
    return false;
  }
}

/** The ranges that a step may have changed. Unless `isNarrow`, they include the content of a block whose markup it changes. */
function footprint(step: Step, before: Node, after: Node, isNarrow: boolean): StepMap {
  const growth = after.content.size - before.content.size;
  const range = (from: number, to: number): StepMap => new StepMap([from, to - from, to - from + growth]);
  if (step instanceof ReplaceStep || (isNarrow && growth === 0 && step instanceof ReplaceAroundStep))
    return step.getMap();
  const { from, to, pos } = step as Partial<ReplaceAroundStep & { pos: number }>;
  if (from !== undefined && to !== undefined) return range(from, to);
  if (pos !== undefined) return range(pos, pos + (isNarrow ? 1 : before.nodeAt(pos)!.nodeSize));
  const { fromA, toA } = changedRange(before, after);
  return before.content.eq(after.content) ? StepMap.empty : range(fromA, toA);
}
