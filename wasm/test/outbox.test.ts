import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";

import { open, unsent, wipe, workspace } from "driftwood-sync";
import "driftwood-sync/attachments";
import { generateKey, Vault } from "driftwood-sync/encryption";
import { fileStorage } from "driftwood-sync/node";

import { released, temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";
import { closeLosingEdits } from "./teardown.js";

const relay = await historyRelay();
const eventually = (read) => expect.poll(read, { timeout: 60_000 });
const newStorage = () => fileStorage(temporaryFolder());
const online = (options) => ({ relay: relay.url, token: tokenOf("ada"), ...options });
const write = (text) => (doc) => doc.text("body").insert(0, text);

async function visit(name, options, use) {
  const doc = await open(name, options);
  try {
    return await use(doc);
  } finally {
    await closeLosingEdits(doc);
  }
}

async function join(prefix, options) {
  const notes = await workspace(prefix, options);
  onTestFinished(() => notes.close());
  return notes;
}

async function attach(doc) {
  doc.map("files").set("photo", await doc.attach(new Blob(["pixels"])));
}

async function photoOn(name, options) {
  const doc = await relay.join(name, "ada", "write", options);
  await doc.synced();
  return (await doc.attachment(doc.map("files").get("photo"), { wait: false })).text();
}

/** Passes the changes of each writing transaction to `inspect`, which may refuse them. */
function inspected(storage, inspect) {
  const checked = (run) => async (reader) => {
    const changes = await run(reader);
    if (changes.size > 0) await inspect([...changes.keys()].join("\n"), changes);
    return changes;
  };
  const connect = async (namespace) => {
    const store = await storage.open(namespace);
    return { ...store, transact: (run) => store.transact(checked(run)) };
  };
  return { name: `inspected ${storage.name}`, open: connect };
}

test.each(["plain", "encrypted", "memory"])("what is closed offline is uploaded later: %s", async (kind) => {
  const proxy = await proxyTo(relay);
  const vault = kind === "encrypted" ? new Vault("later.e2ee/", [generateKey()]) : undefined;
  const name = `${vault?.scope ?? "later/"}${kind}`;
  const options = online({
    relay: proxy.url,
    namespace: "ada",
    vault,
    storage: kind === "memory" ? kind : newStorage(),
  });
  proxy.isDown = true;
  await visit(name, options, attach);
  expect(await unsent(options)).toEqual([name]);
  proxy.isDown = false;
  await eventually(() => unsent(options)).toEqual([]);
  expect(await photoOn(name, { vault })).toBe("pixels");
});

test("the offline switch outlasts the open documents, until it is switched on or wiped", async () => {
  const options = online({ storage: newStorage() });
  const stateOf = (name) => visit(name, options, (doc) => doc.status.state);
  await visit("switch/a", options, (doc) => (doc.offline(true), write("Draft")(doc)));
  expect([await stateOf("switch/b"), await unsent(options)]).toEqual(["offline", ["switch/a"]]);
  await visit("switch/b", options, (doc) => doc.offline(false));
  await eventually(() => unsent(options)).toEqual([]);
  await visit("switch/b", options, (doc) => doc.offline(true));
  await wipe(options);
  expect(await stateOf("switch/b")).not.toBe("offline");
});

test("switching back on uploads a waiting file, although the last document closes at once", async () => {
  const options = online({ storage: newStorage() });
  await visit("resumed/photo", options, (doc) => (doc.offline(true), attach(doc)));
  await visit("resumed/other", options, (doc) => doc.offline(false));
  await eventually(() => unsent(options)).toEqual([]);
  expect(await photoOn("resumed/photo")).toBe("pixels");
});

test("edits and files from before a relay are unsent until a workspace has uploaded them", async () => {
  const account = { namespace: "ada", storage: newStorage() };
  await visit("added/synced", online(account), (doc) => write("Old")(doc).saved("relay"));
  await visit("added/synced", account, write("New"));
  await visit("added/photo", account, attach);
  await visit("added/read", account, () => undefined);
  expect(await unsent(account)).toEqual(["added/photo", "added/synced"]);
  await (await join("added/", online(account))).synced();
  expect([await unsent(account), await photoOn("added/photo")]).toEqual([[], "pixels"]);
});

test("an acknowledgement under a new address ends what was unsent under the old one", async () => {
  const [old, options] = [await proxyTo(relay), online({ namespace: "ada", storage: newStorage() })];
  old.isDown = true;
  await visit("moved/a", { ...options, relay: old.url }, attach);
  await (await join("moved/", options)).synced();
  expect([await unsent(options), await photoOn("moved/a")]).toEqual([[], "pixels"]);
});

test("the file of a copied reference is queued before the reference is stored", async () => {
  const writes = [];
  const options = online({
    storage: inspected(newStorage(), (keys, changes) =>
      writes.push(keys + Buffer.concat([...changes.values()].filter(Boolean))),
    ),
  });
  const ref = await visit("copy/from", options, async (doc) => (await attach(doc), doc.map("files").get("photo")));
  const notes = await join("copy/", options);
  await notes.synced();
  const copy = (doc) => doc.map("files").set("photo", ref);
  await visit("copy/opened", options, copy);
  await notes.update(["copy/updated"], copy);
  for (const name of ["opened", "updated"]) {
    const queued = writes.findIndex((it) => new RegExp(`att-out.*${name}`).test(it));
    const stored = writes.findIndex((it) => it.includes("$commit") && it.includes(name) && it.includes(ref.sha256));
    expect(queued).toBeGreaterThan(-1);
    expect(queued).toBeLessThan(stored);
  }
});

test("edits reach the relay from a folder without any room, and their replica ID is not used again", async () => {
  let isFull = false;
  const folder = temporaryFolder();
  const storage = inspected(fileStorage(folder), () => {
    if (isFull) throw Object.assign(new Error("no space left"), { code: "STORAGE_FULL" });
  });
  const replica = await visit("full", online({ storage }), async (doc) => {
    await write("1")(doc).saved("relay");
    isFull = true;
    await write("2")(doc).saved("relay");
    isFull = false;
    return doc.replica;
  });
  await released(folder);
  expect(await visit("full", online({ storage }), (doc) => doc.replica)).not.toBe(replica);
});

test("a disk that fills up after a relay has lost its data fails no wait for that relay", async () => {
  const [checked, filled] = [Promise.withResolvers(), Promise.withResolvers()];
  let isEmptied = false;
  const storage = inspected(newStorage(), async (_, changes) => {
    if (!isEmptied || ![...changes].some(([key, value]) => key.includes("att-lost") && !value)) return;
    checked.resolve();
    await filled.promise;
    throw Object.assign(new Error("no space left"), { code: "STORAGE_FULL" });
  });
  const target = { port: relay.port };
  const proxy = await proxyTo(target);
  await visit("filling", online({ storage, relay: proxy.url }), async (doc) => {
    await write("1")(doc).saved("relay");
    target.port = (await historyRelay()).port;
    isEmptied = true;
    proxy.goDown();
    proxy.isDown = false;
    await checked.promise;
    const saved = write("2")(doc).saved("relay");
    await setImmediate();
    filled.resolve();
    await expect(saved).resolves.toBeUndefined();
  });
});

test("an empty document that has synced is loaded on a later visit, and is neither listed nor unsent", async () => {
  const [proxy, storage] = [await proxyTo(relay), newStorage()];
  const options = online({ relay: proxy.url, storage });
  await visit("empty/inbox", options, (doc) => doc.synced());
  proxy.goDown();
  const isLoaded = (name) => visit(name, options, (doc) => doc.status.loaded);
  expect([await isLoaded("empty/inbox"), await isLoaded("empty/other")]).toEqual([true, false]);
  expect([await unsent(options), (await join("empty/", options)).names()]).toEqual([[], []]);
});

test("a new token ends the refusals of the old one at once", async () => {
  const [name, editor] = ["rights/a", tokenOf("ben")];
  await write("Text")(await relay.join(name, "ada")).saved("relay");
  const as = (token) => online({ token, storage: newStorage() });
  const stranger = tokenOf("ben", "write", { docs: [{ prefix: "other/", right: "write" }] });

  await visit(name, as(stranger), async (doc) => {
    await expect(doc.synced()).rejects.toMatchObject({ code: "FORBIDDEN" });
    doc.setToken(tokenOf("ben", "write", { docs: [] }));
    await expect(doc.synced()).rejects.toMatchObject({ code: "FORBIDDEN" });
    doc.setToken(editor);
    await doc.synced();
  });
  await visit(name, as(tokenOf("ben", "read")), async (doc) => {
    const saved = () => doc.saved("relay", { rejectOnRefusal: true });
    write("More ")(doc);
    await expect(saved()).rejects.toMatchObject({ code: "FORBIDDEN" });
    doc.setToken(tokenOf("ben", "read", { jti: "still a reader" }));
    await expect(saved()).rejects.toMatchObject({ code: "FORBIDDEN" });
    doc.setToken(editor);
    await saved();
  });

  const refused = await join("rights/", as(stranger));
  await expect(refused.synced()).rejects.toMatchObject({ code: "FORBIDDEN" });
  refused.setToken(editor);
  await refused.synced();
  expect(refused.names()).toEqual([name]);

  for (const isOpen of [true, false]) {
    const notes = await join("rights/", as(tokenOf("ben", "read")));
    const doc = isOpen ? await notes.open(name) : undefined;
    await Promise.all([notes.synced(), doc?.synced()]);
    notes.setToken(editor);
    await notes.delete(name);
    await Promise.all([notes.restore(name), doc?.close()]);
    await notes.synced();
  }
});
