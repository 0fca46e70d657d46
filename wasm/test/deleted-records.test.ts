// @vitest-environment happy-dom
/** Writes through the handles and editors of a record that another replica has deleted. */
import { EditorView as CodeView } from "@codemirror/view";
import { Schema } from "prosemirror-model";
import { EditorState } from "prosemirror-state";
import { EditorView } from "prosemirror-view";
import { act, createElement } from "react";
import { createRoot } from "react-dom/client";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";

import { type Doc, type DocMap, open, type OpenOptions } from "driftwood-sync";
import { driftwood as bindCode } from "driftwood-sync/codemirror";
import { driftwood as bindPage, seedPage } from "driftwood-sync/prosemirror";
import { useSnapshot } from "driftwood-sync/react";
import "driftwood-sync/schema";
import { bindTextarea } from "driftwood-sync/textarea";

import { closeLosingEdits } from "./teardown.js";

const DELETED = expect.objectContaining({ code: "DELETED" });
const MILK = { done: false, title: "Milk" };
const schema = new Schema({
  nodes: { doc: { content: "paragraph+" }, paragraph: { content: "text*", toDOM: () => ["p", 0] }, text: {} },
});

const todosOf = (doc: Doc): DocMap => doc.map("project").map("todos");
const pull = (doc: Doc, from: Doc): unknown => doc.import(from.export({ since: doc.version() }));
const nextTask = (): Promise<void> => new Promise((resolve) => setTimeout(resolve));

let count = 0;

async function local(options?: OpenOptions): Promise<Doc> {
  const doc = await open(`records-${count++}`, options);
  onTestFinished(() => closeLosingEdits(doc));
  return doc;
}

/** Ben keeps the handle `todo`. `byAda` makes an undoable edit of Ada's, and merges it into his document. */
async function shared(options?: OpenOptions) {
  const [ada, ben] = [await local(), await local(options)];
  todosOf(ada).map("a").assign(MILK);
  pull(ben, ada);
  const undo = ada.undoManager({ groupMs: 0 });
  const byAda = (edit: (todos: DocMap) => unknown): void => {
    pull(ada, ben);
    edit(todosOf(ada));
    pull(ben, ada);
  };
  const remove = (): void => byAda((todos) => todos.delete("a"));
  return { ada, ben, undo, byAda, remove, todo: todosOf(ben).map("a") };
}

test("no write through a kept handle creates a part of the record, and an undo restores it whole", async () => {
  const { ben, undo, byAda, remove, todo } = await shared();
  const notes = todo.text("notes");
  remove();
  const version = ben.version();
  for (const write of [
    () => todo.set("done", true),
    () => todo.assign({ done: true }),
    () => todo.create("tags", "set"),
    () => todo.map("place").set("town", "Oslo"),
    () => todo.counter("likes").add(1),
    () => todo.list("steps").push("shop"),
    () => todo.setOf("tags").add("food"),
    () => todo.tree("outline").create(),
    () => notes.insert(0, "Oat"),
    () => notes.update("Oat"),
  ])
    expect(write).toThrow(DELETED);
  expect([ben.version(), todosOf(ben).toJSON()]).toEqual([version, {}]);

  byAda(() => undo.undo());
  todo.set("done", true);
  expect([todo.toJSON(), todosOf(ben).conflicts("a")]).toEqual([{ ...MILK, done: true }, []]);
});

test.each([
  ["a lookup", (todos: DocMap) => todos.map("a").set("title", "Eggs")],
  ["assign", (todos: DocMap) => todos.assign({ a: { title: "Eggs" } }, { depth: 1 })],
  ["create", (todos: DocMap) => todos.create("a", "map").set("title", "Eggs")],
])("%s starts an empty record, which two users share and a kept handle follows", async (_, create) => {
  const { ada, ben, remove, todo } = await shared();
  remove();
  create(todosOf(ben));
  todosOf(ada).map("a").set("owner", "Ada");
  pull(ben, ada);
  await nextTask();
  todo.set("done", true);
  expect(todosOf(ben).toJSON()).toEqual({ a: { done: true, owner: "Ada", title: "Eggs" } });
});

test("a creation that is rolled back leaves the handle refusing", async () => {
  const { ben, remove, todo } = await shared();
  remove();
  const create = (): never => {
    todosOf(ben).map("a").set("title", "Eggs");
    throw new Error("cancelled");
  };
  expect(() => ben.transact(create)).toThrow("cancelled");
  await nextTask();
  expect(() => todo.set("done", true)).toThrow(DELETED);
});

test.each([true, false])("a record goes with its collection (replaced at once: %s)", async (isReplaced) => {
  const { ada, ben, byAda, todo } = await shared();
  byAda((todos) => {
    ada.map("project").delete("todos");
    if (isReplaced) todos.map("b").set("title", "Eggs");
  });
  todosOf(ben).map("b").set("title", "Eggs");
  expect(() => todo.set("done", true)).toThrow(DELETED);
  expect(todosOf(ben).keys()).toEqual(["b"]);
});

test("a handle creates a record that it has never shown, or whose creation was undone", async () => {
  const { ben, undo, byAda } = await shared();
  const [unused, unseen, undone] = ["b", "c", "d"].map((key) => todosOf(ben).map(key));
  byAda((todos) => [todos.map("c").set("title", "Tea"), todos.delete("c")]);
  byAda((todos) => todos.map("d").text("notes").insert(0, "x"));
  byAda(() => undo.undo());
  expect(todosOf(ben).keys()).toEqual(["a"]);
  for (const todo of [unused, unseen, undone]) todo!.set("title", "Eggs");
  expect(todosOf(ben).keys()).toEqual(["a", "b", "c", "d"]);
});

test("a handle re-creates a field of a live record, and a record that its own user has deleted", async () => {
  const { ben, byAda, todo } = await shared();
  const notes = todo.text("notes");
  notes.insert(0, "Oat");
  byAda((todos) => todos.map("a").delete("notes"));
  notes.insert(0, "Soy");
  expect(todo.toJSON()).toEqual({ ...MILK, notes: "Soy" });
  todosOf(ben).delete("a");
  todo.set("title", "Eggs");
  expect(todo.toJSON()).toEqual({ title: "Eggs" });
});

test("with a schema, the error names the deletion", async () => {
  const todos = z.record(z.string(), z.object({ title: z.string(), notes: z.string().min(3).optional() }));
  const { remove, todo } = await shared({ schema: z.object({ project: z.object({ todos }) }) } as OpenOptions);
  remove();
  expect(() => todo.text("notes").insert(0, "x")).toThrow(DELETED);
});

test("a component that looks the record up as it renders cannot re-create it in a later event", async () => {
  vi.stubGlobal("IS_REACT_ACT_ENVIRONMENT", true);
  const { ben, remove } = await shared();
  let tick!: () => unknown;
  function Todo() {
    const todo = todosOf(ben).map("a");
    tick = () => todo.set("done", true);
    return Object.keys(useSnapshot(todo)).join();
  }
  const element = document.createElement("div");
  const root = createRoot(element);
  await act(async () => root.render(createElement(Todo)));
  await act(async () => remove());
  expect(element.textContent).toBe("");
  expect(tick).toThrow(DELETED);
  await act(async () => root.unmount());
});

test("a bound textarea refuses input", async () => {
  const { ben, remove, todo } = await shared();
  const field = document.createElement("textarea");
  const listen = vi.spyOn(field, "addEventListener");
  onTestFinished(bindTextarea(field, todo.text("notes")));
  const onInput = listen.mock.calls.find(([type]) => type === "input")![1] as EventListener;
  remove();
  field.value = "x";
  expect(() => onInput(new Event("input"))).toThrow(DELETED);
  expect([field.value, todosOf(ben).toJSON()]).toEqual(["", {}]);
});

test("CodeMirror and ProseMirror report the deletion, and store nothing", async () => {
  const { ben, remove, todo } = await shared();
  const errors: string[] = [];
  ben.on("error", ({ code }) => errors.push(code));
  const code = new CodeView({ extensions: bindCode(ben, todo.text("notes")) });
  const plugins = bindPage(ben, todo.text("page"));
  const page = new EditorView(document.createElement("div"), { state: EditorState.create({ schema, plugins }) });
  onTestFinished(() => [code, page].forEach((view) => view.destroy()));
  await nextTask();
  remove();
  code.dispatch({ changes: { from: 0, insert: "x" }, userEvent: "input.type" });
  page.dispatch(page.state.tr.insertText("x"));
  seedPage(ben, todo.text("page"), schema, schema.node("doc", null, schema.node("paragraph", null, schema.text("Hi"))));
  await vi.waitFor(() => expect([code.state.doc.toString(), page.state.doc.textContent]).toEqual(["", ""]));
  expect([errors, todosOf(ben).toJSON()]).toEqual([["DELETED", "DELETED"], {}]);
});

test("a lookup by other code does not let a kept handle create a part of the record", async () => {
  const { ben, remove, todo } = await shared();
  const notes = todo.text("notes");
  remove();
  const again = todosOf(ben).map("a");
  expect(again.get("title")).toBeUndefined();
  expect(() => todo.set("done", true)).toThrow(DELETED);
  expect(() => notes.insert(0, "Oat")).toThrow(DELETED);
  expect(todosOf(ben).toJSON()).toEqual({});

  again.text("notes").insert(0, "Eggs");
  expect(todo.toJSON()).toEqual({ notes: "Eggs" });
});
