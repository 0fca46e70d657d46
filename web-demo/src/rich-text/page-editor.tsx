import { EditorState, Plugin } from "prosemirror-state";
import { EditorView } from "prosemirror-view";
import { useEffect, useLayoutEffect, useRef, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { driftwood, nodeOf, pictures } from "driftwood-sync/prosemirror";
import type { Identity } from "../identity";
import { editingPlugins } from "./commands";
import { FormatBar } from "./format-bar";
import { picturePlaceholder, recordPictureSizes } from "./picture-sizes";
import { schema } from "./schema";
import "prosemirror-view/style/prosemirror.css";

interface Props {
  /** Null while the editor shows `preview`, which is ProseMirror JSON. It is read-only then. */
  doc: Doc | null;
  preview: unknown;
  self: Identity;
}

/** A shared rich-text page. `driftwood` adds sync, undo and cursors, and `pictures` stores pasted pictures as attachments. */
export function PageEditor({ doc, preview, self }: Props): ReactNode {
  const parent = useRef<HTMLDivElement>(null);
  const created = useRef<EditorView>(null);
  const [editor, setEditor] = useState<{ view: EditorView; state: EditorState }>();
  const update = (view: EditorView): void => setEditor({ view, state: view.state });

  useEffect(() => doc?.presence.set({ ...(doc.presence.self as object | undefined), ...self }), [doc, self]);

  // The view outlives the arrival of the document, so the scroll position stays.
  useLayoutEffect(() => {
    const view = (created.current = new EditorView(parent.current, {
      state: EditorState.create({ schema, ...(doc === null && { doc: schema.nodeFromJSON(preview) }) }),
      editable: () => false,
      nodeViews: { image: ({ attrs }) => picturePlaceholder(attrs["src"]) },
      attributes: { role: "textbox", "aria-label": "Text", "aria-multiline": "true" },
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
    view.setProps({
      state: EditorState.create({ doc: nodeOf(schema, text), plugins }),
      editable: () => true,
      nodeViews: {},
    });
    update(view);
    return () => doc.presence.set(null);
  }, [doc]);

  return (
    <div className="page-editor">
      {editor && <FormatBar {...editor} />}
      <div ref={parent} />
    </div>
  );
}
