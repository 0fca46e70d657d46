// @vitest-environment happy-dom
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { gzipSync } from "node:zlib";
import { Compartment } from "@codemirror/state";
import { EditorView } from "@codemirror/view";
import { createElement, StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { expect, test, vi } from "vitest";

import { type Doc, open } from "driftwood-sync";
import { driftwood, undo } from "driftwood-sync/codemirror";
import { type Preview, preview, previewWorkspace } from "driftwood-sync/preview";
import { hasEarlyEdits, previewEditor } from "driftwood-sync/preview/codemirror";
import { usePreview } from "driftwood-sync/react";
import { dice } from "./dice.js";
import { closeAfter, type Editor } from "./editors.js";

let count = 0;

/** A document that never loads, because there is no WebSocket with which to reach its relay. */
async function openOffline(): Promise<Doc> {
  vi.stubGlobal("WebSocket", undefined);
  const doc = await open(`preview-${count++}`, { relay: "ws://relay.invalid" });
  doc.offline(true);
  return doc;
}

/** An editor that shows `base`, and a document with the text `live`. `bind` hands over. */
async function previewed(
  base: string,
  live: string,
  opening = open(`preview-${count++}`),
  source: Preview["source"] = "device",
): Promise<Editor<EditorView> & { bind(): Promise<void> }> {
  const [doc, slot] = [await opening, new Compartment()];
  const text = doc.text("body");
  text.insert(0, live);
  const view = new EditorView({
    parent: document.body,
    doc: base,
    extensions: [previewEditor({ source }), slot.of([])],
  });
  const bind = async (): Promise<void> => view.dispatch({ effects: slot.reconfigure(driftwood(doc, text)) });
  return closeAfter({ doc, text, view, bind });
}

const both = ({ view, text }: Editor<EditorView>): string[] => [view.state.doc.toString(), text.toString()];

test("the entry point is under 3 KB gzipped and imports nothing", () => {
  const code = readFileSync(createRequire(import.meta.url).resolve("driftwood-sync/preview"), "utf8");
  expect(gzipSync(code).length).toBeLessThan(3_000);
  expect(code).not.toMatch(/\bimport\b|WebAssembly/);
});

test("a preview resolves to undefined without IndexedDB, and for invalid options", async () => {
  const previews = [
    preview("note"),
    previewWorkspace("notes/"),
    preview("note", { relay: "not a URL" }),
    preview("note", null as never),
  ];
  expect(await Promise.all(previews)).toEqual([undefined, undefined, undefined, undefined]);
});

test("edits in a preview are merged with newer changes, and one undo reverts only those edits", async () => {
  const editor = await previewed("ebb and flow", "the ebb or flow");
  editor.view.dispatch({
    changes: [
      { from: 3, insert: "ing" },
      { from: 8, to: 12, insert: "tide" },
    ],
    selection: { anchor: 6 },
  });
  await editor.bind();
  expect(both(editor)).toEqual(["the ebbing or tide", "the ebbing or tide"]);
  expect(editor.view.state.selection.main.head).toBe(10);
  undo(editor.view);
  expect(both(editor)).toEqual(["the ebb or flow", "the ebb or flow"]);
});

test("an unedited preview writes nothing, even if it is outdated", async () => {
  const editor = await previewed("erased and kept", "kept");
  const version = editor.doc.version();
  await editor.bind();
  expect([...both(editor), editor.doc.version()]).toEqual(["kept", "kept", version]);
});

test("the edits in a preview are written once when the app creates the extension again", async () => {
  const editor = await previewed("ebb", "the ebb");
  editor.view.dispatch({ changes: { from: 3, insert: "ing" } });
  await Promise.all([editor.bind(), editor.bind()]);
  expect(both(editor)).toEqual(["the ebbing", "the ebbing"]);
});

test.each([
  ["Call the dentist on Monday", "", "Cancel the order on Friday", "Cancel the order on Friday"],
  ["1000", "75", "2000", "752000"],
  ["100", "900", "150", "900150"],
  ["ebb", "", "ebb", "ebb"],
])("retyping %j keeps every new character, although a peer has changed it to %j", async (base, live, typed, merged) => {
  const editor = await previewed(base, live);
  editor.view.dispatch({ changes: { from: 0, to: base.length } });
  for (const insert of typed) editor.view.dispatch({ changes: { from: editor.view.state.doc.length, insert } });
  expect(hasEarlyEdits(editor.view.state)).toBe(true);
  await editor.bind();
  expect([...both(editor), hasEarlyEdits(editor.view.state)]).toEqual([merged, merged, false]);
});

test("a preview from a relay is read-only until it is bound, and one from the device is not", async () => {
  const editors = [await previewed("ebb", "ebb", undefined, "relay"), await previewed("ebb", "ebb")];
  expect(editors.map(({ view }) => view.state.readOnly)).toEqual([true, false]);
  await Promise.all(editors.map((editor) => editor.bind()));
  expect(editors.map(({ view }) => view.state.readOnly)).toEqual([false, false]);
});

test("the editor's entry point does not load the engine", () => {
  const entry = createRequire(import.meta.url).resolve("driftwood-sync/preview/codemirror");
  const importsOf = (file: string): string[] =>
    Array.from(readFileSync(file, "utf8").matchAll(/from"([^"]+)"/g), ([, name]) => name!);
  expect(importsOf(entry)).toEqual(["./early-edits.js"]);
  expect(importsOf(entry.replace("preview-codemirror", "early-edits")).sort()).toEqual([
    "@codemirror/state",
    "@codemirror/view",
  ]);
});

test("CRLF line ends survive edits in a preview", async () => {
  const editor = await previewed("ebb\r\nflow\r\n", "ebb\r\nflow\r\n");
  editor.view.dispatch({ changes: { from: 3, insert: "ing" } });
  await editor.bind();
  expect(both(editor)).toEqual(["ebbing\r\nflow\r\n", "ebbing\r\nflow\r\n"]);
});

test("a stored copy that has never synced is bound while the device is offline", async () => {
  const editor = await previewed("ebb", "the ebb", openOffline());
  editor.view.dispatch({ changes: { from: 3, insert: "ing" } });
  await editor.bind();
  expect([...both(editor), editor.doc.status.loaded]).toEqual(["the ebbing", "the ebbing", false]);
});

test("random insertions in a preview and in the live text each appear once", async () => {
  const roll = dice(7);
  const base = "ebb and flow\nhigh water at noon\nlow water at six";
  const insert = (text: string, letters: string): string =>
    letters.split("").reduce((result, letter) => {
      const at = roll(result.length + 1);
      return result.slice(0, at) + letter + result.slice(at);
    }, text);
  for (let round = 0; round < 20; round++) {
    const editor = await previewed(base, insert(base, "12345"));
    for (const letter of "ABCDE")
      editor.view.dispatch({ changes: { from: roll(editor.view.state.doc.length + 1), insert: letter } });
    await editor.bind();
    const [shown, stored] = both(editor);
    expect([
      shown,
      stored!.replace(/[A-E\d]/g, ""),
      stored!
        .match(/[A-E\d]/g)
        ?.sort()
        .join(""),
    ]).toEqual([stored, base, "12345ABCDE"]);
  }
});

test("usePreview returns a preview until the document can replace it, and never one of other inputs", async () => {
  const place = document.createElement("main");
  const root = createRoot(place);
  function Page({ user, source, doc }: { user: string; source: Preview["source"]; doc: Doc | undefined }): string {
    return usePreview(async () => ({ value: user, source }), [user, source], doc)?.value ?? "none";
  }
  const show = (user: string, source: Preview["source"], doc?: Doc): string | null => {
    flushSync(() => root.render(createElement(StrictMode, null, createElement(Page, { user, source, doc }))));
    return place.textContent;
  };
  const [loading, loaded] = [await openOffline(), await open("loaded")];
  show("ada", "device");
  await vi.waitFor(() => expect(place.textContent).toBe("ada"), 60_000);
  expect(show("ada", "device", loading)).toBe("none");
  expect(show("ben", "relay")).toBe("none");
  await vi.waitFor(() => expect(place.textContent).toBe("ben"), 60_000);
  expect([show("ben", "relay", loading), show("ben", "relay", loaded)]).toEqual(["ben", "none"]);
  // A sign-out closes the document before it has loaded.
  expect(show("ben", "relay", loading)).toBe("ben");
  await loading.close();
  await vi.waitFor(() => expect(place.textContent).toBe("none"), 60_000);
  root.unmount();
  await loaded.close();
});
