import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import {
  open, type Change, type Container, type Doc, type DocList, type DocMap, type DocText, type Kind, type ListChange,
  type MapChange, type TextChange, type TextPatch,
} from "driftwood-sync";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";

let doc: Doc;
let other: Doc;
let count = 0;
beforeEach(async () => {
  doc = await open(`snapshots-${count}`);
  other = await open(`snapshots-${count++}-other`);
});
afterEach(async () => {
  await doc.close();
  await other.close();
});

/** A text after some patches. */
const patched = (text: string, patches: readonly TextPatch[]) =>
  patches.reduce((now, { at, deleted, inserted }) => now.slice(0, at) + inserted + now.slice(at + deleted), text);

/** Brings what `doc` lacks from `other`. */
const pull = () => doc.import(other.export({ since: doc.version() }));

describe("snapshots", () => {
  test("have the object that was got by its key, for which none is made", () => {
    const map = doc.map("m");
    map.set("a", { n: 1 });
    map.set("b", { n: 2 });
    const a = map.get("a");
    const made = vi.spyOn(map, "toJSON");
    map.set("b", { n: 3 });
    expect(map.get("b")).toEqual({ n: 3 });
    map.set("b", { n: 4 });
    const b = map.get("b");
    expect([map.get("a"), b]).toEqual([{ n: 1 }, { n: 4 }]);
    expect(map.get("b")).toBe(b);
    expect(made).not.toHaveBeenCalled();
    expect(map.toJSON()["a"]).toBe(a);
    expect(map.toJSON()["b"]).toBe(b);
  });

  test("of what was deleted are let go", async () => {
    setFlagsFromString("--expose-gc");
    const collect = runInNewContext("gc") as () => void;
    const node = doc.tree("t").create();
    const records = [doc.map("m").map("a"), doc.list("l").insertMap(0), doc.tree("t").data(node)];
    const held = records.map((record) => {
      record.map("inner").set("value", { large: true });
      return new WeakRef(record.map("inner").get("value") as object);
    });
    const text = doc.map("m").map("a").text("text");
    text.insert(0, "long");
    held.push(new WeakRef(text.toDelta()));
    doc.toJSON();
    doc.map("m").delete("a");
    doc.list("l").delete(0);
    doc.tree("t").delete(node);
    doc.toJSON();
    await expect.poll(() => {
      collect();
      return held.map((value) => value.deref() !== undefined);
    }).toEqual([false, false, false, false]);
  });

  test("are frozen and keep the identity of what did not change", () => {
    doc.transact(() => {
      doc.map("m").map("a").set("x", { deep: [1] });
      doc.map("m").map("b").set("y", 1);
      doc.map("m").set("plain", { p: 1 });
      const list = doc.list("l");
      list.insertMap(0).set("n", 0);
      list.insertMap(1).set("n", 1);
      list.push({ plain: true });
    });
    const before = doc.toJSON() as { m: Record<string, unknown>; l: unknown[] };
    expect(doc.toJSON()).toBe(before);
    expect(Object.isFrozen(before)).toBe(true);
    expect(Object.isFrozen((before.m as { a: { x: object } }).a.x)).toBe(true);
    expect(Object.isFrozen(before.l)).toBe(true);

    doc.map("m").map("b").set("y", 2);
    doc.list("l").map(1).set("n", "changed");
    const after = doc.toJSON() as typeof before;
    expect(after).toEqual({
      l: [{ n: 0 }, { n: "changed" }, { plain: true }],
      m: { a: { x: { deep: [1] } }, b: { y: 2 }, plain: { p: 1 } },
    });
    expect(after.m["a"]).toBe(before.m["a"]);
    expect(after.m["plain"]).toBe(before.m["plain"]);
    expect(doc.map("m").get("plain")).toBe(after.m["plain"]);
    expect(after.m["b"]).not.toBe(before.m["b"]);
    expect(after.l[0]).toBe(before.l[0]);
    expect(after.l[1]).not.toBe(before.l[1]);
    expect(after.l[2]).toBe(before.l[2]);
    expect(before.m["b"]).toEqual({ y: 1 });
  });

  test("stay the same, and nobody is told, where a write does nothing", () => {
    const [map, list, text, set] = [doc.map("m"), doc.list("l"), doc.text("t"), doc.set("s")];
    list.push("a");
    text.insert(0, "Hello");
    set.add("x");
    map.set("k", 1);
    const before = doc.toJSON();
    const told = vi.fn();
    const ends = [doc, map, list, text, set].map((shown: { subscribe(fn: () => void): () => void }) => shown.subscribe(told));
    map.delete("missing");
    set.delete("missing");
    list.push();
    list.delete(1, 0);
    list.move(0, 0);
    text.update("Hello");
    text.unmark(0, 5, "bold");
    expect(told).not.toHaveBeenCalled();
    expect(doc.toJSON()).toBe(before);
    for (const end of ends) end();
    doc.import(doc.export());
    expect(doc.toJSON()).toBe(before);
  });

  test("stay the same where what is there is written again", () => {
    doc.list("l").insertMap(0).set("k", "v");
    doc.map("m").map("a").set("k", 1);
    doc.set("s").add("x");
    const before = doc.toJSON();
    doc.list("l").map(0).set("k", "v");
    doc.map("m").map("a").set("k", 1);
    doc.map("m").map("a").set("passing", 1);
    doc.map("m").map("a").delete("passing");
    doc.set("s").add("x");
    doc.counter("n").add(0);
    expect(doc.toJSON()).toEqual({ ...before, n: 0 });
    expect(doc.toJSON()["l"]).toBe(before["l"]);
    expect(doc.toJSON()["m"]).toBe(before["m"]);
    expect(doc.toJSON()["s"]).toBe(before["s"]);
    const after = doc.toJSON();
    doc.counter("n").add(0);
    expect(doc.toJSON()).toBe(after);
  });

  test("of a list that changed a lot since anybody looked are not put together from all that it was", () => {
    const list = doc.list("l");
    list.push(...Array.from({ length: 100 }, (_, i) => i));
    list.insertMap(0).set("a", 1);
    doc.toJSON();
    for (let i = 0; i < 5_000; i++) list.move(i % 100, (i * 7) % 100);
    const splice = vi.spyOn(Array.prototype, "splice");
    const now = list.toJSON();
    const { length } = splice.mock.calls;
    splice.mockRestore();
    expect(length).toBeLessThan(100);
    other.import(doc.export());
    expect(now).toEqual(other.list("l").toJSON());
    expect(list.toJSON()).toBe(now);
    list.delete(0);
    expect(list.toJSON()).toEqual(now.slice(1));
  });

  test("have roots that came empty", () => {
    expect(doc.toJSON()).toEqual({});
    other.set("s").add(1);
    other.set("s").delete(1);
    pull();
    expect(doc.toJSON()).toEqual(other.toJSON());
  });

  test("are right after every kind of change, from here and from elsewhere", () => {
    let seed = 7;
    const random = (n: number) => (seed = (seed * 1103515245 + 12345) % 2147483648) % n;
    for (let step = 0; step < 400; step++) {
      const at = random(2) === 0 ? doc : other;
      const key = `k${random(4)}`;
      const list = at.list("l");
      const map = at.map("m");
      /** The map, with nothing of another kind at the key. */
      const free = (kind: Kind) => {
        if (map.get<{ kind?: Kind }>(key)?.kind !== kind) map.delete(key);
        return map;
      };
      [
        () => map.set(key, { step }),
        () => map.delete(key),
        () => free("map").map(key).set(`s${random(3)}`, step),
        () => free("text").text(key).insert(0, `${step} `),
        () => list.insert(random(list.length + 1), step, { step }),
        () => list.length > 0 && list.delete(random(list.length)),
        () => list.insertMap(random(list.length + 1)).set("step", step),
        () => free("list").list(key).push(step),
        () => at.set("s").add(random(5)),
        () => at.set("s").delete(random(5)),
        () => at.counter("c").add(random(9) - 4),
      ][random(11)]?.();
      if (random(3) === 0) {
        pull();
        other.import(doc.export({ since: other.version() }));
      }
      if (random(2) === 0) doc.toJSON();
    }
    pull();
    other.import(doc.export({ since: other.version() }));
    // A fresh copy has no snapshot to amend.
    expect(doc.toJSON()).toEqual(other.toJSON());
    expect(JSON.stringify(doc.toJSON())).toBe(JSON.stringify(other.toJSON()));
  });

  test("are those of the containers inside, asked for early, late or never", () => {
    let seed = 11;
    const random = (n: number) => (seed = (seed * 1103515245 + 12345) % 2147483648) % n;
    /** Each container shows the very object that the one around it has. */
    const check = (around: DocMap | DocList, places: readonly (string | number)[]) => {
      const snapshot = around.toJSON() as Record<string | number, unknown>;
      for (const place of places) {
        const item = (around as DocMap).get(place as string) as Partial<Container> | undefined;
        if (typeof item?.toJSON === "function") expect(item.toJSON()).toBe(snapshot[place]);
      }
    };
    for (let step = 0; step < 600; step++) {
      const at = random(3) === 0 ? doc : other;
      const key = `k${random(4)}`;
      const list = at.list("l");
      const inner = at.map("m").map(key);
      [
        () => inner.map(`in${random(3)}`).set(`s${random(3)}`, step),
        () => inner.text("t").insert(0, `${step} `),
        () => inner.list("l").insertMap(0).set("step", step),
        () => inner.delete(`in${random(3)}`),
        () => at.map("m").delete(key),
        () => at.map("m").set(key, { step }),
        () => list.insertMap(random(list.length + 1)).map("deep").set("step", step),
        () => list.length > 0 && list.delete(random(list.length)),
        () => list.length > 1 && list.move(random(list.length), random(list.length)),
        () => list.length > 0 && list.map(random(list.length)).map("deep").set("step", step),
      ][random(10)]?.();
      if (random(4) === 0) pull();
      if (random(3) === 0) doc.toJSON();
      if (random(5) === 0) check(doc.list("l"), [random(5)]);
      if (random(5) === 0) check(doc.map("m"), [`k${random(4)}`]);
    }
    pull();
    other.import(doc.export({ since: other.version() }));
    check(doc.map("m"), doc.map("m").keys());
    check(doc.list("l"), [...doc.list("l").toJSON().keys()]);
    expect(JSON.stringify(doc.toJSON())).toBe(JSON.stringify(other.toJSON()));
  });

  test("keep what did not change where nobody asked for the containers", () => {
    for (const key of ["a", "b"]) {
      const map = other.map("m").map(key);
      map.map("x").set("n", 1);
      map.map("y").set("n", 1);
    }
    for (const n of [0, 1, 2]) other.list("l").insertMap(n).map("deep").set("n", n);
    pull();
    type Shown = { m: Record<string, Record<string, unknown>>; l: Record<string, unknown>[] };
    const before = doc.toJSON() as unknown as Shown;
    other.map("m").map("a").map("x").set("n", 2);
    other.list("l").insert(0, "first");
    other.list("l").map(2).set("more", true);
    pull();
    const after = doc.toJSON() as unknown as Shown;
    expect(after.m).toEqual({ a: { x: { n: 2 }, y: { n: 1 } }, b: { x: { n: 1 }, y: { n: 1 } } });
    expect(after.l).toEqual(["first", { deep: { n: 0 } }, { deep: { n: 1 }, more: true }, { deep: { n: 2 } }]);
    expect(after.m["b"]).toBe(before.m["b"]);
    expect(after.m["a"]?.["y"]).toBe(before.m["a"]?.["y"]);
    expect(after.l[1]).toBe(before.l[0]);
    expect(after.l[2]?.["deep"]).toBe(before.l[1]?.["deep"]);
    expect(doc.list("l").map(3).toJSON()).toBe(before.l[2]);
  });

  test("of a container have nothing of what stood in its place before", () => {
    other.map("m").map("again").set("old", 1);
    other.map("m").set("plain", { x: 1 });
    other.map("m").text("kind").insert(0, "abc");
    pull();
    expect(doc.toJSON()).toEqual({ m: { again: { old: 1 }, kind: "abc", plain: { x: 1 } } });
    other.map("m").delete("again");
    other.map("m").map("again").set("new", 2);
    other.map("m").delete("kind");
    other.map("m").list("kind").push(1);
    pull();
    expect(doc.map("m").map("again").toJSON()).toEqual({ new: 2 });
    expect(doc.map("m").map("plain").toJSON()).toEqual({});
    expect(doc.toJSON()).toEqual({ m: { again: { new: 2 }, kind: [1], plain: { x: 1 } } });
  });

  test("have every value as it was, and keys in the order of their characters", () => {
    const long = "long ".repeat(1000);
    const values = {
      "": null, "10": [true, false], "9": -1, __proto__x: 2 ** 27, big: 2n ** 62n, bytes: new Uint8Array([1, 2, 3, 4, 5]),
      empty: {}, float: 0.1, int: -(2 ** 27), long, most: Number.MAX_SAFE_INTEGER, nested: { a: [{ b: "\ufeffé" }] }, zero: -0,
    };
    for (const [key, value] of Object.entries(values)) other.map("m").set(key, value);
    other.map("m").set("__proto__", "no prototype");
    pull();
    expect(doc.map("m").toJSON()).toEqual({ ...values, ["__proto__"]: "no prototype" });
    expect(Object.is((doc.map("m").toJSON() as typeof values).zero, -0)).toBe(true);
    for (const key of ["\u{1f600}", "\uffee", "a", "mid"]) {
      doc.map("m").set(key, key);
      doc.toJSON();
    }
    doc.map("m").delete("int");
    doc.map("m").set("new", 1);
    const keys = Object.keys(doc.map("m").toJSON());
    expect(keys.filter((key) => !/^\d+$/.test(key))).toEqual(doc.map("m").keys().filter((key) => !/^\d+$/.test(key)));
    expect(doc.map("m").size).toBe(keys.length);
  });

  test("of what was empty are taken again when a document comes whole", async () => {
    other.map("m").set("a", 1);
    other.list("l").push(1);
    other.text("t").insert(0, "x");
    type Look = (at: Doc) => unknown;
    const looks: Look[] = [
      (at) => at.toJSON(), (at) => at.map("m").toJSON(), (at) => at.map("m").keys(), (at) => at.list("l").toJSON(),
      (at) => at.text("t").toDelta(), (at) => at.text("t").toJSON(), (at) => at.version(),
    ];
    for (const look of looks) {
      const fresh = await open(`snapshots-whole-${looks.indexOf(look)}`, { storage: "memory" });
      const before = look(fresh);
      fresh.import(other.export());
      expect(look(fresh)).toEqual(look(other));
      expect(look(fresh)).not.toEqual(before);
      expect(fresh.toJSON()).toEqual(other.toJSON());
      await fresh.close();
    }
  });

  test("have nothing of a deleted element, and only the others' keys of one whose creation was undone", () => {
    const board = doc.list("board");
    board.push("last");
    const undo = doc.undoManager({ groupMs: 0 });
    doc.transact(() => board.insertMap(0).set("title", "Card"));
    other.import(doc.export());
    let mirror = board.toJSON().length;
    board.subscribe((_, { patches }) => { for (const { deleted, inserted } of patches) mirror += inserted - deleted; });
    const card = other.list("board").map(0);
    card.set("note", "mine");
    pull();
    undo.undo();
    expect(board.toJSON()).toEqual([{ note: "mine" }, "last"]);
    // It goes with the last that is in it.
    board.map(0).delete("note");
    expect(board.toJSON()).toEqual(["last"]);
    card.setOf("tags").add("new");
    pull();
    expect(board.toJSON()).toEqual([{ tags: ["new"] }, "last"]);
    board.delete(0);
    card.set("again", true);
    pull();
    expect([board.toJSON(), mirror]).toEqual([["last"], 1]);
    undo.undo();
    expect([board.toJSON(), mirror]).toEqual([[{ again: true, tags: ["new"] }, "last"], 2]);
  });

  test("of a fresh copy are the same as those that were amended", async () => {
    for (let i = 0; i < 50; i++) {
      doc.list("l").insert(i % 3, i);
      doc.map("m").map(`k${i % 5}`).set("i", i);
      doc.toJSON();
    }
    const fresh = await open("snapshots-fresh");
    fresh.import(doc.export());
    expect(JSON.stringify(fresh.toJSON())).toBe(JSON.stringify(doc.toJSON()));
    await fresh.close();
  });
});

describe("subscribers", () => {
  test("hear nothing of a write that changes nothing, whatever came before it", () => {
    const heard = vi.fn();
    doc.map("m").subscribe(heard);
    doc.map("m").delete("missing");
    doc.list("l").insertMap(0);
    doc.map("m").delete("missing");
    expect(heard).not.toHaveBeenCalled();
  });

  test("are called once for a write, with the change, before it returns", () => {
    const calls: [unknown, MapChange][] = [];
    const stop = doc.map("m").subscribe((snapshot, change) => calls.push([snapshot, change]));
    doc.map("m").set("a", 1);
    expect(calls).toEqual([[{ a: 1 }, { origin: "local", keys: new Set(["a"]) }]]);
    stop();
    doc.map("m").set("a", 2);
    expect(calls).toHaveLength(1);
  });

  test("are called once for a transaction, also a nested one, and not when it throws", () => {
    const fn = vi.fn();
    doc.subscribe(fn);
    doc.transact(() => {
      doc.map("m").set("a", 1);
      doc.transact(() => doc.text("t").insert(0, "x"));
      expect(fn).not.toHaveBeenCalled();
    });
    expect(fn).toHaveBeenCalledTimes(1);
    expect(fn.mock.calls[0]).toEqual([{ m: { a: 1 }, t: "x" }, { origin: "local", paths: [["m"], ["t"]] }]);
    expect(() => doc.transact(() => {
      doc.map("m").set("a", 2);
      throw new Error("mine");
    })).toThrow("mine");
    expect(fn).toHaveBeenCalledTimes(1);
    expect(doc.map("m").get("a")).toBe(1);
  });

  test("are told only of what comes after they did", () => {
    const shown = new Map<DocText, string>();
    /** An editor: it shows what is there, and then what it is told of. */
    const mount = (text: DocText) => {
      if (shown.has(text)) return;
      shown.set(text, text.toJSON());
      text.subscribe((_, { patches }) => shown.set(text, patched(shown.get(text) as string, patches)));
    };
    const blocks = doc.list("blocks");
    blocks.subscribe((all) => all.forEach((_, i) => mount(blocks.map(i).text("body"))));
    const write = (at: Doc) => at.transact(() => at.list("blocks").insertMap(0).text("body").insert(0, "Hello"));
    write(doc);
    write(other);
    pull();
    const calls: unknown[] = [];
    blocks.subscribe((_, { patches }) => calls.push(patches.length));
    doc.subscribe((_, { paths }) => calls.push(paths.length));
    doc.transact(() => {
      const text = blocks.insertMap(0).text("body");
      text.insert(0, "one");
      mount(text);
      text.insert(3, " two");
      const late = doc.map("m");
      late.set("before", 1);
      late.subscribe((_, { keys }) => calls.push([...keys]));
      late.set("after", 1);
      doc.on("change", ({ paths }) => calls.push(paths.length));
    });
    // Who was there before hears of all at once.
    expect(calls).toEqual([1, ["after"], 3]);
    expect([...shown.values()]).toEqual(["Hello", "Hello", "one two"]);
    expect([...shown.keys()].map((text) => text.toJSON())).toEqual([...shown.values()]);
  });

  test("see what their patches lead to, also when others write or import meanwhile", () => {
    const [a, b] = [doc.text("a"), doc.text("b")];
    let mirror = "";
    const told: [string, string][] = [];
    const mirrored: typeof told = [];
    a.subscribe((text) => { if (text === "A") b.insert(0, "from a, "); });
    b.subscribe((text, { origin, patches }) => {
      told.push([origin, text]);
      mirrored.push([origin, (mirror = patched(mirror, patches))]);
    });
    doc.transact(() => {
      a.insert(0, "A");
      b.insert(0, "B");
    });
    other.text("b").insert(0, "remote");
    doc.transact(() => {
      b.insert(0, "local ");
      pull();
      b.insert(0, "!");
    });
    expect(told.map(([origin]) => origin)).toEqual(["local", "local", "local", "remote", "local"]);
    expect(told).toEqual(mirrored);
    expect(mirror).toBe(b.toJSON());
  });

  test("of what lies around are called for a change inside", () => {
    const changes: Change[] = [];
    doc.map("m").subscribe((_, change) => changes.push(change));
    doc.list("l").subscribe((_, change) => changes.push(change));
    doc.map("m").map("child").set("x", 1);
    doc.list("l").insertMap(0).set("x", 1);
    expect(changes).toEqual([
      { origin: "local", keys: new Set(["child"]) },
      { origin: "local", patches: [{ at: 0, deleted: 0, inserted: 1 }] },
      { origin: "local", patches: [] },
    ]);
  });

  test("of a text get patches that rebuild it, local and remote, in UTF-16", async () => {
    const text = doc.text("t");
    text.insert(0, "Hello 😀 world");
    let mirror = text.toString();
    const origins: string[] = [];
    text.subscribe((snapshot, change: TextChange) => {
      origins.push(change.origin);
      for (const { at, deleted, inserted } of change.patches) {
        mirror = mirror.slice(0, at) + inserted + mirror.slice(at + deleted);
      }
      expect(mirror).toBe(snapshot);
    });
    other.import(doc.export());
    doc.transact(() => {
      text.replace(6, 2, "🎉🎉");
      text.delete(0, 5);
    });
    other.text("t").insert(9, "big 🌍 ");
    other.text("t").delete(0, 1);
    pull();
    expect(mirror).toBe(text.toString());
    expect(origins).toEqual(["local", "remote"]);
  });

  test("of a text see what the document has, whatever changed it", () => {
    const [here, there] = [doc.text("t"), other.text("t")];
    const undo = doc.undoManager({ groupMs: 0 });
    // Made out anew each time, where a snapshot is made from the last one.
    const content = () => here.toDelta().map(({ insert }) => (typeof insert === "string" ? insert : "\ufffc")).join("");
    const seen: string[] = [];
    here.subscribe((snapshot) => seen.push(snapshot));
    let seed = 7;
    const below = (limit: number) => (seed = (seed * 48_271) % 0x7fffffff) % Math.max(limit, 1);
    const words = ["a", "é🌍", "some words ", "漢\n"];
    for (let step = 0; step < 600; step++) {
      const [text, word] = [below(3) === 0 ? there : here, words[below(words.length)] as string];
      const characters = [...text.toString()];
      const start = below(characters.length + 1);
      const end = Math.min(characters.length, start + below(4));
      const [at, count] = [characters.slice(0, start).join("").length, characters.slice(start, end).join("").length];
      const write = [
        () => text.insert(at, word),
        () => text.insert(text.length, word),
        () => text.delete(at, count),
        () => text.replace(at, count, word),
        () => doc.transact(() => words.forEach((each) => here.insert(0, each))),
        () => count > 0 && text.mark(at, at + count, "bold", true),
        () => text.embed(at, { step }),
        () => text.applyDelta([{ retain: at }, { insert: word, attributes: { em: true } }, { delete: count }]),
        () => text.erase(at, count),
        () => undo.undo(),
        () => undo.redo(),
        () => { if (below(9) === 0) here.delete(0, here.length); },
        pull,
        () => other.import(doc.export({ since: other.version() })),
      ];
      (write[below(write.length)] as () => unknown)();
      expect(here.toJSON()).toBe(content());
    }
    expect(seen.length).toBeGreaterThan(100);
    expect(seen.at(-1)).toBe(content());
  });

  test("of a list get patches that rebuild it", () => {
    const list = doc.list("l");
    let mirror: unknown[] = [];
    list.subscribe((snapshot, change: ListChange) => {
      for (const { at, deleted, inserted } of change.patches) {
        mirror.splice(at, deleted, ...snapshot.slice(at, at + inserted));
      }
      expect(mirror).toEqual(snapshot);
    });
    list.push(1, 2, 3);
    list.delete(1);
    other.import(doc.export());
    other.list("l").insert(1, "new");
    pull();
    expect(mirror).toEqual([1, "new", 3]);
  });

  test("inside of what is deleted are told that it is gone", () => {
    const inner = doc.map("m").map("child");
    const text = inner.text("t");
    text.insert(0, "abc");
    const told: unknown[] = [];
    text.subscribe((snapshot, change) => told.push([snapshot, change.patches]));
    doc.map("m").delete("child");
    expect(told).toEqual([["", [{ at: 0, deleted: 3, inserted: "" }]]]);
    expect(doc.toJSON()).toEqual({ m: {} });
  });

  test("may write, and one that throws does not keep the others from being called", () => {
    const reported = vi.fn();
    vi.stubGlobal("reportError", reported);
    const seen: unknown[] = [];
    doc.counter("c").subscribe(() => { throw new Error("a subscriber's own"); });
    doc.counter("c").subscribe((value) => {
      if (value < 3) doc.counter("c").add();
      seen.push(value);
    });
    doc.counter("c").add();
    vi.unstubAllGlobals();
    expect(seen).toEqual([1, 2, 3]);
    expect(reported).toHaveBeenCalledTimes(3);
  });
});
