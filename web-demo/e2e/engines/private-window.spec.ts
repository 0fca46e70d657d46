/** A private window keeps IndexedDB in memory, and WebKit refuses Blobs there. */
import type { AttachmentRef } from "driftwood-sync";
import { expect, test } from "./harness/test";
import { attach, attached } from "./helpers";

/** Files above 16 MiB are stored in parts. */
const LARGE_BYTES = 17 << 20;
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
  const large = await tab.run(async ({ doc }) => {
    const blob = await doc.attachment(doc.map("files").get("large") as AttachmentRef, { wait: false });
    return [blob.size, await blob.slice(-3).text()];
  });
  expect(large).toEqual([LARGE_BYTES, "end"]);
});
