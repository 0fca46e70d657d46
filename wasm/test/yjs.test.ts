/** `importYjs` and `exportYjs` without pages: edge cases, reports and refusals. */
import { readFileSync } from "node:fs";
import * as Y14 from "@y/y";
import { expect, onTestFinished, test } from "vitest";
import * as Y from "yjs";

import { open } from "driftwood-sync";
import { pictureRef } from "driftwood-sync/prosemirror";
import { exportYjs, importYjs } from "driftwood-sync/yjs";

import { client, exchange, replica } from "./yjs/support.js";

async function imported(fill: (ydoc: Y.Doc) => unknown) {
  const [ydoc, doc] = [client(1), await replica()];
  fill(ydoc);
  return { ydoc, doc, result: await importYjs(doc, ydoc) };
}

test("empty containers stay, and subscribers see one change that undo leaves alone", async () => {
  const [ydoc, doc, seen] = [client(1), await replica(), [] as unknown[]];
  const undo = doc.undoManager();
  doc.map("m").subscribe((snapshot) => seen.push(snapshot));
  ydoc.getMap("m").set(
    "a",
    new Y.Map([
      ["map", new Y.Map()],
      ["list", new Y.Array()],
      ["text", new Y.Text()],
    ]),
  );
  ydoc.getArray("empty");
  await importYjs(doc, ydoc);
  expect(doc.toJSON()).toEqual({ empty: [], m: { a: { map: {}, list: [], text: "" } } });
  expect([seen, undo.canUndo]).toEqual([[doc.toJSON()["m"]], false]);
});

test("each part that cannot be stored is reported by its path, on every run", async () => {
  const { ydoc, doc, result } = await imported((ydoc) => {
    const map = ydoc.getMap("m");
    for (const [key, value] of Object.entries({
      big: "x".repeat(600_000),
      fine: 1,
      sub: new Y.Doc(),
      unset: undefined,
      ["z".repeat(2000)]: new Y.Map(),
    }))
      map.set(key, value);
    ydoc.getText("t").applyDelta([{ insert: "a" }, { insert: new Y.Map() }, { insert: "b" }]);
    Array.from({ length: 70 }).reduce<Y.Map<unknown>>((outer) => outer.set("d", new Y.Map()), ydoc.getMap("d"));
  });
  expect(result.problems.map(({ code, path }) => [code, path.length, path.join().slice(0, 7)])).toEqual([
    ["LIMIT_DEPTH", 65, "d,d,d,d"],
    ["LIMIT_VALUE", 2, "m,big"],
    ["UNSUPPORTED", 2, "m,sub"],
    ["INVALID_VALUE", 2, "m,unset"],
    ["LIMIT_KEY", 2, "m,zzzzz"],
    ["UNSUPPORTED", 2, "t,1"],
  ]);
  expect([doc.map("m").toJSON(), doc.text("t").toString()]).toEqual([{ fine: 1 }, "ab"]);
  expect(await importYjs(doc, ydoc)).toMatchObject({ changed: false, problems: result.problems });
});

test("an update without its predecessors is reported", async () => {
  const author = client(2);
  author.getText("t").insert(0, "ab");
  const { result } = await imported((ydoc) =>
    Y.applyUpdate(ydoc, Y.encodeStateAsUpdate(author, Y.encodeStateVector(new Map([[2, 1]])))),
  );
  expect(result.problems).toMatchObject([{ code: "INCOMPLETE", path: [] }]);
});

test("a key that both sides set keeps Driftwood's value, and the late one stays out after an erasure", async () => {
  const { ydoc, doc } = await imported((ydoc) => ydoc.getMap("m").set("title", "base"));
  doc.map("m").set("title", "ours");
  ydoc.getMap("m").set("title", "late");
  expect((await importYjs(doc, ydoc)).problems).toMatchObject([
    { code: "CONFLICT", path: ["m", "title"], value: "late", stored: "ours" },
  ]);
  expect(doc.map("m").get("title")).toBe("ours");
  doc.map("m").erase("title");
  await importYjs(doc, ydoc);
  expect(doc.map("m").toJSON()).toEqual({});
});

test("erased content is neither in the import records nor brought back", async () => {
  const { ydoc, doc } = await imported((ydoc) => {
    ydoc
      .getText("t")
      .applyDelta([{ insert: "a " }, { insert: "secret", attributes: { secret: "secret" } }, { insert: " b" }]);
    ydoc.getMap("m").set("secret", new Y.Text("secret"));
  });
  doc.text("t").erase(2, 6);
  doc.map("m").erase("secret");
  ydoc.getText("t").insert(10, "!");
  await importYjs(doc, ydoc);
  expect([doc.toJSON(), doc.text("t").toDelta()]).toEqual([{ m: {}, t: "a  b!" }, [{ insert: "a  b!" }]]);
  const records = Object.values(doc.map("driftwood:yjs").toJSON()) as Uint8Array[];
  expect([records.length, Buffer.concat(records).includes("secret")]).toEqual([2, false]);
  doc.erase(doc.map("driftwood:yjs"));
  await expect(importYjs(doc, ydoc)).rejects.toMatchObject({ code: "IMPORT_CLOSED" });
});

test("after a revert, an import brings back neither erased nor reverted text", async () => {
  const [ydoc, doc] = [new Y.Doc(), await open("reverted", { storage: "memory", journal: true })];
  onTestFinished(() => doc.close());
  const type = (text: string) => {
    ydoc.getText("t").insert(0, text);
    return importYjs(doc, ydoc);
  };
  const empty = doc.version();
  await type("one");
  const version = doc.version();
  await type("secret two ");
  doc.text("t").erase(0, 7);
  doc.revert(version);
  await type("late ");
  expect(doc.toJSON()).toEqual({ t: "late one" });
  doc.revert(empty);
  await expect(type("later")).rejects.toMatchObject({ code: "IMPORT_CLOSED" });
});

test("a late import that is concurrent with the erasure of the records does not reopen the document", async () => {
  const { ydoc, doc } = await imported((ydoc) => ydoc.getText("t").insert(0, "secret"));
  const other = await replica(doc);
  doc.erase(doc.text("t"));
  doc.erase(doc.map("driftwood:yjs"));
  ydoc.getText("t").insert(0, "late");
  await importYjs(other, ydoc);
  exchange(doc, other);
  await expect(importYjs(other, ydoc)).rejects.toMatchObject({ code: "IMPORT_CLOSED" });
  expect(other.toJSON()).toEqual({ t: "late" });
});

test("a late deletion of text or a key that an undo rewrote is reported", async () => {
  const { ydoc, doc } = await imported((ydoc) => [
    ydoc.getText("t").insert(0, "one two six"),
    ydoc.getMap("m").set("k", 1),
  ]);
  const undo = doc.undoManager();
  for (const text of [doc.text("t"), ydoc.getText("t")]) text.delete(4, 4);
  for (const map of [doc.map("m"), ydoc.getMap("m")]) map.delete("k");
  while (undo.canUndo) undo.undo();
  expect((await importYjs(doc, ydoc)).problems).toMatchObject([
    { code: "CONFLICT", path: ["m", "k"] },
    { code: "CONFLICT", path: ["t"] },
  ]);
  expect(doc.toJSON()).toEqual({ m: { k: 1 }, t: "one two six" });
});

test("a value with the key constructor exports, and imports again", async () => {
  const [doc, again, car] = [await replica(), await replica(), { constructor: "Ferrari" }];
  doc.map("m").set("car", car);
  for (const value of [null, car, {}]) doc.list("l").push(value);
  expect((await importYjs(again, client(1, await exportYjs(doc)))).problems).toEqual([]);
  expect(again.toJSON()).toEqual({ m: { car }, l: [null, car, {}] });
});

test("an erased value stays erased when Yjs prefers it to a late one", async () => {
  const { ydoc, doc } = await imported((ydoc) => ydoc.getText("t").insert(0, "base"));
  const [winner, loser] = [client(9, ydoc), client(2, ydoc)];
  winner.getMap("m").set("key", "secret");
  loser.getMap("m").set("key", "late");
  await importYjs(doc, winner);
  doc.map("m").erase("key");
  for (const state of [loser, client(3, winner, loser)]) await importYjs(doc, state);
  expect(doc.map("m").toJSON()).toEqual({});
});

test("a record of format 1 still places late edits", async () => {
  const [ydoc, doc] = [client(1), await replica()];
  ydoc.getText("t").applyDelta([{ insert: "one " }, { insert: "two", attributes: { link: "x" } }]);
  doc.import(
    Buffer.from(
      "CwABX1Ks/zFzankAAQsDEBAADWRyaWZ0d29vZDp5anMSAAF0AAIADWRyaWZ0d29vZDp5anMAAAF0AhYFAAACAQEAEjc5NmE3MzMxZmZhYzUyNWY6MBQAAgY7AQASAQkAAQAAAAAAAgAQNzk2YTczMzFmZmFjNTI1ZgIEABEAAAMAAgIABwIAkM0gAeXvQwAIAgACAAAAAQMHAAAAAG9uZSB0d28BBGxpbmsCBQMHABIAAQUBeAA=",
      "base64",
    ),
  );
  ydoc
    .getText("t")
    .applyDelta([{ delete: 1 }, { retain: 2 }, { insert: "!" }, { retain: 4, attributes: { link: null } }]);
  await importYjs(doc, ydoc);
  expect(doc.text("t").toDelta()).toEqual([{ insert: "ne! two" }]);
});

test("late text does not follow an equal word that was typed elsewhere", async () => {
  const { ydoc, doc } = await imported((ydoc) => ydoc.getText("t").insert(0, "tide, wind, "));
  doc.text("t").applyDelta([{ delete: 4 }, { retain: 8 }, { insert: "tide" }]);
  ydoc.getText("t").insert(4, "!");
  await importYjs(doc, ydoc);
  expect(doc.text("t").toString()).toBe("!, wind, tide");
});

test("late edits follow a moved element", async () => {
  const { ydoc, doc } = await imported((ydoc) => ydoc.getArray("l").push(["a", "b", new Y.Text("c")]));
  doc.list("l").move(2, 0);
  (ydoc.getArray("l").get(2) as Y.Text).insert(1, "!");
  ydoc.getArray("l").push(["d"]);
  await importYjs(doc, ydoc);
  expect(doc.list("l").toJSON()).toEqual(["c!", "a", "b", "d"]);
});

test("outside a page, only a picture that is too large for a value becomes an attachment, and is reported", async () => {
  const [large, small] = [600_000, 50_000].map(
    (size) => `data:image/png;base64,${Buffer.alloc(size, "pixels").toString("base64")}`,
  );
  const { doc, result } = await imported((ydoc) =>
    ydoc.getText("t").applyDelta([{ insert: { image: large } }, { insert: { image: small } }]),
  );
  const [first, second] = doc
    .text("t")
    .toDelta()
    .map(({ insert }) => insert["image"]);
  expect(result.problems).toMatchObject([{ code: "ATTACHED", path: ["t", 0] }]);
  expect([(await doc.attachment(pictureRef(first)!)).size, second]).toEqual([600_000, small]);
  expect((await exportYjs(doc)).getText("t").toDelta()).toEqual([
    { insert: { image: large } },
    { insert: { image: small } },
  ]);
  await expect(exportYjs(await replica(doc))).rejects.toMatchObject({ code: "EXPORT_INCOMPLETE" });
});

test("a map keeps its pictures, unless the app asks for attachments or they do not fit into one value", async () => {
  const urls = ["one", "two"].map((fill) => `data:image/png;base64,${Buffer.alloc(240_000, fill).toString("base64")}`);
  const { ydoc, doc, result } = await imported((ydoc) => [
    ydoc.getMap("m").set("one", { url: urls[0] }),
    ydoc.getMap("m").set("both", urls),
  ]);
  const attached = () => JSON.stringify(doc.toJSON()).match(/attachment:/g)!.length;
  expect([result.problems, attached()]).toMatchObject([[{ code: "ATTACHED", path: ["m", "both"] }], 2]);
  expect([(await importYjs(doc, ydoc, { attachAbove: 100 })).problems, attached()]).toEqual([[], 3]);
});

test("64-bit integers keep their values both ways", async () => {
  const [large, small] = [2n ** 63n - 1n, 1_700_000_000n];
  const [doc, again] = [await replica(), await replica()];
  const ydoc = client(1);
  for (const [key, value] of Object.entries({ large, small, nested: { of: [-large, small] } }))
    ydoc.getMap("m").set(key, value);
  // Yjs decodes a bigint in an array, as yrs writes it, although its own insert refuses one.
  ydoc.getArray("l").push([0, 0]);
  (ydoc.getArray("l")._start!.content as Y.ContentAny).arr = [large, small];
  const expected = {
    m: { large, small: Number(small), nested: { of: [-large, Number(small)] } },
    l: [large, Number(small)],
  };
  for (const changed of [true, false])
    expect(await importYjs(doc, client(2, ydoc))).toMatchObject({ changed, problems: [] });
  expect((await importYjs(again, client(3, await exportYjs(doc)))).problems).toEqual([]);
  expect([doc.toJSON(), again.toJSON()]).toEqual([expected, expected]);
});

test.each([2 ** 32 - 1, 2 ** 48 + 1, 2 ** 53 - 1])(
  "a late deletion by client %i applies beside an edit",
  async (clientID) => {
    const [ydoc, doc] = [client(clientID), await replica()];
    ydoc.getMap("cards").set("gone", new Y.Map([["title", new Y.Text("Remove")]]));
    await importYjs(doc, ydoc);
    doc.map("cards").set("ours", 1);
    ydoc.getMap("cards").delete("gone");
    expect([(await importYjs(doc, ydoc)).problems, doc.toJSON()]).toEqual([[], { cards: { ours: 1 } }]);
  },
);

test("a document of Yjs 14 is refused, and the nested types in its update are reported", async () => {
  const [newer, ydoc, doc] = [new Y14.Doc(), client(1), await replica()];
  newer.get("m").setAttr("plain", 1);
  newer.get("m").setAttr("map", new Y14.Node()).setAttr("key", 1);
  newer.get("m").setAttr("text", new Y14.Node()).insert(0, "words");
  await expect(importYjs(doc, newer)).rejects.toMatchObject({
    code: "INVALID_ARGUMENT",
    message: expect.stringContaining("Yjs 14"),
  });
  Y.applyUpdate(ydoc, Y14.encodeStateAsUpdate(newer));
  expect((await importYjs(doc, ydoc)).problems).toMatchObject(
    ["map", "text"].map((key) => ({
      code: "UNSUPPORTED",
      path: ["m", key],
      message: expect.stringContaining("Yjs 14"),
    })),
  );
  expect(doc.toJSON()).toEqual({ m: { plain: 1 } });
});

test.each([1, 9])("neighbours that two clients replace keep their order, with client %i first", async (first) => {
  const base = client(3);
  base.getText("t").insert(0, "<ab>");
  base.getArray("l").push(["<", "a", "b", ">"]);
  const replaced = (clientID: number, index: number): Y.Doc => {
    const ydoc = client(clientID, base);
    for (const type of [ydoc.getText("t"), ydoc.getArray("l")]) type.delete(index, 1);
    ydoc.getText("t").insert(index, `${index}`);
    ydoc.getArray("l").insert(index, [`${index}`]);
    return ydoc;
  };
  for (const index of [1, 2]) {
    const doc = await replica();
    for (const state of [replaced(first, index), replaced(5, 3 - index)]) await importYjs(doc, state);
    expect(doc.toJSON()).toEqual({ t: "<12>", l: ["<", "1", "2", ">"] });
  }
});

test.each([
  ["delete", { l: ["keep", "secret"], t: "new" }],
  ["erase", { l: ["keep"], t: "new" }],
] as const)(
  "an element that Yjs has moved after %s is reported, and stays out if it was erased",
  async (removal, expected) => {
    const { ydoc, doc } = await imported((ydoc) => ydoc.getArray("l").push([new Y.Text("secret"), "keep"]));
    doc.list("l")[removal](0);
    doc.text("t").insert(0, "new");
    ydoc.getArray("l").delete(0);
    ydoc.getArray("l").push([new Y.Text("secret")]);
    expect((await importYjs(doc, ydoc)).problems).toContainEqual(
      expect.objectContaining({ code: "POSSIBLE_COPY", path: ["l", 1], value: "secret" }),
    );
    expect([(await importYjs(doc, ydoc)).changed, doc.toJSON()]).toEqual([false, expected]);
  },
);

test("relative positions become cursors", async () => {
  const text = new Y.Text("a😀cd");
  const { ydoc, doc, result } = await imported((ydoc) => ydoc.getArray("l").push([1, text]));
  doc.list("l").text(1).insert(3, "++");
  doc.list("l").insert(0, 0);
  const resolve = (type, index: number, assoc: number): number | undefined => {
    const found = result.cursor(Y.createRelativePositionFromTypeIndex(type, index, assoc));
    return found?.container.resolve(found.cursor);
  };
  expect([0, 3, 5].flatMap((index) => [resolve(text, index, -1), resolve(text, index, 0)])).toEqual([0, 0, 3, 5, 7, 7]);
  expect([0, 1, 2].map((index) => resolve(ydoc.getArray("l"), index, 0))).toEqual([1, 2, 3]);
  doc.list("l").delete(2);
  expect(resolve(text, 1, 0)).toBeUndefined();
});

test("sets, counters and trees export as their snapshots", async () => {
  const doc = await replica();
  const [map, tree] = [doc.map("m"), doc.map("m").tree("tree")];
  map.setOf("set").add("a");
  map.counter("counter").add(2);
  tree.data(tree.create(tree.create())).text("title").insert(0, "child");
  expect(
    client(1, await exportYjs(doc))
      .getMap("m")
      .toJSON(),
  ).toEqual(map.toJSON());
});

test("wrong arguments, an unrelated document and unreadable records are refused", async () => {
  const { ydoc, doc } = await imported((ydoc) => ydoc.getText("t").insert(0, "a"));
  const version = doc.version();
  for (const args of [
    [ydoc, doc],
    [doc, Y.encodeStateAsUpdate(ydoc)],
    [doc, ydoc, { page: {} }],
    [doc, ydoc, { pages: ["t"] }],
    [doc, ydoc, { pages: { t: {} } }],
    [doc, ydoc, { attachAbove: -1 }],
  ]) {
    await expect(importYjs(...args)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  }
  await expect(importYjs(doc, await exportYjs(doc))).rejects.toMatchObject({ code: "IMPORT_UNRELATED" });
  expect(doc.version()).toEqual(version);
  await importYjs(doc, await exportYjs(doc), { mergeUnrelated: true });
  expect(doc.text("t").toString()).toBe("aa");
  for (const [format, code] of [
    [1, "BAD_BYTES"],
    [2, "FORMAT_TOO_NEW"],
  ] as const) {
    doc.map("driftwood:yjs").set("other:0", Uint8Array.of(format));
    await expect(importYjs(doc, ydoc)).rejects.toMatchObject({ code });
  }
});

test("no other entry loads this one, and this one loads ProseMirror only for pages", () => {
  const read = (file: string): string => readFileSync(new URL(`../${file}`, import.meta.url), "utf8");
  const loadedBy = (entries: string[]): string[] => {
    const files = new Set(entries);
    for (const file of files)
      if (file.startsWith("./"))
        for (const [, name] of read(`dist/${file}`).matchAll(/(?:from|import)"([^"]+)"/g)) files.add(name!);
    return [...files];
  };
  const entries = new Set([...read("package.json").matchAll(/dist(\/[\w.-]+\.js)"/g)].map(([, name]) => `.${name}`));
  expect(entries.delete("./yjs.js")).toBe(true);
  expect(
    loadedBy([...entries]).filter(
      (file) =>
        file.includes("yjs") || (file.startsWith("./") && /NOT_IN_SCHEMA|IMPORT_CLOSED/.test(read(`dist/${file}`))),
    ),
  ).toEqual([]);
  expect(loadedBy(["./yjs.js"]).filter((file) => !file.startsWith("./"))).toEqual(["yjs"]);
});
