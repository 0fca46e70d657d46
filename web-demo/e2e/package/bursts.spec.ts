/** A page sends a run of edits before it stores them. */
import { inFirefox } from "../support/browser";
import { Line } from "../support/line";
import { blockDatabase, crash, expect, onRelay, replaceDelay, type Tab, test, TRANSACTION_TIMER_MS } from "./fixtures";

const replica = (tab: Tab) => tab.run(() => String(doc.replica));
const isPooled = async (tab: Tab) => (await tab.dump()).includes('["ids",');

/** Inserts each letter in a task of its own. */
const type = (tab: Tab, letters: string) =>
  tab.run(async (letters) => {
    for (const letter of letters) {
      doc.text("body").insert(doc.text("body").length, letter);
      await new Promise((resolve) => void setTimeout(resolve));
    }
  }, letters);

/** Opens a note and types "abc". The burst then lasts until the test ends it. */
async function beginBurst(tab: Tab, options: object) {
  await tab.open("note", options);
  await tab.synced();
  await tab.run(() => {
    const real = setTimeout;
    window.setTimeout = (run, ms, ...args) => real(run, ms > 3_000 && ms <= 5_000 ? 1e7 : ms, ...args);
  });
  await type(tab, "abc");
  await expect.poll(() => isPooled(tab)).toBe(false);
  await tab.run(() => doc.saved("relay"));
}

/** Keeps a tab's writes from completing or timing out, until the returned function is called. */
async function blockWrites(tab: Tab, blocker: Tab) {
  await replaceDelay(tab, TRANSACTION_TIMER_MS, 10_000_000);
  await blocker.run(blockDatabase);
  return () => blocker.run(() => void (window.released = true));
}

/** Chromium would otherwise commit the waiting transactions of a crashed page. */
function dropWrites() {
  IDBTransaction.prototype.commit = IDBObjectStore.prototype.add = IDBObjectStore.prototype.put = () => ({});
}

test("typing reaches the relay while the disk is busy, and a wait for the relay includes the disk", async ({
  tab,
  newTab,
  relay,
}) => {
  await beginBurst(tab, { relay: relay.url });
  const release = await blockWrites(tab, await newTab(tab));
  await type(tab, "d");
  await tab.run(() => void doc.saved("relay").then(() => (window.wasStored = doc.status.saved.local)));
  await expect.poll(tab.status).toMatchObject({ saved: { local: false, relay: true } });
  expect(await onRelay(relay, "note")).toBe("abcd");
  await release();
  await expect.poll(() => tab.run(() => window.wasStored)).toBe(true);
});

test("after a crash in a burst, the next tab takes a new ID and gets the unstored letters back", async ({
  tab,
  newTab,
  relay,
}) => {
  test.skip(inFirefox, "it stops tabs through Chromium's DevTools protocol");
  await beginBurst(tab, { relay: relay.url });
  const [crashed, next] = [await replica(tab), await newTab(tab)];
  const release = await blockWrites(tab, next);
  await tab.run(dropWrites);
  await type(tab, "d");
  await expect.poll(() => onRelay(relay, "note")).toBe("abcd");
  await crash(tab.page);
  await release();

  expect(await isPooled(next)).toBe(false);
  await next.open("note");
  expect([await next.text(), (await replica(next)) === crashed]).toEqual(["abc", false]);
  await next.write("e");
  await next.close();
  await next.open("note", { relay: relay.url });
  await expect.poll(next.text).toMatch(/^abc(de|ed)$/);
  await expect.poll(() => onRelay(relay, "note")).toBe(await next.text());
});

const hide = () => {
  Object.defineProperty(document, "hidden", { value: true });
  document.dispatchEvent(new Event("visibilitychange", { bubbles: true }));
};

for (const [name, end] of Object.entries({
  "a reload": (tab: Tab) => tab.reload(),
  "closing the document": (tab: Tab) => tab.close(),
  "a hidden page": (tab: Tab) => tab.run(hide),
  "a lost connection": (tab: Tab) => tab.run(() => doc.offline(true)),
  "an erasure": (tab: Tab) => tab.run(() => void (doc.map("keys").set("pin", 1), doc.map("keys").erase("pin"))),
})) {
  test(`${name} stores a burst and returns its ID to the pool`, async ({ tab, newTab, relay }) => {
    await beginBurst(tab, { relay: relay.url });
    const id = await replica(tab);
    await type(tab, "d");
    await end(tab);
    await expect.poll(() => isPooled(tab)).toBe(true);
    const next = await newTab(tab);
    await tab.page.close();
    await expect.poll(() => next.run(async () => (await navigator.locks.query()).held.length)).toBe(0);
    await next.open("note");
    expect(await next.text()).toBe("abcd");
    await next.close();
    // A tab writes under a pooled ID once a relay has confirmed it.
    await next.open("note", { relay: relay.url });
    await next.synced();
    expect(await replica(next)).toBe(id);
  });
}

test("a burst is stored although no timer runs", async ({ tab, relay }) => {
  await beginBurst(tab, { relay: relay.url });
  await tab.run(() => {
    Object.assign(window, { setTimeout: () => 0 });
    const now = performance.now();
    performance.now = () => now;
    doc.text("body").insert(3, "d");
  });
  await expect.poll(() => onRelay(relay, "note")).toBe("abcd");
  await expect.poll(tab.status).toMatchObject({ saved: { local: true } });
});

test("without a relay, typing reaches a sibling while the disk is busy, and survives a crash", async ({
  tab,
  newTab,
}) => {
  test.skip(inFirefox, "it stops tabs through Chromium's DevTools protocol");
  const sibling = await newTab(tab);
  for (const each of [tab, sibling]) await each.open("note");
  await expect.poll(tab.status).toMatchObject({ peers: 1 });
  const crashed = await replica(tab);
  await tab.run(() => {
    const now = performance.now();
    performance.now = () => now;
  });
  await type(tab, "abc");
  await expect.poll(async () => (await tab.dump()).split('["ids",').length - 1).toBe(1);
  await tab.run(() => doc.saved("local"));
  const next = await newTab(tab);
  const release = await blockWrites(tab, next);
  await tab.run(dropWrites);
  await type(tab, "d");
  await expect.poll(sibling.text).toBe("abcd");
  await crash(tab.page);
  await release();

  await next.open("note");
  expect(await replica(next)).not.toBe(crashed);
  await next.write("e");
  await expect.poll(sibling.text).toMatch(/^abc(de|ed)$/);
  await expect.poll(next.text).toBe(await sibling.text());
});

test("a burst is stored although the relay does not answer", async ({ tab, relay }) => {
  const line = new Line(relay.port);
  await beginBurst(tab, { relay: await line.listen() });
  line.forget();
  await type(tab, "d");
  await expect.poll(tab.status).toMatchObject({ saved: { local: true, relay: false } });
});

test("a workspace's storeFirst covers the documents on its connection", async ({ tab, relay }) => {
  await tab.run((url) => dw.workspace("notes/", { relay: url, storeFirst: true }).then(() => undefined), relay.url);
  await tab.open("note", { relay: relay.url });
  await tab.synced();
  await type(tab, "abcd");
  await tab.run(() => doc.saved("relay"));
  expect(await isPooled(tab)).toBe(true);
});

test("storeFirst keeps the ID in the pool, and sends nothing while the disk is busy", async ({
  tab,
  newTab,
  relay,
}) => {
  await tab.open("note", { relay: relay.url, storeFirst: true });
  await tab.synced();
  await type(tab, "abcd");
  await tab.run(() => doc.saved("relay"));
  expect(await isPooled(tab)).toBe(true);
  const release = await blockWrites(tab, await newTab(tab));
  await type(tab, "e");
  const reader = await newTab();
  await reader.open("note", { relay: relay.url });
  await reader.synced();
  expect(await reader.text()).toBe("abcd");
  await release();
  await expect.poll(reader.text).toBe("abcde");
});
