/** A private window keeps IndexedDB in memory, and WebKit refuses Blobs there. */
import { expect, test } from "./harness/test";
import { attach, attached, attachedEnd, LARGE_BYTES } from "./helpers";

/** Each namespace has its own database, and therefore its own first Blob. */
const NAMESPACES = ["first", "second", "third"];

test.use({ isPrivate: true });

test("a private window stores a large file, and keeps storing edits", { tag: "@webkit" }, async ({ tab }) => {
  for (const namespace of NAMESPACES) {
    await tab.read("note", { namespace });
    await tab.run(async ({ attachments, doc }, size) => {
      await attachments();
      const ref = await doc.attach(new Blob([new Uint8Array(size - 3), "end"]));
      doc.map("files").set("large", ref);
    }, LARGE_BYTES);
    await tab.write(namespace);
  }
  await attach(tab, "small", "a small file");
  expect(await tab.codes()).toEqual([]);

  await tab.reload();
  expect(await tab.read("note", { namespace: "third" })).toBe("third");
  expect(await attached(tab, "small")).toBe("a small file");
  expect(await attachedEnd(tab, "large")).toEqual([LARGE_BYTES, "end"]);
});
