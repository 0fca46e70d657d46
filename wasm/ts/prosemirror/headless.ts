/** Edits a page without an editor view, as servers and agents do. An edit is stored whole or not at all. */
import type { Node, Schema } from "prosemirror-model";
import { StepMap } from "prosemirror-transform";
import type { Transform } from "prosemirror-transform";

import { checkedCount } from "../check.js";
import { isRight } from "../cursor.js";
import { DriftwoodError } from "../error.js";
import type { TextNode } from "../text.js";
import type { Doc, DocText, Side, Unsubscribe } from "../types.js";
import { mapBetween } from "./align.js";
import { Page } from "./page.js";
import { compose, find, keptBy, within } from "./pairing.js";
import type { Pairing } from "./pairing.js";
import { pairWithPage, remember } from "./readings.js";
import { relocate } from "./relocate.js";
import { completeUndos } from "./reverting.js";
import { parsePage } from "./seed.js";
import { store } from "./store.js";

/** The page of each text that was edited this way. It follows its text, so that the next edit need not read all of it. */
const pages = new WeakMap<DocText, { readonly page: Page; readonly stop: Unsubscribe }>();

/** For the result of each rebased transform: the page that was stored instead, and how their tokens correspond. */
const rebased = new WeakMap<Node, readonly [page: Node, pairs: Pairing]>();

/** For each transform that was applied: the text, and how many steps it had. */
const applied = new WeakMap<Transform, readonly [text: DocText, steps: number]>();

/** The page of a text, brought up to date. */
export function pageOf(schema: Schema, text: DocText): Page {
  const known = pages.get(text);
  if (known?.page.schema === schema) {
    known.page.refresh();
    return known.page;
  }
  known?.stop();
  const page = new Page(schema, text);
  pages.set(text, { page, stop: (text as TextNode).watchPatches((patches) => page.invalidate(patches)) });
  return page;
}

/** Implements `nodeOf`. */
export const read = (schema: Schema, text: DocText): Node =>
  remember(pages.get(text)?.page.schema === schema ? pageOf(schema, text) : Page.read(schema, text));

/** Call it when a page is edited. The edit may be undone after its editor has closed. */
export const watchUndos = (doc: Doc, { schema, text }: Page): void =>
  completeUndos(doc, text, () => pageOf(schema, text));

function commit(doc: Doc, page: Page, edited: Node, maps: readonly StepMap[]): Node {
  watchUndos(doc, page);
  if (!page.doc.eq(edited)) doc.transact(() => store(page, edited, maps, refuse));
  page.refresh();
  return remember(page, page.doc.eq(edited) ? edited : page.doc);
}

/** An editor repairs an edit and reports what it left out. Here the same loss refuses the whole edit, and the message must say so. */
export function refuse({ code, message }: DriftwoodError): never {
  const problem = message.endsWith("U+FFFD")
    ? "its text contains half a surrogate pair; repair the text with toWellFormed()"
    : message.replace(" was not stored", " cannot be stored");
  throw new DriftwoodError(code, `the edit was refused and nothing was written, because ${problem}`);
}

/** The transform as one of the current page. If it had to be rebased, the second result pairs its tokens with those of the first. */
export function rebaseOn(page: Page, transform: Transform): [edit: Transform, pairs?: Pairing] {
  if (page.doc.eq(transform.before)) page.adopt(transform.before);
  return page.doc === transform.before
    ? [transform]
    : relocate(transform, page.doc, pairWithPage(transform.before, page));
}

/** Implements `applyToPage`. */
export function applyTransform(doc: Doc, text: DocText, transform: Transform): Node {
  if (!Array.isArray(transform?.steps))
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "expected a ProseMirror Transform or Transaction; pass JSON or a node to updatePage",
    );
  try {
    transform.doc.check();
  } catch (cause) {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      `the edited page does not fit its schema: ${(cause as Error).message}`,
      { cause },
    );
  }
  const [target, count = 0] = applied.get(transform) ?? [];
  if (target === text && count < transform.steps.length) {
    throw new DriftwoodError(
      "INVALID_ARGUMENT",
      "the first steps of this transform are already stored; begin a new transform from the page that applyToPage returned",
    );
  }
  const page = pageOf(transform.doc.type.schema, text);
  const [edit, pairs] = rebaseOn(page, transform);
  const stored = commit(doc, page, edit.doc, edit.mapping.maps);
  if (transform.docChanged) applied.set(transform, [text, transform.steps.length]);
  // Storing may complete the result, for example with the missing cells of a table.
  const completed = stored === edit.doc ? undefined : keptBy(mapBetween(edit.doc, stored));
  if (transform.docChanged && (pairs || completed))
    rebased.set(transform.doc, [stored, pairs && completed ? compose(pairs, completed) : (pairs ?? completed)!]);
  return stored;
}

/** Implements `updatePage`. */
export function update(doc: Doc, text: DocText, schema: Schema, content: Node | object): Node {
  const [edited, page] = [parsePage(schema, content, "content"), pageOf(schema, text)];
  return commit(doc, page, edited, [new StepMap([0, page.doc.content.size, edited.content.size])]);
}

function checkedPosition(doc: Node, position: number): number {
  if (checkedCount(position, "a position") > doc.content.size)
    throw new DriftwoodError(
      "OUT_OF_RANGE",
      `position ${position} is outside the page, whose size is ${doc.content.size}`,
    );
  return position;
}

/** Implements `mapPosition`. */
export function map(text: DocText, from: Node, position: number, side: Side): number {
  const [prefersRight, page] = [isRight(side), pageOf(from.type.schema, text)];
  checkedPosition(from, position);
  const [stored, rebasing] = rebased.get(from) ?? [from];
  const traced = page.doc === stored ? keptBy(StepMap.empty) : pairWithPage(stored, page);
  const pairs = rebasing ? compose(rebasing, traced) : traced;
  const [previous, right] = [find(pairs, position - 1), find(pairs, position)];
  const left = previous === undefined ? undefined : previous + 1;
  const nearest = within(pairs, 0, position).at(-1);
  return (prefersRight ? (right ?? left) : (left ?? right)) ?? (nearest ? nearest.b + nearest.length : 0);
}

/** Implements `cursorAt`. */
export function cursorIn(schema: Schema, text: DocText, position: number, side: Side): string {
  const page = pageOf(schema, text);
  const { parent, parentOffset } = page.doc.resolve(checkedPosition(page.doc, position));
  // A cursor must hold on to a character of its own block, which a move takes along.
  const own = isRight(side) || parentOffset === 0 || !parent.inlineContent ? "right" : "left";
  return text.cursor(page.offsetAt(position, own), own);
}

/** Implements `positionAt`. */
export const resolveIn = (schema: Schema, text: DocText, cursor: string): number =>
  pageOf(schema, text).resolve(cursor);
