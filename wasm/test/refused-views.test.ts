// @vitest-environment happy-dom
/** What the user sees when a commit is set aside. `refused-tabs.test.ts` has ProseMirror in a browser. */
import { EditorView } from "@codemirror/view";
import { createElement, StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { expect, onTestFinished, test } from "vitest";

import { type Doc, onSaving, type SavingState } from "driftwood-sync";
import { driftwood } from "driftwood-sync/codemirror";
import { useRefused } from "driftwood-sync/react";
import { bindTextarea } from "driftwood-sync/textarea";

import { commit, ruledRelay } from "./ruled-relay.js";

const { issue } = await ruledRelay();

/** Types a forbidden word, and then an allowed one at the end of the text. */
async function refusedTyping(): Promise<Doc> {
  const doc = await issue();
  await doc.text("body").insert(0, "One two").saved("relay");
  doc.offline(true);
  await commit(doc, () => doc.text("body").insert(3, " SPAM"));
  await commit(doc, () => doc.text("body").insert(12, " three"));
  return doc;
}

test("CodeMirror and a textarea keep their selections", async () => {
  const doc = await refusedTyping();
  const [text, field] = [doc.text("body"), document.body.appendChild(document.createElement("textarea"))];
  const view = new EditorView({ parent: document.body, doc: text.toString(), extensions: driftwood(doc, text) });
  onTestFinished(() => view.destroy());
  onTestFinished(bindTextarea(field, text));
  view.dispatch({ selection: { anchor: 10, head: 15 } });
  field.setSelectionRange(10, 15);

  doc.offline(false);
  await expect.poll(() => [view.state.doc.toString(), field.value]).toEqual(["One two three", "One two three"]);
  const { from, to } = view.state.selection.main;
  expect([from, to, field.selectionStart, field.selectionEnd]).toEqual([5, 10, 5, 10]);
});

test("useRefused follows the list, and the badge returns to saved", async () => {
  const doc = await refusedTyping();
  let state: SavingState | undefined;
  onTestFinished(onSaving(doc, (now) => (state = now)));
  const Entries = (): unknown =>
    useRefused(doc).map((entry) => createElement("button", { key: entry.id, onClick: entry.drop }, entry.message));
  const element = document.createElement("main");
  const root = createRoot(element);
  onTestFinished(() => root.unmount());
  root.render(createElement(StrictMode, null, createElement(Entries as () => null)));

  doc.offline(false);
  await expect.poll(() => [element.textContent, state]).toEqual(["No spam.", "saved"]);
  element.querySelector("button")!.click();
  await expect.poll(() => element.textContent).toBe("");
});
