/** Moves changes between the page and an editor whose document differs from it. */
import type { Node, Slice } from "prosemirror-model";
import { ReplaceStep, Transform } from "prosemirror-transform";
import type { Step, StepMap } from "prosemirror-transform";

import { changedRange, mapBetween } from "./align.js";
import { changedKeys } from "./values.js";

/**
 * Replaces a range, but maps positions as if only its differences were replaced. Selections and decorations between two changes
 * survive. Separate steps could not express this in general, because each must leave a valid document.
 */
class DiffStep extends ReplaceStep {
  constructor(from: number, to: number, slice: Slice, private readonly differences: StepMap) {
    super(from, to, slice);
  }

  override getMap(): StepMap {
    return this.differences;
  }
}

/** Adds the steps that turn a transaction's document into `doc`. */
export function showIn<T extends Transform>(transaction: T, doc: Node): T {
  const before = transaction.doc;
  const range = changedRange(before, doc);
  const { fromA, toA, fromB, toB } = range;
  if (fromA < toA || fromB < toB) transaction.step(new DiffStep(fromA, toA, doc.slice(fromB, toB), mapBetween(before, doc, range)));
  for (const name of changedKeys(before.attrs, doc.attrs)) transaction.setDocAttribute(name, doc.attrs[name]);
  return transaction;
}

/**
 * Applies an edit of an outdated document to `doc`. It deletes no content that its author has not seen. `failed` is called for a step
 * that does not apply.
 */
export function rebase({ steps, docs, doc: result }: Transform, doc: Node, failed: () => void): Transform {
  const rebased = new Transform(doc);
  if (result.eq(doc)) return rebased;
  steps.forEach((step, i) => {
    const map = mapBetween(docs[i]!, rebased.doc);
    if (!(step instanceof ReplaceStep)) {
      const mapped = step.map(map);
      if (!mapped || deletedBy(mapped) > deletedBy(step) || rebased.maybeStep(mapped).failed) failed();
      return;
    }
    const to = map.map(step.to, -1);
    const from = Math.min(map.map(step.from, 1), to);
    const [seen, current] = [docs[i]!.textBetween(step.from, step.to, "", "\ufffc"), rebased.doc.textBetween(from, to, "", "\ufffc")];
    const isSeen = seen.includes(current);
    const { length } = rebased.steps;
    rebased.replace(from, isSeen ? to : from, step.slice);
    if (rebased.steps.length === length && (step.slice.size > 0 || !isSeen)) failed();
  });
  return rebased;
}

function deletedBy(step: Step): number {
  let size = 0;
  step.getMap().forEach((from, to) => (size += to - from));
  return size;
}
