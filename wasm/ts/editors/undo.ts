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
