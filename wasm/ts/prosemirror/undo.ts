/** Undo and redo of a Driftwood text in a ProseMirror editor: one's own changes, and no one else's. */
import { keydownHandler } from "prosemirror-keymap";
import type { ResolvedPos } from "prosemirror-model";
import { Plugin, PluginKey, TextSelection } from "prosemirror-state";
import type { Command, EditorState } from "prosemirror-state";
import type { EditorView } from "prosemirror-view";

import { attachSelection, endStep, extendStep, managerOf, poppedSelection, step } from "../editors/undo.js";
import type { Doc, DocText, UndoManager } from "../types.js";
import { pageShowing, positionIn, revertIn, unwritten } from "./binding.js";
import { layerOf } from "./layer.js";
import { restoreSelection, saveSelection } from "./saved-selection.js";
import type { SavedSelection } from "./saved-selection.js";

interface Steps {
  readonly text: DocText;
  readonly manager: UndoManager;
}

const key = new PluginKey<Steps>("driftwood-undo");

/** Takes back what was written here last; for a menu, say. The keys are bound already. */
export const undo: Command = (state, dispatch, view) => {
  const layer = layerOf(state);
  if (layer) return layer.undo(state, dispatch, view);
  const steps = key.getState(state);
  if (!steps?.manager.canUndo || view?.editable === false) return false;
  if (dispatch) go(steps, () => steps.manager.undo(), state, view);
  return true;
};

/** Does again what was undone last. */
export const redo: Command = (state, dispatch, view) => {
  const layer = layerOf(state);
  if (layer) return layer.redo(state, dispatch, view);
  const steps = key.getState(state);
  if (!steps?.manager.canRedo || view?.editable === false) return false;
  if (dispatch) go(steps, () => steps.manager.redo(), state, view);
  return true;
};

/** The plugin; it must stand before the one that writes to the text. `manager` is what undoes, where the app has that already. */
export function sharedUndo(doc: Doc<any, any>, text: DocText, manager: UndoManager = managerOf(doc, text)): Plugin {
  // There may be nothing to undo, and still it is nothing for the browser, whose own steps are not those of the text.
  const taken = (command: Command): Command => (...given) => command(...given) || true;
  const [back, again] = [taken(undo), taken(redo)];
  return new Plugin<Steps>({
    key,
    state: { init: () => ({ text, manager }), apply: (_, steps) => steps },
    view: () => {
      let composition: unknown;
      return {
        update(view, before) {
          const { state } = view;
          const [edit] = unwritten(view);
          attachSelection(manager, edit && selectionOf(view, before));
          const current: unknown = edit?.getMeta("composition");
          if (current !== undefined && current === composition) extendStep(manager);
          composition = current ?? composition;
          // Moving the caret ends the undo step.
          if (state.doc === before.doc && !state.selection.eq(before.selection) && !view.composing) endStep(manager);
        },
      };
    },
    props: {
      handleKeyDown: keydownHandler({ "Mod-z": back, "Mod-y": again, "Mod-Shift-z": again }),
      // The browser's own menu, and phones that are shaken.
      handleDOMEvents: {
        beforeinput(view, event) {
          const command = { historyUndo: back, historyRedo: again }[event.inputType];
          if (!command) return false;
          event.preventDefault();
          return command(view.state, view.dispatch, view);
        },
      },
    },
  });
}

function selectionOf(view: EditorView, { doc, selection }: EditorState): SavedSelection | undefined {
  const page = selection.empty ? undefined : pageShowing(view, doc);
  return page && saveSelection(page, selection);
}

/** Takes one step, and selects what was selected before it. Without such a selection, the caret goes to the change. */
function go({ text, manager }: Steps, take: () => boolean, state: EditorState, view: EditorView | undefined): void {
  // In a command of Tiptap this is the transaction that it dispatches afterwards, though it was meant for the document of before.
  state.tr.setMeta("preventDispatch", true);
  const before = view?.state;
  attachSelection(manager, view && selectionOf(view, view.state));
  let isTaken = false;
  const caret = step(text, () => (isTaken = revertIn(view, take)));
  const saved = isTaken ? (poppedSelection(manager) as SavedSelection | undefined) : undefined;
  const page = saved && view && pageShowing(view, view.state.doc);
  const selection = page && restoreSelection(page, view.state.doc, saved);
  if (selection) return view.dispatch(view.state.tr.setSelection(selection).scrollIntoView());
  if (caret === undefined || !view || !before) return;
  const $caret = view.state.doc.resolve(positionIn(view, caret));
  const previous = caret < text.length && isAfterChangedBlocks($caret, before) ? TextSelection.findFrom($caret.doc.resolve($caret.before()), -1, true) : undefined;
  view.dispatch(view.state.tr.setSelection(previous ?? TextSelection.near($caret, -1)).scrollIntoView());
}

/** Whether a position is the start of a block that an undo left untouched, and that the caret was not in. The change then ends in the block before it. */
function isAfterChangedBlocks($caret: ResolvedPos, { doc, selection }: EditorState): boolean {
  const old = $caret.pos + doc.content.size - $caret.doc.content.size;
  if ($caret.depth === 0 || $caret.parentOffset > 0 || old < 0 || old === selection.head) return false;
  const $old = doc.resolve(old);
  return $old.parentOffset === 0 && $old.parent.eq($caret.parent);
}
