// @vitest-environment happy-dom
import { Compartment, EditorState, Transaction, type Extension, type TransactionSpec } from "@codemirror/state";
import { EditorView, runScopeHandlers } from "@codemirror/view";
import { expect, test, vi } from "vitest";

import { open, type Doc, type DocText } from "driftwood-sync";
import { driftwood, redo, undo, type EditorOptions } from "driftwood-sync/codemirror";
import { dice } from "./dice.js";
import { closeAfter, meet, type Editor as TextEditor } from "./editors.js";

type Editor = TextEditor<EditorView>;

let count = 0;

async function editor(said = "", options: EditorOptions = {}, ...more: Extension[]): Promise<Editor> {
  const doc = await open(`text-${count++}`);
  const text = doc.text("body");
  if (said !== "") doc.seed("text", (seed) => seed.text("body").insert(0, said));
  return closeAfter({ doc, text, view: show(doc, text, options, ...more) });
}

function show(doc: Doc, text: DocText, options: EditorOptions = {}, ...more: Extension[]): EditorView {
  const parent = document.body.appendChild(document.createElement("div"));
  return new EditorView({ parent, doc: text.toString(), extensions: [driftwood(doc, text, options), ...more] });
}

const type = ({ view }: Editor, at: number, insert: string) =>
  view.dispatch({ changes: { from: at, insert }, selection: { anchor: at + insert.length }, userEvent: "input.type" });
const press = ({ view }: Editor, key: string) => runScopeHandlers(view, new KeyboardEvent("keydown", { key, ctrlKey: true }), "editor");
const shown = ({ view }: Editor) => view.state.doc.toString();

test("two who write at once see the same, and their carets stay beside their letters", async () => {
  const [one, two] = [await editor("ebb and flow"), await editor("ebb and flow")];
  type(one, 0, "the ");
  two.view.dispatch({ selection: { anchor: 8, head: 12 } });
  two.view.dispatch({ changes: { from: 3, insert: "ing\r" } });
  meet(one, two);
  expect(shown(one)).toBe("the ebbing\r and flow");
  expect(shown(two)).toBe(shown(one));
  const { from, to } = two.view.state.selection.main;
  expect(two.view.state.sliceDoc(from, to)).toBe("flow");
});

test("what an app writes through the editor in a transaction is there once", async () => {
  const one = await editor("ebb");
  one.doc.transact(() => {
    type(one, 3, " and flow");
    one.text.mark(0, 3, "bold", true);
  });
  expect([shown(one), one.text.toString()]).toEqual(["ebb and flow", "ebb and flow"]);
});

test("what is written through the editor when something else has changed is there once", async () => {
  const one = await editor("ebb");
  one.doc.map("tides").subscribe(() => type(one, 0, "low "));
  one.doc.map("tides").set("at", 6);
  expect([shown(one), one.text.toString()]).toEqual(["low ebb", "low ebb"]);
});

test("what an app mends as soon as it was typed is mended in the editor", async () => {
  const one = await editor("ebb");
  one.text.subscribe((now) => now.includes("teh") && one.text.update(now.replace("teh", "the")));
  type(one, 0, "teh ");
  await Promise.resolve();
  expect([shown(one), one.text.toString()]).toEqual(["the ebb", "the ebb"]);
  expect(one.view.state.selection.main.head).toBe(4);
});

test("two editors show one text", async () => {
  const one = await editor("ebb");
  const other = { ...one, view: show(one.doc, one.text) };
  type(one, 3, " and");
  type(other, 7, " flow");
  expect([shown(one), shown(other)]).toEqual(["ebb and flow", "ebb and flow"]);
  press(one, "z");
  expect(shown(one)).toBe(shown(other));
  other.view.destroy();
});

test("an editor that gets another text is left alone by the one of before", async () => {
  const one = await editor("ebb");
  const flow = one.doc.text("flow");
  flow.insert(0, "flow");
  const empty = new EditorView({ extensions: driftwood(one.doc, one.text) });
  empty.setState(EditorState.create({ doc: "flow", extensions: driftwood(one.doc, flow) }));
  await Promise.resolve();
  expect(empty.state.doc.toString()).toBe("flow");
  empty.destroy();
});

test("an emoji becomes another, of which a browser tells half", async () => {
  const onRefused = vi.fn();
  const one = await editor("😀 and 😀", { onRefused });
  one.view.dispatch({ changes: [{ from: 1, to: 2, insert: "😁"[1]! }, { from: 7, to: 8, insert: "🚀"[0]! }] });
  expect(onRefused).not.toHaveBeenCalled();
  expect(one.text.toString()).toBe(shown(one));
});

test("what others write is shown whatever filters think of it", async () => {
  // As one that counts characters has it.
  const short = EditorState.changeFilter.of(({ newDoc }) => newDoc.length < 9);
  const one = await editor("", {}, short, EditorState.transactionFilter.of((transaction) => (transaction.docChanged ? [] : transaction)));
  one.text.insert(0, "ebb and flow");
  type(one, 0, "x");
  expect([shown(one), one.text.toString()]).toEqual(["ebb and flow", "ebb and flow"]);
});

test("a character that is being composed is left alone while others write in its line", async () => {
  const [one, two] = [await editor("ebb and flow\nend"), await editor("ebb and flow\nend")];
  const composing = vi.spyOn(one.view, "composing", "get").mockReturnValue(true);
  type(one, 7, "ni");
  type(two, 13, "the ");
  meet(one, two);
  expect(shown(one)).toBe("ebb andni flow\nthe end");
  type(two, 0, "the ");
  type(two, 13, "\n");
  two.view.dispatch({ changes: { from: 0, to: 1, insert: "T" } });
  meet(one, two);
  for (const [text, length] of [["日", 2], ["日本", 1], ["日本語", 2]] as const) {
    one.view.dispatch({ changes: { from: 7, to: 7 + length, insert: text }, selection: { anchor: 7 + text.length } });
    expect(shown(one)).toBe(`ebb and${text} flow\nthe end`);
  }
  meet(one, two);
  expect(shown(two)).toBe("The ebb and日本語\n flow\nthe end");
  composing.mockReturnValue(false);
  await vi.waitFor(() => expect(shown(one)).toBe(shown(two)));
  expect(one.view.state.selection.main.head).toBe(14);
});

test("undo leaves alone what extensions add by themselves", async () => {
  const one = await editor("ebb");
  type(one, 3, " and flow");
  one.view.dispatch({ changes: { from: 0, insert: "# " }, annotations: Transaction.addToHistory.of(false) });
  press(one, "z");
  expect(shown(one)).toBe("# ebb");
});

test("the keys undo nothing where nothing can be written", async () => {
  const readOnly = new Compartment();
  const one = await editor("ebb", {}, readOnly.of([]));
  type(one, 3, " and flow");
  one.view.dispatch({ effects: readOnly.reconfigure(EditorState.readOnly.of(true)) });
  press(one, "z");
  expect(shown(one)).toBe("ebb and flow");
});

test("keys in an editor whose document was closed are no error", async () => {
  const onRefused = vi.fn();
  const one = await editor("ebb", { onRefused });
  type(one, 3, "!");
  await one.doc.close();
  one.view.dispatch({ selection: { anchor: 1 } });
  press(one, "z");
  type(one, 2, "x");
  await Promise.resolve();
  expect(onRefused).toHaveBeenCalledTimes(1);
  expect(shown(one)).toBe("ebb!");
  expect(one.view.state.selection.main.head).toBe(2);
});

test("who is told of a refusal finds the shared text in the editor, and may write there", async () => {
  const one: Editor = await editor("ebb", { onRefused: () => type(one, shown(one).length, " and") });
  type(one, 3, "\ud83d");
  await Promise.resolve();
  type(one, 7, " flow");
  expect(one.text.toString()).toBe("ebb and flow");
});

test("others see where one is also after the extensions were made anew", async () => {
  const all = new Compartment();
  const doc = await open(`text-${count++}`);
  const text = doc.text("body");
  const view = new EditorView({ parent: document.body, extensions: all.of(driftwood(doc, text)) });
  closeAfter({ doc, text, view });
  view.focus();
  view.dispatch({ selection: { anchor: 0 } });
  const cursor = () => (doc.presence.self as { cursor?: unknown } | null)?.cursor;
  await vi.waitFor(() => expect(cursor()).toBeTruthy());
  view.dispatch({ effects: all.reconfigure(driftwood(doc, text)) });
  await vi.waitFor(() => expect(cursor()).toBeTruthy());
});

test("others see where one is when another editor of the text goes", async () => {
  const one = await editor("ebb and flow");
  const other = { ...one, view: show(one.doc, one.text) };
  const says = (at: number) => {
    const { anchor } = (one.doc.presence.self as { cursor?: { anchor: string } } | undefined)?.cursor ?? {};
    expect(anchor && one.text.resolve(anchor)).toBe(at);
  };
  for (const [{ view }, anchor] of [[other, 3], [one, 7]] as const) {
    view.dispatch({ selection: { anchor } });
    view.focus();
    await vi.waitFor(() => says(anchor));
  }
  other.view.destroy();
  says(7);
  one.view.destroy();
  expect(one.doc.presence.self).toEqual({ cursor: null });
});

test("whatever several people do, all see the same", async () => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const random = dice(seed);
    const all = [await editor(), await editor(), await editor()];
    // Some compose a character now and then, and see what others write in its line when that is done.
    const composing = all.map(({ view }) => vi.spyOn(view, "composing", "get").mockReturnValue(false));
    for (let step = 0; step < 150; step += 1) {
      const who = random(3);
      const one = all[who]!;
      composing[who]!.mockReturnValue(seed % 2 === 0 && random(4) > 0);
      const { length } = one.view.state.doc;
      const [a, b] = [random(length + 1), random(length + 1)].sort((x, y) => x - y) as [number, number];
      if (random(6) === 0) press(one, random(2) ? "z" : "y");
      else one.view.dispatch({ changes: { from: a, to: random(3) ? a : b, insert: ["a", "\n", "bc", "\r\n"][random(4)]! } });
      if (seed % 2 === 1) expect(shown(one)).toBe(one.text.toString());
      if (random(4) === 0) meet(one, all[random(3)]!);
    }
    for (const one of composing) one.mockReturnValue(false);
    meet(...all);
    meet(...all);
    for (const one of all) {
      await vi.waitFor(() => expect(shown(one), `seed ${seed}`).toBe(one.text.toString()));
      expect(shown(one), `seed ${seed}`).toBe(shown(all[0]!));
    }
  }
});

test.each<[string, TransactionSpec, string]>([
  ["typing at the end of a line", { changes: { from: 4, insert: "!" }, userEvent: "input.type" }, "one!\r\ntwo"],
  ["Enter", { changes: { from: 1, insert: "\n" }, userEvent: "input" }, "o\r\nne\r\ntwo"],
  ["Backspace", { changes: { from: 4, to: 5 }, userEvent: "delete.backward" }, "onetwo"],
  ["Delete", { changes: { from: 3, to: 4 }, userEvent: "delete.forward" }, "onetwo"],
  ["deleting to the end of a line", { changes: { from: 1, to: 4 }, userEvent: "delete" }, "o\r\ntwo"],
])("CRLF is one line end for %s", async (_, edit, expected) => {
  const one = await editor("one\r\ntwo");
  one.view.dispatch({ selection: { anchor: 4 } });
  expect(one.view.state.selection.main.head).toBe(3);
  one.view.dispatch(edit);
  expect([shown(one), one.text.toString()]).toEqual([expected, expected]);
});

test("the undo and redo commands treat a slow composition as one step", async () => {
  const doc = await open(`text-${count++}`);
  const text = doc.text("body");
  const { view } = closeAfter({ doc, text, view: show(doc, text, { undo: doc.undoManager({ groupMs: 0 }) }) });
  view.dispatch({ changes: { from: 0, insert: "ni" }, userEvent: "input.type.compose.start" });
  view.dispatch({ changes: { from: 0, to: 2, insert: "你" }, userEvent: "input.type.compose" });
  expect([undo(view), text.toString(), undo(view), redo(view), text.toString()]).toEqual([true, "", false, true, "你"]);
});

test("an undo selects the replaced words again, and the app still gets its own data", async () => {
  const doc = await open(`text-${count++}`);
  const [text, popped] = [doc.text("body"), [] as unknown[]];
  text.insert(0, "Meet on Monday");
  const steps = doc.undoManager({ onPop: (data) => popped.push(data) });
  const { view } = closeAfter({ doc, text, view: show(doc, text, { undo: steps }) });
  steps.attach({ line: "one\ntwo" });
  view.dispatch({ selection: { anchor: 14, head: 8 } });
  view.dispatch(view.state.replaceSelection("Friday"));
  doc.transact(() => text.insert(0, "> "), { undo: false });
  undo(view);
  expect([view.state.selection.main.toJSON(), popped]).toEqual([{ anchor: 16, head: 10 }, [{ line: "one\ntwo" }]]);
});

test("a step that the app holds open outlasts a click in the editor", async () => {
  const doc = await open(`text-${count++}`);
  const [text, steps] = [doc.text("body"), doc.undoManager()];
  const one = closeAfter({ doc, text, view: show(doc, text, { undo: steps }) });
  steps.startGrouping();
  type(one, 0, "ab");
  one.view.dispatch({ selection: { anchor: 0 } });
  type(one, 0, "c");
  steps.stopGrouping();
  expect([steps.undo(), text.toString()]).toEqual([true, ""]);
});

const replaceAll = (view: EditorView, insert: string) => view.dispatch({ changes: { from: 0, to: view.state.doc.length, insert } });

test.each<[string, string, (view: EditorView, content: string) => void]>([
  ["replaces the content", "Buy milk", replaceAll],
  ["fills an empty editor", "", replaceAll],
  ["loads an outdated copy", "Buy milk", (view) => replaceAll(view, "Call the")],
  ["clears the editor and fills it", "Call Ben", (view, content) => { replaceAll(view, ""); replaceAll(view, content); }],
  ["changes only the difference", "Call Ben", (view) => view.dispatch({ changes: { from: 5, to: 8, insert: "the plumber" } })],
  ["sets the content later", "Buy milk", (view, content) => queueMicrotask(() => replaceAll(view, content))],
])("binding another text stores nothing when the app %s", async (_, first, load) => {
  const doc = await open(`text-${count++}`);
  const [text, calls, slot] = [doc.text("first"), doc.text("calls"), new Compartment()];
  text.insert(0, first);
  calls.insert(0, "Call the plumber");
  const { view } = closeAfter({ doc, text, view: new EditorView({ doc: first, extensions: slot.of(driftwood(doc, text)) }) });
  const version = doc.version();
  view.dispatch({ effects: slot.reconfigure(driftwood(doc, calls)) });
  load(view, calls.toString());
  await new Promise((resolve) => setTimeout(resolve));
  expect([view.state.doc.toString(), doc.version()]).toEqual(["Call the plumber", version]);
  view.dispatch({ changes: { from: 16, insert: "!" } });
  expect([text.toString(), calls.toString()]).toEqual([first, "Call the plumber!"]);
});

test("a second binding in one editor replaces the first", async () => {
  const slot = new Compartment();
  const one = await editor("ebb", {}, slot.of([]));
  one.view.dispatch({ effects: slot.reconfigure(driftwood(one.doc, one.text)) });
  type(one, 3, "!");
  expect([shown(one), one.text.toString()]).toEqual(["ebb!", "ebb!"]);
});

test("two apps that set the whole content at once store only their differences", async () => {
  const [one, two] = [await editor("ebb and flow"), await editor("ebb and flow")];
  replaceAll(one.view, "the ebb and flow");
  replaceAll(two.view, "ebb and flow!");
  meet(one, two);
  expect([shown(one), shown(two)]).toEqual(["the ebb and flow!", "the ebb and flow!"]);
});

test("an app that copies each change of the text into the editor stores nothing", async () => {
  const [doc, two] = [await open(`text-${count++}`), await editor("ebb")];
  const text = doc.text("body");
  meet({ doc }, two);
  text.subscribe((now) => replaceAll(one.view, now));
  const one: Editor = closeAfter({ doc, text, view: show(doc, text) });
  type(two, 3, " and flow");
  meet(one, two);
  await Promise.resolve();
  expect([shown(one), text.toString(), doc.version()]).toEqual(["ebb and flow", "ebb and flow", two.doc.version()]);
});

const lastLine = ({ doc }: EditorState) => (doc.toString().endsWith("\n") ? [] : [{ changes: { from: doc.length, insert: "\n" }, sequential: true }]);

test.each<[string, Extension]>([
  ["a listener", EditorView.updateListener.of(({ view }) => lastLine(view.state).forEach((spec) => view.dispatch(spec)))],
  ["a filter", EditorState.transactionFilter.of((transaction) => [transaction, ...lastLine(transaction.state)])],
])("what %s adds is stored only with the user's next edit", async (_, extension) => {
  const [one, two] = [await editor("ebb", {}, extension), await editor("ebb")];
  one.view.dispatch({ selection: { anchor: 1 }, userEvent: "select.pointer" });
  expect([shown(one), one.text.toString()]).toEqual(["ebb\n", "ebb"]);
  type(two, 3, " and");
  meet(one, two);
  one.view.dispatch({});
  expect([shown(one), one.doc.version()]).toEqual(["ebb and\n", two.doc.version()]);
  type(one, 8, "flow\n");
  meet(one, two);
  expect([shown(one), shown(two)]).toEqual(["ebb and\nflow\n", "ebb and\nflow\n"]);
});
