import { expect, onTestFinished, test } from "vitest";

import { open, workspace } from "driftwood-sync";

let count = 0;

async function openDoc() {
  const doc = await open(`value-limits/${count++}`, { storage: "memory" });
  onTestFinished(() => doc.close());
  doc.text("body").insert(0, "text");
  return doc;
}

function doubled(leaf, pair) {
  let value = leaf;
  for (let level = 0; level < 40; level++) value = pair(value);
  return value;
}

const sparse = () => Object.assign([], { length: 2 ** 32 - 1 });

function cyclic() {
  const value = {};
  return Object.assign(value, { left: value, right: value });
}

const oversized = {
  "a repeated array": doubled(["x"], (part) => [part, part]),
  "a repeated object": doubled({}, (part) => ({ a: part, b: part })),
  "a repeated string": Array.from({ length: 50_000 }).fill("x".repeat(400_000)),
  "repeated bytes": Array.from({ length: 50_000 }).fill(new Uint8Array(400_000)),
};

const writes = {
  "map.set": (doc, value) => doc.map("m").set("key", value),
  "list.push": (doc, value) => doc.list("l").push(1, value),
  "set.add": (doc, value) => doc.set("s").add(value),
  "text.mark": (doc, value) => doc.text("body").mark(0, 1, "comment", value),
  "an embed in a delta": (doc, value) => doc.text("body").applyDelta([{ insert: { value } }]),
  "an attribute in a delta": (doc, value) => doc.text("body").applyDelta([{ retain: 1, attributes: { value } }]),
};

function codeOf(call) {
  try {
    return call();
  } catch (error) {
    return error.code;
  }
}

test.each(Object.entries(writes))(
  "%s refuses values that expand beyond the limits, and writes nothing",
  async (_, write) => {
    const doc = await openDoc();
    const before = doc.version();
    for (const [name, value] of Object.entries(oversized))
      expect(
        codeOf(() => write(doc, value)),
        name,
      ).toBe("LIMIT_VALUE");
    expect(codeOf(() => write(doc, cyclic()))).toBe("LIMIT_DEPTH");
    expect(codeOf(() => write(doc, sparse()))).toBe("INVALID_VALUE");
    expect(doc.version()).toEqual(before);
  },
);

test("a value may repeat an object, and may fill the limit exactly", async () => {
  const [map, shared] = [(await openDoc()).map("m"), { a: [1] }];
  map.set("repeated", [shared, shared]);
  expect(map.get("repeated")).toEqual([shared, shared]);
  const text = "x".repeat(512 * 1024 - 31);
  map.set("full", { k: text });
  expect(map.get("full").k.length).toBe(text.length);
  expect(codeOf(() => map.set("over", { k: `${text}x` }))).toBe("LIMIT_VALUE");
});

test("the limit applies to each list element and each attribute separately", async () => {
  const [doc, large] = [await openDoc(), "x".repeat(400_000)];
  doc.list("l").push(large, large);
  doc.text("body").applyDelta([{ retain: 4, attributes: { a: large, b: large } }]);
  expect([doc.list("l").length, Object.keys(doc.text("body").toDelta()[0].attributes)]).toEqual([2, ["a", "b"]]);
});

test("one call is refused if it repeats a large value more often than the memory could hold", async () => {
  const doc = await openDoc();
  expect(codeOf(() => doc.list("l").push(...oversized["repeated bytes"]))).toBe("LIMIT_VALUE");
  expect(codeOf(() => doc.text("body").applyDelta(sparse()))).toBe("LIMIT_VALUE");
  expect(doc.list("l").length).toBe(0);
});

test("a set does not contain an oversized value, and removing one changes nothing", async () => {
  const [set, value] = [(await openDoc()).set("s"), oversized["a repeated array"]];
  set.add(1);
  set.delete(value);
  set.erase(value);
  expect([set.has(value), set.values()]).toEqual([false, [1]]);
});

test("presence and undo data refuse values that expand beyond their limits as JSON", async () => {
  const doc = await openDoc();
  const undo = doc.undoManager();
  for (const value of [...Object.values(oversized), sparse()])
    expect(codeOf(() => doc.presence.set(value))).toBe("LIMIT_PRESENCE");
  expect(codeOf(() => undo.attach(oversized["a repeated string"]))).toBe("LIMIT_VALUE");
  expect(codeOf(() => doc.presence.set(cyclic()))).toBe("INVALID_VALUE");
});

test("a summary that expands beyond the limit is reported", async () => {
  const notes = await workspace("limits/", { storage: "memory", summarize: () => oversized["a repeated string"] });
  onTestFinished(() => notes.close());
  const error = new Promise((resolve) => {
    notes.on("error", resolve);
  });
  const note = await notes.open("limits/a");
  note.text("body").insert(0, "text");
  await note.close();
  expect(await error).toMatchObject({ code: "SUMMARY_FAILED", cause: { code: "LIMIT_VALUE" } });
});
