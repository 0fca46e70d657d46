/** Whose copies a call gets, and which relay may have them. */
import { createRequire } from "node:module";
import { expect, onTestFinished, test } from "vitest";

import { destroy, list, open, unsent, wipe, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { dump, temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";

const { signingKey, startRelay } = createRequire(import.meta.filename)("../../relay/e2e/support.mjs");

const relay = await historyRelay();
const newStorage = () => fileStorage(temporaryFolder());
const keylessRelay = (...args: string[]) => startRelay({ after: onTestFinished }, args);
/** Has Ada's claims, and the signature of another key. */
const forged = (claims = {}) => signingKey().token({ docs: [{ prefix: "", right: "write" }], ...claims });
const inSeconds = (seconds: number) => Math.floor(Date.now() / 1000) + seconds;
const failing = () => Promise.reject(new Error("status 503"));
const body = (doc) => doc.text("body").toString();
const write = (text) => (doc) => doc.text("body").insert(0, text);
const upload = (text) => (doc) => write(text)(doc).saved("relay");
const onRelay = async (server, name) => JSON.parse((await server.request(`/api/documents/${name}`)).text).body;

async function visit(name, options, use) {
  const doc = await open(name, options);
  doc.on("error", () => undefined);
  try {
    return await use(doc);
  } finally {
    await doc.close();
  }
}

async function keep(name, options) {
  const doc = await open(name, options);
  doc.on("error", () => undefined);
  onTestFinished(() => doc.close());
  return doc;
}

test("a visitor without a token gets the guest's copies", async () => {
  const [name, device] = ["visitor/diary", { relay: relay.url, storage: newStorage() }];
  await visit(name, { ...device, token: tokenOf("ada") }, upload("private"));
  expect([await visit(name, device, body), await list(device)]).toEqual(["", []]);
  const notes = await workspace("visitor/", device);
  notes.on("error", () => undefined);
  onTestFinished(() => notes.close());
  expect(notes.names()).toEqual([]);
});

test("without a namespace, a failing token function selects no copy", async () => {
  const device = { relay: relay.url, storage: newStorage() };
  await expect(open("unknown/a", { ...device, token: failing })).rejects.toMatchObject({ code: "TOKEN_FAILED" });
  await expect(workspace("unknown/", { ...device, token: failing })).rejects.toMatchObject({ code: "TOKEN_FAILED" });
  await visit("unknown/a", { ...device, token: () => tokenOf("ada") }, upload("private"));
  expect(await list(device)).toEqual([]);
});

test("a failing token function leaves a namespace offline", async () => {
  let [calls, isDown] = [0, true];
  const token = () => (calls++, isDown ? failing() : tokenOf("ada"));
  const doc = await keep("outage", { relay: relay.url, token, namespace: "ada", storage: newStorage() });
  const codes = new Set();
  doc.on("error", ({ code }) => codes.add(code));
  doc.on("status", ({ refusal }) => refusal && codes.add(`refusal ${refusal.code}`));
  const synced = doc.synced();
  await expect.poll(() => calls).toBeGreaterThan(2);
  expect([[...codes], doc.status.state]).toEqual([["TOKEN_FAILED"], "offline"]);
  isDown = false;
  await synced;
});

test("a namespace with the user's name takes over that user's copies, edits and files", async () => {
  const [proxy, storage] = [await proxyTo(relay), newStorage()];
  const [ada, bob] = ["ada", "bob"].map((user) => ({ relay: proxy.url, storage, token: tokenOf(user) }));
  await visit("moved/synced", ada, upload("synced"));
  await visit("moved/other", bob, upload("Bob's"));
  await visit("moved/unsent", ada, async (doc) => {
    proxy.goDown();
    write("unsent")(doc);
    doc.map("files").set("photo", await doc.attach(new Blob(["pixels"])));
  });

  const offline = { ...ada, namespace: "ada", token: failing };
  expect(await visit("moved/synced", offline, body)).toBe("synced");
  expect([await list(offline), await unsent(offline)]).toEqual([["moved/synced", "moved/unsent"], ["moved/unsent"]]);
  expect([await list(ada), await list(bob)]).toEqual([[], ["moved/other"]]);

  proxy.isDown = false;
  await keep("moved/synced", { ...ada, namespace: "ada" });
  await expect.poll(() => unsent(offline)).toEqual([]);
  const copy = await relay.join("moved/unsent", "ada");
  await copy.synced();
  const photo = await copy.attachment(copy.map("files").get("photo"), { wait: false });
  expect([body(copy), await photo.text()]).toEqual(["unsent", "pixels"]);
});

test.each([
  ["memory", () => ({})],
  ["a folder", () => ({ storage: newStorage() })],
  ["a namespace", () => ({ namespace: "server" })],
])("a refused token neither joins nor replaces a login in %s", async (kind, where) => {
  const [name, server] = [`server/${kind}`, { relay: relay.url, ...where() }];
  const valid = await keep(name, { ...server, token: tokenOf("ada") });
  await upload("private")(valid);
  for (const token of [forged(), forged({ exp: inSeconds(7200) }), tokenOf("ada", "write", { exp: inSeconds(-600) })]) {
    await expect(open(name, { ...server, token })).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
    await expect(workspace("server/", { ...server, token: () => token })).rejects.toMatchObject({
      code: "UNAUTHENTICATED",
    });
  }
  await upload("still ")(valid);
  expect(await keep(name, { ...server, token: tokenOf("ada", "write", { exp: inSeconds(7200) }) })).toBe(valid);
});

test("only an accepted token opens stored copies, also while the relay is down", async () => {
  const [proxy, folder, token] = [await proxyTo(relay), temporaryFolder(), tokenOf("ada")];
  const server = { relay: proxy.url, storage: fileStorage(folder) };
  await visit("stored", { ...server, token }, upload("private"));
  await expect(open("stored", { ...server, token: forged() })).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
  await expect(list({ ...server, token: forged() })).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
  proxy.goDown();
  await expect(open("stored", { ...server, token: forged() })).rejects.toMatchObject({ code: "OFFLINE" });
  // Under another name, this process knows of the token only what the folder has stored.
  const restarted = { name: `again ${server.storage.name}`, open: (namespace) => server.storage.open(namespace) };
  expect(await visit("stored", { ...server, storage: restarted, token }, body)).toBe("private");
  expect(dump(folder)).not.toContain(token.split(".")[2]);
});

test("without a relay, only a token that was accepted selects a user's synced copies", async () => {
  const [storage, token] = [newStorage(), tokenOf("ada")];
  await visit("relayless", { relay: relay.url, storage, token }, upload("private"));
  const caller = { storage, token: forged() };
  for (const call of [
    () => open("relayless", caller),
    () => workspace("", caller),
    () => list(caller),
    () => unsent(caller),
    () => destroy("relayless", { ...caller, discardUnsent: true }),
  ])
    await expect(call()).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
  expect(await visit("relayless", { storage, token }, body)).toBe("private");
});

test("a user who has never had a relay needs no accepted token", async () => {
  const device = { storage: newStorage(), token: tokenOf("ada") };
  await visit("local", device, write("text"));
  expect(await visit("local", device, body)).toBe("text");
});

test("setToken passes a guest's document to a user only once the relay accepts the token", async () => {
  const server = { relay: relay.url, storage: newStorage() };
  await visit("adopted", { ...server, token: tokenOf("ada") }, upload("private"));
  const doc = await keep("adopted", server);
  doc.setToken(forged());
  await expect(doc.synced()).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
  expect(body(doc)).toBe("");
  doc.setToken(tokenOf("ada"));
  await doc.synced();
  expect(body(doc)).toBe("private");
});

test.each([
  ["memory", () => ({})],
  ["a folder", () => ({ storage: newStorage() })],
])("a stranger's refused edit in %s does not upload as the next user's", async (kind, where) => {
  const [name, server] = [`stranger ${kind}/note`, { relay: relay.url, ...where() }];
  await visit(name, server, write("stranger")).catch(() => undefined);
  const ada = { ...server, token: tokenOf("ada") };
  const notes = await workspace(`stranger ${kind}/`, ada);
  onTestFinished(() => notes.close());
  await notes.synced();
  expect(notes.names()).toEqual([]);
  await visit(name, ada, upload("Ada"));
  await notes.synced();
  expect(await visit(name, { relay: relay.url, storage: "memory", token: tokenOf("ben") }, body)).toBe("Ada");
});

test("setToken passes a guest's closed documents to the user", async () => {
  const notes = await workspace("passed/", { relay: relay.url, storage: newStorage() });
  onTestFinished(() => notes.close());
  notes.on("error", () => undefined);
  await notes.update(["passed/note"], write("guest"));
  notes.setToken(tokenOf("ada"));
  await notes.synced();
  expect(await visit("passed/note", { relay: relay.url, token: tokenOf("ben") }, body)).toBe("guest");
});

test("a token with fewer rights does not get what the same user's other token has stored", async () => {
  const server = { relay: relay.url, storage: newStorage() };
  const wide = await workspace("narrow/", { ...server, token: tokenOf("ada") });
  await wide.update(["narrow/open", "narrow/secret"], (doc, name) => write(name)(doc));
  await wide.synced();
  await wide.close();
  const only = (prefix) => ({ ...server, token: tokenOf("ada", "read", { docs: [{ prefix, right: "read" }] }) });

  for (const options of [{}, { waitForDownload: false }]) {
    await expect(open("narrow/secret", { ...only("narrow/open"), ...options })).rejects.toMatchObject({
      code: "FORBIDDEN",
    });
    const none = await workspace("narrow/", { ...only("other/"), ...options });
    onTestFinished(() => none.close());
    expect(none.names()).toEqual([]);
  }
  const notes = await workspace("narrow/", { ...only("narrow/open"), summarize: body });
  onTestFinished(() => notes.close());
  notes.on("error", () => undefined);
  expect([notes.names(), [...notes.summaries().keys()].filter((it) => it !== "narrow/open")]).toEqual([
    ["narrow/open"],
    [],
  ]);
  await expect(notes.read("narrow/secret")).rejects.toMatchObject({ code: "FORBIDDEN" });
  await expect(notes.open("narrow/secret")).rejects.toMatchObject({ code: "FORBIDDEN" });
  expect(await notes.read("narrow/open")).toEqual({ body: "narrow/open" });
  expect(await visit("narrow/secret", { ...server, token: tokenOf("ada") }, body)).toBe("narrow/secret");
});

test("a sign-out that forgets its storage rejects", async () => {
  const device = { namespace: "forgetful", storage: newStorage() };
  await visit("note", device, write("private"));
  for (const call of [wipe, unsent, (options) => destroy("note", options)])
    await expect(call({ namespace: "forgetful" })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  expect(await list(device)).toEqual(["note"]);
});

test("an unrelated relay gets no document or file, although it has the same seed", async () => {
  const [home, other, storage] = [await keylessRelay(), await keylessRelay(), newStorage()];
  const seeded = (text) => (doc) => (doc.seed("start", write(".")), upload(text)(doc));
  await visit("note", { relay: home.url, storage }, seeded("private"));
  await visit("note", { relay: other.url, namespace: "colleague" }, seeded("public"));
  await visit("note", { relay: other.url, storage }, async (doc) => {
    write("very ")(doc);
    doc.map("files").set("photo", await doc.attach(new Blob(["pixels"])));
    await expect(doc.synced()).rejects.toMatchObject({ code: "UNRELATED_RELAY", message: /newRelay/ });
    expect(body(doc)).toBe("very private.");
  });

  // The edit waits in the outbox, and does not stop the other relay's own documents.
  const own = await keep("own", { relay: other.url, storage });
  await upload("own")(own);
  const files = JSON.parse((await other.request("/api/attachments?document=note")).text).attachments ?? [];
  expect([await onRelay(other, "note"), files]).toEqual(["public.", []]);
  await visit("note", { relay: home.url, storage }, (doc) => doc.saved("relay"));
  expect(await onRelay(home, "note")).toBe("very private.");
});

test("a downloaded copy that was never opened stays away from an unrelated relay", async () => {
  const [home, other, storage] = [await keylessRelay(), await keylessRelay(), newStorage()];
  await visit("bulk/a", { relay: home.url, namespace: "author" }, upload("private"));
  const notes = await workspace("bulk/", { relay: home.url, storage });
  await notes.synced();
  await notes.close();
  const doc = await keep("bulk/a", { relay: other.url, storage });
  await expect(doc.synced()).rejects.toMatchObject({ code: "UNRELATED_RELAY" });
  expect(await keep("bulk/a", { relay: other.url, storage, newRelay: true })).toBe(doc);
  await expect.poll(() => onRelay(other, "bulk/a")).toBe("private");
});

/** A storage with a document that it has uploaded and one that it has only downloaded, and an empty relay. */
async function beforeMove() {
  const [home, other, storage] = [await keylessRelay(), await keylessRelay(), newStorage()];
  await visit("move/own", { relay: home.url, storage }, upload("own"));
  await visit("move/bulk", { relay: home.url, namespace: "mover" }, upload("bulk"));
  const notes = await workspace("move/", { relay: home.url, storage });
  await notes.synced();
  await notes.close();
  return { other, storage };
}

test("a moved document is saved once the new relay has it", async () => {
  const { other, storage } = await beforeMove();
  for (const text of ["own", "bulk"]) {
    await visit(`move/${text}`, { relay: other.url, storage, newRelay: true }, (doc) => doc.saved("relay"));
    expect(await onRelay(other, `move/${text}`)).toBe(text);
  }
  expect(await unsent({ storage })).toEqual([]);
});

test("a saved document stays sent if it closes before the first comparison with its relay", async () => {
  const { other, storage } = await beforeMove();
  const proxy = await proxyTo(other);
  let [disk, isCompared] = [Promise.resolve(), false];
  const transact = (connection) => async (run) => {
    await disk;
    await connection.transact(async (reader) => {
      const changes = await run(reader);
      isCompared ||= [...changes.keys()].some((key) => key.startsWith("$cmp!") && key.includes(proxy.url));
      return changes;
    });
  };
  const slow = {
    name: `slow ${storage.name}`,
    async open(namespace) {
      const connection = await storage.open(namespace);
      const [tryLock, close] = [(name) => connection.tryLock(name), () => connection.close()];
      return { transact: transact(connection), tryLock, close };
    },
  };
  let resumeDisk;
  proxy.hold();
  await visit("move/own", { relay: proxy.url, storage: slow, newRelay: true }, (doc) => {
    disk = new Promise((resolve) => (resumeDisk = resolve));
    proxy.release();
    return doc.saved("relay");
  });
  // A second upload would get no acknowledgement.
  proxy.hold();
  resumeDisk();
  await expect.poll(() => isCompared).toBe(true);
  const names = await unsent({ storage: slow });
  proxy.release();
  expect(names).toEqual([]);
});

test("a moved workspace is unsent until the new relay has it, also in a later session", async () => {
  const { other, storage } = await beforeMove();
  const proxy = await proxyTo(other);
  proxy.goDown();
  await (await workspace("move/", { relay: proxy.url, storage, newRelay: true })).close();
  expect(await unsent({ storage })).toEqual(["move/bulk", "move/own"]);
  await expect(wipe({ storage })).rejects.toMatchObject({ names: ["move/bulk", "move/own"] });

  proxy.isDown = false;
  const notes = await workspace("move/", { relay: proxy.url, storage });
  await notes.synced();
  await notes.close();
  expect([await onRelay(other, "move/own"), await onRelay(other, "move/bulk")]).toEqual(["own", "bulk"]);
  expect(await unsent({ storage })).toEqual([]);
});

test("a linked relay gets the edits", async () => {
  const [home, storage] = [await keylessRelay(), newStorage()];
  const peer = await keylessRelay("--peer", home.url);
  await visit("note", { relay: home.url, storage }, upload("text"));
  await expect.poll(() => onRelay(peer, "note")).toBe("text");
  await visit("note", { relay: peer.url, storage }, upload("more "));
  await expect.poll(() => onRelay(home, "note")).toBe("more text");
});
