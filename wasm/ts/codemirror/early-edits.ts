/**
 * Records the edits of an editor that shows a preview, until the binding writes them.
 *
 * A difference between the preview and the editor would not do: it takes retyped characters for old ones, which a peer may have deleted.
 */
import { ChangeSet, EditorState, Prec, StateField } from "@codemirror/state";
import type { Extension, Text } from "@codemirror/state";
import { ViewPlugin } from "@codemirror/view";

import type { Preview } from "../preview/types.js";
import { lineEnds } from "./line-ends.js";

interface EarlyEdits {
  /** The document with which the editor was created. */
  readonly base: Text;
  readonly changes: ChangeSet;
  /** All states of one editor share this object, so that the edits are written only once. */
  readonly handOver: { isDone: boolean };
}

const earlyEdits = StateField.define<EarlyEdits | undefined>({
  create: ({ doc }) => ({ base: doc, changes: ChangeSet.empty(doc.length), handOver: { isDone: false } }),
  update: (early, { changes }) =>
    early?.handOver.isDone === false ? { ...early, changes: early.changes.compose(changes) } : undefined,
});

/**
 * The extension for an editor that is created with the text of a preview, or empty if there is none. When the `driftwood` extension is
 * added later, it writes the user's edits as one undoable change. Until then, the page warns before it unloads with such edits.
 *
 * A preview from a relay is read-only until then, because the device cannot store edits to a document that it has not downloaded.
 */
export function previewEditor(preview: Pick<Preview, "source"> | undefined): Extension {
  const readOnly = EditorState.readOnly.computeN([earlyEdits], (state) => (state.field(earlyEdits) ? [true] : []));
  return [earlyEdits, lineEnds, unloadWarning, preview?.source === "relay" ? Prec.highest(readOnly) : []];
}

/** Whether an editor with {@link previewEditor} has edits that no document has yet. Destroying it would lose them. */
export function hasEarlyEdits(state: EditorState): boolean {
  const early = state.field(earlyEdits, false);
  return early?.handOver.isDone === false && !early.changes.empty;
}

/** Returns the recorded edits to the first caller, and ends the recording with the next transaction. */
export function takeEarlyEdits(state: EditorState): EarlyEdits | undefined {
  const early = state.field(earlyEdits, false);
  if (early?.handOver.isDone !== false) return undefined;
  early.handOver.isDone = true;
  return early;
}

const unloadWarning = ViewPlugin.define((view) => {
  const window = view.dom.ownerDocument.defaultView;
  const warn = (event: Event): void => {
    if (hasEarlyEdits(view.state)) event.preventDefault();
  };
  window?.addEventListener("beforeunload", warn);
  return { destroy: () => window?.removeEventListener("beforeunload", warn) };
});
