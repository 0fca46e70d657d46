// @vitest-environment happy-dom
/** Copying a picture between the editors of plain and encrypted documents. */
import { Blob } from "node:buffer";
import { randomUUID } from "node:crypto";
import { EditorState } from "prosemirror-state";
import { schema } from "prosemirror-test-builder";
import { EditorView } from "prosemirror-view";
import { expect, onTestFinished, test, vi } from "vitest";

import { open } from "driftwood-sync";
import { generateKey, Vault } from "driftwood-sync/encryption";
import { driftwood, insertPictures, nodeOf, pictureRef, pictures } from "driftwood-sync/prosemirror";

vi.stubGlobal("Blob", Blob);
const shown = vi.spyOn(URL, "createObjectURL").mockReturnValue("blob:picture");

/** Each editor has its own storage, so only the clipboard can carry the file. */
async function editor(kind: string) {
  const name = `notes.${kind}/page`;
  const doc = await open(name, {
    namespace: randomUUID(),
    ...(kind === "e2ee" && { vault: new Vault(name, [generateKey()]) }),
  });
  const view = new EditorView(document.body, {
    state: EditorState.create({ schema, plugins: [...driftwood(doc, doc.text("page")), pictures(doc)] }),
  });
  onTestFinished(() => (view.destroy(), doc.close()));
  const problems: string[] = [];
  for (const event of ["warning", "error"] as const) doc.on(event, ({ code }) => problems.push(code));
  const ready = () => vi.waitUntil(() => view.dom.querySelector("[data-attachment=ready]"), 60_000);
  return { view, problems, ready, line: () => nodeOf(schema, doc.text("page")).firstChild! };
}

test.each([
  ["plain", "e2ee"],
  ["e2ee", "plain"],
  ["e2ee", "e2ee"],
  ["plain", "plain"],
])("a picture that is pasted from a %s into a %s document is stored as that one requires", async (from, to) => {
  const [source, target] = [await editor(from), await editor(to)];
  source.view.dispatch(source.view.state.tr.insertText("caption"));
  await insertPictures(source.view, [new globalThis.Blob(["pixels"], { type: "image/png" })]);
  await source.ready();
  shown.mockClear();
  target.view.pasteHTML(source.view.serializeForClipboard(source.view.state.doc.slice(0)).dom.innerHTML);
  await target.ready();

  const [line, blob] = [target.line(), shown.mock.lastCall![0] as Blob];
  expect([line.textContent, await blob.text(), blob.type, target.problems]).toEqual([
    "caption",
    "pixels",
    "image/png",
    [],
  ]);
  expect("key" in pictureRef(line.lastChild!.attrs["src"])!).toBe(to === "e2ee");
  expect(line.eq(source.line())).toBe(from === to);
});
