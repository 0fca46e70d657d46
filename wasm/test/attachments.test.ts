/** Attachments without a relay. The tests with relays and browsers are in web-demo/e2e/package. */
import { createHash, randomBytes } from "node:crypto";
import { openAsBlob, writeFileSync } from "node:fs";
import { join } from "node:path";
import { destroy, open, unsent } from "driftwood-sync";
import { discardAttachment, evictAttachments } from "driftwood-sync/attachments";
import { fileStorage } from "driftwood-sync/node";
import { build } from "rolldown";
import { expect, test } from "vitest";

import { filesUnder, temporaryFolder } from "./folders.js";

const MIB = 1 << 20;
const valueFiles = (folder: string): string[] => filesUnder(join(folder, "default/values"));

test.each([0, 1, MIB, MIB + 1, 17 * MIB])(
  "a file of %i bytes is stored under its hash until its document is destroyed",
  async (size) => {
    const [folder, bytes] = [temporaryFolder(), randomBytes(size)];
    const options = { storage: fileStorage(folder) };
    let doc = await open("note", options);
    const file = new File([bytes], "plan.pdf", { type: "application/pdf" });
    const [ref, again] = await Promise.all([doc.attach(file), doc.attach(file)]);
    expect(ref).toEqual({
      sha256: createHash("sha256").update(bytes).digest("hex"),
      size,
      type: "application/pdf",
      name: "plan.pdf",
    });
    expect(again).toEqual(ref);
    await doc.close();

    doc = await open("note", options);
    await evictAttachments(doc);
    const blob = await doc.attachment(ref);
    expect([blob.type, bytes.equals(Buffer.from(await blob.arrayBuffer()))]).toEqual(["application/pdf", true]);
    expect(await unsent(options)).toEqual(["note"]);
    await destroy("note", { ...options, discardUnsent: true });
    expect([valueFiles(folder), await unsent(options)]).toEqual([[], []]);
  },
);

test("an attachment belongs to one document of one namespace", async () => {
  const [doc, ...others] = await Promise.all([open("one"), open("two"), open("one", { namespace: "other" })]);
  const ref = await doc.attach(new Blob(["content"]));
  for (const other of others) await expect(other.attachment(ref)).rejects.toMatchObject({ code: "ATTACHMENT_MISSING" });
  expect(await (await doc.attachment(ref)).text()).toBe("content");
  await expect(doc.saved("relay")).rejects.toMatchObject({ code: "NO_RELAY" });
  await discardAttachment(doc, ref);
  await expect(doc.attachment(ref)).rejects.toMatchObject({ code: "ATTACHMENT_MISSING" });
});

test("bad arguments and unreadable or oversized files are refused", async () => {
  const doc = await open("arguments");
  const ref = await doc.attach(new Blob(["content"]));
  for (const blob of [undefined, "text", new Uint8Array(1)])
    await expect(doc.attach(blob as never)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  for (const bad of [null, ref.sha256, { ...ref, sha256: "../documents" }, { ...ref, size: -1 }]) {
    await expect(doc.attachment(bad as never)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  }
  await expect(doc.attachment({ ...ref, size: 3 })).rejects.toMatchObject({ code: "HASH_MISMATCH" });
  await expect(doc.attach(new Blob(Array(1_025).fill(new Blob([new Uint8Array(MIB)]))))).rejects.toMatchObject({
    code: "LIMIT_ATTACHMENT_SIZE",
  });

  const path = join(temporaryFolder(), "file");
  writeFileSync(path, "before");
  const changed = await openAsBlob(path);
  writeFileSync(path, "afterwards");
  await expect(doc.attach(changed)).rejects.toMatchObject({ code: "FILE_UNREADABLE" });
});

test("closing a document ends attach and leaves no part behind", async () => {
  const folder = temporaryFolder();
  const doc = await open("note", { storage: fileStorage(folder) });
  const blob = new Blob([randomBytes(3 * MIB)]);
  blob.slice = (start, end) => {
    if (start === MIB) void doc.close();
    return Blob.prototype.slice.call(blob, start, end);
  };
  await expect(doc.attach(blob)).rejects.toMatchObject({ code: "CLOSED" });
  expect(valueFiles(folder)).toEqual([]);
});

test("a damaged local copy is never returned", async () => {
  const folder = temporaryFolder();
  const doc = await open("note", { storage: fileStorage(folder) });
  const ref = await doc.attach(new Blob([randomBytes(MIB)]));
  writeFileSync(valueFiles(folder)[0]!, "\0damage", { flag: "r+" });
  await expect(doc.attachment(ref)).rejects.toMatchObject({ code: "STORE_CORRUPT" });
  await doc.close();
});

test("attachment code is bundled only into apps that import it", async () => {
  const input = join(import.meta.dirname, "app.js");
  const markers = ["upload-offset", "att-part", "SHA-256", "driftwood-pictures"];
  const markersIn = async (source: string): Promise<string[]> => {
    const plugin = {
      name: "app",
      resolveId: (id: string) => (id === input ? id : null),
      load: (id: string) => (id === input ? source : null),
    };
    const { output } = await build({
      input,
      platform: "browser",
      external: /^prosemirror-/,
      plugins: [plugin],
      write: false,
    });
    expect(output).toHaveLength(1);
    return markers.filter((marker) => output[0].code.includes(marker));
  };
  const app = 'export * from "driftwood-sync"; export { driftwood } from "driftwood-sync/prosemirror";';
  expect(await markersIn(app)).toEqual([]);
  expect(
    await markersIn(
      `${app} import "driftwood-sync/attachments"; export { pictures } from "driftwood-sync/prosemirror";`,
    ),
  ).toEqual(markers);
});
