/** Undo and redo of a text, for the editors in which it is shown. */
import type { Doc, DocText, UndoManager } from "../types.js";
import type { UndoFace } from "../undo.js";

/** A text has one manager at most. */
const managers = new WeakMap<DocText, UndoManager>();

/** What undoes in a text. Its steps belong to the document, so they outlive the editor and are there when the text is shown again. */
export function managerOf(doc: Doc<any, any>, text: DocText): UndoManager {
  let manager = managers.get(text);
  if (manager === undefined) managers.set(text, (manager = doc.undoManager({ scope: text })));
  return manager;
}

/** Makes the next write part of the open undo step. An IME composition is one step, however long the user takes. */
export function extendStep(manager: UndoManager): void {
  (manager as Partial<UndoFace>).extendGroup?.();
}

/** Makes the next write begin a new undo step, unless the app holds one open. */
export function endStep(manager: UndoManager): void {
  if (!(manager as Partial<UndoFace>).isGrouping) manager.stopGrouping();
}

/** Gives the next step a selection to restore, as plain JSON. The next step may also be the reverse of an undo. */
export function attachSelection(manager: UndoManager, selection: unknown): void {
  (manager as Partial<UndoFace>).attachSelection?.(selection === undefined ? "" : JSON.stringify(selection));
}

/** The selection of the step that was last undone or redone. */
export function poppedSelection(manager: UndoManager): unknown {
  const json = (manager as Partial<UndoFace>).poppedSelection;
  return json ? JSON.parse(json) : undefined;
}

/** The ends of a selected range, as offsets of the text. */
export interface SelectedRange {
  readonly anchor: number;
  readonly head: number;
}

/** The cursors of each range's anchor and head. */
export type SavedRanges = (readonly [anchor: string, head: string])[];

/** Returns `undefined` for carets, because an undo puts the caret at its change. */
export function saveRanges(text: DocText, ranges: readonly SelectedRange[]): SavedRanges | undefined {
  if (ranges.every(({ anchor, head }) => anchor === head)) return undefined;
  return ranges.map(({ anchor, head }) => {
    const cursor = (at: number): string => text.cursor(Math.min(at, text.length), at < Math.max(anchor, head) ? "right" : "left");
    return [cursor(anchor), cursor(head)];
  });
}

/**
 * Takes one step in a plain text, and returns what was selected before that step. Without such a selection, it returns a caret at the
 * change, or nothing if no character has changed.
 */
export function stepRanges(text: DocText, manager: UndoManager, direction: "undo" | "redo", selected: readonly SelectedRange[]): SelectedRange[] {
  attachSelection(manager, saveRanges(text, selected));
  const caret = step(text, () => manager[direction]());
  if (caret === undefined) return [];
  const ranges = (poppedSelection(manager) as SavedRanges | undefined)?.map(([anchor, head]) => ({ anchor: text.resolve(anchor), head: text.resolve(head) }));
  return ranges?.some(({ anchor, head }) => anchor !== head) ? ranges : [{ anchor: caret, head: caret }];
}

/** Takes one step; gives the offset where it last changed something, if it did. */
export function step(text: DocText, take: () => boolean): number | undefined {
  let caret: number | undefined;
  const stop = text.subscribe((_, { patches }) => {
    const last = patches.filter(({ deleted, inserted }) => deleted > 0 || inserted !== "").at(-1);
    if (last) caret = last.at + last.inserted.length;
  });
  try {
    take();
  } catch (error) {
    // The document was closed before the editor.
    if ((error as { code?: unknown }).code !== "CLOSED") throw error;
  } finally {
    stop();
  }
  return caret;
}
