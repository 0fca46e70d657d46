// @vitest-environment happy-dom
/** Pictures inside pasted HTML. */
import { Blob } from "node:buffer";
import { randomUUID } from "node:crypto";
import { type Node, type NodeSpec, Schema } from "prosemirror-model";
import { EditorState, Plugin } from "prosemirror-state";
import { schema as lenient } from "prosemirror-test-builder";
import { EditorView } from "prosemirror-view";
import { expect, onTestFinished, test, vi } from "vitest";

import { DriftwoodError, open } from "driftwood-sync";
import "driftwood-sync/attachments";
import { driftwood, nodeOf, pictureRef, pictures } from "driftwood-sync/prosemirror";

vi.stubGlobal("Blob", Blob);
vi.spyOn(URL, "createObjectURL").mockReturnValue("blob:picture");

const PNG = `data:image/png;base64,${btoa("pixels")}`;
const FOREIGN = "https://example.invalid/a.png";

function withNode(name: string, tag: string): Schema {
  const spec: NodeSpec = {
    ...lenient.spec.nodes.get("image"),
    parseDOM: [{ tag, priority: 60, getAttrs: (img) => ({ src: img.getAttribute("src") }) }],
  };
  return new Schema({ nodes: lenient.spec.nodes.update(name, spec), marks: lenient.spec.marks });
}

const strict = withNode("image", "img[src^='attachment:']");

async function editor(schema: Schema, ...earlier: Plugin[]) {
  const doc = await open("page", { namespace: randomUUID() });
  const view = new EditorView(document.body, {
    state: EditorState.create({ schema, plugins: [...driftwood(doc, doc.text("page")), ...earlier, pictures(doc)] }),
  });
  onTestFinished(() => (view.destroy(), doc.close()));
  const errors: string[] = [];
  doc.on("error", ({ code }) => errors.push(code));
  const describe = async ({ text, attrs }: Node): Promise<unknown> => {
    const ref = pictureRef(attrs["src"]);
    return ref ? `${ref.type} ${await (await doc.attachment(ref, { wait: false })).text()}` : (text ?? attrs["src"]);
  };
  /** The first paragraph as it is stored, with the type and content of each attachment. */
  const stored = (): Promise<unknown[]> =>
    Promise.all(nodeOf(schema, doc.text("page")).firstChild!.children.map(describe));
  return { doc, view, errors, stored };
}

test.each([
  [`<img src="${PNG}">`, "image/png pixels"],
  [`<IMG data-src="x" alt='a > src="b"' SRC = ${PNG} >`, "image/png pixels"],
  [`<img src='data:image/PNG;name=a;base64,cGl4\nZWw%3D'>`, "image/png pixel"],
  [`<img src="data:image/x-text,%3Csvg a=&quot;9%&#34;&gt;é%C3%A9</svg>">`, 'image/x-text <svg a="9%">éé</svg>'],
])("%s becomes an attachment in its place", async (img, expected) => {
  for (const schema of [strict, lenient]) {
    const { view, errors, stored } = await editor(schema);
    view.pasteHTML(`<p>one${img}two<!-- <img src="${FOREIGN}"> --></p>`);
    await expect.poll(stored).toEqual(["one", expected, "two"]);
    expect(errors).toEqual([]);
  }
});

test("a picture of several megabytes is attached", async () => {
  const { view, stored } = await editor(strict);
  view.pasteHTML(`<img src="data:image/png;base64,${btoa("x".repeat(6_000_000))}">`);
  await expect.poll(async () => String((await stored())[0]).length).toBe("image/png ".length + 6_000_000);
});

test.each([FOREIGN, "file:///a.png", "data:image/png;base64,!", "data:text/html,a"])(
  "a paste that loses %s reports that once, fetches nothing and inserts the rest",
  async (url) => {
    const { view, errors, stored } = await editor(strict);
    const fetching = vi.spyOn(globalThis, "fetch");
    view.pasteHTML(`<p>one<img src="${url}"><img src="${PNG}"><img src="${url}"></p>`);
    await expect.poll(stored).toEqual(["one", "image/png pixels"]);
    expect([errors, fetching.mock.calls]).toEqual([["PICTURE_OMITTED"], []]);
  },
);

test("a URL that the schema accepts stays, and so does the data: URL of another node type", async () => {
  const { view, errors, stored } = await editor(withNode("sticker", "img.sticker"));
  view.pasteHTML(`<p><img src="${FOREIGN}"><img class="sticker" src="${PNG}"><img src="${PNG}"></p>`);
  await expect.poll(stored).toEqual([FOREIGN, PNG, "image/png pixels"]);
  expect(errors).toEqual([]);
});

test("a file on the clipboard stands for the element beside it", async () => {
  const { view, errors, stored } = await editor(strict);
  const clipboardData = { types: ["text/html"], files: [new Blob(["pixels"], { type: "image/png" })] };
  view.pasteHTML(`<img src="${FOREIGN}">`, { clipboardData } as unknown as ClipboardEvent);
  await expect.poll(stored).toEqual(["image/png pixels"]);
  expect(errors).toEqual([]);
});

const pasting = new Plugin({
  props: { handlePaste: (view, _, slice) => (view.dispatch(view.state.tr.replaceSelection(slice)), true) },
});

test.each([
  ["the plugin", []],
  ["an earlier plugin", [pasting]],
])("when %s handles the paste, only a picture that cannot be attached is dropped", async (_, earlier) => {
  const { doc, view, errors, stored } = await editor(strict, ...earlier);
  vi.spyOn(doc, "attach").mockRejectedValueOnce(new DriftwoodError("STORAGE_FULL", "no room"));
  view.pasteHTML(`<p>one<img src="${PNG}">two<img src="${PNG}"></p>`);
  await expect.poll(stored).toEqual(["onetwo", "image/png pixels"]);
  expect(errors).toEqual(["STORAGE_FULL"]);
});
