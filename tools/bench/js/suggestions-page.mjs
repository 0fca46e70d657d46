/** The browser half of suggestions.mjs. The views are detached, so layout is not measured. */
import { schema } from "prosemirror-schema-basic";
import { EditorState, TextSelection } from "prosemirror-state";
import { Transform } from "prosemirror-transform";
import { EditorView } from "prosemirror-view";
import { open } from "../../../wasm/dist/index.js";
import { applyToPage, driftwood, nodeOf, updatePage } from "../../../wasm/dist/prosemirror.js";
import { suggesting, suggestions } from "../../../wasm/dist/suggestions.js";

const [PARAGRAPHS, SUGGESTIONS] = [2_000, 200];
const OPTIONS = { storage: "memory", wasm: "/core.wasm" };

/** @param {import("prosemirror-model").Node} page @param {number} index */
const startOf = (page, index) => page.resolve(0).posAtIndex(index) + 1;

/** For each mode, a user's editor, and the updates of a colleague who types in the same page. */
const editors = new Map();

globalThis.bench = {
  /** @param {"plain" | "edit" | "suggest"} mode @param {number} keystrokes */
  async prepare(mode, keystrokes) {
    const [doc, other] = [await open(`own-${mode}`, OPTIONS), await open(`other-${mode}`, OPTIONS)];
    const [text, otherText] = [doc.text("page"), other.text("page")];
    const sentence = (_, i) => schema.text(`Paragraph ${i} says when the tide comes in and when it goes out.`);
    const paragraphs = Array.from({ length: PARAGRAPHS }, sentence).map((words) =>
      schema.node("paragraph", null, words),
    );
    let page = updatePage(other, otherText, schema, schema.node("doc", null, paragraphs));
    doc.import(other.export());
    const plugins = driftwood(doc, text, { cursors: false });
    if (mode !== "plain") {
      const colleague = await suggestions(other, otherText, schema, { author: "Gil" });
      for (let i = 0; i < PARAGRAPHS; i += PARAGRAPHS / SUGGESTIONS)
        colleague.propose(new Transform(page).replaceWith(startOf(page, i), startOf(page, i) + 9, schema.text("Line")));
      const review = await suggestions(doc, text, schema, { author: "Ada" });
      review.companion.import(colleague.companion.export());
      await colleague.close();
      plugins.push(suggesting(review, { mode }));
    }
    const updates = [];
    other.on("delta", (update) => updates.push(update));
    for (let i = 0; i < keystrokes; i += 1) {
      page = applyToPage(
        other,
        otherText,
        new Transform(page).insert(startOf(page, 1_505 - (i % 5)), schema.text("y")),
      );
      await Promise.resolve();
    }
    const view = new EditorView(null, { state: EditorState.create({ doc: nodeOf(schema, text), plugins }) });
    editors.set(mode, { doc, view, updates, batches: 0 });
  },
  /** Each batch types in another paragraph, and so makes a suggestion of its own. @param {string} mode @param {number} count */
  async "local keystroke"(mode, count) {
    const editor = editors.get(mode);
    const { view } = editor;
    const caret = startOf(view.state.doc, 1_001 + 10 * editor.batches++) + 9;
    for (let i = 0; i < count; i += 1) {
      const { tr } = view.state;
      view.dispatch((i === 0 ? tr.setSelection(TextSelection.create(tr.doc, caret)) : tr).insertText("x"));
      await Promise.resolve();
    }
  },
  /** @param {string} mode @param {number} count */
  async "remote keystroke"(mode, count) {
    const { doc, updates } = editors.get(mode);
    for (const update of updates.splice(0, count)) await doc.import(update);
  },
  /** @param {number} keystrokes */
  check(keystrokes) {
    for (const [mode, { view }] of editors) {
      const [struck, { textContent }] = [view.dom.querySelectorAll("del").length, view.state.doc];
      if (struck !== (mode === "plain" ? 0 : SUGGESTIONS)) throw new Error(`${mode} displays ${struck} suggestions`);
      if (textContent.match(/x|y(?!s)/g).length !== 2 * keystrokes) throw new Error(`${mode} lacks some typing`);
    }
  },
};
