/**
 * The shape of a note. Each note is a document of its own, so that opening one costs nothing for the others:
 * map "meta" {title}, text "body", set "tags", list "todos" of maps {text, done}, counter "likes".
 * The map "texts" belongs to shared-field.ts.
 */
import type { Doc, DocList, DocMap, ListSnapshot, Value } from "driftwood-sync";
import type { Words } from "./typed";

/** How long the version of a document is, encoded, that holds nothing. */
const EMPTY_VERSION_BYTES = 1;

export interface Todo {
  readonly text: string;
  readonly done: boolean;
}

/** A to-do with the handle to change it, which stays with it when others move around it. */
export interface TodoEntry extends Todo {
  readonly handle: DocMap;
  /** Identifies the list element on every device. */
  readonly key: string;
}

/** Whether a document has, or had, anything in it. */
export function holdsAnything(doc: Doc): boolean {
  return doc.version().length > EMPTY_VERSION_BYTES;
}

export function titleOf(doc: Doc): string {
  const title = doc.map("meta").toJSON()["title"];
  return typeof title === "string" ? title : "";
}

/** Writes what was typed of a new note before it was open, unless it got there. */
export function begin(doc: Doc, { title, text }: Words): void {
  const body = doc.text("body");
  doc.transact(() => {
    if (title !== "" && titleOf(doc) === "") doc.map("meta").set("title", title);
    if (text !== "" && body.length === 0) body.insert(0, text);
  });
}

export function readTags(values: readonly Value[]): readonly string[] {
  return values.filter((tag) => typeof tag === "string").sort((a, b) => a.localeCompare(b));
}

/** What was read last, by the list's snapshot and by the to-do: what did not change is the same object, and not drawn again. */
const lists = new WeakMap<ListSnapshot, readonly TodoEntry[]>();
const entriesOf = new WeakMap<DocMap, TodoEntry>();

/** The to-dos in order. Elements of another shape, written by some other program, are passed over. */
export function todosOf(list: DocList): readonly TodoEntry[] {
  const snapshot = list.toJSON();
  let todos = lists.get(snapshot);
  if (todos === undefined) lists.set(snapshot, (todos = readTodos(list)));
  return todos;
}

function readTodos(list: DocList): readonly TodoEntry[] {
  const entries: TodoEntry[] = [];
  for (let index = 0; index < list.length; index += 1) {
    const handle = list.get(index);
    if (!isMap(handle)) continue;
    const { text, done: tick } = handle.toJSON();
    // Somebody else removed it while it was ticked: that is all that is left of it.
    if (typeof text !== "string") continue;
    const done = tick === true;
    let entry = entriesOf.get(handle);
    if (entry?.text !== text || entry.done !== done) {
      entriesOf.set(handle, (entry = { text, done, handle, key: entry?.key ?? list.cursor(index, "right") }));
    }
    entries.push(entry);
  }
  return entries;
}

/** A plain value may say that it is one too, but has no methods. */
export function isMap(item: unknown): item is DocMap {
  const { kind, toJSON } = (item ?? {}) as Partial<DocMap>;
  return kind === "map" && typeof toJSON === "function";
}

export function addTodo(doc: Doc, text: string): void {
  const list = doc.list("todos");
  doc.transact(() => {
    const todo = list.insertMap(list.length);
    todo.set("text", text);
    todo.set("done", false);
  });
}

export function removeTodo(list: DocList, handle: DocMap): void {
  for (let index = 0; index < list.length; index += 1) {
    if (list.get(index) === handle) {
      list.delete(index);
      return;
    }
  }
}
