import { expect, onTestFinished, test } from "vitest";

import { workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";

const [relay, lagging] = [await historyRelay(), await historyRelay()];
const eventually = (read) => expect.poll(read, { timeout: 60_000 });

async function join(prefix, options) {
  const notes = await workspace(prefix, {
    relay: relay.url,
    token: tokenOf("ada"),
    storage: fileStorage(temporaryFolder()),
    ...options,
  });
  onTestFinished(() => notes.close());
  return notes;
}

async function create(prefix, names) {
  const notes = await join(prefix);
  await notes.update(
    names.map((name) => prefix + name),
    (doc) => doc.text("body").insert(0, "Base"),
  );
  await notes.synced();
  return notes;
}

/** Returns the text that `update` shows its callback, or the code with which it fails. */
async function seenByUpdate(notes, name, options) {
  let seen;
  const { failed } = await notes
    .update(
      [name],
      (doc) => {
        seen = doc.text("body").toString();
      },
      options,
    )
    .catch((error) => error);
  return failed[0]?.error.code ?? seen;
}

test("update, delete and restore do not take a lagging relay's answer for the download", async () => {
  const creator = await create("lag/", ["edited", "deleted", "restored"]);
  await creator.delete("lag/restored");
  await creator.synced();
  const [first, second] = [await proxyTo(relay), await proxyTo(lagging)];
  second.isDown = true;
  const notes = await join("lag/", { relay: [first.url, second.url], keep: "opened" });
  await notes.synced();
  const probe = await notes.open("lag/probe");
  second.isDown = false;
  await eventually(() => probe.status.peers).toBe(2);

  first.hold();
  const calls = Promise.all([
    seenByUpdate(notes, "lag/edited"),
    notes.delete("lag/deleted"),
    notes.restore("lag/restored"),
  ]);
  for (const name of ["edited", "deleted", "restored"]) {
    const doc = await notes.open(`lag/${name}`, { waitForDownload: false });
    onTestFinished(() => doc.close());
    await doc.synced();
  }
  first.release();
  expect((await calls)[0]).toBe("Base");
  await probe.close();
  await eventually(() => creator.names().toSorted()).toEqual(["lag/edited", "lag/restored"]);
});

test("update waits for the token that follows an expired one", async () => {
  await create("expired/", ["a"]);
  const tokens = [tokenOf("ada", "write", { exp: Math.floor(Date.now() / 1000) - 600 })];
  const notes = await join("expired/", { namespace: "ada", token: () => tokens.pop() ?? tokenOf("ada") });
  notes.on("error", () => undefined);
  expect(await seenByUpdate(notes, "expired/a")).toBe("Base");
});

test("a signal ends update's wait for a download", async () => {
  await create("stalled/", ["a"]);
  const proxy = await proxyTo(relay);
  const notes = await join("stalled/", { relay: proxy.url, keep: "opened" });
  await notes.synced();
  proxy.hold();
  expect(await seenByUpdate(notes, "stalled/a", { signal: AbortSignal.timeout(200) })).toBe("ABORTED");
  proxy.release();
});

test("discardUnsent does not upload the changes if the connection returns during the call", async () => {
  const proxy = await proxyTo(relay);
  const doc = await relay.join("returning", "ada", "write", { relay: proxy.url });
  await doc.text("body").insert(0, "Kept").saved("relay");
  doc.offline(true);
  doc.text("body").insert(0, "Dropped");
  // The document reconnects first. The call downloads over the third connection.
  proxy.hold((number) => number === 3);
  doc.offline(false);
  const discarding = doc.discardUnsent();
  await doc.synced();
  const later = await relay.join("returning", "bob");
  await later.synced();
  proxy.release();
  await discarding;
  await doc.text("body").insert(4, ".").saved("relay");
  await eventually(() => later.text("body").toString()).toBe("Kept.");
});

test("a document syncs again if a token restores its access before the revocation arrives", async () => {
  const proxy = await proxyTo(relay);
  const [doc, other] = [
    await relay.join("regranted", "ada", "write", { relay: proxy.url }),
    await relay.join("regranted", "bob"),
  ];
  await doc.synced();
  const revoked = new Promise((resolve) => doc.on("error", resolve));
  proxy.hold();
  doc.setToken(tokenOf("ada", "write", { docs: [] }));
  doc.setToken(tokenOf("ada"));
  proxy.release();
  await revoked;
  other.text("body").insert(0, "Later");
  await eventually(() => doc.text("body").toString()).toBe("Later");
});

test("the late refusal of a closed document is no error of the other documents", async () => {
  const proxy = await proxyTo(relay);
  const options = {
    relay: proxy.url,
    token: tokenOf("ada", "write", { docs: [{ name: "mine", right: "write" }] }),
    namespace: "late",
  };
  const [doc, errors] = [await relay.join("mine", "ada", "write", options), []];
  doc.on("error", ({ code }) => errors.push(code));
  await doc.synced();
  proxy.hold();
  await (await relay.join("foreign", "ada", "write", options)).close();
  proxy.release();
  await doc.text("body").insert(0, "Mine").saved("relay");
  expect(errors).toEqual([]);
});
