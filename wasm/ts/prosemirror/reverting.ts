/** Completes an undo or a redo in a page, so that concurrent edits follow the lines that it restores. */
import type { TextNode } from "../text.js";
import type { Doc, DocText } from "../types.js";
import { deleteOutdated } from "./outdated.js";
import type { Page } from "./page.js";
import { traceGrouping } from "./regrouping.js";
import { traceRestored } from "./restored.js";
import { keepSurvivors, traceLines } from "./survivors.js";
import { tidy } from "./tidy.js";

/** Whether an editor's command is running the undo, and completes it with the editor's own page. */
let isInEditor = false;

/** `current` returns the page, brought up to date. */
function complete(doc: Doc, current: () => Page, revert: () => boolean): boolean {
  let isChanged = false;
  const stop = (current().text as TextNode).watchPatches(() => {
    isChanged = true;
  });
  try {
    return doc.transact(() => {
      const afterStep = traceGrouping(current());
      let regroup: (() => void) | undefined;
      const former = traceLines(current(), () => {
        const [isDone, link] = traceRestored(current(), revert);
        if (!isChanged) return isDone;
        regroup = afterStep();
        const outdated = doc.transact(link, { undo: false });
        tidy(current());
        doc.transact(() => deleteOutdated(current(), outdated), { undo: false });
        return isDone;
      });
      if (isChanged) doc.transact(() => keepSurvivors(current(), former), { undo: false });
      current();
      if (regroup) doc.transact(regroup, { undo: false });
      return former.isDone;
    });
  } finally {
    stop();
  }
}

export function revertInEditor(doc: Doc, current: () => Page, revert: () => boolean): boolean {
  return complete(doc, current, () => {
    isInEditor = true;
    try {
      return revert();
    } finally {
      isInEditor = false;
    }
  });
}

/** Completes the steps that the app takes through an undo manager, with or without an editor. */
export function completeUndos(doc: Doc, text: DocText, current: () => Page): void {
  (text as TextNode).session.aroundUndo.set(text, (step) => (isInEditor ? step() : complete(doc, current, step)));
}
