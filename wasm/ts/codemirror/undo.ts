/** Undo and redo of a Driftwood text in a CodeMirror editor: one's own changes, and no one else's. */
import { EditorSelection, Facet, Prec } from "@codemirror/state";
import type { Extension } from "@codemirror/state";
import { EditorView, ViewPlugin, keymap } from "@codemirror/view";
import type { Command, ViewUpdate } from "@codemirror/view";

import { attachSelection, endStep, extendStep, managerOf, saveRanges, stepRanges } from "../editors/undo.js";
import type { SelectedRange } from "../editors/undo.js";
import type { Doc, DocText, UndoManager } from "../types.js";
import { isUndone, offsetIn, positionIn } from "./binding.js";

const history = Facet.define<{ readonly text: DocText; readonly steps: UndoManager }>();

/** Undoes the last local change. Returns `false` if there is none. The usual keys are already bound. */
export const undo: Command = (view) => go(view, "undo");

/** Redoes the last undone change. Returns `false` if there is none. */
export const redo: Command = (view) => go(view, "redo");

// A key is handled even when the stack is empty, or CodeMirror's own history would take it.
const undoKey: Command = (view) => undo(view) || !view.state.readOnly;
const redoKey: Command = (view) => redo(view) || !view.state.readOnly;

/** The extension; it must stand before the one that writes to the text. `steps` is what undoes, where the app has that already. */
export function sharedUndo(doc: Doc<any, any>, text: DocText, steps: UndoManager = managerOf(doc, text)): Extension {
  return [
    history.of({ text, steps }),
    ViewPlugin.define(() => ({
      update(update) {
        const isOwnEdit = update.transactions.some((one) => one.docChanged && isUndone(one));
        attachSelection(steps, isOwnEdit ? saveRanges(text, rangesOf(update.view, update.startState.selection)) : undefined);
        divide(update, steps);
      },
    })),
    // Before CodeMirror's own, which `basicSetup` has.
    Prec.high(
      keymap.of([
        { key: "Mod-z", run: undoKey, preventDefault: true },
        { key: "Mod-y", mac: "Mod-Shift-z", run: redoKey, preventDefault: true },
        { linux: "Ctrl-Shift-z", win: "Ctrl-Shift-z", run: redoKey, preventDefault: true },
      ]),
    ),
    // The browser's own menu, and phones that are shaken.
    Prec.high(
      EditorView.domEventHandlers({
        beforeinput(event, view) {
          if (event.inputType !== "historyUndo" && event.inputType !== "historyRedo") return false;
          event.preventDefault();
          return event.inputType === "historyUndo" ? undoKey(view) : redoKey(view);
        },
      }),
    ),
  ];
}

function rangesOf(view: EditorView, { ranges }: EditorSelection): SelectedRange[] {
  return ranges.map(({ anchor, head }) => ({ anchor: offsetIn(view, anchor), head: offsetIn(view, head) }));
}

/** Takes one step, and selects what was selected before it. Without such a selection, the caret goes to the change. */
function go(view: EditorView, direction: "undo" | "redo"): boolean {
  const [own] = view.state.facet(history);
  if (view.state.readOnly || !own?.steps[direction === "undo" ? "canUndo" : "canRedo"]) return false;
  const ranges = stepRanges(own.text, own.steps, direction, rangesOf(view, view.state.selection));
  if (ranges.length === 0) return true;
  const selection = EditorSelection.create(ranges.map(({ anchor, head }) => EditorSelection.range(positionIn(view, anchor), positionIn(view, head))));
  view.dispatch({ selection, scrollIntoView: true });
  return true;
}

/** Typing goes on with a step; what is pasted, dropped or typed elsewhere begins another. */
function divide({ transactions, selectionSet, docChanged, view }: ViewUpdate, steps: UndoManager): void {
  const own = transactions.filter(isUndone);
  const isTyping = own.every((transaction) => transaction.isUserEvent("input.type") || transaction.isUserEvent("delete"));
  const continuesComposition = own.some((one) => one.isUserEvent("input.type.compose") && !one.isUserEvent("input.type.compose.start"));
  if (continuesComposition) extendStep(steps);
  else if (docChanged ? own.length > 0 && !isTyping : selectionSet && !view.composing) endStep(steps);
}
