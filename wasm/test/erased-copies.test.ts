/** An erasure covers the copies that other devices make concurrently. */
import { expect, test } from "vitest";

import { body, device, eventually, newVault, startRelay, syncedDoc } from "./encryption-support.js";

const relay = await startRelay();

test.each([
  ["plain", () => ({ name: "wiki" })],
  ["encrypted", newVault],
])("an offline undo does not bring erased text back into a %s document", async (_, setup) => {
  const { name, ...options } = setup();
  const connect = () => syncedDoc(name, { ...device(relay), ...options });
  const eraser = await connect();
  await eraser.text("body").insert(0, "code 4471").saved("relay");
  const undoer = await connect();
  const undo = undoer.undoManager();
  undoer.offline(true);
  undoer.text("body").delete(0, 9);
  undo.undo();
  await eraser.text("body").erase(5, 4).saved("relay");
  const seen = [];
  eraser.text("body").subscribe((text) => seen.push(text));

  undoer.offline(false);
  await eventually(() => expect([body(eraser), body(undoer)]).toEqual(["code ", "code "]));
  await Promise.all([eraser.saved("relay"), undoer.saved("relay")]);
  expect(body(await connect())).toBe("code ");
  expect(seen.join()).not.toContain("4471");
});

test("an erasure warns only if it finds nothing", async () => {
  const [doc, warnings] = [await syncedDoc("fields", device(relay)), []];
  doc.on("warning", ({ code }) => warnings.push(code));
  doc.map("fields").assign({ pin: 1, code: 2 });
  await doc.map("fields").erase("pin").saved("relay");
  expect(warnings).toEqual([]);
  doc.map("fields").delete("code");
  doc.map("fields").erase("code");
  await eventually(() => expect(warnings).toEqual(["NOTHING_ERASED"]));
});

test("the eraser's own views and subscribers lose a second copy too", async () => {
  const [ada, ben] = await Promise.all([1, 2].map(() => syncedDoc("doubled", device(relay))));
  // The mark makes the text a page, whose undo writes copies.
  ada.text("body").insert(0, "code 4471.");
  await ada.text("body").mark(9, 10, "block", "paragraph").saved("relay");
  await eventually(() => expect(ben.text("body").toDelta()).toHaveLength(2));
  for (const doc of [ada, ben]) {
    const undo = doc.undoManager();
    doc.text("body").delete(5, 4);
    undo.undo();
  }
  await eventually(() => expect(body(ada)).toBe("code 44714471."));
  const seen = [];
  ada.text("body").subscribe(() => seen.push(body(ada)));
  ada.text("body").erase(9, 4);
  expect([body(ada), ada.toJSON(), seen]).toEqual(["code .", { body: "code ." }, ["code ."]]);
  await eventually(() => expect(body(ben)).toBe("code ."));
});
