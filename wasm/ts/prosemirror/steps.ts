/**
 * Finds what an edit replaced, from its steps.
 *
 * A step says what the user did, so it is taken literally where it replaces a selection with inline content. Steps that replace whole blocks, as
 * setting a page's content does, are narrowed by a diff.
 */
import type { Node } from "prosemirror-model";
import type { StepMap } from "prosemirror-transform";

import type { Hunk } from "../text-diff.js";
import { narrow, spell } from "./align.js";
import { narrowByBlocks } from "./block-matches.js";
import { bisect } from "./blocks.js";
import { reorderings } from "./table-moves.js";
import { roleOf } from "./tables.js";

/** A longer gap between two changes is assumed to hold content. */
const GAP_MAX = 256;
const CONTENT = /[^\n\0]+/g;

/** A range that steps replaced. If a single step did, `step` is its map. */
type Replaced = Hunk & { readonly step?: StepMap | undefined };

/** The ranges in which `after` has other characters or nodes than `before`. They lie within the `replaced` ones. */
export function changesOf(before: Node, after: Node, replaced: readonly Replaced[]): Hunk[] {
  const mayReorder = replaced.some(({ fromA, toA }) => fromA < toA) && replaced.some(({ fromB, toB }) => fromB < toB);
  const reordered =
    mayReorder && reorderings(before, after, { ...replaced[0]!, toA: replaced.at(-1)!.toA, toB: replaced.at(-1)!.toB });
  if (reordered) return reordered;
  const hunks = replaced.flatMap((hunk) =>
    isLiteral(before, after, hunk) ? hunk : narrowByBlocks(before, after, hunk),
  );
  return hunks.length > 1
    ? adjacentGroups(before, after, hunks).flatMap((group) => keepRelocated(before, after, group))
    : hunks;
}

/** The ranges that a series of steps replaced. */
export function replacedBy(maps: readonly StepMap[]): Replaced[] {
  const hunks: Replaced[] = [];
  for (const map of maps) {
    map.forEach((oldFrom, oldTo, from, newTo) => {
      const to = from + oldTo - oldFrom;
      const growth = newTo - to;
      if (from === to && growth === 0) return;
      const [first, next] = [bisect(hunks, ({ toB }) => toB >= from), bisect(hunks, ({ fromB }) => fromB > to)];
      const shiftAfter = (index: number): number => (index < 0 ? 0 : hunks[index]!.toA - hunks[index]!.toB);
      const [fromB, toB] =
        first < next ? [Math.min(from, hunks[first]!.fromB), Math.max(to, hunks[next - 1]!.toB)] : [from, to];
      const step = hunks.slice(first, next).every((hunk) => hunk.step === map) ? map : undefined;
      hunks.splice(first, next - first, {
        fromA: fromB + shiftAfter(first - 1),
        toA: toB + shiftAfter(next - 1),
        fromB,
        toB: toB + growth,
        step,
      });
      for (let i = first + 1; i < hunks.length && growth !== 0; i += 1) {
        hunks[i]!.fromB += growth;
        hunks[i]!.toB += growth;
      }
    });
  }
  return hunks;
}

/** Whether a range is inline content that was replaced by other inline content. Setting all the words of a block does not count. */
function isLiteral(before: Node, after: Node, { fromA, toA, fromB, toB, step }: Replaced): boolean {
  if (fromA === toA || fromB === toB) return true;
  const [$old, $new] = [before.resolve(fromA), after.resolve(fromB)];
  if (!$old.parent.isTextblock || !$new.parent.isTextblock) return false;
  if (toA > $old.end()) {
    // Text was typed or pasted over a selection across blocks. Several steps that reach the end of the last block may only relocate its text.
    const $end = before.resolve(toA);
    const isInline = step
      ? textOf(after, $new.end(), toB) === ""
      : toB <= $new.end() && $end.parent.isTextblock && toA < $end.end();
    return isInline && !["", textOf(before, fromA, toA)].includes(textOf(after, fromB, toB));
  }
  if (toB > $new.end()) return false;
  const old = contentOf($old.parent, $old.parentOffset, $old.parentOffset + toA - fromA);
  if (toA - fromA === $old.parent.content.size && /[\s\p{Lo}]/u.test(old)) return false;
  return old !== contentOf($new.parent, $new.parentOffset, $new.parentOffset + toB - fromB);
}

/** A range with one code unit for each position. A table cell counts as content, so that text is never followed into another cell. */
const contentOf = (doc: Node, from: number, to: number): string =>
  spell(doc, from, to, (node) => (node.isLeaf || node.isInline || roleOf(node.type) ? "\ufffc" : "\0"));

const textOf = (doc: Node, from: number, to: number): string =>
  from < to ? (contentOf(doc, from, to).match(CONTENT)?.join("") ?? "") : "";

/** Groups the changes that have nothing but block boundaries between them. */
function adjacentGroups(before: Node, after: Node, hunks: readonly Hunk[]): Hunk[][] {
  const mayRelocate =
    hunks.some(({ fromA, toA }) => textOf(before, fromA, toA)) &&
    hunks.some(({ fromB, toB }) => textOf(after, fromB, toB));
  const groups: Hunk[][] = [];
  for (const hunk of hunks) {
    const end = groups.at(-1)?.at(-1)!.toA;
    if (mayRelocate && end !== undefined && hunk.fromA - end <= GAP_MAX && !textOf(before, end, hunk.fromA))
      groups.at(-1)!.push(hunk);
    else groups.push([hunk]);
  }
  return groups;
}

/**
 * Editors join a paragraph to a list item by deleting its text and inserting it on the other side of the list's end. The text keeps its
 * place among all other text, so this function keeps its characters and replaces the boundaries around them instead.
 */
function keepRelocated(before: Node, after: Node, group: readonly Hunk[]): readonly Hunk[] {
  if (group.length === 1) return group;
  const whole = { ...group[0]!, toA: group.at(-1)!.toA, toB: group.at(-1)!.toB };
  const positions = (doc: Node, from: number, to: number): number[] =>
    [...contentOf(doc, from, to).matchAll(CONTENT)].flatMap(({ index, 0: text }) =>
      Array.from({ length: text.length }, (_, i) => from + index + i),
    );
  const [removed, added] = [textOf(before, whole.fromA, whole.toA), textOf(after, whole.fromB, whole.toB)];
  if (removed === "" || removed !== added) return group;
  const [old, now] = [positions(before, whole.fromA, whole.toA), positions(after, whole.fromB, whole.toB)];
  const hunks: Hunk[] = [];
  let { fromA, fromB } = whole;
  for (let i = 0; i <= old.length; i += 1) {
    const [toA, toB] = [old[i] ?? whole.toA, now[i] ?? whole.toB];
    if (fromA < toA || fromB < toB) hunks.push({ fromA, toA, fromB, toB });
    [fromA, fromB] = [toA + 1, toB + 1];
  }
  return narrow(before, after, hunks);
}
