import { readFileSync } from "node:fs";
import { expect, onTestFinished, test } from "vitest";

import { open } from "driftwood-sync";

const snapshot = readFileSync(new URL("../../tests/vectors/snapshot-native-chunks.bin", import.meta.url));

async function openDocument() {
  const doc = await open("native", { storage: "memory" });
  onTestFinished(() => doc.close());
  return doc;
}

test.each(["", "local"])(
  "a snapshot saved by the native engine merges into a document with the text %j",
  async (text) => {
    const doc = await openDocument();
    doc.text("own").insert(0, text);
    doc.import(snapshot);
    expect(doc.list("list").toJSON()).toHaveLength(2100);
    expect(Object.keys(doc.map("map").toJSON())).toHaveLength(2100);
    expect(doc.text("own").toString()).toBe(text);
  },
);

test("a truncated snapshot is refused with the cause", async () => {
  const doc = await openDocument();
  expect(() => doc.import(snapshot.subarray(0, -1))).toThrow("checksum does not match");
  expect(doc.toJSON()).toEqual({});
});
