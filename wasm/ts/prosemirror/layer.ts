/** Lets a plugin take the user's edits in place of the page, and display them on top of it. The suggesting mode does that. */
import { PluginKey } from "prosemirror-state";
import type { Command, EditorState, Transaction } from "prosemirror-state";
import type { Mapping } from "prosemirror-transform";

import type { Page } from "./page.js";

/** While an editor has a layer, its binding writes nothing to the page. */
export interface Layer {
  /** Makes a transaction display the page with the layer. Returns `false` if the editor does so already. */
  display(page: Page, state: EditorState, transaction: Transaction): boolean;
  /** Maps positions of the page to the editor. */
  mapping(page: Page, state: EditorState): Mapping;
  readonly undo: Command;
  readonly redo: Command;
}

export const layerKey = new PluginKey<{ readonly layer: Layer | undefined }>("driftwood-layer");

export const layerOf = (state: EditorState): Layer | undefined => layerKey.getState(state)?.layer;
