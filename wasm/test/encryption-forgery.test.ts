/** A relay that forges content, played by a proxy in front of a real one. */
import { describe, expect, test } from "vitest";

import type { Vault } from "driftwood-sync/encryption";
import { history } from "driftwood-sync/history";
import { preview } from "driftwood-sync/preview";

import {
  append,
  body,
  device,
  errorCodes,
  eventually,
  hasSeenSecret,
  newVault,
  openDoc,
  openWorkspace,
  SECRET,
  startProxy,
  startRelay,
  syncedDoc,
  TAG,
  uploads,
} from "./encryption-support.js";

const FAILED = "DECRYPTION_FAILED";

const relay = await startRelay();

/** Writes a document, and returns the sealed record of that edit. */
async function sealedRecord(name: string, vault: Vault): Promise<Buffer> {
  const proxy = await startProxy(relay);
  await append(await syncedDoc(name, { ...device(proxy), vault }), "text");
  return uploads(proxy)[0]!.subarray(2);
}

function flipped(record: Buffer, at: number): Buffer {
  return Buffer.from(record.map((byte, index) => (index === at ? byte ^ 1 : byte)));
}

function withLength(bytes: Uint8Array): Buffer {
  const { length } = bytes;
  return Buffer.concat([Buffer.from(length < 128 ? [length] : [length | 128, length >> 7]), bytes]);
}

const FORGERIES: Record<string, (genuine: Buffer, vault: Vault) => Uint8Array | Promise<Uint8Array>> = {
  "an altered ciphertext": (genuine) => flipped(genuine, genuine.length - 20),
  "an altered header": (genuine) => flipped(genuine, 1),
  "a truncated record": (genuine) => genuine.subarray(0, 30),
  "another document's record": (_, vault) => sealedRecord(`${vault.scope}other`, vault),
  "a plain delta": async () => {
    const doc = await openDoc("forged", { storage: "memory" });
    doc.text("body").insert(0, "forged");
    return doc.export();
  },
};

describe.each(Object.entries(FORGERIES))("%s", (_, forge) => {
  test("is refused by an open document", async () => {
    const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
    const doc = await syncedDoc(name, { ...device(proxy), vault });
    const codes = errorCodes(doc);
    proxy.rewrite = (message) => (message[0] === TAG.delta ? [] : [message]);
    const forged = await forge(await sealedRecord(name, vault), vault);
    proxy.rewrite = (message) => [message[0] === TAG.delta ? Buffer.concat([message.subarray(0, 2), forged]) : message];
    await sealedRecord(name, vault);
    await eventually(() => expect(codes).toContain(FAILED));
    await expect(doc.synced()).rejects.toMatchObject({ code: FAILED });
    await expect(doc.discardUnsent()).rejects.toMatchObject({ code: FAILED });
    expect([doc.toJSON(), doc.status.refusal?.code]).toEqual([{}, FAILED]);
  });

  test("is refused in a workspace's download", async () => {
    const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
    const forged = await forge(await sealedRecord(name, vault), vault);
    let downloads = 0;
    proxy.rewrite = (message) => {
      if (message[0] === TAG.delta) return [Buffer.concat([message.subarray(0, 2), forged])];
      if (message[0] !== TAG.documents) return [message];
      downloads += 1;
      return [
        Buffer.concat([
          message.subarray(0, 2),
          Buffer.of(1),
          withLength(Buffer.from(name)),
          Buffer.of(1),
          withLength(forged),
        ]),
      ];
    };
    const notes = await openWorkspace(name, { ...device(proxy), vault });
    const codes = errorCodes(notes);
    await expect(notes.synced()).rejects.toMatchObject({ code: FAILED });
    await eventually(() => expect(codes).toContain(FAILED));
    expect(downloads).toBeGreaterThan(0);
    await expect(notes.read(name)).rejects.toMatchObject({ code: FAILED });
    expect([notes.status.stored, notes.status.refusal?.code]).toEqual([0, FAILED]);
  });
});

test("previews and the shared history send no request", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  proxy.json = { body: "forged", versions: [] };
  for (const options of [{}, { vault }, { vault, plain: true }])
    expect(await preview(name, { ...device(proxy), ...options })).toBeUndefined();
  const doc = await syncedDoc(name, { ...device(proxy), vault });
  const past = history(doc);
  const calls = [
    past.list(),
    past.read("a"),
    past.diff("a", "b"),
    past.restore("a"),
    past.name(SECRET),
    past.name(SECRET, "a"),
    past.blame(doc.text("body")),
    past.forget({ before: "a" }),
  ];
  await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject({ code: "HISTORY_UNSUPPORTED" })));
  expect(proxy.requests).toEqual([]);
  expect((await preview(name, { ...device(proxy), plain: true, timeoutMs: 60_000 }))?.value).toEqual(proxy.json);
});

test.each([true, false])("a lent replica ID is used only without a vault (vault: %s)", async (isEncrypted) => {
  const [proxy, { vault, name: reserved }] = [await startProxy(relay), newVault()];
  const [name, options] = isEncrypted ? [reserved, { vault }] : ["lent", {}];
  const ada = await syncedDoc(name, { ...device(relay), ...options });
  await append(ada, "a");
  // After its count, a version with one entry has the layout of a loan.
  const loan = ada.version().subarray(1);
  proxy.rewrite = (message) =>
    message[0] === TAG.status ? [message, Buffer.concat([Buffer.of(TAG.lend, message[1]!), loan])] : [message];
  const bob = await syncedDoc(name, { ...device(proxy), ...options });
  bob.text("body").insert(1, "b");
  expect(bob.replica === ada.replica).toBe(!isEncrypted);
});

test("a relay that claims an older protocol gets no content", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  proxy.rewrite = (message) => [message[0] === TAG.hello ? message.fill(6, 1, 3) : message];
  const doc = await openDoc(name, { ...device(proxy), vault, presence: SECRET });
  doc.text("body").insert(0, SECRET);
  const notes = await openWorkspace(vault.scope, { ...device(proxy), vault });
  for (const refused of [doc, notes]) {
    await expect(refused.synced()).rejects.toMatchObject({ code: "UNSUPPORTED_VERSION" });
    expect(refused.status.refusal?.code).toBe("UNSUPPORTED_VERSION");
  }
  expect([body(doc), uploads(proxy), hasSeenSecret(proxy)]).toEqual([SECRET, [], false]);
});
