/** `driftwood-sync/inspector`: a read-only panel that shows a document's sync state. It needs no framework. */
import { type EditWatcher, editWatchers } from "./edit-watchers.js";
import { Panel } from "./inspector/panel.js";
import type { Doc } from "./types.js";

export { decodeVersion, type VersionVector } from "./inspector/version.js";

/** The options of {@link inspect}. */
export interface InspectorOptions {
  /** The element to append the panel to. By default the panel floats in a corner of the window and can be collapsed. */
  readonly parent?: Element;
  /** Returns a display name for a replica ID, such as its user's name. */
  readonly replicaName?: (replica: string) => string | undefined;
}

/**
 * Shows a document's version vector, unsent changes, recent changes and where they are saved, conflicts, storage size
 * and traffic. Returns a function that removes the panel. Closing the document removes it too.
 *
 * ```js
 * const remove = inspect(doc, { parent: document.querySelector("aside") });
 * ```
 */
export function inspect<S, P>(doc: Doc<S, P>, options: InspectorOptions = {}): () => void {
  const panel = new Panel(doc as unknown as Doc, options.parent, options.replicaName);
  const remove = (): void => {
    editWatchers.delete(watcher);
    panel.destroy();
  };
  const watcher: EditWatcher = {
    edited: () => undefined,
    closing(closed) {
      if (closed === doc) remove();
    },
  };
  editWatchers.add(watcher);
  return remove;
}
