/** Keys that change while a document has nothing to download, or while a change is on its way. */
import { readFileSync } from "node:fs";
import { compileFunction } from "node:vm";
import { expect, test } from "vitest";

import { generateKey, reseal, Vault } from "driftwood-sync/encryption";

import {
  append,
  body,
  device,
  eventually,
  newVault,
  openWorkspace,
  SEALED,
  startProxy,
  startRelay,
  syncedDoc,
  TAG,
  uploads,
} from "./encryption-support.js";

const relay = await startRelay();

test("an up-to-date copy uploads nothing under a wrong key", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  const [doc, { keys }] = [await syncedDoc(name, { ...device(proxy), vault }), vault];
  await append(doc, "one");
  vault.setKeys([generateKey()]);
  await expect(doc.text("body").insert(3, " two").saved("relay", { rejectOnRefusal: true })).rejects.toMatchObject({
    code: "KEY_MISSING",
  });
  expect(uploads(proxy)).toHaveLength(1);

  vault.setKeys(keys);
  await append(doc, " three");
  expect(body(await syncedDoc(name, { ...device(relay), vault }))).toBe("one two three");
});

test("reseal also replaces a change under the old key that crosses its state", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  const bob = await syncedDoc(name, { ...device(relay), vault: new Vault(vault.scope, vault.keys) });
  await append(bob, "one");
  vault.setKeys([generateKey(), ...vault.keys]);
  const ada = await syncedDoc(name, { ...device(proxy), vault });

  const held: Buffer[] = [];
  const states = (): Buffer[] => uploads(proxy).filter((message) => message[2] === SEALED && message[3] === 1);
  const before = states().length;
  proxy.rewrite = (message) => {
    held.push(message);
    return states().length > before ? held.splice(0) : [];
  };
  await append(bob, " two");
  await eventually(() => expect(held.map(([tag]) => tag)).toContain(TAG.delta));
  await reseal(ada);
  expect(body(await syncedDoc(name, { ...device(relay), vault: new Vault(vault.scope, vault.keys.slice(0, 1)) }))).toBe(
    "one two",
  );
});

test("synced rejects if an unsent edit of an up-to-date copy has a wrong key", async () => {
  const { vault, name } = newVault();
  const doc = await syncedDoc(name, { ...device(relay), vault });
  await append(doc, "one");
  doc.offline(true);
  vault.setKeys([generateKey()]);
  doc.text("body").insert(3, " two");
  doc.offline(false);
  await expect(doc.synced()).rejects.toMatchObject({ code: "KEY_MISSING" });
});

test("a full quota does not prevent a reseal", async () => {
  const [small, { vault, name }] = [await startRelay("--quota", "teams/*/:bytes=1000"), newVault()];
  const doc = await syncedDoc(name, { ...device(small), vault });
  await append(doc, "x".repeat(750));
  // Each reseal adds a marker, so ten of them exceed the quota.
  for (let round = 0; round < 10; round++) await reseal(doc);
  await expect(
    doc.text("body").insert(0, "y".repeat(100)).saved("relay", { rejectOnRefusal: true }),
  ).rejects.toMatchObject({ code: "QUOTA_BYTES" });
});

test("reseal starts again after its change was discarded", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  const doc = await syncedDoc(name, { ...device(proxy), vault });
  await append(doc, "one");
  vault.setKeys([generateKey(), ...vault.keys]);
  // Without the record for the check of the new keys, the state is not uploaded.
  const dropped = new Promise<void>((resolve) => {
    proxy.rewrite = (message) => {
      if (message[0] !== TAG.delta) return [message];
      proxy.rewrite = (next) => [next];
      resolve();
      return [];
    };
  });
  await Promise.all([reseal(doc), dropped.then(() => doc.discardUnsent())]);
  expect(body(await syncedDoc(name, { ...device(relay), vault: new Vault(vault.scope, vault.keys.slice(0, 1)) }))).toBe(
    "one",
  );
});

test("the guide's rotation seals nothing under a key that is not stored", async () => {
  const guide = readFileSync(new URL("../../docs/guides/encryption.md", import.meta.url), "utf8");
  const [, sample] = /^## Rotate$.*?^```ts$(.*?)^```/ms.exec(guide)!;
  const { vault, name } = newVault();
  const notes = await openWorkspace(vault.scope, { ...device(relay), vault });
  const doc = await notes.open(name);
  const rotate = compileFunction(`return (async () => {${sample}})();`, ["storeKeys"], {
    contextExtensions: [{ generateKey, reseal, vault, notes }],
  }) as (storeKeys: (keys: string[]) => Promise<void>) => Promise<void>;
  const readWith = async (keys: readonly string[]): Promise<string> =>
    body(await syncedDoc(name, { ...device(relay), vault: new Vault(vault.scope, keys) }));
  const oldKeys = vault.keys;

  const failing = rotate(async () => {
    await append(doc, "typed meanwhile");
    throw new Error("the server is down");
  });
  await expect(failing).rejects.toThrow("the server is down");
  await append(doc, ", and later");
  expect(await readWith(oldKeys)).toBe("typed meanwhile, and later");

  let stored = oldKeys;
  await rotate(async (keys) => void (stored = keys));
  expect(await readWith(stored)).toBe("typed meanwhile, and later");
  await expect(readWith(oldKeys)).rejects.toMatchObject({ code: "KEY_MISSING" });
});
