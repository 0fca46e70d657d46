/** What the tests of editors share. */
import type { Doc, DocText } from "driftwood-sync";
import { afterEach } from "vitest";
import { closeLosingEdits } from "./teardown.js";

/** An editor of a text, and the document in which that is. */
export interface Editor<View extends { destroy(): void }> {
  readonly doc: Doc;
  readonly text: DocText;
  readonly view: View;
}

const editors: Editor<{ destroy(): void }>[] = [];
afterEach(async () => {
  for (const { view, doc } of editors.splice(0)) {
    view.destroy();
    await closeLosingEdits(doc);
  }
});

/** Closes an editor when the test has ended. */
export function closeAfter<E extends Editor<{ destroy(): void }>>(editor: E): E {
  editors.push(editor);
  return editor;
}

/** Everybody gets what the others have. */
export function meet(...all: { readonly doc: Doc }[]): void {
  for (const { doc } of all) for (const { doc: other } of all) if (doc !== other) doc.import(other.export({ since: doc.version() }));
}
