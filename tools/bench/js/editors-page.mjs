/** The browser half of editors.mjs: two editors of one page, with undo on and cursors off. The views are detached, so layout is not measured. */
import { Schema } from "prosemirror-model";
import { schema as basic } from "prosemirror-schema-basic";
import { addListNodes, wrapInList } from "prosemirror-schema-list";
import { AllSelection, EditorState, TextSelection } from "prosemirror-state";
import { tableNodes } from "prosemirror-tables";
import { EditorView } from "prosemirror-view";
import { initProseMirrorDoc, ySyncPlugin, yUndoPlugin } from "y-prosemirror";
import * as Y from "yjs";
import { open } from "../../../wasm/dist/index.js";
import { driftwood, nodeOf } from "../../../wasm/dist/prosemirror.js";

/** @typedef {{ view: EditorView, updates: Uint8Array[], save(): Uint8Array, receive(update: Uint8Array): unknown }} Replica */

const nodes = addListNodes(basic.spec.nodes, "paragraph block*", "block").append(
  tableNodes({ tableGroup: "block", cellContent: "block+", cellAttributes: {} }),
);
const schema = new Schema({ nodes, marks: basic.spec.marks });

/** @param {number} i */
const sentence = (i) => `Paragraph ${i} says when the tide comes in and when it goes out.`;
/** @param {number} i */
const paragraph = (i) => schema.node("paragraph", null, schema.text(sentence(i)));
/** @template T @param {number} length @param {(i: number) => T} make */
const times = (length, make) => Array.from({ length }, (_, i) => make(i));

/** Each page has 2,000 sentences. */
const pages = {
  paragraphs: () => times(2_000, paragraph),
  code: () => schema.node("code_block", null, schema.text(times(2_000, sentence).join("\n"))),
  list: () =>
    schema.node(
      "bullet_list",
      null,
      times(2_000, (i) => schema.node("list_item", null, paragraph(i))),
    ),
  table: () =>
    schema.node(
      "table",
      null,
      times(200, (y) =>
        schema.node(
          "table_row",
          null,
          times(10, (x) => schema.node("table_cell", null, paragraph(y * 10 + x))),
        ),
      ),
    ),
};

let opened = 0;
/** @type {Record<string, (saved?: Uint8Array) => Promise<Replica>>} */
const engines = {
  async driftwood(saved) {
    const doc = await open(`page-${opened++}`, { storage: "memory", wasm: "/core.wasm" });
    if (saved) doc.import(saved);
    const [text, updates] = [doc.text("page"), []];
    doc.on("delta", (update) => updates.push(update));
    const state = EditorState.create({ doc: nodeOf(schema, text), plugins: driftwood(doc, text, { cursors: false }) });
    return {
      view: new EditorView(null, { state }),
      updates,
      save: () => doc.export(),
      receive: (update) => doc.import(update),
    };
  },
  async "y-prosemirror"(saved) {
    const doc = new Y.Doc();
    if (saved) Y.applyUpdate(doc, saved);
    const [fragment, updates] = [doc.getXmlFragment("page"), []];
    doc.on("update", (update) => updates.push(update));
    const { doc: page, mapping } = initProseMirrorDoc(fragment, schema);
    const state = EditorState.create({ doc: page, plugins: [ySyncPlugin(fragment, { mapping }), yUndoPlugin()] });
    return {
      view: new EditorView(null, { state }),
      updates,
      save: () => Y.encodeStateAsUpdate(doc),
      receive: (update) => Y.applyUpdate(doc, update),
    };
  },
};

let create, saved, author, reader, caret;

/** @param {number} count @param {() => unknown} step */
async function repeat(count, step) {
  for (let i = 0; i < count; i += 1) await step();
}
const deliver = () => repeat(author.updates.length, () => reader.receive(author.updates.shift()));

/** @param {number} position */
function pressEnter(position) {
  const { view } = author;
  const isInItem = view.state.doc.resolve(position).node(-1).type === schema.nodes.list_item;
  view.dispatch(view.state.tr.split(position, isInItem ? 2 : 1));
}

globalThis.bench = {
  /** @param {string} engine @param {keyof pages} page */
  async prepare(engine, page) {
    create = engines[engine];
    author = await create();
    const { tr, doc } = author.view.state;
    author.view.dispatch(tr.replaceWith(0, doc.content.size, pages[page]()));
    tr.doc.descendants(({ text }, pos) => {
      if (text?.includes(sentence(1_000))) caret = pos + text.indexOf(sentence(1_000)) + 9;
    });
    saved = author.save();
    author.updates.length = 0;
    return saved.length;
  },
  open: async () => void (reader = await create(saved)),
  "local keystroke": (count) =>
    repeat(count, () => author.view.dispatch(author.view.state.tr.insertText("x", caret++))),
  "remote keystroke": deliver,
  "local Enter": (count) => repeat(count, () => pressEnter((caret -= 5))),
  "remote Enter": deliver,
  "local bold on everything"() {
    const { tr, doc } = author.view.state;
    author.view.dispatch(tr.addMark(0, doc.content.size, schema.mark("strong")));
  },
  "remote bold on everything": deliver,
  "local list around everything"() {
    const { view } = author;
    const { $from, $to } = new AllSelection(view.state.doc);
    view.dispatch(view.state.tr.setSelection(TextSelection.between($from, $to)));
    if (!wrapInList(schema.nodes.bullet_list)(view.state, view.dispatch))
      throw new Error("the page was not wrapped in a list");
  },
  "remote list around everything": deliver,
  check() {
    if (!author.view.state.doc.eq(reader.view.state.doc)) throw new Error("the editors differ");
  },
};
