import { inFirefox } from "../support/browser";
import { expect, freeze, onRelay, replaceDelay, type Tab, test } from "./fixtures";
import { append, expectTitles, openWorkspace, status, synced } from "./workspace-helpers";

test.skip(inFirefox, "it stops tabs through Chromium's DevTools protocol");

async function openWithAttachments(tab: Tab, relay: string): Promise<void> {
  await tab.run(async () => {
    await import("/attachments.js");
  });
  await tab.open("note", { relay });
  await tab.synced();
}

/** Attaches two files, which take both upload slots. Their requests are held back until the returned function is called. */
async function startUploads(tab: Tab): Promise<() => Promise<unknown>> {
  const parts = [];
  await tab.page.route("**/api/attachments/**", (route) =>
    route.request().method() === "PUT" ? void parts.push(route) : route.continue(),
  );
  await tab.run(async () => {
    for (const text of ["one", "two"])
      await doc
        .map("files")
        .set(text, await doc.attach(new Blob([text])))
        .saved("local");
  });
  await expect.poll(() => parts.length).toBe(2);
  return () => Promise.all(parts.map((route) => route.continue()));
}

const waitingUploads = (tab: Tab) =>
  tab.run(
    async () => (await navigator.locks.query()).pending.filter(({ name }) => name.startsWith("dw-upload")).length,
  );

test("a tab uploads its own files and those of a tab that froze during its uploads", async ({ tab, newTab, relay }) => {
  await openWithAttachments(tab, relay.url);
  const release = await startUploads(tab);
  const resume = await freeze(tab.page);
  const visible = await newTab(tab);
  await openWithAttachments(visible, relay.url);
  await visible.run(async () =>
    doc
      .map("files")
      .set("three", await doc.attach(new Blob(["three"])))
      .saved("relay"),
  );
  const listed = await (await fetch(`http://127.0.0.1:${relay.port}/api/attachments?document=note`)).json();
  expect(listed.attachments).toHaveLength(3);

  await resume();
  await release();
  await tab.run(() => doc.saved("relay"));
  expect([await tab.codes(), await visible.codes()]).toEqual([[], []]);
});

test(
  "a tab does not repeat the slow uploads of a tab that answers",
  { tag: "@full" },
  async ({ tab, newTab, relay }) => {
    await openWithAttachments(tab, relay.url);
    const release = await startUploads(tab);
    const sibling = await newTab(tab);
    let parts = 0;
    sibling.page.on("request", (request) => {
      parts += Number(request.method() === "PUT");
    });
    // The test sends each ping, so that a busy machine cannot make the first tab look frozen.
    await sibling.run(() => {
      const [interval, post] = [window.setInterval, Reflect.get(BroadcastChannel.prototype, "postMessage")];
      window.pings = [];
      window.answers = [];
      window.setInterval = (run, ms, ...args) => (ms === 1_000 ? pings.push(run) && 0 : interval(run, ms, ...args));
      BroadcastChannel.prototype.postMessage = function (message) {
        if (this.name.startsWith("dw-upload"))
          answers.push(
            new Promise((resolve) => {
              this.addEventListener("message", resolve, { once: true });
            }),
          );
        post.call(this, message);
      };
    });
    await openWithAttachments(sibling, relay.url);
    await expect.poll(() => waitingUploads(sibling)).toBe(2);
    expect(
      await sibling.run(async () => {
        for (let round = 0; round < 5; round++) {
          for (const ping of pings) ping();
          await Promise.all(answers);
        }
        return answers.length;
      }),
    ).toBe(10);
    expect(await waitingUploads(sibling)).toBe(2);
    await release();
    await sibling.run(() => doc.saved("relay"));
    expect(parts).toBe(0);
  },
);

test("a tab takes the socket, the downloads and the outbox from a frozen tab", async ({ tab, newTab, relay }) => {
  const [writer, visible] = [await newTab(), await newTab(tab)];
  for (const each of [writer, tab]) await openWorkspace(each, { relay: relay.url });
  await append(writer, "notes/a", "old");
  await expectTitles(tab, { "notes/a": "old" });
  await synced(tab);
  await tab.run(() => {
    WebSocket.prototype.send = () => undefined;
  });
  await append(tab, "notes/unsent", "from the frozen tab");
  await tab.dump();
  expect(await status(tab)).toMatchObject({ leader: true });
  await freeze(tab.page);

  // A follower waits 10 seconds for the leader's downloads before it takes them over.
  const restoreDelay = await replaceDelay(visible, 10_000, 500);
  await openWorkspace(visible, { relay: relay.url });
  await append(writer, "notes/a", " and new");
  await expect.poll(() => onRelay(relay, "notes/unsent")).toBe("from the frozen tab");
  await expectTitles(visible, { "notes/a": "old and new", "notes/unsent": "from the frozen tab" });
  await synced(visible);
  await restoreDelay();
});

test("a document is compacted although another tab keeps the compaction lock", { tag: "@full" }, async ({ tab }) => {
  await tab.open("note");
  await tab.run(async () => {
    await new Promise((resolve) => {
      void navigator.locks.request(
        "dw-compact:driftwood:note",
        () =>
          new Promise(() => {
            resolve();
          }),
      );
    });
    for (let count = 0; count < 8_300; count++) {
      doc.counter("n").add();
      // Each task's edits become one record.
      await scheduler.postTask(() => undefined);
    }
    await doc.saved();
  });
  await expect.poll(() => tab.run(() => doc.stats().storedBytes)).toBeLessThan(20_000);
});
