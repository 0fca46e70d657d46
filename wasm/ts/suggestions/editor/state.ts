/** The editor state of the suggesting plugin. */
import type { EditorState } from "prosemirror-state";
import type { DecorationSet } from "prosemirror-view";

import { layerKey } from "../../prosemirror/layer.js";
import type { Layer } from "../../prosemirror/layer.js";
import type { Draft } from "./draft.js";

/** In `"suggest"` mode the user's edits become suggestions, and in `"edit"` mode they change the page. Both modes display the open suggestions. */
export type SuggestingMode = "suggest" | "edit";

export interface ModeState {
  readonly mode: SuggestingMode;
  /** The editor's document. After a switch to editing, it stays until the editor displays the plain page. */
  readonly draft: Draft | undefined;
  /** Set whenever `draft` is. */
  readonly layer: Layer | undefined;
  readonly decorations: DecorationSet;
}

/** The meta that sets the mode. */
export const MODE = "driftwood-mode";
/** The meta with the draft that a transaction displays. */
export const DISPLAYED = "driftwood-draft";
/** The meta with the new decorations of some suggestions, by ID. */
export const REDRAWN = "driftwood-redrawn";

export const stateOf = (state: EditorState): ModeState | undefined => layerKey.getState(state) as ModeState | undefined;
