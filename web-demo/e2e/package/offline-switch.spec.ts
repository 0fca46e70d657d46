/** `offline(true)` holds back the edits of all tabs, because any connected tab uploads the shared outbox. */
import { inFirefox } from "../support/browser";
import { crash, expect, onRelay, type Tab, test } from "./fixtures";

const switchOf = (tab: Tab) => tab.run(() => [doc.status.switchedOff, doc.status.state]);
const [OFF, ON] = [
  [true, "offline"],
  [false, "online"],
];

test("edits stay on the device until any of its tabs switches on", async ({ tab, newTab, relay }) => {
  const options = { relay: relay.url };
  const [sibling, later, otherNamespace] = [await newTab(tab), await newTab(tab), await newTab(tab)];
  for (const it of [tab, sibling]) await it.open("note", options);
  await tab.write("a", "relay");
  await tab.run(() => {
    doc.offline(true);
    doc.text("body").insert(1, "b");
  });
  await expect.poll(sibling.text).toBe("ab");
  expect(await switchOf(sibling)).toEqual(OFF);
  await sibling.write("c");
  await later.open("note", options);
  expect(await switchOf(later)).toEqual(OFF);
  await later.write("d");

  await otherNamespace.open("other", { ...options, namespace: "other" });
  await otherNamespace.write("sent", "relay");
  expect(await onRelay(relay, "note")).toBe("a");
  await later.run(() => doc.offline(false));
  await expect.poll(() => onRelay(relay, "note")).toBe("abcd");
  for (const it of [tab, sibling]) await expect.poll(() => switchOf(it)).toEqual(ON);
});

test("the switch ends with the tab that set it", async ({ tab, newTab, relay }) => {
  test.skip(inFirefox, "it crashes a tab through Chromium's DevTools protocol");
  const [options, sibling] = [{ relay: relay.url }, await newTab(tab)];
  for (const it of [tab, sibling]) await it.open("note", options);
  await tab.run(() => doc.offline(true));
  await expect.poll(() => switchOf(sibling)).toEqual(OFF);
  await tab.reload();
  await expect.poll(() => switchOf(sibling)).toEqual(ON);
  await tab.open("note", options);
  await tab.write("a", "relay");
  await sibling.page.close();

  await tab.run(() => doc.offline(true));
  await tab.write("b");
  const next = await newTab(tab);
  await expect.poll(() => next.run(() => localStorage.length)).toBe(1);
  await crash(tab.page);
  await expect.poll(() => next.run(async () => (await navigator.locks.query()).held)).toEqual([]);
  await next.open("note", options);
  await expect.poll(() => onRelay(relay, "note")).toBe("ab");
});

test("a remembered switch outlasts reloads, until it is switched on or wiped", async ({ tab, relay }) => {
  const options = { relay: relay.url };
  await tab.open("note", options);
  await tab.write("a", "relay");
  await tab.run(() => doc.offline(true, { remember: true }));
  await tab.write("b");
  await tab.reload();
  const status = await tab.run(async (options) => (window.notes = await dw.workspace("", options)).status, options);
  expect(status).toMatchObject({ switchedOff: true, state: "offline" });
  await tab.open("note", options);
  expect([await tab.text(), await onRelay(relay, "note")]).toEqual(["ab", "a"]);
  const isStillOff = await tab.run(() => {
    notes.offline(false);
    return [notes.status.switchedOff, doc.status.switchedOff];
  });
  expect(isStillOff).toEqual([false, false]);
  await tab.reload();
  await tab.open("note", options);
  await tab.write("c", "relay");

  await tab.run(() => doc.offline(true, { remember: true }));
  await tab.call("wipe");
  await tab.reload();
  await tab.open("note", options);
  await expect.poll(tab.text).toBe("abc");
});

test("the status shows the switch while no relay can be reached", async ({ tab, relay }) => {
  await relay.kill();
  await tab.open("note", { relay: relay.url });
  await expect.poll(() => switchOf(tab)).toEqual([false, "offline"]);
  const status = await tab.run(
    () =>
      new Promise((resolve) => {
        doc.on("status", (it) => it.switchedOff && resolve(it));
        doc.offline(true);
      }),
  );
  expect(status).toMatchObject({ state: "offline" });
});

/** Opens a document in a new worker, which the page keeps. Returns whether its connections are switched off. */
const startWorker = (tab: Tab, relay: string, then = "") =>
  tab.run(
    async ([relay, then]) => {
      const source = `import { open } from "${location.origin}/index.js";
        const doc = await open("other", { relay: "${relay}" });
        ${then}
        postMessage(doc.status.switchedOff);`;
      window.worker = new Worker(URL.createObjectURL(new Blob([source], { type: "text/javascript" })), {
        type: "module",
      });
      return new Promise((resolve) => {
        worker.onmessage = ({ data }) => resolve(data);
      });
    },
    [relay, then],
  );
const switchLocks = (tab: Tab) =>
  tab.run(async () => (await navigator.locks.query()).held.filter(({ name }) => name.includes("-offline:")).length);

test("a worker follows the switch of a page, and a page that of a worker", async ({ tab, newTab, relay }) => {
  const options = { relay: relay.url };
  await tab.open("note", options);
  await tab.write("a", "relay");
  await tab.run(() => doc.offline(true, { remember: true }));
  await tab.write("b");
  await tab.reload();
  await tab.open("note", options);
  await expect.poll(() => switchLocks(tab)).toBe(1);
  expect([await startWorker(tab, relay.url), await onRelay(relay, "note")]).toEqual([true, "a"]);
  await tab.run(() => doc.offline(false));
  await expect.poll(() => switchLocks(tab)).toBe(0);
  await tab.write("c", "relay");

  expect(await startWorker(tab, relay.url, "doc.offline(true);")).toBe(true);
  await expect.poll(() => switchOf(tab)).toEqual(OFF);
  await tab.write("d");
  await expect.poll(() => switchLocks(tab)).toBe(1);
  const later = await newTab(tab);
  await later.open("note", options);
  await expect.poll(() => switchOf(later)).toEqual(OFF);
  expect(await onRelay(relay, "note")).toBe("abc");
});
