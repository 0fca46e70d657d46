import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { destroy, DriftwoodError, list, open, type DocChange, type Status } from "driftwood-sync";
import { describe, expect, test, vi } from "vitest";

const code = (value: string) => expect.objectContaining({ name: "DriftwoodError", code: value }) as Error;
let count = 0;
const name = () => `sync-${count++}`;
/** When the present task has run, and what it queued. */
const nextTask = () => new Promise((resolve) => { setTimeout(resolve); });

// The first of all, as what was loaded stays.
test("where the WebAssembly did not come from is said, and another attempt may have it", async () => {
  await expect(open(name(), { wasm: "http://127.0.0.1:9/core.wasm" })).rejects.toThrow(/loaded from http:\/\/127\.0\.0\.1:9\/core\.wasm/);
  await (await open(name())).close();
});

test("what is no option is an error, as nobody would ever see the document", async () => {
  await expect(open(name(), "ws://localhost:4455" as never)).rejects.toThrow(code("INVALID_ARGUMENT"));
  await expect(open(name(), { relays: "ws://localhost:4455" } as never)).rejects.toThrow(/relay, .*not "relays"/);
});

describe("two copies", () => {
  test("get deltas in their order, also where a listener writes", async () => {
    const [one, other] = [await open(name()), await open(name())];
    const off = one.on("delta", () => {
      off();
      one.transact(() => one.map("m").set("second", 2));
    });
    one.on("delta", (delta) => other.import(delta));
    one.transact(() => one.map("m").set("first", 1));
    expect(other.toJSON()).toEqual({ m: { first: 1, second: 2 } });
    await Promise.all([one.close(), other.close()]);
  });

  test("get a transaction in one delta, also if something is exported in it", async () => {
    const doc = await open(name());
    const told = vi.fn();
    doc.on("delta", told);
    doc.transact(() => {
      doc.map("m").set("a", 1);
      doc.export();
      doc.map("m").set("b", 2);
    });
    await nextTask();
    expect(told).toHaveBeenCalledTimes(1);
    await doc.close();
  });

  test("that meet in the task in which they wrote make deltas that a third can merge", async () => {
    const [one, other, third] = [await open(name()), await open(name()), await open(name())];
    const deltas: Uint8Array[] = [];
    for (const [key, doc] of Object.entries({ one, other })) {
      doc.on("delta", (delta) => deltas.push(delta));
      doc.map("m").set(key, true);
    }
    other.import(one.export({ since: other.version() }));
    one.import(other.export({ since: one.version() }));
    await nextTask();
    for (const delta of deltas) third.import(delta);
    expect(third.toJSON()).toEqual({ m: { one: true, other: true } });
    await Promise.all([one.close(), other.close(), third.close()]);
  });

  test("converge by exchanging bytes, whatever was done at the same time", async () => {
    const [a, b] = [await open(name()), await open(name())];
    a.text("body").insert(0, "Hello");
    b.import(a.export());
    a.text("body").insert(5, " A");
    b.text("body").insert(5, " B");
    a.map("meta").set("title", "from a");
    b.map("meta").set("title", "from b");
    a.set("tags").add("x");
    b.counter("likes").add(2);
    a.counter("likes").add(3);
    const [forA, forB] = [b.export({ since: a.version() }), a.export({ since: b.version() })];
    a.import(forA);
    b.import(forB);
    b.import(forB);
    expect(a.toJSON()).toEqual(b.toJSON());
    expect(a.counter("likes").value).toBe(5);
    expect(a.map("meta").conflicts("title").map(({ value }) => value).sort()).toEqual(["from a", "from b"]);
    expect(a.map("meta").conflicts("title")[0]?.value).toBe(a.map("meta").get("title"));
    expect(a.version()).toEqual(b.version());
    await a.close();
    await b.close();
  });

  test("are told of a gap, and of bytes that are none", async () => {
    const [a, b] = [await open(name()), await open(name())];
    a.map("m").set("a", 1);
    const version = a.version();
    a.map("m").set("b", 2);
    expect(() => b.import(a.export({ since: version }))).toThrow(code("GAP"));
    expect(() => b.import(new Uint8Array([1, 2, 3]))).toThrow(code("BAD_BYTES"));
    expect(() => b.export({ since: new Uint8Array([255]) })).toThrow(code("BAD_BYTES"));
    expect(() => b.import("text" as unknown as Uint8Array)).toThrow(code("INVALID_ARGUMENT"));
    expect(b.toJSON()).toEqual({});
    await a.close();
    await b.close();
  });

  test("what was written where others erased comes with all there is", async () => {
    const [a, b] = [await open("erased a"), await open("erased b")];
    a.text("n").insert(0, "Hello");
    b.import(a.export());
    a.erase(a.text("n"));
    b.text("n").insert(5, " Ada");
    expect(() => a.import(b.export({ since: a.version() }))).toThrow(code("NEED_SKELETON"));
    a.import(b.export());
    b.import(a.export());
    expect([a.toJSON(), b.toJSON()]).toEqual([{ n: " Ada" }, { n: " Ada" }]);
    await Promise.all([a.close(), b.close()]);
  });

  test("follow each other by the deltas that they tell", async () => {
    const [a, b] = [await open(name()), await open(name(), { journal: true })];
    const undo = a.undoManager();
    const told: string[] = [];
    const stop = a.on("delta", (delta) => { told.push("a"); b.import(delta); });
    b.on("delta", (delta) => { told.push("b"); a.import(delta); });
    const text = a.text("body");
    a.transact(() => {
      text.insert(0, "Hello");
      a.transact(() => text.insert(5, "!"));
      expect(told).toEqual([]);
    });
    // One for the transaction, at once.
    expect(told).toEqual(["a"]);
    expect(b.text("body").toJSON()).toBe("Hello!");
    // One for all that a task writes, with what came meanwhile.
    text.insert(5, ",");
    b.text("body").insert(6, " B");
    text.insert(6, " A");
    expect(told).toEqual(["a"]);
    await nextTask();
    expect(told).toEqual(["a", "a", "b"]);
    expect(text.toJSON()).toBe("Hello, A! B");
    expect(b.toJSON()).toEqual(a.toJSON());
    // What was undone outside of a transaction comes before what a transaction writes after it.
    expect(undo.undo()).toBe(true);
    a.transact(() => text.insert(0, ">"));
    expect(b.toJSON()).toEqual(a.toJSON());
    expect(b.version()).toEqual(a.version());
    expect(told).toEqual(["a", "a", "b", "a", "a"]);
    // Nothing was written, and nobody listens.
    a.transact(() => undefined);
    stop();
    a.transact(() => text.insert(0, "unheard"));
    await nextTask();
    expect(told.length).toBe(5);
    expect(b.text("body").toJSON()).not.toContain("unheard");
    b.import(a.export({ since: b.version() }));
    expect(b.toJSON()).toEqual(a.toJSON());
    await a.close();
    await b.close();
  });

  test("tell only of what follows, where nobody took the changes before; the status has them all", async () => {
    const [a, b] = [await open(name(), { storage: "memory" }), await open(name(), { storage: "memory" })];
    const text = a.text("body");
    await nextTask();
    const statuses: Status[] = [];
    a.on("status", (status) => statuses.push(status));
    text.insert(0, "Unheard of, and long enough to be seen in a delta");
    text.delete(0, 2);
    await nextTask();
    expect(statuses.at(-1)?.unsaved).toBe(a.status.unsaved);
    b.import(a.export());
    const deltas: Uint8Array[] = [];
    a.on("delta", (delta) => deltas.push(delta));
    text.insert(0, "H");
    await nextTask();
    expect(deltas.map((delta) => delta.length < 20)).toEqual([true]);
    b.import(deltas[0] as Uint8Array);
    expect(b.toJSON()).toEqual(a.toJSON());
    await Promise.all([a.close(), b.close()]);
  });

  test("give what was written in the very task, and take more in it", async () => {
    const [a, b, c] = [await open(name()), await open(name()), await open(name())];
    for (let round = 0; round < 3; round++) {
      a.text("body").insert(0, "a");
      b.import(a.export({ since: b.version() }));
      b.text("body").insert(0, "b");
      a.import(b.export({ since: a.version() }));
      a.map("m").set("round", round);
      c.import(a.export({ since: c.version() }));
      c.text("body").insert(0, "c");
      a.import(c.export({ since: a.version() }));
      if (round === 1) await Promise.resolve();
    }
    await Promise.resolve();
    b.import(a.export({ since: b.version() }));
    expect(a.text("body").toJSON()).toBe("cbacbacba");
    for (const copy of [b, c]) {
      expect(copy.toJSON()).toEqual(a.toJSON());
      expect(copy.version()).toEqual(a.version());
    }
    const late = await open(name());
    late.import(a.export());
    expect(late.toJSON()).toEqual(a.toJSON());
    for (const doc of [a, b, c, late]) await doc.close();
  });

  test("tell subscribers of imports as remote", async () => {
    const [a, b] = [await open(name()), await open(name())];
    const changes: DocChange[] = [];
    b.on("change", (change) => changes.push(change));
    a.list("l").insertMap(0).set("x", 1);
    b.import(a.export());
    expect(changes).toEqual([{ origin: "remote", paths: [["l"], ["l", 0]] }]);
    await a.close();
    await b.close();
  });
});

describe("opening", () => {
  test("one that was closed takes no memory, whatever it was used for", async () => {
    setFlagsFromString("--expose-gc");
    const collect = runInNewContext("gc") as () => void;
    const used = async () => {
      const doc = await open(name());
      doc.subscribe(() => undefined);
      doc.on("status", () => undefined);
      doc.undoManager().on("change", () => undefined);
      doc.map("m").text("t").insert(0, "x");
      doc.toJSON();
      await doc.close();
      return new WeakRef(doc);
    };
    const closed = await used();
    await expect.poll(() => {
      collect();
      return closed.deref() === undefined;
    }).toBe(true);
  });

  test("the same document twice gives the same Doc, until it was closed twice", async () => {
    const id = name();
    const [first, second] = await Promise.all([open(id), open(id)]);
    expect(second).toBe(first);
    await first.close();
    second.map("m").set("a", 1);
    await second.close();
    expect(() => second.map("m").set("a", 2)).toThrow(code("CLOSED"));
    expect(second.map("m").get("a")).toBe(1);
    const third = await open(id);
    expect(third).not.toBe(first);
    expect(third.toJSON()).toEqual({});
    await third.close();
  });

  test("again in the task that closes it keeps it", async () => {
    const id = name();
    const doc = await open(id);
    const again = open(id);
    await doc.close();
    expect(await again).toBe(doc);
    doc.map("m").set("a", 1);
    await doc.close();
    expect(() => doc.map("m").set("a", 2)).toThrow(code("CLOSED"));
  });

  test("one that is being deleted waits until that is over", async () => {
    const id = name();
    const doc = await open(id);
    doc.map("m").set("old", 1);
    // Here nothing is stored that could be deleted.
    const gone = expect(destroy(id, { discardUnsent: true })).rejects.toThrow(code("STORAGE_UNAVAILABLE"));
    const again = await open(id);
    await gone;
    again.map("m").set("new", 1);
    expect(again.toJSON()).toEqual({ m: { new: 1 } });
    await again.close();
  });

  test("with bad arguments is refused", async () => {
    await expect(open("")).rejects.toThrow(code("LIMIT_NAME"));
    await expect(open("x".repeat(257))).rejects.toThrow(code("LIMIT_NAME"));
    await expect(open("half \ud83d")).rejects.toThrow(code("SPLIT_SURROGATE"));
    await expect(open(7 as unknown as string)).rejects.toThrow(code("INVALID_ARGUMENT"));
    await expect(open(name(), { relay: "not an address" })).rejects.toThrow(code("INVALID_ARGUMENT"));
    await expect(open(name(), { relay: "ftp://example.org" })).rejects.toThrow(code("INVALID_ARGUMENT"));
    await expect(open(name(), { relay: 5 as unknown as string })).rejects.toThrow(code("INVALID_ARGUMENT"));
    await expect(open(name(), { storage: "disk" as "memory" })).rejects.toThrow(code("INVALID_ARGUMENT"));
  });

  test("that is refused takes the document from nobody who has it", async () => {
    const id = name();
    const doc = await open(id, null as never);
    await expect(open(id, { presence: 1n })).rejects.toThrow(code("INVALID_VALUE"));
    expect(await open(id)).toBe(doc);
    expect(doc.transact(() => 5, null as never)).toBe(5);
    await doc.close();
    doc.map("m").set("a", 1);
    await doc.close();
    expect(() => doc.map("m").set("a", 2)).toThrow(code("CLOSED"));
  });

  test("in Node is in memory, and says so", async () => {
    const doc = await open(name());
    const news = await new Promise((resolve) => doc.on("storage", resolve));
    expect(news).toMatchObject({ code: "STORAGE_UNAVAILABLE" });
    expect(doc.status).toEqual({
      state: "local", switchedOff: false, peers: 0, saved: { local: true, relay: true, replicated: true }, unsaved: 0, persistent: false,
      evictable: true, synced: true, loaded: true, access: "write", progress: undefined, refusal: undefined,
    } satisfies Status);
    const write = doc.map("m").set("a", 1);
    expect(doc.status.saved.local).toBe(false);
    expect(doc.status).toBe(doc.status);
    await expect(write.saved("local")).rejects.toThrow(code("NOT_PERSISTENT"));
    await expect(write.saved("relay")).rejects.toThrow(code("NO_RELAY"));
    const { saved } = write;
    await expect(saved("relay")).rejects.toThrow(code("NO_RELAY"));
    await expect(doc.saved("nowhere" as "local")).rejects.toThrow(code("INVALID_ARGUMENT"));
    await expect(list()).rejects.toThrow(code("STORAGE_UNAVAILABLE"));
    await doc.close();
  });

  test("works with a relay that is not there, and what waits for it is rejected at the end", async () => {
    const doc = await open(name(), { relay: "ws://127.0.0.1:9", storage: "memory" });
    const write = doc.map("m").set("a", 1);
    const saved = write.saved("relay");
    expect(["connecting", "offline"]).toContain(doc.status.state);
    expect(doc.status.unsaved).toBeGreaterThan(0);
    doc.offline(true);
    expect(doc.status.state).toBe("offline");
    doc.offline(false);
    await Promise.all([expect(saved).rejects.toThrow(code("CLOSED")), expect(doc.close()).rejects.toThrow(code("UNSENT_CHANGES"))]);
  });
});

describe("errors", () => {
  test("say that a relay cannot be reached from a host without WebSocket", async () => {
    vi.stubGlobal("WebSocket", undefined);
    const doc = await open(name(), { relay: "ws://127.0.0.1:9" });
    const error = await new Promise((resolve) => doc.on("error", resolve));
    expect(error).toEqual(code("NO_WEBSOCKET"));
    await doc.close();
    vi.unstubAllGlobals();
  });

  test("that are each answered with a new token make no storm", async () => {
    let dialled = 0;
    class Refusing extends EventTarget {
      constructor() {
        super();
        dialled += 1;
        queueMicrotask(() => this.dispatchEvent(new Event("close")));
      }
      close() {}
    }
    vi.stubGlobal("WebSocket", Refusing);
    const doc = await open(name(), { relay: "ws://127.0.0.1:9", storage: "memory", token: "first" });
    const before = dialled;
    for (let i = 0; i < 20; i++) {
      await Promise.resolve();
      doc.setToken(`next ${i}`);
    }
    expect(dialled - before).toBe(1);
    await doc.close();
    vi.unstubAllGlobals();
  });

  test("of a socket have a listener also after it was given up: without one `ws` ends the process", async () => {
    const listeners: number[] = [];
    class Dialling extends EventTarget {
      #errors = 0;
      override addEventListener(type: string, fn: EventListener) {
        if (type === "error") this.#errors += 1;
        super.addEventListener(type, fn);
      }
      override removeEventListener(type: string, fn: EventListener) {
        if (type === "error") this.#errors -= 1;
        super.removeEventListener(type, fn);
      }
      // It was not connected: that is an error, which comes later.
      close() { setTimeout(() => listeners.push(this.#errors)); }
    }
    vi.stubGlobal("WebSocket", Dialling);
    const doc = await open(name(), { relay: "ws://127.0.0.1:9" });
    doc.offline(true);
    doc.offline(false);
    await doc.close();
    await vi.waitFor(() => expect(listeners).toEqual([1, 1]));
    vi.unstubAllGlobals();
  });

  test("are DriftwoodErrors with a code", async () => {
    const doc = await open(name());
    const wrong: [() => unknown, string][] = [
      [() => doc.text("t").insert(1, "x"), "OUT_OF_RANGE"],
      [() => doc.text("t").insert(-1, "x"), "INVALID_ARGUMENT"],
      [() => doc.text("t").insert(0, 5 as unknown as string), "INVALID_ARGUMENT"],
      [() => doc.list("l").delete(0), "OUT_OF_RANGE"],
      [() => doc.list("l").map(0), "OUT_OF_RANGE"],
      [() => doc.map("m").set("k", (() => 1) as never), "INVALID_VALUE"],
      [() => doc.map("m").set("k", undefined as never), "INVALID_VALUE"],
      [() => doc.map("m").set("k", new Date() as never), "INVALID_VALUE"],
      [() => doc.map("m").set("k", doc.map("n") as never), "INVALID_VALUE"],
      [() => doc.map("m").set("k", 2n ** 70n), "INVALID_VALUE"],
      [() => doc.map("m").set("k", "\ud800"), "SPLIT_SURROGATE"],
      [() => doc.seed("\ud800", () => undefined), "SPLIT_SURROGATE"],
      [() => doc.journal.name("\ud800"), "SPLIT_SURROGATE"],
      [() => doc.map("m").set("k".repeat(2_000), 1), "LIMIT_KEY"],
      [() => doc.map("m").set(1 as unknown as string, 1), "INVALID_ARGUMENT"],
      [() => doc.on("nothing" as "change", () => 0), "INVALID_ARGUMENT"],
      [() => doc.on("constructor" as "change", () => 0), "INVALID_ARGUMENT"],
      [() => doc.on("change", null as never), "INVALID_ARGUMENT"],
      [() => doc.subscribe(undefined as never), "INVALID_ARGUMENT"],
      [() => doc.map("m").subscribe(undefined as never), "INVALID_ARGUMENT"],
      [() => doc.transact(undefined as never), "INVALID_ARGUMENT"],
      [() => doc.seed("s", undefined as never), "INVALID_ARGUMENT"],
      [() => doc.presence.set({ id: 1n }), "INVALID_VALUE"],
      [() => doc.presence.set(() => 1), "INVALID_VALUE"],
      [() => doc.presence.set("x".repeat(5_000)), "LIMIT_PRESENCE"],
    ];
    const cycle: Record<string, unknown> = {};
    cycle["self"] = cycle;
    wrong.push([() => doc.map("m").set("k", cycle as never), "LIMIT_DEPTH"]);
    wrong.push([() => doc.presence.set(cycle), "INVALID_VALUE"]);
    const undo = doc.undoManager(null as never);
    wrong.push([() => undo.attach(cycle as never), "INVALID_VALUE"]);
    for (const [call, expected] of wrong) {
      expect(call, expected).toThrow(DriftwoodError);
      expect(call).toThrow(code(expected));
    }
    expect(doc.toJSON()).toEqual({});
    await doc.close();
  });
});
