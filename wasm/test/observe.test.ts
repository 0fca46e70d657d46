import { readFileSync } from "node:fs";
import { open, type Container, type Doc, type MapSnapshot, type ObserverEvent, type Value } from "driftwood-sync";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";

import { dice } from "./dice.js";
import { historyRelay } from "./history-relay.js";

const relay = await historyRelay();

let doc: Doc;
let other: Doc;
let count = 0;
beforeEach(async () => {
  doc = await open(`observe-${count}`);
  other = await open(`observe-${count++}-other`);
});
afterEach(() => Promise.all([doc.close(), other.close()]));

function sync(): void {
  other.import(doc.export({ since: other.version() }));
  doc.import(other.export({ since: doc.version() }));
}

function record(source: Doc | Container): ObserverEvent[] {
  const events: ObserverEvent[] = [];
  source.observe((event) => events.push(event));
  return events;
}

const changesOf = (events: ObserverEvent[]) => events.splice(0).flatMap(({ changes }) => changes);
const codeOf = (call: () => unknown): unknown => {
  try {
    return void call();
  } catch (error) {
    return (error as { code: string }).code;
  }
};

describe("observe", () => {
  test("reports a new record once, and then single fields, without a snapshot", () => {
    const shapes = doc.map("shapes");
    const [events, all] = [record(shapes), record(doc)];
    const snapshots = vi.spyOn(shapes, "toJSON");
    doc.transact(() => {
      shapes.map("a").set("x", 0);
      shapes.map("a").set("y", 0);
    });
    sync();
    other.map("shapes").map("a").set("x", 5);
    other.map("shapes").map("a").delete("y");
    sync();
    const unlabelled = { tag: undefined, undo: undefined };
    expect(events).toEqual([
      { origin: "local", ...unlabelled, changes: [{ type: "set", path: ["a"], value: { x: 0, y: 0 } }] },
      {
        origin: "remote",
        ...unlabelled,
        changes: [
          { type: "set", path: ["a", "x"], value: 5 },
          { type: "delete", path: ["a", "y"] },
        ],
      },
    ]);
    expect(changesOf(all).map(({ path }) => path)).toEqual([["shapes"], ["shapes", "a", "x"], ["shapes", "a", "y"]]);
    expect(snapshots).not.toHaveBeenCalled();
  });

  test("combines a transaction's list patches, and gives final indexes to the changes inside elements", () => {
    const list = doc.list("l");
    list.push("a", "b");
    const item = list.insertMap(2);
    const events = record(list);
    doc.transact(() => {
      item.set("done", true);
      list.insert(0, "x", "y");
      list.delete(1, 2);
      list.insert(1, "z");
    });
    expect(changesOf(events)).toEqual([
      { type: "splice", path: [], at: 0, deleted: 1, inserted: ["x", "z"] },
      { type: "set", path: [3, "done"], value: true },
    ]);
  });

  test("reports typing, also a remote keystroke, and the range of changed marks", () => {
    const text = doc.text("t");
    text.insert(0, "Hello world");
    sync();
    const events = record(text);
    other.on("delta", (delta) => doc.import(delta));
    other.transact(() => other.text("t").insert(11, "!"));
    text.mark(6, 11, "bold", true);
    expect(changesOf(events)).toEqual([
      { type: "text", path: [], at: 11, deleted: 0, inserted: "!" },
      { type: "marks", path: [], start: 6, end: 11 },
    ]);
  });

  test("reports the tree nodes that a concurrent deletion and its undo move", () => {
    const parent = doc.tree("t").create();
    sync();
    const child = doc.tree("t").create(parent);
    const undo = other.undoManager();
    other.tree("t").delete(parent);
    const events = record(doc.tree("t"));
    sync();
    expect(changesOf(events)).toEqual([
      { type: "move", path: [child], parent: null, after: null },
      { type: "delete", path: [parent] },
    ]);
    undo.undo();
    sync();
    expect(changesOf(events)).toEqual([
      { type: "move", path: [parent], parent: null, after: null },
      { type: "move", path: [child], parent, after: null },
    ]);
  });

  test("keeps tags, undos and imports apart, and calls observers after the outermost transaction", () => {
    const [map, undo, tag] = [doc.map("m"), doc.undoManager(), { binding: 1 }];
    other.map("m").set("theirs", 1);
    const events = record(map);
    const subscriber = vi.fn();
    doc.transact(() => {
      map.subscribe(subscriber);
      map.set("a", 1);
      doc.transact(() => doc.transact(() => map.set("a", 2)), { tag });
      expect(events).toEqual([]);
    });
    expect(subscriber).toHaveBeenCalledOnce();
    undo.undo();
    doc.transact(() => undo.redo(), { tag: 0 });
    doc.transact(sync, { tag });
    expect(events.map(({ origin, tag, undo, changes }) => [origin, tag, undo, changes])).toEqual([
      ["local", undefined, undefined, [{ type: "set", path: ["a"], value: 1 }]],
      ["local", tag, undefined, [{ type: "set", path: ["a"], value: 2 }]],
      ["local", undefined, "undo", [{ type: "delete", path: ["a"] }]],
      ["local", 0, "redo", [{ type: "set", path: ["a"], value: 2 }]],
      ["remote", undefined, undefined, [{ type: "set", path: ["theirs"], value: 1 }]],
    ]);
    expect(events[1]?.tag).toBe(tag);
  });

  test("does not give an observer's own writes the tag of the transaction that it reacts to", () => {
    const map = doc.map("m");
    map.observe(({ tag }) => tag === "app" && map.set("derived", true));
    const events = record(map);
    doc.transact(() => map.set("a", 1), { tag: "app" });
    expect(events.map(({ tag, changes }) => [tag, changes[0]?.path])).toEqual([
      ["app", ["a"]],
      [undefined, ["derived"]],
    ]);
  });

  test("reports a seed, but no transaction that throws and nothing after the end", () => {
    const observer = vi.fn();
    const stop = doc.map("m").observe(observer);
    expect(() =>
      doc.transact(
        () => {
          doc.map("m").set("a", 1);
          throw new Error("app");
        },
        { tag: "t" },
      ),
    ).toThrow("app");
    doc.seed("s", (seed) => seed.map("m").set("b", 2));
    stop();
    stop();
    doc.map("m").set("c", 3);
    expect(observer.mock.calls.map(([{ tag, changes }]) => [tag, changes[0].path])).toEqual([[undefined, ["b"]]]);
    expect(codeOf(() => doc.observe(null as never))).toBe("INVALID_ARGUMENT");
    expect(codeOf(() => doc.seed("t", (seed) => void seed.map("m").observe(observer)))).toBe("INVALID_ARGUMENT");
  });
});

test("observers follow a relay's changes, and the reset of discardUnsent", async () => {
  const [writer, reader] = [await relay.join("observed", "ada"), await relay.join("observed", "guest", "read")];
  await reader.synced();
  const events = [reader, reader.map("m"), reader.list("l"), reader.text("t")].map(record);
  await writer
    .transact(() => [writer.map("m").set("theirs", 1), writer.list("l").push(1), writer.text("t").insert(0, "a")][0]!)
    .saved("relay");
  await expect.poll(() => events.map(({ length }) => length)).toEqual([1, 1, 1, 1]);
  reader.transact(() => [
    reader.map("m").set("mine", 1),
    reader.list("l").push(2),
    reader.text("t").insert(1, "b"),
    reader.counter("c").add(),
  ]);
  events.forEach(changesOf);
  await reader.discardUnsent();
  expect(events[0]?.map(({ origin }) => origin)).toEqual(["remote"]);
  const [all, ...containers] = events.map(changesOf);
  expect(all).toContainEqual({ type: "delete", path: ["c"] });
  expect(containers).toEqual([
    [
      { type: "delete", path: ["mine"] },
      { type: "set", path: ["theirs"], value: 1 },
    ],
    [{ type: "splice", path: [], at: 0, deleted: 2, inserted: [1] }],
    [
      { type: "text", path: [], at: 0, deleted: 2, inserted: "" },
      { type: "text", path: [], at: 0, deleted: 0, inserted: "a" },
    ],
  ]);
});

describe("assign", () => {
  test("writes only the keys that differ, so concurrent changes of other keys stay", () => {
    const shape = doc.map("shapes").map("a");
    shape.assign({ position: { x: 0, y: 0 }, colour: "red", old: true });
    sync();
    other.map("shapes").map("a").set("colour", "blue");
    const events = record(shape);
    shape.assign({ position: { x: 1, y: 0 }, colour: "red", old: undefined });
    expect(events).toHaveLength(1);
    expect(changesOf(events)).toEqual([
      { type: "delete", path: ["old"] },
      { type: "set", path: ["position"], value: { x: 1, y: 0 } },
    ]);
    sync();
    expect(shape.toJSON()).toEqual({ position: { x: 1, y: 0 }, colour: "blue" });
    const version = doc.version();
    shape.assign({ position: { x: 1n, y: 0 }, colour: "blue" });
    expect(doc.version()).toEqual(version);
  });

  test("edits existing containers in place, and replaces those that cannot hold the value", () => {
    const map = doc.map("m");
    map.text("text").insert(0, "one two");
    map.list("list").push(1, 2, 3);
    map.list("list").insertMap(1).assign({ a: 1, b: 1 });
    map.setOf("set").add("x");
    map.counter("count").add(2);
    map.map("map").set("a", 1);
    map.text("gone").insert(0, "x");
    sync();
    const theirs = other.map("m");
    theirs.text("text").insert(0, ">");
    theirs.list("list").map(1).set("b", 2);
    theirs.setOf("set").add("z");
    theirs.counter("count").add(10);
    theirs.map("map").set("b", 2);
    map.assign({
      text: "one three",
      list: [1, { a: 2, b: 1 }, 4, 5, 3],
      set: ["y"],
      count: 3,
      map: { a: 2 },
      gone: null,
    });
    sync();
    expect(map.toJSON()).toEqual({
      text: ">one three",
      list: [1, { a: 2, b: 2 }, 4, 5, 3],
      set: ["y", "z"],
      count: 13,
      map: { a: 2, b: 2 },
      gone: null,
    });
  });

  test("keeps concurrent edits on their rows when it drops, edits and adds rows of a list", () => {
    const map = doc.map("m");
    const row = (name: string, size = 0) => ({ name, size });
    for (const name of ["d", "c", "b", "a"])
      map
        .list("rows")
        .insertMap(0)
        .assign(row(name, name.charCodeAt(0)));
    sync();
    for (const at of [1, 2, 3]) other.map("m").list("rows").map(at).set("note", at);
    map.assign({ rows: [row("b", 1), row("c", 99), row("new"), row("d", 2)] });
    sync();
    expect(map.list("rows").toJSON()).toEqual([
      { ...row("b", 1), note: 1 },
      { ...row("c", 99), note: 2 },
      row("new"),
      { ...row("d", 2), note: 3 },
    ]);
  });

  test("gives a list the assigned elements, whatever it held", () => {
    const [map, random] = [doc.map("m"), dice(1)];
    const list = map.create("list", "list");
    for (let round = 0; round < 300; round++) {
      list.insertMap(random(list.length + 1)).assign({ a: random(2), b: random(2) });
      const length = round % 100 === 99 ? 700 : random(8);
      const content = {
        list: Array.from(
          { length },
          () => [null, random(3), { a: random(2), b: random(2) }, { id: random(3) }][random(4)]!,
        ),
      };
      map.replace(content);
      expect(map.toJSON()).toEqual(content);
    }
  });

  test.each([0, 1, 2])("keeps omitted keys, which replace deletes, with child maps to depth %i", (depth) => {
    const map = doc.map("m");
    map.assign({ title: "a", due: 1, style: { bold: true, font: { name: "x", size: 1, old: 1 } } }, { depth });
    map.text("notes").insert(0, "n");
    map.tree("outline").create();
    const { outline } = map.toJSON();
    const form = { title: "b", style: { font: { size: 2, old: undefined } } };
    map.assign(form);
    const style = { bold: true, font: { name: "x", size: 2 } };
    expect(map.toJSON()).toStrictEqual({ title: "b", due: 1, notes: "n", outline, style });
    const version = doc.version();
    map.assign(form);
    map.assign({ missing: undefined });
    expect(doc.version()).toEqual(version);
    map.replace({ title: "b", style: { font: { size: 2 } } });
    expect(map.toJSON()).toStrictEqual({ title: "b", style: { font: { size: 2 } } });
  });

  const lists = readFileSync(new URL("../../tests/vectors/assign-lists.json", import.meta.url), "utf8");
  test.each(Object.entries<[Value[], Value[], Value[]]>(JSON.parse(lists)))(
    "keeps the omitted keys of list elements: %s",
    (_, [before, given, expected]) => {
      const map = doc.map("m");
      const list = map.create("list", "list");
      for (const element of before) {
        if (Object.getPrototypeOf(element) === Object.prototype) list.insertMaps(list.length, [element as MapSnapshot]);
        else list.push(element);
      }
      map.set("value", before);
      map.assign({ list: given, value: given });
      expect(map.toJSON()).toEqual({ list: expected, value: expected });
    },
  );

  test("turns objects into child maps down to the given depth", () => {
    const shapes = doc.map("shapes");
    const content = { a: { position: { x: 1 } }, empty: {}, ["__proto__"]: { constructor: 1 } };
    shapes.assign(content, { depth: 1 });
    expect(JSON.parse(JSON.stringify(shapes.toJSON()))).toEqual(content);
    expect([shapes.get("a"), shapes.get("empty")]).toEqual([shapes.map("a"), shapes.map("empty")]);
    expect(shapes.map("a").get("position")).toEqual({ x: 1 });
  });

  test("writes nothing if any part is invalid", () => {
    const map = doc.map("m");
    map.text("text").insert(0, "a");
    map.tree("tree").create();
    map.counter("count").add(1);
    const cyclic: Record<string, unknown> = {};
    cyclic["self"] = cyclic;
    const [before, version] = [map.toJSON(), doc.version()];
    const cases: [string, object, number?][] = [
      ["INVALID_VALUE", { z: new Date() }],
      ["LIMIT_VALUE", { z: "x".repeat(1 << 20) }],
      ["LIMIT_KEY", { ["k".repeat(2000)]: 1 }],
      ["SPLIT_SURROGATE", { z: "\ud800" }],
      ["SPLIT_SURROGATE", { text: "\ud800" }],
      ["LIMIT_DEPTH", cyclic],
      ["LIMIT_DEPTH", cyclic, 1000],
      ["WRONG_KIND", { tree: [] }],
      ["INVALID_VALUE", { count: 1.5 }],
      ["INVALID_ARGUMENT", {}, -1],
    ];
    for (const [code, fields, depth = 0] of cases)
      expect(codeOf(() => map.assign({ first: 1, ...before, ...fields }, { depth }))).toBe(code);
    expect(codeOf(() => map.assign([] as never))).toBe("INVALID_ARGUMENT");
    expect(doc.version()).toEqual(version);
  });

  test("is checked against a schema as a whole", async () => {
    const shape = z.object({ from: z.number(), to: z.number() }).refine(({ from, to }) => from <= to);
    const checked = await open(`observe-${count++}-schema`, {
      schema: z.object({ shapes: z.record(z.string(), shape) }),
    });
    const a = checked.map("shapes").map("a");
    a.assign({ from: 1, to: 2 });
    a.assign({ from: 5, to: 6 });
    expect(codeOf(() => a.assign({ from: 9, to: 7 }))).toBe("INVALID_EDIT");
    expect(codeOf(() => a.assign({ from: "1", to: 7 } as never))).toBe("INVALID_EDIT");
    expect(codeOf(() => a.assign({ from: 7 }))).toBe("INVALID_EDIT");
    expect(codeOf(() => a.assign({ to: undefined }))).toBe("INVALID_EDIT");
    expect(codeOf(() => a.replace({ from: 1 } as never))).toBe("INVALID_EDIT");
    a.assign({ to: 8 });
    expect(a.toJSON()).toEqual({ from: 5, to: 8 });
    await checked.close();
  });
});

test("a call that returns a container refuses a value, and works as the callback of an array method", () => {
  const [map, list, tree] = [doc.map("m"), doc.list("l"), doc.tree("t")];
  const id = tree.create();
  list.insertText(0);
  const version = doc.version();
  const call = (target: object, method: string, ...values: unknown[]): unknown =>
    Reflect.apply(Reflect.get(target, method), target, values);
  const refuses = (...parts: Parameters<typeof call>): void =>
    expect(() => call(...parts), parts[1]).toThrow(/takes no (value|data); /);
  for (const kind of ["map", "list", "text", "set", "counter", "tree"]) {
    refuses(doc, kind, "a", 5);
    refuses(map, kind.replace("set", "setOf"), "a", [1]);
    refuses(map, "create", "a", kind, "x");
    refuses(list, kind.replace("set", "setOf"), 0, "x");
    refuses(list, `insert${kind[0]!.toUpperCase()}${kind.slice(1)}`, 0, "x");
    doc.seed(kind, (seed) => refuses(seed, kind, "a", "x"));
  }
  refuses(tree, "data", id, { a: 1 });
  refuses(tree, "create", null, 0, { a: 1 });
  expect(() => call(doc, "set", "title", "Trip")).toThrow("doc.map(name).set(key, value)");
  expect(doc.version()).toEqual(version);
  expect(["m"].map(doc.map.bind(doc))[0]).toBe(map);
  expect([id].map(tree.data.bind(tree))[0]).toBe(tree.data(id));
});

test("create makes an empty container that others see, and leaves an existing one alone", () => {
  const map = doc.map("m");
  const subscriber = vi.fn();
  map.subscribe(subscriber);
  expect(map.create("tags", "list")).toBe(map.list("tags"));
  map.create("style", "map");
  map.create("label", "text").insert(0, "x");
  map.create("label", "text");
  expect(subscriber).toHaveBeenCalledTimes(4);
  map.set("plain", 1);
  expect([codeOf(() => map.create("plain", "map")), codeOf(() => map.create("a", "array" as never))]).toEqual([
    "WRONG_KIND",
    "INVALID_ARGUMENT",
  ]);
  sync();
  for (const each of [doc, other]) expect(each.toJSON()).toEqual({ m: { tags: [], style: {}, label: "x", plain: 1 } });
});

describe("undo of gestures", () => {
  test("takes all writes between startGrouping and stopGrouping as one step", () => {
    const [shape, undo] = [doc.map("shape"), doc.undoManager({ groupMs: 0 })];
    shape.set("x", 0);
    undo.startGrouping();
    for (const x of [1, 2, 3]) doc.transact(() => shape.set("x", x));
    undo.stopGrouping();
    shape.set("x", 4);
    shape.set("x", 5);
    expect([0, 1, 2].map(() => undo.undo() && shape.get("x"))).toEqual([4, 3, 0]);
  });

  test("gives all listeners the states in order if one of them undoes", () => {
    const [undo, states] = [doc.undoManager(), [] as boolean[]];
    undo.on("change", ({ canUndo }) => canUndo && undo.undo());
    undo.on("change", ({ canUndo }) => states.push(canUndo));
    doc.map("m").set("x", 1);
    undo.redo();
    expect(states).toEqual([true, false, true, false]);
  });

  test("has nothing to undo in a closed document", async () => {
    const [undo, states] = [doc.undoManager(), [] as boolean[]];
    undo.on("change", ({ canUndo }) => states.push(canUndo));
    doc.map("m").set("x", 1);
    await doc.close();
    expect([undo.canUndo, states]).toEqual([false, [true, false]]);
  });

  test("removes a created shape that another user has moved, and redo brings it back as it was", () => {
    const undo = doc.undoManager();
    doc.map("shapes").map("a").assign({ type: "box", x: 0 });
    sync();
    other.map("shapes").map("a").set("x", 50);
    other.map("shapes").map("b").assign({ type: "line", x: 0 });
    sync();
    undo.undo();
    expect(doc.map("shapes").keys()).toEqual(["b"]);
    undo.redo();
    expect(doc.map("shapes").map("a").toJSON()).toEqual({ type: "box", x: 50 });
  });

  test("reports when a remote change leaves nothing to undo, and when it is undone", () => {
    doc.text("t").insert(0, ".");
    const [undo, theirs, states] = [doc.undoManager(), other.undoManager(), [] as boolean[]];
    undo.on("change", ({ canUndo }) => states.push(canUndo));
    doc.text("t").insert(0, "mine");
    sync();
    other.text("t").delete(0, 4);
    sync();
    expect(undo.canUndo).toBe(false);
    theirs.undo();
    sync();
    expect(states).toEqual([true, false, true]);
  });
});
