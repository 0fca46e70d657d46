/** Converts between an edited document and the parts of a suggestion. */
import { Mark, Slice } from "prosemirror-model";
import type { Node } from "prosemirror-model";
import { AddMarkStep, RemoveMarkStep, ReplaceStep, Transform } from "prosemirror-transform";
import type { StepMap } from "prosemirror-transform";

import { DriftwoodError } from "../error.js";
import { changedRange } from "../prosemirror/align.js";
import { changesOf, replacedBy } from "../prosemirror/steps.js";
import { roleOf } from "../prosemirror/tables.js";
import type { Hunk } from "../text-diff.js";
import { hasSameContent, sliceOf, tokensOf, widthOf } from "./tokens.js";
import type { SuggestionPart } from "./types.js";

type Change = Hunk & Pick<SuggestionPart, "marks">;

/** The parts that turn `before` into `after`, which steps with the `maps` made from it. Throws for a change that cannot be suggested. */
export function partsBetween(before: Node, after: Node, maps: readonly StepMap[]): SuggestionPart[] {
  if (!before.sameMarkup(after))
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "a change of the page's attributes cannot be suggested; make it as an edit",
    );
  const changes: Change[] = [];
  const add = (change: Change): void => {
    const last = changes.at(-1);
    if (last && !last.marks && !change.marks && (change.fromA <= last.toA || change.fromB <= last.toB))
      [last.toA, last.toB] = [Math.max(last.toA, change.toA), Math.max(last.toB, change.toB)];
    else changes.push(change);
  };
  const outer = changedRange(before, after);
  let [a, b] = [0, 0];
  const keepUntil = (end: number): void => {
    // What follows the last hunk is equal if it lies beyond the changed range.
    const [from, to] = [changes.length === 0 && a === b ? Math.max(a, outer.fromA) : a, end];
    const last = to - a + b - after.content.size === to - before.content.size ? Math.min(to, outer.toA) : to;
    if (from < last) compareKept(before.slice(from, last), after.slice(from - a + b, last - a + b), from, b - a, add);
  };
  for (const hunk of changesOf(before, after, replacedBy(maps))) {
    const [[fromA, toA], [fromB, toB]] = [
      wholeTokens(before, hunk.fromA, hunk.toA),
      wholeTokens(after, hunk.fromB, hunk.toB),
    ];
    keepUntil(fromA);
    add({ fromA, toA, fromB, toB });
    [a, b] = [Math.max(a, toA), Math.max(b, toB)];
  }
  keepUntil(before.content.size);
  return changes.flatMap(({ fromA: from, toA: to, fromB, toB, marks }) => {
    if (marks) return { from, to, slice: Slice.empty, marks };
    const [old, slice] = [before.slice(from, to), after.slice(fromB, toB)];
    if (changesGrid(old, slice))
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        "a change of a table's rows or columns cannot be suggested; make it as an edit",
      );
    return old.eq(slice) ? [] : { from, to, slice };
  });
}

/** Widens a range that ends inside a surrogate pair or an inline node. */
function wholeTokens(doc: Node, from: number, to: number): [from: number, to: number] {
  const around = (pos: number): [number, number] => {
    const $pos = doc.resolve(pos);
    for (let depth = 1; depth <= $pos.depth; depth += 1)
      if ($pos.node(depth).isInline) return [$pos.before(depth), $pos.after(depth)];
    const isInPair = $pos.textOffset > 0 && /^[\udc00-\udfff]/.test($pos.nodeAfter!.text!);
    return isInPair ? [pos - 1, pos + 1] : [pos, pos];
  };
  return [around(from)[0], around(to)[1]];
}

/** Finds the marks and attributes that differ in a range which no step has replaced. `shift` gives its position in the edited document. */
function compareKept(old: Slice, now: Slice, from: number, shift: number, add: (change: Change) => void): void {
  if (old.eq(now)) return;
  const [before, after] = [tokensOf(old), tokensOf(now)];
  const range = (fromA: number, toA: number): Hunk => ({ fromA, toA, fromB: fromA + shift, toB: toA + shift });
  if (before.length !== after.length || before.some((token, i) => widthOf(token) !== widthOf(after[i]!)))
    return add(range(from, from + old.size));
  let formatted: Change | undefined;
  before.forEach((token, i) => {
    const [start, other] = [from, after[i]!];
    from += widthOf(token);
    if (!hasSameContent(token, other)) {
      formatted = undefined;
      return add(range(start, from));
    }
    if (token.node.isBlock) return;
    const without = (marks: readonly Mark[], others: readonly Mark[]): Mark[] =>
      marks.filter((mark) => !mark.isInSet(others));
    const marks = {
      add: without(other.node.marks, token.node.marks),
      remove: without(token.node.marks, other.node.marks),
    };
    if (marks.add.length + marks.remove.length === 0) formatted = undefined;
    else if (
      formatted &&
      Mark.sameSet(formatted.marks!.add, marks.add) &&
      Mark.sameSet(formatted.marks!.remove, marks.remove)
    )
      Object.assign(formatted, range(formatted.fromA, from));
    else add((formatted = { ...range(start, from), marks }));
  });
}

/** Whether a replacement adds or removes rows or cells of a table that stays. It may still change the attributes of one. */
function changesGrid(old: Slice, now: Slice): boolean {
  const [before, after] = [old, now].map((slice) => {
    let depth = 0;
    return tokensOf(slice)
      .flatMap(({ kind, node }) => {
        const role = roleOf(node.type);
        if (role === "table") depth += kind === "open" ? 1 : -1;
        return role && role !== "table" && depth <= 0 ? [kind, role, node.attrs["colspan"], node.attrs["rowspan"]] : [];
      })
      .join();
  });
  return before !== after;
}

/** Applies sorted parts, the last one first. Returns `undefined` if the result does not fit the schema. */
export function transformOf(doc: Node, parts: readonly SuggestionPart[]): Transform | undefined {
  const replacements = parts.filter(({ marks }) => !marks);
  const attempt = (steps: () => ReplaceStep[]): Transform | undefined => {
    try {
      const transform = new Transform(doc);
      for (const { from, to, marks } of parts) {
        for (const mark of marks?.remove ?? []) transform.step(new RemoveMarkStep(from, to, mark));
        for (const mark of marks?.add ?? []) transform.step(new AddMarkStep(from, to, mark));
      }
      formatted = transform.doc;
      for (const step of steps()) transform.step(step);
      return transform;
    } catch {
      return undefined;
    }
  };
  let formatted = doc;
  return (
    attempt(() => replacements.map(({ from, to, slice }) => new ReplaceStep(from, to, slice)).reverse()) ??
    (replacements.length > 1 ? attempt(() => [combine(formatted, replacements)]) : undefined)
  );
}

/** One step for parts that are valid only together, such as the start and the end of a new list. */
function combine(doc: Node, parts: readonly SuggestionPart[]): ReplaceStep {
  const [$from, $to] = [doc.resolve(parts[0]!.from), doc.resolve(parts.at(-1)!.to)];
  const [start, end] = [$from.depth > 0 ? $from.before(1) : $from.pos, $to.depth > 0 ? $to.after(1) : $to.pos];
  const tokens = tokensOf(doc.slice(start, $from.pos));
  parts.forEach(({ to, slice }, i) => tokensOf(doc.slice(to, parts[i + 1]?.from ?? end), tokensOf(slice, tokens)));
  const slice = sliceOf(tokens);
  slice.content.forEach((node) => node.check());
  return new ReplaceStep(start, end, slice);
}
