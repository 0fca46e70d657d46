/** A Tiptap editor on the issue's shared text, with the other users' cursors. */
import { EditorContent, Extension, useEditor } from "@tiptap/react";
import { StarterKit } from "@tiptap/starter-kit";
import type { Doc } from "driftwood-sync";
import { driftwood } from "driftwood-sync/prosemirror";
import { type ReactNode, useEffect } from "react";
import type { Issue } from "../shared/issue.ts";

export function Description({ doc, isEditable }: { doc: Doc<Issue>; isEditable: boolean }): ReactNode {
  const editor = useEditor(
    {
      extensions: [
        StarterKit.configure({ undoRedo: false }),
        Extension.create({ name: "driftwood", addProseMirrorPlugins: () => driftwood(doc, doc.text("description")) }),
      ],
      editable: isEditable,
      editorProps: { attributes: { role: "textbox", "aria-label": "Description", "aria-multiline": "true" } },
    },
    [doc],
  );
  useEffect(() => editor.setEditable(isEditable), [editor, isEditable]);
  return (
    <>
      <h2>Description</h2>
      <EditorContent editor={editor} />
    </>
  );
}
