import { keymap } from "prosemirror-keymap";
import { EditorState, Plugin } from "prosemirror-state";
import { EditorView } from "prosemirror-view";
import { useEffect, useLayoutEffect, useRef, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { driftwood, nodeOf, pictures } from "driftwood-sync/prosemirror";
import { acceptAt, rejectAt, setSuggesting, suggesting } from "driftwood-sync/suggestions";
import type { Identity } from "../identity";
import { editingPlugins } from "./commands";
import { FormatBar } from "./format-bar";
import { picturePlaceholder, recordPictureSizes } from "./picture-sizes";
import { useMode, useReview } from "./review";
import { schema } from "./schema";
import { SuggestionList, SuggestionTools } from "./suggestions";
import "prosemirror-view/style/prosemirror.css";

const CARET_MARGIN_PX = 24;

interface Props {
  /** Null while the editor shows `preview`, which is ProseMirror JSON. It is read-only then. */
  doc: Doc | null;
  preview: unknown;
  self: Identity;
}

/**
 * A shared rich-text page. `driftwood` adds sync, undo and cursors, `pictures` stores pasted pictures as attachments, and `suggesting`
 * displays suggestions and makes them.
 */
export function PageEditor({ doc, preview, self }: Props): ReactNode {
  const parent = useRef<HTMLDivElement>(null);
  const created = useRef<EditorView>(null);
  const [editor, setEditor] = useState<{ view: EditorView; state: EditorState }>();
  const update = (view: EditorView): void => setEditor({ view, state: view.state });
  const review = useReview(doc, self);
  /** Whether the editor has the review's plugin. */
  const [isReviewing, setIsReviewing] = useState(false);
  const { mode, mayWrite, choose } = useMode(doc);

  useEffect(() => doc?.presence.set({ ...(doc.presence.self as object | undefined), ...self }), [doc, self]);

  // The view outlives the arrival of the document, so the scroll position stays.
  useLayoutEffect(() => {
    // The format bar and any notice stick to the top and wrap, so the room that the caret needs varies.
    const clearance = {
      get top(): number {
        const covers = [parent.current?.previousElementSibling, document.querySelector(".trouble")];
        return Math.max(...covers.map((cover) => cover?.clientHeight ?? 0)) + CARET_MARGIN_PX;
      },
      bottom: CARET_MARGIN_PX,
      left: 5,
      right: 5,
    };
    const view = (created.current = new EditorView(parent.current, {
      state: EditorState.create({ schema, ...(doc === null && { doc: schema.nodeFromJSON(preview) }) }),
      editable: () => false,
      scrollThreshold: clearance,
      scrollMargin: clearance,
      nodeViews: { image: ({ attrs }) => picturePlaceholder(attrs["src"]) },
      attributes: { role: "textbox", tabindex: "0", "aria-label": "Text", "aria-multiline": "true" },
      // ProseMirror would swallow Escape, which returns to the sidebar.
      handleDOMEvents: { keydown: (_, { key }) => key === "Escape" },
    }));
    recordPictureSizes(view);
    update(view);
    return () => view.destroy();
  }, []);

  useLayoutEffect(() => {
    if (doc === null) return;
    const [view, text] = [created.current!, doc.text("page")];
    const plugins = [
      ...driftwood(doc, text),
      pictures(doc),
      ...editingPlugins(),
      new Plugin({ view: () => ({ update }) }),
    ];
    view.setProps({ state: EditorState.create({ doc: nodeOf(schema, text), plugins }), nodeViews: {} });
    update(view);
    return () => doc.presence.set(null);
  }, [doc]);

  // The page does not wait for its suggestions.
  useLayoutEffect(() => {
    if (!review) return;
    const view = created.current!;
    const added = [suggesting(review, { mode }), keymap({ "Alt-Enter": acceptAt, "Shift-Alt-Enter": rejectAt })];
    view.updateState(view.state.reconfigure({ plugins: [...view.state.plugins, ...added] }));
    setIsReviewing(true);
  }, [review]);

  useLayoutEffect(() => {
    const view = created.current!;
    setSuggesting(mode)(view.state, view.dispatch);
    // Until the review is open, an edit would change the page.
    view.setProps({ editable: () => doc !== null && (mode === "edit" || review !== undefined) });
    update(view);
  }, [doc, review, mode]);

  return (
    <div className="page-editor">
      {editor && (
        <FormatBar {...editor}>
          {isReviewing && <SuggestionTools {...editor} mayWrite={mayWrite} onMode={choose} />}
        </FormatBar>
      )}
      <div ref={parent} />
      {editor && review && isReviewing && <SuggestionList view={editor.view} review={review} mayWrite={mayWrite} />}
    </div>
  );
}
