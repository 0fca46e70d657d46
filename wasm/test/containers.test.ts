import { DriftwoodError, open, type Doc, type Value } from "driftwood-sync";
import { afterEach, beforeEach, describe, expect, test } from "vitest";

let doc: Doc;
let count = 0;
beforeEach(async () => { doc = await open(`containers-${count++}`); });
afterEach(() => doc.close());

describe("maps", () => {
  test("hold every kind of value and give it back", () => {
    const map = doc.map("values");
    const values: Record<string, Value> = {
      null: null, true: true, false: false, zero: 0, negative: -5, half: 0.5, minusZero: -0, huge: 1e300,
      safe: Number.MAX_SAFE_INTEGER, infinite: Infinity, bigint: 2n ** 62n, empty: "", text: "Grüße 😀",
      bytes: new Uint8Array([1, 2, 255]), list: [1, [2, { three: 3 }], null], object: { a: { b: ["c"] } },
    };
    for (const [key, value] of Object.entries(values)) map.set(key, value);
    for (const [key, value] of Object.entries(values)) expect(map.get(key)).toEqual(value);
    expect(Object.is(map.get("minusZero"), -0)).toBe(true);
    expect(map.toJSON()).toEqual(values);
    expect(map.size).toBe(Object.keys(values).length);
  });

  test("leave out undefined, as JSON does", () => {
    doc.map("m").set("a", { x: undefined, y: 1 });
    expect(doc.map("m").get("a")).toEqual({ y: 1 });
  });

  test("have has, keys in order, delete and entries", () => {
    const map = doc.map("m");
    map.set("b", 2);
    map.set("a", 1);
    map.set("ä", 3);
    expect(map.keys()).toEqual(["a", "b", "ä"]);
    expect(map.has("a")).toBe(true);
    map.delete("a");
    expect(map.has("a")).toBe(false);
    expect(map.get("a")).toBeUndefined();
    expect(map.entries()).toEqual([["b", 2], ["ä", 3]]);
    const [only, ...others] = map.conflicts("b");
    expect(others).toEqual([]);
    expect(only).toMatchObject({ value: 2, replica: expect.stringMatching(/^[0-9a-f]{16}$/) as string });
    expect(only?.id.startsWith(`${only.replica}:`)).toBe(true);
    expect(Math.abs((only?.time ?? 0) - Date.now())).toBeLessThan(60_000);
  });

  test("say which part of a value cannot be stored", () => {
    const [map, loop] = [doc.map("m"), {} as Record<string, unknown>];
    loop["self"] = loop;
    const wrong: [unknown, string][] = [
      [{ blocks: [1, { due: new Date() }] }, "blocks: 1: due: only null"],
      [[1, , 2], "1: only null"],
      [{ title: "a\ud83d" }, "title: the text contains half"],
      [{ "a\ud83d": 1 }, "the text contains half"],
      [{ loop }, "loop: self: self: "],
      [{ item: { get x() { throw new Error("it is gone"); } } }, "item: Error: it is gone"],
    ];
    for (const [value, message] of wrong) {
      expect(() => map.set("k", value as Value), message).toThrow(new RegExp(`^${message}`));
    }
    expect(doc.toJSON()).toEqual({});
  });

  test("survive values that throw, however many come", () => {
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    const broken = [{ get x() { throw new Error("not now"); } }, proxy] as unknown as Value[];
    for (let i = 0; i < 700; i++) {
      for (const value of broken) expect(() => doc.map("m").set("k", value)).toThrow(DriftwoodError);
    }
    doc.map("m").set("k", 1);
    expect(doc.toJSON()).toEqual({ m: { k: 1 } });
  });

  test("refuse names with half a surrogate pair, which would all be one", () => {
    const half = "Trip 😀".slice(0, 6);
    const refused = expect.objectContaining({ code: "SPLIT_SURROGATE" }) as Error;
    expect(() => doc.map(half)).toThrow(refused);
    expect(() => doc.map("m").text(half)).toThrow(refused);
  });

  test("take __proto__ for a key like any other", () => {
    const map = doc.map("m");
    map.set("__proto__", 1);
    map.set("value", JSON.parse('{"__proto__": {"polluted": true}}') as Value);
    expect(map.keys()).toEqual(["__proto__", "value"]);
    expect(Object.getOwnPropertyDescriptor(map.toJSON(), "__proto__")?.value).toBe(1);
    expect(({} as { polluted?: boolean }).polluted).toBeUndefined();
    expect(JSON.stringify(map.get("value"))).toBe('{"__proto__":{"polluted":true}}');
  });

  test("have children, which are the same handle each time", () => {
    const child = doc.map("m").map("child");
    expect(doc.map("m").map("child")).toBe(child);
    child.set("x", 1);
    expect(doc.map("m").get("child")).toBe(child);
    doc.map("m").text("words").insert(0, "hi");
    doc.map("m").setOf("tags").add("t");
    doc.map("m").counter("likes").add(2);
    doc.map("m").list("items").push(1, 2);
    expect(doc.toJSON()).toEqual({ m: { child: { x: 1 }, items: [1, 2], likes: 2, tags: ["t"], words: "hi" } });
  });
});

describe("a plain value", () => {
  const wrongKind = expect.objectContaining({ code: "WRONG_KIND" });

  test("is not lost to a container that somebody takes it for", () => {
    const todos = doc.map("todos");
    todos.set("a", { title: "Milk" });
    expect(() => todos.map("a").set("done", true)).toThrow(wrongKind);
    expect(() => todos.map("a").text("notes").insert(0, "x")).toThrow(wrongKind);
    expect(() => doc.transact(() => todos.text("a").insert(0, "x"))).toThrow(wrongKind);
    expect([todos.map("a").toJSON(), todos.toJSON()]).toEqual([{}, { a: { title: "Milk" } }]);
    todos.delete("a");
    todos.map("a").set("done", true);
    expect(todos.toJSON()).toEqual({ a: { done: true } });
    // The other way round it is what was asked for.
    todos.set("a", "plain");
    expect(todos.toJSON()).toEqual({ a: "plain" });
  });

  test("in a list is no container, and was not deleted", () => {
    const list = doc.list("l");
    list.push({ title: "Milk" });
    list.insertText(1);
    expect(() => list.map(0).set("done", true)).toThrow(wrongKind);
    expect(() => list.map(1).set("done", true)).toThrow(wrongKind);
    expect(list.toJSON()).toEqual([{ title: "Milk" }, ""]);
  });

  test("that came from elsewhere leaves those alone who write in the container", async () => {
    const other = await open(`containers-other-${count++}`);
    doc.map("m").text("t").insert(0, "mine");
    other.map("m").set("t", "theirs");
    doc.import(other.export());
    doc.map("m").text("t").insert(4, "!");
    expect(doc.map("m").text("t").toString()).toBe("mine!");
    await other.close();
  });
});

describe("a text", () => {
  test("is made what an input holds, by what differs", () => {
    const text = doc.text("t");
    const patches: unknown[] = [];
    text.subscribe((_, change) => patches.push(...change.patches));
    const steps = ["one two", "one, two", "one, two", "two", "", "aa", "aaa", "a😀", "a😁", "😁😁", "😁", "😁\u{2f601}", "😁"];
    for (const step of steps) {
      text.update(step);
      expect(text.toString()).toBe(step);
    }
    expect(patches.slice(0, 3)).toEqual([
      { at: 0, deleted: 0, inserted: "one two" },
      { at: 3, deleted: 0, inserted: "," },
      { at: 0, deleted: 5, inserted: "" },
    ]);
    expect(() => text.update(5 as never)).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT" }));
  });

  test("and a textarea have the same, whoever writes, also by an undo: as the README binds them", () => {
    const text = doc.text("t");
    const undo = doc.undoManager({ groupMs: 0 });
    const area = {
      value: text.toString(),
      setRangeText(by: string, start: number, end: number) {
        this.value = this.value.slice(0, start) + by + this.value.slice(end);
      },
    };
    text.subscribe((now, { patches }) => {
      if (area.value === now) return;
      for (const { at, deleted, inserted } of patches) area.setRangeText(inserted, at, at + deleted);
    });
    const type = (value: string) => text.update((area.value = value));
    type("one");
    type("one two");
    undo.undo();
    expect(area.value).toBe("one");
    doc.transact(() => { text.insert(0, "> "); text.delete(4, 1); text.insert(4, "!"); });
    expect(area.value).toBe("> on!");
    type("> no!");
    expect([area.value, text.toString()]).toEqual(["> no!", "> no!"]);
  });
});

describe("lists", () => {
  test("are no arrays, and say so to who takes them for one", () => {
    doc.list("l").push("a");
    expect(() => doc.list("l").map(((item: string) => item) as never)).toThrow(/the array from toJSON\(\)/);
    expect(doc.list("l").toJSON().map((item) => item)).toEqual(["a"]);
  });

  test("tell those inside of what is deleted, and nobody else", () => {
    const list = doc.list("l");
    const told: string[] = [];
    for (const name of ["a", "b", "c"]) {
      const map = list.insertMap(list.length);
      map.set("name", name);
      map.subscribe((snapshot) => told.push(`${name} ${Object.keys(snapshot).length}`));
    }
    list.insert(1, "plain");
    list.delete(2);
    expect(told).toEqual(["b 0"]);
    list.delete(0, 3);
    expect(told.sort()).toEqual(["a 0", "b 0", "c 0"]);
    expect(() => list.delete(0)).toThrow(expect.objectContaining({ code: "OUT_OF_RANGE" }));
  });

  test("insert, push, delete, get", () => {
    const list = doc.list("l");
    list.push("a", "d");
    list.insert(1, "b", "c");
    expect(list.toJSON()).toEqual(["a", "b", "c", "d"]);
    list.delete(0);
    list.delete(1, 2);
    expect(list.toJSON()).toEqual(["b"]);
    expect([list.get(0), list.get(1), list.length]).toEqual(["b", undefined, 1]);
  });

  test("have containers as elements, whose handles stay with them", () => {
    const list = doc.list("todos");
    const second = list.insertMap(0);
    second.set("text", "second");
    const first = list.insertMap(0);
    first.set("text", "first");
    expect(list.toJSON()).toEqual([{ text: "first" }, { text: "second" }]);
    expect(list.map(1)).toBe(second);
    expect(list.get(1)).toBe(second);
    list.delete(0);
    second.set("done", true);
    expect(list.toJSON()).toEqual([{ done: true, text: "second" }]);
    expect(() => first.set("text", "?")).toThrow(expect.objectContaining({ code: "DELETED" }));
    list.insertText(0).insert(0, "words");
    list.insertCounter(0).add(3);
    list.insertSet(0).add("x");
    list.insertList(0).push(1);
    expect(list.toJSON()).toEqual([[1], ["x"], 3, "words", { done: true, text: "second" }]);
  });

  test("move elements, with their handles and snapshots", async () => {
    const list = doc.list("l");
    list.push("a", "b", "c");
    const map = list.insertMap(1);
    map.set("x", 1);
    const snapshot = map.toJSON();
    const heard: unknown[] = [];
    list.subscribe((value, { patches }) => heard.push([value, patches]));
    list.move(1, 3);
    expect(heard).toEqual([
      [["a", "b", "c", { x: 1 }], [{ at: 1, deleted: 1, inserted: 0 }, { at: 3, deleted: 0, inserted: 1 }]],
    ]);
    expect([list.map(3), list.toJSON()[3]]).toEqual([map, snapshot]);
    expect(list.toJSON()[3]).toBe(snapshot);
    list.move(3, 0);
    list.move(2, 2);
    expect(list.toJSON()).toEqual([{ x: 1 }, "a", "b", "c"]);
    expect(() => list.move(0, 4)).toThrow(expect.objectContaining({ code: "OUT_OF_RANGE" }));

    const other = await open(`containers-other-${count++}`);
    other.import(doc.export());
    list.move(0, 3);
    other.list("l").move(0, 2);
    other.import(doc.export({ since: other.version() }));
    doc.import(other.export({ since: doc.version() }));
    expect(other.toJSON()).toEqual(doc.toJSON());
    expect(list.length).toBe(4);
    await other.close();
  });

  test("insert all values or none", () => {
    const list = doc.list("l");
    list.push(1);
    const tooLarge = "x".repeat(600_000);
    const before = doc.version();
    expect(() => list.insert(1, 2, 3, tooLarge)).toThrow(expect.objectContaining({ code: "LIMIT_VALUE" }));
    expect(() => doc.list("new").push(2, tooLarge)).toThrow(expect.objectContaining({ code: "LIMIT_VALUE" }));
    expect(doc.version()).toEqual(before);
    expect(list.toJSON()).toEqual([1]);
    list.push(2);
    expect(list.toJSON()).toEqual([1, 2]);
    // Nearly as many as JavaScript can pass to a function.
    list.push(...new Array<number>(100_000).fill(3));
    expect(list.length).toBe(100_002);
  });
});

describe("texts", () => {
  test("count UTF-16 code units", () => {
    const text = doc.text("t");
    text.insert(0, "a😀b");
    expect(text.length).toBe(4);
    text.insert(3, "–");
    text.replace(0, 1, "A");
    expect(text.toString()).toBe("A😀–b");
    text.delete(1, 2);
    expect(text.toJSON()).toBe("A–b");
  });

  test("refuse half a surrogate pair, in an offset and in what is inserted", () => {
    const text = doc.text("t");
    text.insert(0, "😀");
    for (const wrong of [() => text.insert(1, "x"), () => text.delete(0, 1), () => text.insert(0, "\ud83d")]) {
      expect(wrong).toThrow(expect.objectContaining({ code: "SPLIT_SURROGATE" }));
    }
    text.insert(0, "\ufffd");
    expect(text.toString()).toBe("\ufffd😀");
  });
});

test("sets", () => {
  const set = doc.set("s");
  set.add("b");
  set.add("a");
  set.add("a");
  set.add({ x: [1] });
  expect(set.values()).toEqual(["a", "b", { x: [1] }]);
  expect([set.has("a"), set.has("c"), set.has({ x: [1] }), set.size]).toEqual([true, false, true, 3]);
  set.delete("a");
  expect(set.toJSON()).toEqual(["b", { x: [1] }]);
});

test("counters", () => {
  const counter = doc.counter("c");
  counter.add();
  counter.add(10);
  counter.add(-4);
  expect(counter.value).toBe(7);
  expect(() => counter.add(0.5)).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT" }));
});

describe("of many containers inside", () => {
  test("a write touches only its own", () => {
    const [map, tree] = [doc.map("m"), doc.tree("t")];
    doc.transact(() => {
      for (let i = 0; i < 20_000; i++) {
        map.map(`k${i}`).set("x", i);
        tree.data(tree.create()).set("x", i);
      }
    });
    const ids = Array.from({ length: 101 }, () => [tree.create(), doc.tree("small").create()] as const);
    expect(slower(ids, ([id]) => map.set("x", id), ([id]) => doc.map("few").set("x", id))).toBeLessThan(10);
    expect(slower(ids, ([id]) => tree.delete(id), ([, id]) => doc.tree("small").delete(id))).toBeLessThan(10);
  });

  test("those that went are not told when the rest goes, unless they came back", () => {
    const draft = doc.map("m").map("draft");
    const undo = doc.undoManager({ groupMs: 0 });
    const told: string[] = [];
    for (const key of ["a", "b", "c"]) {
      draft.map(key).set("x", 1);
      draft.map(key).subscribe(() => told.push(key));
    }
    draft.delete("a");
    draft.delete("b");
    undo.undo();
    expect(told.splice(0)).toEqual(["a", "b", "b"]);
    doc.map("m").delete("draft");
    expect(told).toEqual(["b", "c"]);
  });
});

/** How many times as long `large` takes as `small`: both in turn, so that other work on the machine slows both. */
function slower<T>(all: readonly T[], large: (of: T) => void, small: (of: T) => void): number {
  const took = all.map((of) => [large, small].map((write) => {
    const start = performance.now();
    write(of);
    return performance.now() - start;
  }));
  const [a, b] = [0, 1].map((i) => took.map((pair) => pair[i] as number).sort((x, y) => x - y)[all.length >> 1] as number);
  return (a as number) / (b as number);
}
