import { refuseWrites } from "../support/database";
import { expect, onRelay, test } from "./fixtures";
import { append, call, expectTitles, openWorkspace, status, synced, titles } from "./workspace-helpers";

/** Two devices that have synced the note `notes/a`. */
async function twoDevices(newTab, options, secondOptions = {}) {
  const [first, second] = [await newTab(), await newTab()];
  await openWorkspace(first, options);
  await append(first, "notes/a", "Trip");
  await synced(first);
  await openWorkspace(second, { ...options, ...secondOptions });
  await synced(second);
  return [first, second];
}

for (const storage of ["indexeddb", "memory"]) {
  test(`creation, edits and deletion reach another device (${storage})`, async ({ newTab, relay }) => {
    const [first, second] = await twoDevices(newTab, { relay: relay.url, storage });
    expect(await titles(second)).toEqual({ "notes/a": "Trip" });
    await first.edit("other/x", { relay: relay.url }, "Outside");
    await append(first, "notes/a", " to Oslo");
    await append(first, "notes/b", "Shopping");
    await expectTitles(second, { "notes/a": "Trip to Oslo", "notes/b": "Shopping" });
    await call(second, "delete", "notes/a");
    await expectTitles(first, { "notes/b": "Shopping" });
    await call(first, "restore", "notes/a");
    await expectTitles(second, { "notes/a": "Trip to Oslo", "notes/b": "Shopping" });
    await synced(second);
    expect(await status(second)).toMatchObject({ synced: true, documents: 2, stored: 2, unsent: 0 });
    expect(await second.codes()).toEqual([]);
  });
}

test("offline creation and deletion survive a reload and are uploaded", async ({ newTab, relay }) => {
  const [first, second] = await twoDevices(newTab, { relay: relay.url });
  await relay.kill();
  await append(second, "notes/b", "Offline");
  await call(second, "delete", "notes/a");
  await second.reload();
  await openWorkspace(second, { relay: relay.url });
  expect(await titles(second)).toEqual({ "notes/b": "Offline" });
  expect(await status(second)).toMatchObject({ unsent: 2, synced: false, loaded: true });
  await relay.restart();
  await expectTitles(first, { "notes/b": "Offline" });
  await synced(second);
});

test("keep: opened lists every name and updates only local copies", async ({ newTab, relay }) => {
  const [first, second] = await twoDevices(newTab, { relay: relay.url }, { keep: "opened" });
  await append(second, "notes/b", "Mine");
  await expectTitles(first, { "notes/a": "Trip", "notes/b": "Mine" });
  for (const name of ["notes/a", "notes/b"]) await append(first, name, "!");
  await expectTitles(second, { "notes/b": "Mine!" });
  await expect.poll(() => second.run(() => changes.changed)).toContain("notes/a");
  await relay.kill();
  await second.reload();
  await openWorkspace(second, { relay: relay.url, keep: "opened" });
  expect(await call(second, "names")).toEqual(["notes/a", "notes/b"]);
  expect(await call(second, "delete", "notes/a")).toBe("OFFLINE");
  await relay.restart();
  await synced(second);
  await call(second, "delete", "notes/a");
  await expectTitles(first, { "notes/b": "Mine!" });
});

test("summaries follow edits that were made without a workspace or a relay", async ({ tab, newTab }) => {
  for (const name of ["a", "b"]) await tab.edit(`notes/${name}`, {}, name);
  await openWorkspace(tab);
  expect(await titles(tab)).toEqual({ "notes/a": "a", "notes/b": "b" });
  await (await newTab(tab)).edit("notes/a", {}, "1");
  await expectTitles(tab, { "notes/a": "a1", "notes/b": "b" });
  await synced(tab);
  await tab.reload();
  await tab.edit("notes/b", {}, "2");
  await openWorkspace(tab);
  expect(await titles(tab)).toEqual({ "notes/a": "a1", "notes/b": "b2" });
  expect(await tab.run(() => summarized)).toBe(1);
  await call(tab, "close");
  await openWorkspace(tab, { summaryVersion: 2 });
  await synced(tab);
  expect(await tab.run(() => summarized)).toBe(2);
  expect(await tab.dump()).toContain("notes/a");
  await tab.call("destroy", "notes/a", { discardUnsent: true });
  await expect.poll(() => call(tab, "names")).toEqual(["notes/b"]);
  expect(await tab.dump()).not.toContain("notes/a");
});

test("summaries show the edit of a tab that ends before it announces the write", async ({ tab, newTab }) => {
  await tab.edit("notes/a", {}, "a");
  await openWorkspace(tab);
  await synced(tab);
  const writer = await newTab(tab);
  await writer.run(() => {
    const { value: post } = Object.getOwnPropertyDescriptor(BroadcastChannel.prototype, "postMessage");
    BroadcastChannel.prototype.postMessage = function (message) {
      if (message[0] !== "notice") post.call(this, message);
    };
  });
  await writer.edit("notes/a", {}, "1");
  await writer.reload();
  await expectTitles(tab, { "notes/a": "a1" });
});

test("one tab downloads, and another takes over when it closes", async ({ newTab, relay }) => {
  const [writer, leader] = await twoDevices(newTab, { relay: relay.url });
  const follower = await newTab(leader);
  await openWorkspace(follower, { relay: relay.url });
  await append(writer, "notes/b", "New");
  await expectTitles(follower, { "notes/a": "Trip", "notes/b": "New" });
  expect(await follower.run(() => summarized)).toBe(0);
  await append(writer, "notes/a", "!");
  await expectTitles(follower, { "notes/a": "Trip!", "notes/b": "New" });
  await synced(follower);
  expect([(await status(leader)).leader, (await status(follower)).leader]).toEqual([true, false]);
  await leader.page.close();
  await expect.poll(() => status(follower)).toMatchObject({ leader: true });
  await append(writer, "notes/c", "Later");
  await expectTitles(follower, { "notes/a": "Trip!", "notes/b": "New", "notes/c": "Later" });
});

test("a tab takes over from a leader that makes no progress", async ({ newTab, relay }) => {
  const [writer, tab] = await twoDevices(newTab, { relay: relay.url });
  await tab.page.clock.install();
  await tab.run(async () => {
    const { name } = (await navigator.locks.query()).held.find((lock) => lock.name.startsWith("dw-workspace"));
    navigator.locks.request(name, { steal: true }, () => new Promise(() => {})).catch(() => {});
  });
  await expect.poll(() => status(tab)).toMatchObject({ leader: false });
  await append(writer, "notes/b", "New");
  await expect.poll(() => status(tab)).toMatchObject({ progress: { done: 0, total: 1 } });
  await tab.page.clock.fastForward(10_000);
  await expectTitles(tab, { "notes/a": "Trip", "notes/b": "New" });
});

test("a full disk is reported and does not count as stored", async ({ newTab, relay }) => {
  const [writer, tab] = await twoDevices(newTab, { relay: relay.url });
  await tab.run(refuseWrites);
  await append(writer, "notes/b", "New");
  await expect.poll(tab.codes).toContain("STORAGE_FULL");
  expect(await call(tab, "synced")).toBe("STORAGE_FULL");
  expect(await status(tab)).toMatchObject({ documents: 2, stored: 1, synced: false });
});

test("a guest's workspace passes to the first user and is closed for the next", async ({ tab, team }) => {
  await openWorkspace(tab, team.guest);
  await append(tab, "notes/a", "Guest");
  expect(await call(tab, "synced")).toBe("UNAUTHENTICATED");
  await call(tab, "setToken", team.first.token);
  await append(tab, "notes/a", " and user");
  await synced(tab);
  expect(await onRelay(team.relay, "notes/a", team.first.token)).toBe("Guest and user");
  await team.relay.kill();
  await call(tab, "setToken", team.second.token);
  await expect.poll(tab.codes).toContain("ACCOUNT_CHANGED");
  expect(await call(tab, "names")).toEqual([]);
  await openWorkspace(tab, team.second);
  expect(await call(tab, "names")).toEqual([]);
});

test("a destroyed copy is downloaded again, and wipe closes the workspace in every tab", async ({ newTab, relay }) => {
  const options = { relay: relay.url, namespace: "account" };
  const [, tab] = await twoDevices(newTab, options);
  const sibling = await newTab(tab);
  await openWorkspace(sibling, options);
  await sibling.call("destroy", "notes/a", options);
  await expect.poll(() => tab.call("list", options)).toEqual(["notes/a"]);
  expect(await tab.dump("driftwood:account")).toContain("notes/");
  await sibling.call("wipe", options);
  for (const each of [tab, sibling]) {
    await expect.poll(each.codes).toEqual(["DESTROYED"]);
    expect(await titles(each)).toEqual({});
  }
  expect(await tab.dump("driftwood:account")).not.toContain("notes/");
  await openWorkspace(tab, options);
  await expectTitles(tab, { "notes/a": "Trip" });
});
