/** Resealing a whole workspace. */
import { expect, test } from "vitest";

import { list, wipe } from "driftwood-sync";
import { generateKey, reseal, Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";

import {
  append,
  body,
  device,
  eventually,
  newVault,
  openDoc,
  openWorkspace,
  startRelay,
  syncedDoc,
} from "./encryption-support.js";
import { released, temporaryFolder } from "./folders.js";

const relay = await startRelay();

test("reseal covers open, deleted and discarded documents, and continues after a failure", async () => {
  const [{ vault }, options] = [newVault(), device(relay)];
  const [foreign, deleted, discarded] = [`${vault.scope}a`, `${vault.scope}deleted`, `${vault.scope}discarded`];
  const live = Array.from({ length: 9 }, (_, index) => `${vault.scope}live-${index}`);
  const author = await openWorkspace(vault.scope, { ...device(relay), vault });
  await author.update([...live, deleted, discarded], (doc) => doc.text("body").insert(0, "text"));
  await author.delete(deleted);
  await author.delete(discarded, { discard: true });
  await author.synced();
  await author.close();
  await append(await openDoc(foreign, { ...device(relay), vault: new Vault(vault.scope, [generateKey()]) }), "text");

  vault.setKeys([generateKey(), ...vault.keys]);
  const held = await openDoc(live[0]!, { ...options, vault });
  const notes = await openWorkspace(vault.scope, { ...options, vault });
  const result = reseal(notes);
  await expect(result).rejects.toMatchObject({ code: "KEY_MISSING" });
  await expect(result).rejects.toThrow(`"${foreign}"`);
  expect([notes.names(), notes.deletedNames()]).toEqual([[foreign, ...live], [deleted]]);

  const newcomer = { ...device(relay), vault: new Vault(vault.scope, vault.keys.slice(0, 1)) };
  for (const name of [...live, deleted]) expect(body(await syncedDoc(name, newcomer))).toBe("text");
  expect(body(await syncedDoc(discarded, newcomer))).toBe("");
  await append(held, " is still open");
});

test("reseal refuses a plain, local or closed workspace", async () => {
  const { vault } = newVault();
  await expect(reseal(await openWorkspace("plain/", device(relay)))).rejects.toMatchObject({
    code: "INVALID_ARGUMENT",
  });
  const local = await openWorkspace(vault.scope, { storage: "memory", vault });
  await expect(reseal(local)).rejects.toMatchObject({ code: "NO_RELAY" });
  await local.close();
  await expect(reseal(local)).rejects.toMatchObject({ code: "CLOSED" });
});

test.each(["reseal", "open"])("a pending %s stores nothing after a wipe", async (call) => {
  const [{ vault }, folder] = [newVault(), temporaryFolder()];
  const local = { namespace: call, storage: fileStorage(folder) };
  const notes = await openWorkspace(vault.scope, { ...local, relay: relay.url, vault });
  const names = Array.from({ length: 30 }, (_, index) => `${vault.scope}${index}`);
  await notes.update(names, (doc) => doc.text("body").insert(0, "secret"));
  await notes.synced();
  const pending = Promise.allSettled(call === "reseal" ? [reseal(notes)] : names.map((name) => notes.open(name)));
  await wipe({ ...local, discardUnsent: true });
  await pending;
  await released(folder);
  expect(await list(local)).toEqual([]);
});

test("an unreadable document is resealed although another one looks like a rotation", async () => {
  const [{ vault, name }, lost] = [newVault(), generateKey()];
  const team = vault.keys;
  const withKeys = (...keys: string[]) => ({ ...device(relay), vault: new Vault(vault.scope, keys) });
  const own = withKeys(...team, lost);
  await append(await syncedDoc(name, withKeys(lost, ...team)), "lost");
  const note = (end: string) => syncedDoc(name + end, own);
  const [damaged, rotated, intact] = [await note(""), await note("-b"), await note("-c")];
  // The key check reads only the last record, which is under the team's key.
  for (const doc of [damaged, rotated, intact]) await append(doc, " key");
  own.vault.setKeys(team);
  await append(await syncedDoc(rotated.name, withKeys(generateKey(), ...team)), " rotated");
  await eventually(() => expect(rotated.status.refusal?.code).toBe("KEY_MISSING"));
  await expect(append(damaged, "!")).rejects.toMatchObject({ code: "KEY_MISSING" });

  await reseal(damaged);
  expect(body(await syncedDoc(name, withKeys(...team)))).toBe("lost key!");
  // A readable document must not be sealed under a key that may be outdated.
  await expect(reseal(intact)).rejects.toMatchObject({ code: "KEY_MISSING" });
});
