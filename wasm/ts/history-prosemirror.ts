/** `driftwood-sync/history/prosemirror`: the difference between two versions of a page, in ProseMirror and Tiptap. */
import { Plugin } from "prosemirror-state";
import { DecorationSet } from "prosemirror-view";

import { DriftwoodError } from "./error.js";
import { decoratePage, type PageDiffOptions } from "./history/page-diff.js";
import { textChanges } from "./history/text-changes.js";
import { Page } from "./prosemirror/page.js";

export type { PageDiffOptions } from "./history/page-diff.js";
export { authorColour, type DiffOptions, type TextVersionChange } from "./history/text-changes.js";

/**
 * A plugin that makes an editor read-only, and shows insertions, deletions and changed formatting in the colours of their authors.
 * The editor's document must be `nodeOf(schema, after)`. Deleted content keeps its formatting and pictures.
 *
 * ```js
 * const [before, after] = [(await past.read(from)).text("page"), (await past.read(to)).text("page")];
 * const plugins = [showDiff({ changes: await past.diff(from, to), before, after }), pictures(doc)];
 * new EditorView(parent, { state: EditorState.create({ doc: nodeOf(schema, after), plugins }) });
 * ```
 */
export function showDiff(options: PageDiffOptions): Plugin {
  const changes = textChanges(options);
  const plugin: Plugin<DecorationSet> = new Plugin({
    state: {
      init(_, { doc, schema }) {
        const page = new Page(schema, options.after);
        if (page.doc.content.eq(doc.content)) return DecorationSet.create(doc, decoratePage(page, changes, options));
        throw new DriftwoodError(
          "INVALID_ARGUMENT",
          "showDiff needs an editor that displays the newer page; start it with nodeOf(schema, after)",
        );
      },
      // Other plugins may still assign IDs or append a paragraph.
      apply: (transaction, set) => set.map(transaction.mapping, transaction.doc),
    },
    props: { decorations: (state) => plugin.getState(state), editable: () => false },
  });
  return plugin;
}
