import { expect, test } from "./fixtures";
import { append, call, expectTitles, openWorkspace, status, synced, titles } from "./workspace-helpers";

const NAMES = Array.from({ length: 320 }, (_, index) => `notes/${index}`);
const titled = (title, names = NAMES) => Object.fromEntries(names.map((name) => [name, title]));

/** Appends a text to notes with `update()`, and returns the error code of each failed name. */
const update = (tab, names, text) =>
  tab.run(
    async ([names, text]) => {
      const { failed } = await ws
        .update(names, (note) => note.text("body").insert(note.text("body").length, text))
        .catch((error) => error);
      return Object.fromEntries(failed.map(({ name, error }) => [name, error.code]));
    },
    [names, text],
  );

/** Counts the `reads` of IndexedDB, the `transactions` that have one, and the `sentFrames`. */
const countWork = (tab) =>
  tab.run(() => {
    Object.assign(window, { reads: 0, transactions: new Set(), sentFrames: 0 });
    const { value: send } = Object.getOwnPropertyDescriptor(WebSocket.prototype, "send");
    WebSocket.prototype.send = function (frame) {
      sentFrames += 1;
      send.call(this, frame);
    };
    for (const method of ["get", "getAll", "getAllKeys", "getAllRecords"]) {
      const { value: read } = Object.getOwnPropertyDescriptor(IDBObjectStore.prototype, method);
      IDBObjectStore.prototype[method] = function (query) {
        reads += 1;
        transactions.add(this.transaction);
        return read.call(this, query);
      };
    }
  });

test("a bulk edit reaches another device, with few transactions and frames", async ({ newTab, relay }) => {
  const [first, second] = [await newTab(), await newTab()];
  await openWorkspace(first, { relay: relay.url });
  expect(await update(first, NAMES, "Old")).toEqual({});
  await synced(first);
  await openWorkspace(second, { relay: relay.url });
  await synced(second);
  for (const tab of [first, second]) await countWork(tab);

  expect(await update(first, NAMES, " and new")).toEqual({});
  expect(await titles(first)).toEqual(titled("Old and new"));
  await synced(first);
  await expectTitles(second, titled("Old and new"));
  for (const tab of [first, second]) {
    const [readCount, transactionCount, frameCount] = await tab.run(() => [reads, transactions.size, sentFrames]);
    // Without batches, each document takes at least three frames.
    expect(frameCount).toBeLessThan(2 * NAMES.length);
    expect(readCount).toBeLessThan(NAMES.length);
    expect(transactionCount).toBeLessThan(NAMES.length / 2);
    expect(await tab.codes()).toEqual([]);
  }

  await relay.kill();
  await first.reload();
  await openWorkspace(first, { relay: relay.url });
  expect([await titles(first), await first.run(() => summarized)]).toEqual([titled("Old and new"), 0]);
  expect(await status(first)).toMatchObject({ unsent: 0 });
});

test("an offline bulk edit survives a reload and is uploaded", async ({ newTab, relay }) => {
  const [first, second] = [await newTab(), await newTab()];
  // These exceed the 64 documents that a bulk edit keeps open. The contract suite uploads more.
  const names = NAMES.slice(0, 80);
  await relay.kill();
  await openWorkspace(first, { relay: relay.url });
  expect(await update(first, names, "Offline")).toEqual({});
  await first.reload();
  await relay.restart();
  for (const tab of [first, second]) await openWorkspace(tab, { relay: relay.url });
  await synced(first);
  await expectTitles(second, titled("Offline", names));
});

test("update downloads a document that the device lacks, or fails offline", async ({ newTab, relay }) => {
  const [first, second] = [await newTab(), await newTab()];
  await openWorkspace(first, { relay: relay.url });
  for (const name of ["notes/a", "notes/b"]) await append(first, name, "Trip");
  await synced(first);
  await openWorkspace(second, { relay: relay.url, keep: "opened" });
  await synced(second);
  expect(await update(second, ["notes/a"], "!")).toEqual({});
  expect(await titles(second)).toEqual({ "notes/a": "Trip!" });
  await call(second, "offline", true);
  expect(await update(second, ["notes/a", "notes/b"], "?")).toEqual({ "notes/b": "OFFLINE" });
  expect(await titles(second)).toEqual({ "notes/a": "Trip!?" });
});
