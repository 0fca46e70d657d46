/** Attachments of encrypted documents: the file format, and what reaches a real relay. */
import { execFileSync } from "node:child_process";
import { createHash, randomBytes, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import * as Y from "yjs";

import { type AttachmentRef, type Doc, open, unsent, workspace } from "driftwood-sync";
import { discardAttachment, prefetchAttachments } from "driftwood-sync/attachments";
import { generateKey, Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";
import { pictureRef, pictureSource } from "driftwood-sync/prosemirror";
import { exportYjs, importYjs } from "driftwood-sync/yjs";
import { dump, released, temporaryFolder } from "./folders.js";

const { scratch, startRelay, until } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs");

const [PART, SEALED_PART, MIB] = [65_536, 65_552, 1 << 20];
const [SCOPE, NOTE, SIBLING] = ["team.e2ee/", "team.e2ee/note", "team.e2ee/sibling"];
const vault = new Vault(SCOPE, [generateKey()]);
const vectors: { length: number; key: string; size: number; sha256: string }[] = JSON.parse(
  readFileSync(join(import.meta.dirname, "../../tests/vectors/encryption-v1.json"), "utf8"),
).files;

const bytesOf = async (blob: Blob): Promise<Buffer<ArrayBuffer>> => Buffer.from(await blob.arrayBuffer());
const hashOf = (content: Uint8Array | string): string => createHash("sha256").update(content).digest("hex");
const textOf = async (doc: Doc, ref: AttachmentRef): Promise<string> => (await doc.attachment(ref)).text();

/** Opens a document on a new device, unless the options name one. */
async function device(name: string, options: object = {}): Promise<Doc> {
  const doc = await open(name, { namespace: randomUUID(), ...options });
  onTestFinished(() => doc.close());
  return doc;
}

describe("the file format", () => {
  test.each([0, 1, PART - 1, PART, PART + 1, 2 * PART, MIB - 257, MIB, MIB + 1, 17 * MIB])(
    "a file of %i bytes is sealed, and reads back with its type",
    async (size) => {
      const [doc, bytes] = [await device(NOTE, { vault }), randomBytes(size)];
      const ref = await doc.attach(new File([bytes], "plan.pdf", { type: "application/pdf" }));
      expect(ref).toMatchObject({
        size: 1 + size + 16 * Math.max(1, Math.ceil(size / PART)),
        type: "application/pdf",
        name: "plan.pdf",
      });
      const blob = await doc.attachment(pictureRef(pictureSource(ref))!);
      expect([blob.type, bytes.equals(await bytesOf(blob))]).toEqual(["application/pdf", true]);
    },
  );

  test("each attach has a new key, reads at most one MiB at a time, and lets other tasks run", async () => {
    const [doc, blob] = [await device(NOTE, { vault }), new Blob([new Uint8Array(3 * MIB)])];
    let [inThisTask, most] = [0, 0];
    blob.slice = (start, end) => {
      most = Math.max(most, (inThisTask += end! - start!));
      setImmediate(() => {
        inThisTask = 0;
      });
      return Blob.prototype.slice.call(blob, start, end);
    };
    const [one, two] = [await doc.attach(blob), await doc.attach(blob)];
    expect([one.key === two.key, one.sha256 === two.sha256, most]).toEqual([false, false, MIB]);
  });

  test.each(vectors)("the vector of $length bytes is reproduced", async ({ length, key, size, sha256 }) => {
    const [doc, bytes] = [await device(NOTE, { vault }), Uint8Array.from({ length }, (_, index) => index % 251)];
    const random = vi
      .spyOn(crypto, "getRandomValues")
      .mockReturnValueOnce(new Uint8Array(Buffer.from(key, "base64url")));
    const ref = await doc.attach(new Blob([bytes])).finally(() => random.mockRestore());
    expect(ref).toEqual({ key: key + sha256.slice(0, 16), size, sha256, type: "" });
    expect((await bytesOf(await doc.attachment(ref))).equals(bytes)).toBe(true);
  });

  test("altered, truncated and reordered parts and a wrong key are refused", async () => {
    const options = { namespace: "device", storage: fileStorage(temporaryFolder()) };
    const [doc, plain] = [await device(NOTE, { ...options, vault }), await device("plain", options)];
    const { key, ...id } = await doc.attach(new Blob([randomBytes(3 * PART)]));
    // A plain document hands out the ciphertext, and stores any bytes under their true hash.
    await plain.map("files").set("copy", id).saved();
    const sealed = await bytesOf(await plain.attachment(id));
    const read = async (parts: Uint8Array[], secret = key!.slice(0, 43)): Promise<Blob> => {
      const ref = await plain.attach(new Blob([Buffer.concat(parts)]));
      return plain.attachment({ ...ref, key: secret + ref.sha256.slice(0, 16) });
    };
    const part = (number: number): Buffer => sealed.subarray(1 + number * SEALED_PART, 1 + (number + 1) * SEALED_PART);
    const [header, a, b, c] = [sealed.subarray(0, 1), part(0), part(1), part(2)];
    expect((await read([header, a, b, c])).size).toBe(3 * PART);

    const altered = [0, 1, SEALED_PART, SEALED_PART + 1, sealed.length - 1].map((at) => [
      sealed.map((byte, index) => byte ^ Number(index === at)),
    ]);
    const truncated = [0, 1, 9, 17, 1 + SEALED_PART, 17 + SEALED_PART, 1 + 2 * SEALED_PART, sealed.length - 1].map(
      (length) => [sealed.subarray(0, length)],
    );
    const rearranged = [
      [header, b, a, c],
      [header, a, c],
      [header, a, a, c],
      [header, c],
      [sealed, c],
      [sealed, header],
    ];
    for (const parts of [...altered, ...truncated, ...rearranged])
      await expect(read(parts)).rejects.toMatchObject({ code: "DECRYPTION_FAILED" });
    for (const wrong of [randomBytes(32).toString("base64url"), key!.slice(1)])
      await expect(read([sealed], wrong)).rejects.toMatchObject({ code: "DECRYPTION_FAILED" });
    expect(await (await read([Buffer.from("plain")], "the app's own field")).text()).toBe("plain");
  });

  test("a reference with a key needs the encryption entry, but no vault", () => {
    const script = `
      const doc = await (await import("driftwood-sync")).open("plain"), { key, sealed, sha256 } = ${JSON.stringify(vectors[1])};
      const ref = { ...await doc.attach(new Blob([Buffer.from(sealed, "hex")])), key: key + sha256.slice(0, 16) };
      const read = () => doc.attachment(ref).then((blob) => blob.size, (error) => error.code);
      console.log(JSON.stringify([await read(), await import("driftwood-sync/encryption").then(read)]));
      await doc.close();`;
    const output = execFileSync(process.execPath, ["--input-type=module", "-e", script], {
      cwd: import.meta.dirname,
      encoding: "utf8",
    });
    expect(JSON.parse(output)).toEqual(["ENCRYPTION_NOT_IMPORTED", 1]);
  });
});

describe("with a relay", () => {
  const CONTENT = "MARKER in the content";
  const file = new File([CONTENT], "MARKER.txt", { type: "text/x-marker" });
  let [relay, data, requests] = ["", "", [] as string[]];
  let server: { url: string; host: string; stop(): Promise<void> };
  const startEmptyRelay = async (listen: string): Promise<void> => {
    server = await startRelay({ after: () => undefined }, [], {
      DRIFTWOOD_DATA: (data = scratch()),
      DRIFTWOOD_LISTEN: listen,
    });
    relay = server.url;
  };
  const stored = (): object => ({ relay, namespace: "device", storage: fileStorage(temporaryFolder()) });
  const expectNoLeak = (...keys: string[]): void => {
    const seen = requests.join() + dump(data);
    expect(["MARKER", "x-marker", hashOf(CONTENT), ...keys].filter((secret) => seen.includes(secret))).toEqual([]);
  };

  beforeEach(async () => {
    await startEmptyRelay("127.0.0.1:0");
    requests = [];
    const send = fetch;
    vi.stubGlobal("fetch", (url: string, init?: RequestInit) => {
      requests.push(
        `${init?.method} ${url} ${JSON.stringify(init?.headers)} ${Buffer.from((init?.body ?? "") as string).toString("latin1")}`,
      );
      return send(url, init);
    });
    return async () => {
      vi.unstubAllGlobals();
      await server.stop();
    };
  });

  test("shared keys open a document's file, but not a sibling's, and the relay learns nothing of either", async () => {
    const [doc, sibling] = [await device(NOTE, { relay, vault }), await device(SIBLING, { relay, vault })];
    const [ref, other] = [await doc.attach(file), await sibling.attach(file)];
    await Promise.all([
      doc.map("files").set("a", ref).saved("relay"),
      sibling.map("files").set("a", other).saved("relay"),
    ]);
    const guest = await device(NOTE, { relay, vault: new Vault(NOTE, vault.share(NOTE)) });
    await guest.synced();
    const blob = await guest.attachment(guest.map("files").get("a") as AttachmentRef);
    expect([await blob.text(), blob.type]).toEqual([CONTENT, file.type]);

    const outsider = await device(SIBLING, { relay, vault: new Vault(SIBLING, vault.share(NOTE)) });
    outsider.on("error", () => undefined);
    await expect(outsider.synced()).rejects.toMatchObject({ code: "KEY_MISSING" });
    expect(outsider.map("files").size).toBe(0);
    await expect(
      sibling.attachment({ ...other, key: ref.key!.slice(0, 43) + other.key!.slice(43) }),
    ).rejects.toMatchObject({ code: "DECRYPTION_FAILED" });
    expect(requests.filter((request) => request.startsWith("PUT"))).toHaveLength(2);
    expectNoLeak(ref.key!, other.key!);
  });

  test("a copied reference brings its sealed file along, and a workspace keeps it offline", async () => {
    const [doc, sibling] = [await device(NOTE, { relay, vault }), await device(SIBLING, { relay, vault })];
    const ref = await doc.attach(file);
    await doc.saved("relay");
    await sibling.map("files").set("copy", pictureSource(ref)).saved("relay");
    const notes = await workspace(SCOPE, { ...stored(), vault, keepAttachments: true });
    onTestFinished(() => notes.close());
    await notes.synced();
    notes.offline(true);
    const copy = await notes.open(SIBLING);
    expect(await (await copy.attachment(ref, { wait: false })).text()).toBe(CONTENT);
    await copy.close();
    expectNoLeak(ref.key!);
  });

  test("a closed document's upload and a refill send its sealed file, and nothing of a plain file that it refers to", async () => {
    const options = stored();
    const [source, doc] = [
      await device("source", { ...options, relay: undefined }),
      await device(NOTE, { ...options, vault }),
    ];
    const warnings: string[] = [];
    doc.on("warning", ({ code }) => warnings.push(code));
    const plain = await source.attach(file);
    for (const [index, value] of [
      { ...plain, key: randomBytes(32).toString("base64url") + "0".repeat(16) },
      pictureSource(plain),
      plain,
    ].entries()) {
      await doc.map("files").set("plain", value).saved("relay");
      await until("a warning", () => warnings.length > index);
    }
    await expect(doc.attachment(plain)).rejects.toMatchObject({ code: "ATTACHMENT_MISSING" });
    await prefetchAttachments(doc, [plain]);
    await prefetchAttachments(doc, undefined, { wait: true });
    expect(warnings).toEqual(Array(5).fill("ATTACHMENT_MISSING"));
    doc.offline(true);
    const ref = await doc.attach(file);
    await doc.map("files").set("sealed", ref).saved();
    await Promise.all([doc.close(), source.close()]);

    for (const isRefill of [false, true]) {
      if (isRefill) await server.stop().then(() => startEmptyRelay(server.host));
      const notes = await workspace(SCOPE, { ...options, vault, keepAttachments: true });
      notes.offline(false);
      await notes.synced();
      const reader = await device(NOTE, { relay, vault });
      expect(await textOf(reader, ref)).toBe(CONTENT);
      await Promise.all([reader.close(), notes.close()]);
      expectNoLeak(ref.key!);
    }
  });

  test("a client without the vault on the same storage finds only the sealed file to upload", async () => {
    const folder = temporaryFolder();
    const options = { namespace: "device", storage: fileStorage(folder) };
    const [source, doc] = [await device("source", options), await device(NOTE, { ...options, relay, vault })];
    doc.offline(true);
    doc.on("warning", () => undefined);
    const refs = [await source.attach(file), await doc.attach(file)] as const;
    await doc
      .map("files")
      .set("both", [...refs])
      .saved();
    await Promise.all([doc.close(), source.close()]);
    await released(folder);

    const home = await open("home", { ...options, relay });
    home.offline(false);
    home.on("error", () => undefined);
    expect(await textOf(await device(NOTE, { relay, vault }), refs[1])).toBe(CONTENT);
    await home.close();
    await released(folder);
    expectNoLeak(refs[1].key!);
  });

  test("a plain file that was queued under a reserved name stays on the device, and does not hold up a workspace above it", async () => {
    const folder = temporaryFolder();
    const options = { relay, namespace: "device", storage: fileStorage(folder) };
    const earlier = await device(NOTE, { ...options, plain: true });
    earlier.offline(true);
    const ref = await earlier.attach(file);
    await earlier.close();
    await released(folder);

    const [all, notes] = [await workspace("", options), await workspace(SCOPE, { ...options, vault })];
    notes.on("error", () => undefined);
    notes.offline(false);
    await expect(notes.synced()).rejects.toMatchObject({ code: "ATTACHMENT_MISSING" });
    await all.synced();
    expect([all.status.unsent, await unsent({ namespace: "device", storage: options.storage })]).toEqual([0, [NOTE]]);
    await discardAttachment(await device(NOTE, { ...options, vault }), ref);
    await notes.synced();
    await Promise.all([all.close(), notes.close()]);
    expectNoLeak();
  });

  test("a Yjs import seals its pictures, and a repeated import uploads them under the same keys", async () => {
    const ydoc = new Y.Doc();
    const urls = [CONTENT, CONTENT.toUpperCase()].map((content) => `data:image/x-marker;base64,${btoa(content)}`);
    ydoc.getArray("pictures").push(urls);
    const interrupted = await device(NOTE, { vault });
    expect((await importYjs(interrupted, ydoc, { attachAbove: 0 })).problems).toEqual([]);
    await (await device(NOTE, { relay, vault })).import(interrupted.export()).saved("relay");
    const doc = await device(NOTE, { relay, vault });
    expect((await importYjs(doc, ydoc, { attachAbove: 0 })).changed).toBe(false);
    await doc.saved("relay");
    expect((await exportYjs(await device(NOTE, { relay, vault }))).getArray("pictures").toJSON()).toEqual(urls);
    const keys = doc
      .list("pictures")
      .toJSON()
      .map((source) => pictureRef(source)!.key!);
    expect(new Set(keys).size).toBe(2);
    expectNoLeak(...keys);
  });

  test("concurrent Yjs imports leave one copy of the content", async () => {
    const ydoc = new Y.Doc();
    const delta = [
      { insert: "before" },
      { insert: { image: `data:image/png;base64,${btoa(CONTENT)}` } },
      { insert: "after" },
    ];
    ydoc.getText("t").applyDelta(delta);
    const devices = [stored(), stored()];
    for (const options of devices) {
      const alone = await device(NOTE, { ...options, relay: undefined, vault });
      await importYjs(alone, ydoc, { attachAbove: 0 });
      await alone.close();
    }
    for (const options of devices) {
      const doc = await device(NOTE, { ...options, vault });
      await doc.synced();
      expect((await importYjs(doc, ydoc, { attachAbove: 0 })).problems).toEqual([]);
      await doc.saved("relay");
    }
    expect((await exportYjs(await device(NOTE, { relay, vault }))).getText("t").toDelta()).toEqual(delta);
  });
});
