/** Encrypted documents and workspaces with an honest relay. */
import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import * as Y from "yjs";

import { type Doc, open, unsent } from "driftwood-sync";
import { generateKey, reseal, Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";
import { importYjs } from "driftwood-sync/yjs";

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
  reconnect,
  SEALED,
  SECRET,
  startProxy,
  startRelay,
  syncedDoc,
  uploads,
  writeOffline,
} from "./encryption-support.js";
import { released, temporaryFolder } from "./folders.js";

const NOTES = process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 1_000 : 80;
const KEY_MISSING = { code: "KEY_MISSING" };

const relay = await startRelay();

test.each([true, false])(
  "text, keys, marks, presence and files are readable in transit only without a vault (vault: %s)",
  async (isEncrypted) => {
    const [proxy, { vault, name: reserved }] = [await startProxy(relay), newVault()];
    const [name, options] = isEncrypted ? [reserved, { vault }] : ["plain", {}];
    const ada = await syncedDoc(name, { ...device(proxy), ...options, presence: SECRET });
    await append(ada, SECRET);
    ada.text("body").mark(0, 3, SECRET, SECRET);
    const file = await ada.attach(new File([SECRET], SECRET));
    await ada.map(SECRET).set(SECRET, file).saved("relay");

    const bob = await syncedDoc(name, { ...device(proxy), ...options });
    expect([bob.toJSON(), bob.text("body").toDelta()]).toEqual([ada.toJSON(), ada.text("body").toDelta()]);
    expect(await (await bob.attachment(file)).text()).toBe(SECRET);
    await eventually(() => expect([...bob.presence.others.values()]).toEqual([SECRET]));
    expect(hasSeenSecret(proxy)).toBe(!isEncrypted);
    expect(uploads(proxy).every((message) => message[2] === SEALED)).toBe(isEncrypted);
  },
);

test("presence holds 3,900 bytes", async () => {
  const { vault, name } = newVault();
  const [ada, bob] = [
    await syncedDoc(name, { ...device(relay), vault }),
    await syncedDoc(name, { ...device(relay), vault }),
  ];
  const longest = "x".repeat(3_898);
  ada.presence.set(longest);
  expect(() => ada.presence.set(`${longest}x`)).toThrow(expect.objectContaining({ code: "LIMIT_PRESENCE" }));
  await eventually(() => expect([...bob.presence.others.values()]).toEqual([longest]));
});

test("equal and random letters upload equally long frames", async () => {
  const lengths = async (letter: () => string): Promise<number[]> => {
    const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
    await append(await syncedDoc(name, { ...device(proxy), vault }), Array.from({ length: 10_000 }, letter).join(""));
    return uploads(proxy).map(({ length }) => length);
  };
  const equal = await lengths(() => "a");
  expect(equal[0]).toBeGreaterThan(10_000);
  expect(await lengths(() => String.fromCharCode(randomInt(97, 123)))).toEqual(equal);
});

test.each(["a folder", "memory"])(
  "a closed document in %s is uploaded once the connection has its vault, and sealed",
  async (kind) => {
    const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
    const folder = temporaryFolder();
    const options = { ...device(proxy), ...(kind === "a folder" && { storage: fileStorage(folder) }) };
    await writeOffline(name, { ...options, vault }, SECRET);
    await released(folder);
    await (await reconnect("teams/", options)).synced();
    expect([uploads(proxy), await unsent(options)]).toEqual([[], [name]]);

    await openDoc(`${name}2`, { ...options, vault });
    const reader = await openDoc(name, { ...device(relay), vault });
    await eventually(() => expect(body(reader)).toBe(SECRET));
    expect(hasSeenSecret(proxy)).toBe(false);
  },
);

test("an outdated device uploads nothing until setKeys, and after reseal the new key suffices", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  const outdated = new Vault(vault.scope, vault.keys);
  const ada = await openDoc(name, { ...device(relay), vault });
  await append(ada, "old");
  const bob = await syncedDoc(name, { ...device(proxy), vault: outdated });
  const codes = errorCodes(bob);
  bob.offline(true);
  bob.text("body").insert(0, "offline ");
  vault.setKeys([generateKey(), ...vault.keys]);
  await append(ada, " new");
  bob.offline(false);
  await expect(bob.synced()).rejects.toMatchObject(KEY_MISSING);
  await expect(reseal(bob)).rejects.toMatchObject(KEY_MISSING);
  expect([bob.status.refusal?.code, codes, body(bob), uploads(proxy)]).toEqual([
    "KEY_MISSING",
    ["KEY_MISSING"],
    "offline old",
    [],
  ]);

  outdated.setKeys(vault.keys);
  await bob.synced();
  expect(bob.status.refusal).toBeUndefined();
  await eventually(() => expect(body(ada)).toBe("offline old new"));
  await reseal(ada);
  expect(body(await syncedDoc(name, { ...device(relay), vault: new Vault(vault.scope, vault.keys.slice(0, 1)) }))).toBe(
    "offline old new",
  );
});

test("a workspace reports a missing key, syncs its other documents, and recovers with setKeys", async () => {
  const { vault, name } = newVault();
  const outdated = new Vault(vault.scope, vault.keys);
  const readable = await openDoc(`${name}-old`, { ...device(relay), vault: outdated });
  await append(readable, "old");
  vault.setKeys([generateKey(), ...vault.keys]);
  await append(await openDoc(name, { ...device(relay), vault }), "new");
  const notes = await openWorkspace(vault.scope, { ...device(relay), vault: outdated });
  const codes = errorCodes(notes);
  await expect(notes.synced()).rejects.toMatchObject(KEY_MISSING);
  await append(readable, "er");
  await eventually(() => expect(notes.status.stored).toBe(1));
  await eventually(async () => expect(await notes.read(readable.name)).toEqual({ body: "older" }));
  expect([notes.status.refusal?.code, codes]).toEqual(["KEY_MISSING", ["KEY_MISSING"]]);
  await expect(notes.update([name], (doc) => doc.text("body").insert(0, "blind"))).rejects.toMatchObject({
    failed: [{ error: KEY_MISSING }],
  });

  outdated.setKeys(vault.keys);
  await notes.synced();
  expect([notes.status.refusal, await notes.read(name)]).toEqual([undefined, { body: "new" }]);
});

test("setKeys makes a replaced vault the latest again", async () => {
  const [{ vault, name }, options] = [newVault(), device(relay)];
  const doc = await syncedDoc(name, { ...options, vault });
  await (await syncedDoc(`${name}-2`, { ...options, vault: new Vault(vault.scope, vault.keys) })).close();
  vault.setKeys([generateKey(), ...vault.keys]);
  await append(doc, "text");
  expect(body(await syncedDoc(name, { ...device(relay), vault: new Vault(vault.scope, vault.keys.slice(0, 1)) }))).toBe(
    "text",
  );
});

test("a connection keeps the latest vault of a scope", async () => {
  const [{ vault, name }, options] = [newVault(), device(relay)];
  await append(await openDoc(name, { ...device(relay), vault }), "text");
  const wrong = new Vault(vault.scope, [generateKey()]);
  const notes = await openWorkspace(vault.scope, { ...options, vault: wrong });
  const doc = await openDoc(name, { ...options, vault: wrong });
  await expect(doc.synced()).rejects.toMatchObject(KEY_MISSING);
  expect(await syncedDoc(name, { ...options, vault })).toBe(doc);
  await notes.update([name], (note) => note.text("body").insert(0, "more "));
  await notes.synced();
  expect(body(await syncedDoc(name, { ...device(relay), vault }))).toBe("more text");
});

test("shared keys open their document, but no sibling", async () => {
  const { vault, name } = newVault();
  const [ada, sibling] = [await openDoc(name, { ...device(relay), vault }), `${name}2`];
  await append(ada, "before ");
  vault.setKeys([generateKey(), ...vault.keys]);
  await append(await openDoc(sibling, { ...device(relay), vault }), "private");
  const keys = vault.share(name).join(".").split(".");
  await append(await syncedDoc(name, { ...device(relay), vault: new Vault(name, keys) }), "guest");
  await eventually(() => expect(body(ada)).toBe("before guest"));
  await expect(open(sibling, { vault: new Vault(name, keys) })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  await expect(syncedDoc(sibling, { ...device(relay), vault: new Vault(sibling, keys) })).rejects.toMatchObject(
    KEY_MISSING,
  );
});

test.each(["open", "workspace"])("an outdated share link does not outlive a rotation (%s)", async (path) => {
  const [{ vault, name }, options, key] = [newVault(), device(relay), generateKey()];
  const [notes, link] = [await openWorkspace(vault.scope, { ...options, vault }), new Vault(name, vault.share(name))];
  vault.setKeys(path === "open" ? [key] : [key, ...vault.keys]);
  await (await open(name, { ...options, vault: link })).close();
  const doc = await (path === "open" ? open(name, { ...options, vault }) : notes.open(name));
  await append(doc, "after");
  await doc.close();
  expect(body(await syncedDoc(name, { ...device(relay), vault: new Vault(vault.scope, [key]) }))).toBe("after");
});

test("a stale key does not upload a plain file that starts like a sealed one", async () => {
  const [proxy, { vault, name }, warnings] = [await startProxy(relay), newVault(), [] as string[]];
  const options = { ...device(proxy), storage: fileStorage(temporaryFolder()) };
  const file = await (
    await openDoc("local", { namespace: options.namespace, storage: options.storage })
  ).attach(new Blob([`\x01${SECRET}`]));
  const doc = await syncedDoc(name, { ...options, vault });
  doc.on("warning", ({ code }) => warnings.push(code));
  await doc
    .map("files")
    .set("file", { ...(await doc.attach(new Blob(["other"]))), ...file })
    .saved("relay");
  await eventually(() => expect(warnings).toContain("ATTACHMENT_MISSING"));
  const reader = await syncedDoc(name, { ...device(proxy), vault });
  await expect(reader.attachment(reader.map("files").get("file") as unknown as typeof file)).rejects.toMatchObject({
    code: "ATTACHMENT_MISSING",
  });
  expect([hasSeenSecret(proxy), proxy.requests.join().includes(file.sha256)]).toEqual([false, false]);
});

test("the picture keys and the replica ID of a Yjs import depend on the vault's key, and not on the device", async () => {
  const [{ vault, name }, ydoc] = [newVault(), new Y.Doc()];
  ydoc.getMap("files").set("picture", "data:image/png;base64,AAAA");
  for (const attachAbove of [0, Infinity]) {
    const versions: unknown[] = [];
    for (const keys of [vault.keys, vault.share(name), [generateKey()]]) {
      const doc = await openDoc(name, { namespace: device(relay).namespace, vault: new Vault(name, keys) });
      await importYjs(doc, ydoc, { attachAbove });
      versions.push(doc.version());
    }
    expect(versions[1]).toEqual(versions[0]);
    expect(versions[2]).not.toEqual(versions[0]);
  }
});

test(`a passphrase unlocks ${NOTES} notes on a new device, which then receives a bulk edit`, async () => {
  const vectors = readFileSync(join(import.meta.dirname, "../../tests/vectors/encryption-v1.json"), "utf8");
  const { scope, keys, wrapped } = JSON.parse(vectors) as {
    scope: string;
    keys: string[];
    wrapped: { blob: string; passphrase: string };
  };
  const proxy = await startProxy(await startRelay());
  const names = Array.from({ length: NOTES }, (_, index) => `${scope}${index}`);
  const ada = await openWorkspace(scope, {
    ...device(proxy),
    storage: fileStorage(temporaryFolder()),
    vault: new Vault(scope, keys),
  });
  await ada.synced();
  await ada.update(names, (doc, name) => doc.text("body").insert(0, name));
  await ada.synced();

  const vault = await Vault.unwrap(scope, wrapped.blob, wrapped.passphrase.normalize("NFC"));
  const bob = await openWorkspace(scope, { ...device(proxy), storage: fileStorage(temporaryFolder()), vault });
  const codes = errorCodes(bob);
  await bob.synced();
  expect(bob.status.stored).toBe(NOTES);
  for (const name of names) expect(await bob.read(name)).toEqual({ body: name });
  await ada.update(names, (doc) => doc.text("body").insert(0, SECRET));
  await ada.synced();
  for (const name of names) await eventually(async () => expect(await bob.read(name)).toEqual({ body: SECRET + name }));
  expect([codes, hasSeenSecret(proxy)]).toEqual([[], false]);
});

test("a workspace above the scope omits encrypted names", async () => {
  const [{ vault, name }, options] = [newVault(), { ...device(relay), storage: fileStorage(temporaryFolder()) }];
  const before = await openWorkspace("teams/", options);
  const changes: unknown[] = [];
  before.on("change", (change) => changes.push(change));
  await append(await openDoc(name, { ...options, vault }), SECRET);
  for (const all of [before, await openWorkspace("teams", options)]) {
    await all.synced();
    expect([all.names(), all.revision(name), all.status.bytes, changes]).toEqual([[], undefined, 0, []]);
    for (const method of ["read", "open", "delete"] as const)
      await expect(all[method](name)).rejects.toMatchObject(KEY_MISSING);
  }
});

test("a resealed document stays deleted, and can be restored", async () => {
  const { vault, name } = newVault();
  const doc = await openDoc(name, { ...device(relay), vault });
  await append(doc, "text");
  const notes = await openWorkspace(vault.scope, { ...device(relay), vault });
  await notes.synced();
  await notes.delete(name);
  await notes.synced();
  await reseal(doc);
  const other = await openWorkspace(vault.scope, { ...device(relay), vault });
  await other.synced();
  expect(other.deletedNames()).toEqual([name]);
  await other.restore(name);
  expect([other.names(), await other.read(name)]).toEqual([[name], { body: "text" }]);
});

test("a relay that has lost its data is refilled with sealed records", async () => {
  const [target, { vault, name }] = [{ ...relay }, newVault()];
  const proxy = await startProxy(target);
  const notes = await openWorkspace(vault.scope, { ...device(proxy), storage: fileStorage(temporaryFolder()), vault });
  await notes.update([name], (doc) => doc.text("body").insert(0, SECRET));
  await notes.synced();
  notes.offline(true);
  Object.assign(target, await startRelay());
  notes.offline(false);
  const reader = await openDoc(name, { ...device(target), vault });
  await eventually(() => expect(body(reader)).toBe(SECRET));
  expect(hasSeenSecret(proxy)).toBe(false);
});

test("a guest's copy and journal stay encrypted when a user adopts them", async () => {
  const [proxy, { vault, name }] = [await startProxy(relay), newVault()];
  const options = { relay: proxy.url, storage: fileStorage(temporaryFolder()), vault, journal: true };
  await writeOffline(name, options, SECRET);
  const doc = await openDoc(name, options);
  doc.setToken(`e30.${Buffer.from('{"sub":"ada"}').toString("base64url")}.x`);
  doc.offline(false);
  await doc.synced();
  const version = doc.version();
  await append(doc, "!");
  await doc.revert(version).saved("relay");
  expect([body(await syncedDoc(name, { ...device(relay), vault })), hasSeenSecret(proxy)]).toEqual([SECRET, false]);
});

test.each(["a reload", "discardUnsent"])("the tombstones of erased content survive %s", async (event) => {
  const [{ vault, name }, folder] = [newVault(), temporaryFolder()];
  const options = { ...device(relay), storage: fileStorage(folder), vault };
  const card = (doc: Doc): ReturnType<Doc["text"]> => doc.map("cards").text("card");
  let ada = await open(name, options);
  await card(ada).insert(0, "erased").saved("relay");
  const bob = await syncedDoc(name, { ...device(relay), vault });
  bob.offline(true);
  const since = bob.version();
  card(bob).insert(3, "late");
  await ada.map("cards").erase("card").saved("relay");
  if (event === "discardUnsent") await ada.discardUnsent();
  await append(ada, "edit");
  await ada.close();
  await released(folder);
  ada = await openDoc(name, options);
  // An import cannot fetch tombstones, and throws if one is missing.
  ada.import(bob.export({ since }));
  expect(ada.toJSON()).toEqual({ body: "edit", cards: {} });
});

test.each([true, false])("old tombstones are collected only without a vault (vault: %s)", async (isEncrypted) => {
  const { vault, name } = newVault();
  const ada = await openDoc(isEncrypted ? name : "collected", { storage: "memory", ...(isEncrypted && { vault }) });
  const bob = await openDoc("copy", { storage: "memory" });
  ada.text("body").insert(0, "deleted");
  bob.import(ada.export());
  const since = bob.version();
  bob.text("body").insert(3, "late");
  ada.text("body").delete(0, 7);
  onTestFinished(() => void vi.useRealTimers());
  for (const year of [1, 2, 3]) {
    vi.setSystemTime(Date.now() + 365 * 86_400_000);
    ada.map("clock").set("year", year);
    await new Promise((resolve) => setImmediate(resolve));
  }
  const merge = expect(() => ada.import(bob.export({ since })));
  if (isEncrypted) merge.not.toThrow();
  else merge.toThrow(expect.objectContaining({ code: "NEED_SKELETON" }));
});
