import { expect, test } from "vitest";

import { destroy, onSaving, open, wipe } from "driftwood-sync";

import { behindProxy, historyRelay, tokenOf } from "./history-relay.js";

const relay = await historyRelay("--quota", "full/:documents=1");
const admin = tokenOf("admin", "admin");
const eventually = (read) => expect.poll(read, { timeout: 60_000 });
const request = (path, method = "GET") =>
  fetch(`http://${relay.host}/api/${path}`, { method, headers: { authorization: `Bearer ${admin}` } });
const REJECT = { rejectOnRefusal: true };

test("saved rejects for a write that was discarded before the call", async () => {
  const doc = await relay.join("discarded", "guest", "read");
  await doc.synced();
  const write = doc.text("body").insert(0, "Mine");
  await doc.discardUnsent();
  await expect(write.saved("relay")).rejects.toMatchObject({ code: "DISCARDED" });
});

test("a purged document does not count as saved on the relay", async () => {
  const doc = await relay.join("purged", "ada");
  const write = doc.text("body").insert(0, "Secret");
  await write.saved("relay");
  await request("documents/purged", "DELETE");
  await eventually(() => doc.status.refusal?.code).toBe("PURGED");
  expect(doc.status.saved.relay).toBe(false);
  for (const saved of [doc, write])
    await expect(saved.saved("relay", REJECT)).rejects.toMatchObject({ code: "PURGED" });
});

test("rejectOnRefusal rejects while a refused login holds back only a file", async () => {
  const doc = await relay.join("stalled", "leaver", "write", {
    relay: await behindProxy(relay.port, (_, response) => response.writeHead(503).end()),
  });
  doc.map("files").set("scan", await doc.attach(new Blob(["scan"])));
  await eventually(() => doc.status.unsaved).toBe(1);
  await relay.request("/api/revocations", admin, { action: "revoke", user: "leaver" });
  await eventually(() => doc.status.state).toBe("refused");
  await expect(doc.saved("relay", REJECT)).rejects.toMatchObject({ code: "UNAUTHENTICATED" });
});

test("closing a document in memory waits for the upload of its file", async () => {
  const doc = await open("closed", { relay: relay.url, token: tokenOf("ada"), namespace: "closing" });
  const ref = await doc.attach(new Blob([new Uint8Array(3 << 20)]));
  doc.map("files").set("scan", ref);
  await doc.close();
  expect((await request(`attachments/${ref.sha256}?document=closed`, "HEAD")).status).toBe(200);
});

test.each(["destroy", "wipe"])("%s can discard the unsent changes of a document in memory", async (name) => {
  const options = { relay: relay.url, token: tokenOf("ada"), namespace: name, storage: "memory" };
  const doc = await open(name, { ...options, waitForDownload: false });
  doc.text("body").insert(0, "Dropped");
  expect(doc.status.state).toBe("connecting");
  if (name === "wipe") await wipe({ ...options, discardUnsent: true });
  else
    await expect(destroy(name, { ...options, discardUnsent: true })).rejects.toMatchObject({
      code: "STORAGE_UNAVAILABLE",
    });
  const again = await relay.join(name, "ada", "write", options);
  await again.synced();
  expect(again.toJSON()).toEqual({});
});

test("onSaving stays at refused while a user types beyond a quota", async () => {
  await relay.write("full/first", 1, admin);
  const [doc, states] = [await relay.join("full/second", "ada"), []];
  const stop = onSaving(doc, (state) => states.push(state));
  for (let key = 0; key < 3; key++) {
    doc.text("body").insert(0, "x");
    // The edit is committed in a microtask, which ends the refusal.
    await new Promise((resolve) => {
      setTimeout(resolve);
    });
    await eventually(() => doc.status.state).toBe("refused");
  }
  stop();
  expect(states.slice(states.indexOf("refused"))).toEqual(["refused"]);
});
