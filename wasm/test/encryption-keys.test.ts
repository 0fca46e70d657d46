/** Wrong, outdated and lost keys, and the ways out of them. */
import { setTimeout as delay } from "node:timers/promises";
import { createCollection } from "@tanstack/db";
import { expect, test } from "vitest";
import * as Y from "yjs";

import { type Doc, open, unsent, workspace, type Workspace } from "driftwood-sync";
import { generateKey, reseal, Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";
import { mapCollectionOptions } from "driftwood-sync/tanstack";
import { importYjs } from "driftwood-sync/yjs";

import {
  append,
  body,
  device,
  eventually,
  newVault,
  openDoc,
  openWorkspace,
  SEALED,
  startProxy,
  startRelay,
  syncedDoc,
  TAG,
  uploads,
} from "./encryption-support.js";
import { released, temporaryFolder } from "./folders.js";
import { proxyTo } from "./proxy.js";

const relay = await startRelay();
const KEY_MISSING = { code: "KEY_MISSING" };

/** The upper half of every import's replica ID. */
const IMPORT_TAG = 2_037_019_441;

const write = (notes: Workspace, names: string[], text: string) =>
  notes.update(names, (doc) => doc.text("body").insert(doc.text("body").length, text));
const readWith = async (name: string, keys: readonly string[]) =>
  body(await syncedDoc(name, { ...device(relay), vault: new Vault(name, keys) }));
const refused = (notes: Workspace) => notes.status.refused.map(({ name }) => name);

/** A storage connection whose transactions take longer than a relay's answer. */
const slowed = (connection) => ({
  epoch: connection.epoch,
  transact: (run) => delay(10).then(() => connection.transact(run)),
  tryLock: (name) => connection.tryLock(name),
  close: () => connection.close(),
});

/** A synced workspace with the notes `a` and `b`. */
async function team() {
  const { vault } = newVault();
  const notes = await openWorkspace(vault.scope, { ...device(relay), vault });
  const [a, b, fresh] = ["a", "b", "fresh"].map((name) => vault.scope + name) as [string, string, string];
  await write(notes, [a, b], "text");
  await notes.synced();
  return { vault, notes, a, b, fresh };
}

test("rotate reports its progress, and returns the older keys", async () => {
  const { vault, notes, a, b } = await team();
  const [before, progress] = [vault.keys, [] as unknown[]];
  let stored: string[] = [];
  const older = await vault.rotate(notes, {
    storeKeys: async (keys) => void (stored = keys),
    onProgress: (step) => progress.push(step),
  });
  expect([older, vault.keys, stored.slice(1)]).toEqual([before, stored, before]);
  expect(progress).toEqual([1, 2].map((done) => ({ done, total: 2 })));
  for (const name of [a, b]) expect(await readWith(name, stored.slice(0, 1))).toBe("text");
});

test("rotate keeps a newer list that arrives while it stores its own", async () => {
  const { vault, notes } = await team();
  const newest = generateKey();
  const storeKeys = async (keys: string[]) => vault.setKeys([newest, ...keys]);
  await expect(vault.rotate(notes, { storeKeys })).rejects.toMatchObject(KEY_MISSING);
  expect(vault.keys[0]).toBe(newest);
});

test("rotate stores nothing for a narrower workspace or on an outdated device", async () => {
  const { vault, notes, a } = await team();
  const [outdated, stored] = [new Vault(vault.scope, vault.keys), [] as unknown[]];
  const storeKeys = async (keys: string[]) => stored.push(keys);
  await expect(vault.rotate(await openWorkspace(a, { ...device(relay), vault }), { storeKeys })).rejects.toMatchObject({
    code: "INVALID_ARGUMENT",
  });
  await vault.rotate(notes, { storeKeys: async () => {} });
  const theirs = await openWorkspace(vault.scope, { ...device(relay), vault: outdated, keep: "opened" });
  await expect(outdated.rotate(theirs, { storeKeys })).rejects.toMatchObject(KEY_MISSING);
  expect(stored).toEqual([]);
});

test("a device that missed a rotation uploads neither a note from its time offline nor an edit of a readable one", async () => {
  const [{ vault, notes, a, b, fresh }, proxy] = [await team(), await startProxy(relay)];
  const outdated = new Vault(vault.scope, vault.keys);
  const phone = await openWorkspace(vault.scope, {
    ...device(proxy),
    storage: fileStorage(temporaryFolder()),
    vault: outdated,
  });
  await phone.synced();
  phone.offline(true);
  await write(phone, [fresh], "new");
  vault.setKeys([generateKey(), ...vault.keys]);
  await write(notes, [a], "!");
  await notes.synced();

  phone.offline(false);
  await eventually(() => expect(refused(phone)).toEqual([a, fresh]));
  await write(phone, [b], "?");
  await eventually(() => expect(refused(phone)).toEqual([a, b, fresh]));
  expect(uploads(proxy)).toEqual([]);

  outdated.setKeys(vault.keys);
  await phone.synced();
  expect([await readWith(fresh, vault.keys.slice(0, 1)), await readWith(b, vault.keys)]).toEqual(["new", "text?"]);
});

/** A device that has met a rotation in a note which it has closed since, and holds back a new note. */
async function holding(storage) {
  const [{ vault, notes, a, fresh }, proxy] = [await team(), await startProxy(relay)];
  const outdated = new Vault(vault.scope, vault.keys);
  const options = { ...device(proxy), storage, vault: outdated };
  const [met, held] = [await open(a, options), await syncedDoc(fresh, options)];
  await met.synced();
  await vault.rotate(notes, { storeKeys: async () => {} });
  await eventually(() => expect(met.status.refusal).toMatchObject(KEY_MISSING));
  await met.close();
  held.text("body").insert(0, "new");
  await eventually(() => expect(held.status.refusal).toMatchObject(KEY_MISSING));
  return { vault, outdated, options, proxy, held, a };
}

test.each([
  ["a list without the new key", true, ({ outdated }) => outdated.setKeys([...outdated.keys, generateKey()])],
  ["a new workspace", true, ({ outdated, options }) => openWorkspace(outdated.scope, { ...options, keep: "opened" })],
  ["the loss of the copy that showed the rotation", false, () => {}],
])("a hold outlasts %s", async (_, isStored, act) => {
  const setup = await holding(isStored ? fileStorage(temporaryFolder()) : "memory");
  const { vault, outdated, options, proxy, held, a } = setup;
  await act(setup);
  await expect((await openDoc(a, options)).synced()).rejects.toMatchObject(KEY_MISSING);
  expect(uploads(proxy)).toEqual([]);
  outdated.setKeys(vault.keys);
  await held.saved("relay");
  expect(await readWith(held.name, vault.keys.slice(0, 1))).toBe("new");
});

test.each([1, 100])(
  "after a restart, %i new notes wait until a workspace on slow storage has tried its keys",
  async (count) => {
    const [{ vault, notes }, proxy] = [await team(), await startProxy(relay)];
    // These names sort before those of the rotated notes.
    const fresh = Array.from({ length: count }, (_, index) => `${vault.scope}${index}`);
    const files = fileStorage(temporaryFolder());
    const options = { ...device(proxy), storage: files, vault: new Vault(vault.scope, vault.keys) };
    const before = await workspace(vault.scope, options);
    await before.synced();
    before.offline(true);
    await write(before, fresh, "new");
    await before.close();
    await vault.rotate(notes, { storeKeys: async () => {} });

    // Another name gives the same folder a new client.
    const storage = { name: `${files.name}-restarted`, open: async (namespace) => slowed(await files.open(namespace)) };
    const after = await openWorkspace(vault.scope, { ...options, storage });
    while (refused(after).length < count + 2 && uploads(proxy).length === 0) await delay(10);
    expect(uploads(proxy)).toEqual([]);
  },
);

test("a new device with a wrong key keeps the note that it writes before its first listing", async () => {
  const [{ vault, a, b, fresh }, proxy] = [await team(), await startProxy(relay)];
  const notes = await openWorkspace(vault.scope, {
    ...device(proxy),
    storage: fileStorage(temporaryFolder()),
    vault: new Vault(vault.scope, [generateKey()]),
  });
  const doc = await notes.open(fresh);
  doc.text("body").insert(0, "Welcome");
  await doc.close();
  await eventually(() => expect(refused(notes)).toEqual([a, b, fresh]));
  expect(uploads(proxy)).toEqual([]);
});

test.each(["workspace", "document"])("closing the unreadable %s does not end the hold", async (target) => {
  const [{ vault, a, fresh }, proxy] = [await team(), await startProxy(relay)];
  const options = { ...device(proxy), vault: new Vault(vault.scope, [generateKey()]) };
  const doc = await syncedDoc(fresh, options);
  const unreadable = await (target === "workspace" ? workspace(vault.scope, options) : open(a, options));
  await expect(unreadable.synced()).rejects.toMatchObject(KEY_MISSING);
  await unreadable.close();
  await expect(doc.text("body").insert(0, "new").saved("relay", { rejectOnRefusal: true })).rejects.toMatchObject(
    KEY_MISSING,
  );
  expect(uploads(proxy)).toEqual([]);

  options.vault.setKeys(vault.keys);
  await doc.saved("relay");
  expect(await readWith(fresh, vault.keys)).toBe("new");
});

test("a note that is closed offline during a hold stays in the outbox", async () => {
  const [{ vault, a, fresh }, proxy] = [await team(), await proxyTo(relay)];
  const deviceWith = (keys) => ({ ...device(proxy), storage: fileStorage(temporaryFolder()), vault: keys });
  const [wrong, right] = [deviceWith(new Vault(vault.scope, [generateKey()])), deviceWith(vault)];
  const unreadable = await open(a, wrong);
  await expect(unreadable.synced()).rejects.toMatchObject(KEY_MISSING);
  proxy.goDown();
  await eventually(() => expect(unreadable.status.state).not.toBe("online"));
  const docs = [await open(fresh, wrong), await open(`${fresh}-too`, right)];
  for (const doc of docs) doc.text("body").insert(0, "new");
  for (const doc of [unreadable, ...docs]) await doc.close();

  proxy.isDown = false;
  // The other device closed later, so its upload marks the time by which the first would have happened.
  await expect.poll(() => unsent(right), { timeout: 60_000 }).toEqual([]);
  expect(await unsent(wrong)).toEqual([fresh]);
});

test("a stray note stops no uploads, and can be discarded without its key", async () => {
  const { vault, notes, a, fresh } = await team();
  const stray = `${vault.scope}stray`;
  await append(await openDoc(stray, { ...device(relay), vault: new Vault(vault.scope, [generateKey()]) }), "stray");
  await eventually(() => expect(refused(notes)).toEqual([stray]));
  for (const name of [a, fresh]) {
    const doc = await notes.open(name);
    await append(doc, "!");
    await doc.close();
  }
  await expect(notes.delete(stray)).rejects.toMatchObject(KEY_MISSING);
  await notes.delete(stray, { discard: true });
  await notes.synced();
  expect([notes.names().includes(stray), refused(notes), await readWith(stray, vault.keys)]).toEqual([false, [], ""]);
});

test("a wrong key downloads each note once, and its new note waits until they are discarded", async () => {
  const [{ vault, a, b, fresh }, proxy] = [await team(), await startProxy(relay)];
  const [wrong, downloads] = [new Vault(vault.scope, [generateKey()]), [] as number[]];
  proxy.rewrite = (message) => {
    downloads.push(...[TAG.documents, TAG.delta].filter((tag) => tag === message[0]));
    return [message];
  };
  const notes = await openWorkspace(vault.scope, {
    ...device(proxy),
    storage: fileStorage(temporaryFolder()),
    vault: wrong,
  });
  await eventually(() => expect(refused(notes)).toEqual([a, b]));
  await write(notes, [fresh], "new");
  await eventually(() => expect(refused(notes)).toEqual([a, b, fresh]));
  expect([downloads, uploads(proxy)]).toEqual([[TAG.documents], []]);

  for (const name of [a, b]) await notes.delete(name, { discard: true });
  await eventually(() => expect(notes.status.synced).toBe(true));
  expect(await readWith(fresh, wrong.keys)).toBe("new");
});

test.each([false, true])("reseal replaces a change under a lost key (with an unsent edit: %s)", async (hasEdit) => {
  const { vault, name } = newVault();
  const [doc, { keys }] = [await syncedDoc(name, { ...device(relay), vault }), vault];
  await append(doc, "one");
  vault.setKeys([generateKey(), ...keys]);
  await append(doc, " two");
  vault.setKeys([generateKey(), ...keys]);
  if (hasEdit)
    await expect(doc.text("body").insert(7, "!").saved("relay", { rejectOnRefusal: true })).rejects.toMatchObject(
      KEY_MISSING,
    );
  await reseal(doc);
  expect(await readWith(name, vault.keys.slice(0, 1))).toBe(hasEdit ? "one two!" : "one two");
});

test("a discard without the key also removes what this device had read", async () => {
  const { vault, notes, a } = await team();
  const other = new Vault(vault.scope, [generateKey(), ...vault.keys]);
  const theirs = await syncedDoc(a, { ...device(relay), vault: other });
  await append(theirs, "!?");
  await eventually(() => expect(refused(notes)).toEqual([a]));
  await notes.delete(a, { discard: true });
  await notes.synced();
  expect(await readWith(a, vault.keys)).toBe("");

  // This edit is anchored to a tombstone that the relay's log lacks.
  await eventually(() => expect(body(theirs)).toBe(""));
  await append(theirs, "again");
  expect(await readWith(a, other.keys)).toBe("again");
});

test("reseal does not return to a key that an earlier list had behind a newer one", async () => {
  const { vault, name } = newVault();
  const old = vault.keys;
  vault.setKeys([generateKey(), ...old]);
  const doc = await syncedDoc(name, { ...device(relay), vault });
  await append(doc, "text");
  vault.setKeys(old);
  await expect(reseal(doc)).rejects.toMatchObject(KEY_MISSING);
  await expect(readWith(name, old)).rejects.toMatchObject(KEY_MISSING);
});

test("setKeys takes back the rotation of an earlier session", async () => {
  const [{ vault, name }, folder, key] = [newVault(), temporaryFolder(), generateKey()];
  const [options, staged] = [{ ...device(relay), storage: fileStorage(folder) }, [...vault.keys, key]];
  const first = await open(name, { ...options, vault });
  vault.setKeys([key, ...vault.keys]);
  await append(first, "one");
  await first.close();
  await released(folder);

  const later = new Vault(vault.scope, staged);
  const doc = await openDoc(name, { ...options, vault: later });
  later.setKeys(staged);
  await reseal(doc);
  expect(await readWith(name, staged.slice(0, 1))).toBe("one");
});

test("the first edit of a large, resealed note downloads no record", async () => {
  const [{ vault, name }, folder, proxy] = [newVault(), temporaryFolder(), await startProxy(relay)];
  const options = { ...device(proxy), storage: fileStorage(folder), vault };
  const notes = await workspace(vault.scope, options);
  await write(notes, [name], "x".repeat(50_000));
  await notes.synced();
  await reseal(notes);
  await notes.close();
  await released(folder);

  let bytes = 0;
  proxy.rewrite = (message) => {
    bytes += message.length;
    return [message];
  };
  await append(await syncedDoc(name, options), "y");
  expect(bytes).toBeLessThan(5_000);
});

test("two erasures that cross lead to a state without either text", async () => {
  const [{ vault, name }, proxy] = [newVault(), await startProxy(relay)];
  const ada = await openDoc(name, { ...device(proxy), vault });
  for (const text of ["left", "right"]) await ada.text(text).insert(0, "x".repeat(5_000)).saved("relay");
  const bob = await syncedDoc(name, { ...device(relay), vault });
  const states = () => uploads(proxy).filter((message) => message[2] === SEALED && message[3] === 1);
  const [held, before] = [[] as Buffer[], states().length];
  proxy.rewrite = (message) => {
    held.push(message);
    return states().length > before ? held.splice(0) : [];
  };
  await bob.erase(bob.text("right")).saved("relay");
  await ada.erase(ada.text("left")).saved("relay");
  await eventually(async () => {
    const response = await fetch(
      `http://127.0.0.1:${relay.port}/api/documents?deleted=show&prefix=${encodeURIComponent(name)}`,
    );
    expect((await response.json()).documents[0].bytes).toBeLessThan(2_000);
  });
});

test("changesSince and undo survive a state that replaces the missed changes", async () => {
  const { vault, name } = newVault();
  const mine = await openDoc(name, { ...device(relay), vault });
  const myUndo = mine.undoManager();
  await append(mine, "Hello world");
  const visit = mine.version();
  mine.offline(true);
  const theirs = await syncedDoc(name, { ...device(relay), vault });
  const theirUndo = theirs.undoManager();
  theirs.text("body").delete(2, 3);
  theirUndo.undo();
  theirs.text("body").delete(8, 3);
  await reseal(theirs);

  mine.offline(false);
  await mine.synced();
  const { complete, containers } = mine.changesSince(visit);
  expect(complete).toBe(true);
  expect(containers[0].differences).toContainEqual(expect.objectContaining({ type: "remove", at: 8, count: 3 }));
  myUndo.undo();
  expect(body(mine)).toBe("");
});

test.each<[string, (doc: Doc) => Promise<unknown>]>([
  [
    "a row with a counter",
    async (doc) => {
      const rows = createCollection(mapCollectionOptions({ map: doc.map("rows"), containers: { amount: "counter" } }));
      await rows.preload();
      await rows.insert({ id: "rent", amount: 137 }).when("settled");
    },
  ],
  [
    "an import with an empty root",
    (doc) => {
      const ydoc = new Y.Doc();
      ydoc.getText("empty");
      ydoc.getMap("meta").set("title", "Plan");
      return importYjs(doc, ydoc);
    },
  ],
])("under two keys, %s gives replica IDs without a common half", async (_, edit) => {
  const { vault, name } = newVault();
  const halves = async (keys: readonly string[]) => {
    const doc = await openDoc(name, { namespace: device(relay).namespace, vault: new Vault(name, keys) });
    await edit(doc);
    const version = Buffer.from(doc.version());
    // A version is a count, and then eight bytes of replica ID and a small number for each writer.
    const all = Array.from({ length: version[0] * 2 }, (_half, at) => version.readUint32LE(1 + 4 * at + (at >> 1)));
    return new Set(all.filter((half) => half !== IMPORT_TAG));
  };
  const [first, same, other] = [await halves(vault.keys), await halves(vault.keys), await halves([generateKey()])];
  expect([...first].filter((half) => same.has(half)).length).toBeGreaterThan(1);
  expect([...first].filter((half) => other.has(half))).toEqual([]);
});
