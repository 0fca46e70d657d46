// @vitest-environment happy-dom
/** The manual's pattern for ProseMirror and Tiptap: a read-only editor shows the preview, and then gets the binding's plugins. */
import { Editor } from "@tiptap/core";
import { StarterKit } from "@tiptap/starter-kit";
import { expect, test } from "vitest";

import { open } from "driftwood-sync";
import { driftwood, nodeOf, updatePage } from "driftwood-sync/prosemirror";

const page = (...lines: string[]): object => ({
  type: "doc",
  content: lines.map((text) => ({ type: "paragraph", content: [{ type: "text", text }] })),
});

test.each([
  ["current", "Low water"],
  ["outdated", "Low water at six"],
])("a %s preview keeps the nodes of unchanged blocks, and is not written", async (name, second) => {
  const doc = await open(`page-${name}`);
  const text = doc.text("page");
  const element = document.body.appendChild(document.createElement("div"));
  const editor = new Editor({
    element,
    extensions: [StarterKit.configure({ undoRedo: false })],
    content: page("High water", "Low water"),
    editable: false,
  });
  updatePage(doc, text, editor.schema, page("High water", second));
  const [version, node] = [doc.version(), editor.view.dom.firstChild!.firstChild!];

  for (const plugin of driftwood(doc, text)) editor.registerPlugin(plugin);
  editor.setEditable(true);
  await Promise.resolve();
  expect([editor.getJSON(), doc.version(), node.isConnected]).toEqual([page("High water", second), version, true]);
  editor.commands.insertContentAt(1, "Note: ");
  expect(nodeOf(editor.schema, text).toJSON()).toEqual(page("Note: High water", second));
  editor.destroy();
  await doc.close();
});
