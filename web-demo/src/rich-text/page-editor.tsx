import { EditorState, Plugin } from "prosemirror-state";
import { EditorView } from "prosemirror-view";
import { useEffect, useLayoutEffect, useRef, useState } from "react";
import type { ReactNode } from "react";
import type { Doc } from "driftwood-sync";
import { driftwood, nodeOf, pictures } from "driftwood-sync/prosemirror";
import type { Identity } from "../identity";
import { editingPlugins } from "./commands";
import { FormatBar } from "./format-bar";
import { schema } from "./schema";
import "prosemirror-view/style/prosemirror.css";

/** A shared rich-text page. `driftwood` adds sync, undo and cursors, and `pictures` stores pasted pictures as attachments. */
export function PageEditor({ doc, self }: { doc: Doc; self: Identity }): ReactNode {
  const parent = useRef<HTMLDivElement>(null);
  const [editor, setEditor] = useState<{ view: EditorView; state: EditorState }>();

  useEffect(() => doc.presence.set({ ...(doc.presence.self as object | undefined), ...self }), [doc, self]);

  useLayoutEffect(() => {
    const text = doc.text("page");
    const update = (view: EditorView): void => setEditor({ view, state: view.state });
    const plugins = [...driftwood(doc, text), pictures(doc), ...editingPlugins(), new Plugin({ view: () => ({ update }) })];
    const view = new EditorView(parent.current, {
      state: EditorState.create({ doc: nodeOf(schema, text), plugins }),
      attributes: { role: "textbox", "aria-label": "Text", "aria-multiline": "true" },
      // ProseMirror would swallow Escape, which returns to the sidebar.
      handleDOMEvents: { keydown: (_, { key }) => key === "Escape" },
    });
    update(view);
    return () => {
      view.destroy();
      doc.presence.set(null);
    };
  }, [doc]);

  return (
    <div className="page-editor">
      {editor && <FormatBar {...editor} />}
      <div ref={parent} />
    </div>
  );
}
