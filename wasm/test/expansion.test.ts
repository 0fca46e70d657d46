import { expect, onTestFinished, test } from "vitest";

import { open } from "driftwood-sync";

async function openDocument(name: string) {
  const doc = await open(name, { storage: "memory" });
  onTestFinished(() => doc.close());
  return doc;
}

test("an import that expands beyond the limit is refused", async () => {
  const [author, doc] = [await openDocument("author"), await openDocument("reader")];
  author.map("frames").set("blank", new Uint8Array(100_000));
  const small = author.export();
  // The same delta, with a header that announces 300 MiB, and the padding that such a length needs.
  const large = new Uint8Array(5 << 20);
  large.set([...small.subarray(0, 1), 0x80, 0x80, 0x80, 0x96, 0x01, ...small.subarray(4)]);

  expect(() => doc.import(large)).toThrow(expect.objectContaining({ code: "LIMIT_DELTA" }));
  expect(doc.toJSON()).toEqual({});
  doc.import(small);
  expect(doc.toJSON()).toEqual(author.toJSON());
});
