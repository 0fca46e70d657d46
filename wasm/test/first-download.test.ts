// What only the package has of the wait for a first download. The contract suite tests the rest on both clients.
import { createCollection } from "@tanstack/db";
import { expect, onTestFinished, test } from "vitest";

import { open, randomId, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";
import { workspaceCollectionOptions } from "driftwood-sync/tanstack";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";

const relay = await historyRelay();
const newDevice = (url = relay.url) => ({ relay: url, token: tokenOf("ada"), storage: fileStorage(temporaryFolder()) });

async function closing(opening) {
  const opened = await opening;
  onTestFinished(() => opened.close());
  return opened;
}

async function publish(name, title) {
  const doc = await open(name, newDevice());
  await doc.map("meta").set("title", title).saved("relay");
  await doc.close();
}

test("a stored document, a fresh name and the opt-out do not wait for a silent relay", async () => {
  const proxy = await proxyTo(relay);
  const device = newDevice(proxy.url);
  const writer = await open("quick/stored", device);
  await writer.map("meta").set("title", "Stored").saved("relay");
  await writer.close();

  proxy.hold();
  let isWaiting = true;
  const waiting = closing(open("quick/unknown", device)).finally(() => (isWaiting = false));
  const opened = await Promise.all([
    closing(open("quick/stored", device)),
    closing(open(`quick/${randomId()}`, device)),
    closing(open("quick/other", { ...device, waitForDownload: false })),
    closing(workspace("quick/", { ...device, waitForDownload: false })),
  ]);
  expect([isWaiting, ...opened.map(({ status }) => status.loaded)]).toEqual([true, true, false, false, false]);
  expect((await waiting).status.loaded).toBe(false);
});

test("a random name is fresh only for its first use", async () => {
  const name = `once/${randomId()}`;
  await publish(name, "First");
  expect((await closing(open(name, newDevice()))).toJSON()).toEqual({ meta: { title: "First" } });
});

test("a random name is not fresh once a backend may have created its document", async () => {
  const name = `backend/${randomId()}`;
  const changes = [{ op: "set", at: ["meta"], key: "title", value: "Posted" }];
  await relay.request(`/api/documents/${name}`, tokenOf("backend"), { changes });
  expect((await closing(open(name, newDevice()))).toJSON()).toEqual({ meta: { title: "Posted" } });
});

test("a blocked thread does not count as a silent relay", async () => {
  await publish("blocked/a", "Here");
  const proxy = await proxyTo(relay);
  const device = newDevice(proxy.url);
  await closing(open("blocked/home", device));
  proxy.hold();
  const early = await closing(open("blocked/a", { ...device, waitForDownload: false }));
  const opening = closing(open("blocked/a", device));
  await new Promise((resolve) => setImmediate(resolve));
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2_500);
  proxy.release();
  expect([await opening, early.toJSON()]).toEqual([early, { meta: { title: "Here" } }]);
});

test("a refusal during the wait reaches the listeners that the app adds afterwards", async () => {
  const device = { ...newDevice(), token: "forged", namespace: "refused" };
  for (const opening of [() => open("refused/a", device), () => workspace("refused/", { ...device, token: "other" })]) {
    const opened = await closing(opening());
    const error = new Promise((resolve) => opened.on("error", resolve));
    expect([opened.status.loaded, await error]).toMatchObject([false, { code: "UNAUTHENTICATED" }]);
  }
});

test("read downloads a listed document, and finds one that the listing does not show yet", async () => {
  await publish("read/listed", "Listed");
  const notes = await closing(workspace("read/", { ...newDevice(), keep: "opened" }));
  expect([notes.names(), await notes.read("read/listed", { waitForDownload: false })]).toEqual([
    ["read/listed"],
    undefined,
  ]);
  expect(await notes.read("read/listed")).toEqual({ meta: { title: "Listed" } });
  await publish("read/new", "New");
  expect([await notes.read("read/new"), await notes.read("read/none")]).toEqual([
    { meta: { title: "New" } },
    undefined,
  ]);
});

test("a workspace collection on a new device is ready with its rows", async () => {
  await Promise.all(["a", "b"].map((id) => publish(`rows/${id}`, id)));
  const documents = await closing(workspace("rows/", { ...newDevice(), summarize: ({ meta }) => meta }));
  const rows = createCollection(workspaceCollectionOptions({ workspace: documents, map: "meta" }));
  onTestFinished(() => rows.cleanup());
  await rows.preload();
  expect([...rows.keys()].toSorted()).toEqual(["a", "b"]);
});

test("a slow token function does not count as a silent relay", async () => {
  await publish("slow/a", "Here");
  const token = () => new Promise((resolve) => setTimeout(resolve, 3_000, tokenOf("ada")));
  const device = () => ({ ...newDevice(), namespace: "ada", token });
  const returning = device();
  await (await workspace("slow/", { ...returning, token: tokenOf("ada") })).close();
  await publish("slow/b", "Later");
  const update = async () => {
    const [notes, seen] = [await closing(workspace("slow/", returning)), []];
    await notes.update(["slow/b"], (doc) => seen.push(doc.toJSON()));
    return seen;
  };
  const [doc, notes, seen] = await Promise.all([
    closing(open("slow/a", device())),
    closing(workspace("slow/", device())).then((opened) => opened.names()),
    update(),
  ]);
  expect([doc.toJSON(), notes, seen]).toEqual([
    { meta: { title: "Here" } },
    ["slow/a", "slow/b"],
    [{ meta: { title: "Later" } }],
  ]);
});

test("a relay that has opened the connection gets more than two seconds for the rest of the handshake", async () => {
  await publish("distant/a", "Real");
  const proxy = await proxyTo(relay);
  const opening = closing(open("distant/a", { ...newDevice(proxy.url), namespace: "ada" }));
  // The upgrade passes at once.
  let requests = 0;
  proxy.hold(() => {
    proxy.delayMs = requests++ === 0 ? 0 : 2_600;
    return false;
  });
  const doc = await opening;
  expect([doc.status.loaded, doc.toJSON()]).toEqual([true, { meta: { title: "Real" } }]);
});

/** A device that is connected, and whose requests on that connection are held back until the proxy cuts it. */
async function beforeCut(connect) {
  const proxy = await proxyTo(relay);
  const device = newDevice(proxy.url);
  const connected = await closing(connect(device));
  await connected.synced();
  const cut = () => {
    proxy.goDown();
    proxy.isDown = false;
  };
  proxy.hold((number) => (number === 1 && cut(), number === 1));
  return { device, connected };
}

test("a wait survives the loss of its connection", async () => {
  await publish("cut/a", "Here");
  const content = { meta: { title: "Here" } };
  const home = (device) => open("home", device);
  const doc = await closing(open("cut/a", (await beforeCut(home)).device));
  expect([doc.status.loaded, doc.toJSON()]).toEqual([true, content]);
  const notes = await closing(workspace("cut/", (await beforeCut(home)).device));
  expect([notes.status.loaded, notes.names()]).toEqual([true, ["cut/a"]]);
  const { connected } = await beforeCut((device) => workspace("cut/", { ...device, keep: "opened" }));
  expect(await connected.read("cut/a")).toEqual(content);
});

test("a wait ends if the relay cuts every connection", async () => {
  const proxy = await proxyTo(relay);
  const requests = new Set();
  // The upgrade passes, and the first message cuts the connection.
  proxy.hold((number) => {
    if (!requests.has(number)) return !requests.add(number);
    proxy.goDown();
    proxy.isDown = false;
    return true;
  });
  const doc = await closing(open("cut/always", { ...newDevice(proxy.url), namespace: "ada" }));
  expect([doc.status.loaded, doc.status.state]).toEqual([false, "offline"]);
});

test("read of a listed document that is not downloaded rejects while no relay answers", async () => {
  await publish("lacking/a", "Here");
  const proxy = await proxyTo(relay);
  const notes = await closing(workspace("lacking/", { ...newDevice(proxy.url), keep: "opened" }));
  proxy.hold();
  await expect(notes.read("lacking/a")).rejects.toMatchObject({ code: "OFFLINE" });
  proxy.goDown();
  await expect(notes.read("lacking/a")).rejects.toMatchObject({ code: "OFFLINE" });
  expect([await notes.read("lacking/a", { waitForDownload: false }), await notes.read("lacking/none")]).toEqual([
    undefined,
    undefined,
  ]);
});

test("a server's workspace hides the copies that the same user's wider token has opened", async () => {
  const wide = newDevice();
  const store = async (name) => {
    const doc = await open(name, wide);
    await doc.map("meta").set("title", name).saved("relay");
    await doc.close();
  };
  await Promise.all(["rights/public", "rights/secret"].map(store));
  const token = tokenOf("ada", "read", { docs: [{ name: "rights/public", right: "read" }] });
  const notes = await closing(workspace("rights/", { ...wide, token, summarize: ({ meta }) => meta.title }));
  notes.on("error", () => undefined);
  expect([notes.names(), [...notes.summaries().values()]]).toEqual([["rights/public"], ["rights/public"]]);
  await expect(notes.read("rights/secret")).rejects.toMatchObject({ code: "FORBIDDEN" });

  const later = await closing(open("rights/later", wide));
  await later.map("meta").set("title", "Later").saved("relay");
  await expect(notes.read("rights/later", { waitForDownload: false })).rejects.toMatchObject({ code: "FORBIDDEN" });
});
