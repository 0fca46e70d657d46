/** Remote changes to closed documents are merged in batches, and those that need more care are opened. */
import { expect, onRelay, test } from "./fixtures";
import { append, call, expectTitles, openWorkspace, status, synced, titles } from "./workspace-helpers";

const NAMES = Array.from({ length: 100 }, (_, index) => `notes/${index}`);
const titled = (title, names = NAMES) => Object.fromEntries(names.map((name) => [name, title]));

const appendToAll = (tab, names, text) =>
  tab.run(
    async ([names, text]) => {
      await ws.update(names, (note) => note.text("body").insert(note.text("body").length, text));
      await ws.synced();
    },
    [names, text],
  );

/** The documents that a device has opened with a relay. Only those have an origin. */
const opened = async (tab) => (await tab.copies()).filter(({ origin }) => origin).map(({ name }) => name);

/** Two devices that both store these notes. */
async function twoDevices(newTab, relay, names) {
  const [writer, reader] = [await newTab(), await newTab()];
  await openWorkspace(writer, { relay: relay.url });
  await appendToAll(writer, names, "Old");
  await openWorkspace(reader, { relay: relay.url });
  await synced(reader);
  return [writer, reader];
}

test("a device stores remote edits without opening the documents, and has them after a reload", async ({
  newTab,
  relay,
}) => {
  const [writer, reader] = await twoDevices(newTab, relay, NAMES);
  await writer.run(() => {
    window.transactions = 0;
    const { value: begin } = Object.getOwnPropertyDescriptor(IDBDatabase.prototype, "transaction");
    IDBDatabase.prototype.transaction = function (...args) {
      transactions += 1;
      return begin.apply(this, args);
    };
  });
  await appendToAll(writer, NAMES, " and new");
  expect(await writer.run(() => transactions)).toBeLessThan(NAMES.length);
  await expectTitles(reader, titled("Old and new"));
  await synced(reader);
  expect(await opened(reader)).toEqual([]);

  await relay.kill();
  await reader.reload();
  await openWorkspace(reader, { relay: relay.url });
  expect([await titles(reader), await reader.run(() => summarized)]).toEqual([titled("Old and new"), 0]);
  await reader.open("notes/7", { relay: relay.url });
  expect([await reader.text(), await reader.status()]).toMatchObject(["Old and new", { unsaved: 0 }]);
  expect(await reader.codes()).toEqual([]);
});

test("a device that was away catches up in batches, and opens only the documents that it has edited", async ({
  newTab,
  relay,
}) => {
  const [writer, reader] = await twoDevices(newTab, relay, NAMES);
  await call(reader, "offline", true);
  await reader.run(() => ws.update(["notes/1"], (note) => note.text("body").insert(0, "Mine: ")));
  // More deltas than a relay sends unmerged.
  for (let round = 0; round < 10; round++) await appendToAll(writer, NAMES.slice(0, 3), "!");
  await appendToAll(writer, NAMES, "?");
  await reader.reload();
  await openWorkspace(reader, { relay: relay.url });
  await synced(reader);
  const often = `Old${"!".repeat(10)}?`;
  const expected = { ...titled("Old?"), "notes/0": often, "notes/1": `Mine: ${often}`, "notes/2": often };
  expect([await titles(reader), await opened(reader)]).toEqual([expected, ["notes/1"]]);
  await expectTitles(writer, expected);
  expect(await status(reader)).toMatchObject({ unsent: 0 });
});

test(
  "a tab that is elected after the listing has arrived still catches up in batches",
  { tag: "@full" },
  async ({ newTab, relay }) => {
    const [writer, reader] = await twoDevices(newTab, relay, NAMES);
    await reader.reload();
    await appendToAll(writer, NAMES, "?");
    await reader.run(() => {
      const election = new Promise((resolve) => (window.elect = resolve));
      const request = navigator.locks.request.bind(navigator.locks);
      navigator.locks.request = (name, ...rest) =>
        name.startsWith("dw-workspace:") ? election.then(() => request(name, ...rest)) : request(name, ...rest);
    });
    await openWorkspace(reader, { relay: relay.url });
    await expect.poll(() => status(reader)).toMatchObject({ leader: false, progress: { total: NAMES.length } });
    await reader.run(() => window.elect());
    await synced(reader);
    expect([await titles(reader), await opened(reader)]).toEqual([titled("Old?"), []]);
  },
);

test("a sibling tab sees the copies that a batch has changed", async ({ newTab, relay }) => {
  const [writer, reader] = await twoDevices(newTab, relay, NAMES);
  const sibling = await newTab(reader);
  await openWorkspace(sibling, { relay: relay.url });
  await synced(sibling);
  await appendToAll(writer, NAMES, "er");
  for (const tab of [reader, sibling]) await expectTitles(tab, titled("Older"));
  await append(sibling, "notes/3", "!");
  await expect.poll(() => onRelay(relay, "notes/3")).toBe("Older!");
});

for (const edits of [0, 10]) {
  test(`an erasure that follows ${edits} edits removes the content from a closed copy`, async ({ newTab, relay }) => {
    const [writer, reader] = await twoDevices(newTab, relay, ["notes/a"]);
    await writer.run(() => ws.update(["notes/a"], (note) => note.map("card").set("pin", "hunter2")));
    await expect.poll(() => reader.dump()).toContain("hunter2");
    await synced(reader);
    await call(reader, "offline", true);
    for (let round = 0; round < edits; round++) await appendToAll(writer, ["notes/a"], ".");
    await writer.run(() => ws.update(["notes/a"], (note) => note.map("card").erase("pin")));
    await synced(writer);
    await call(reader, "offline", false);
    await expect.poll(() => reader.dump()).not.toContain("hunter2");
  });
}

test("a large document is opened, so that only its new changes travel", { tag: "@full" }, async ({ newTab, relay }) => {
  const [writer, reader] = await twoDevices(newTab, relay, ["notes/large", "notes/small"]);
  await writer.run(() =>
    ws.update(["notes/large"], (note) => note.map("data").set("noise", crypto.getRandomValues(new Uint8Array(8_000)))),
  );
  await appendToAll(writer, ["notes/large", "notes/small"], "er");
  await expectTitles(reader, titled("Older", ["notes/large", "notes/small"]));
  expect(await opened(reader)).toEqual(["notes/large"]);
});

test("synced() ends inside a bulk edit, and after one the outbox is empty", async ({ tab, relay }) => {
  await openWorkspace(tab, { relay: relay.url });
  await synced(tab);
  const result = await tab.run(
    async ([names, relay]) => {
      const { failed } = await ws.update(names, async (note, name) => {
        note.text("body").insert(0, "Done");
        if (name === names.at(-1)) await ws.synced();
      });
      await ws.synced();
      return [failed, await dw.unsent({ relay })];
    },
    [NAMES, relay.url],
  );
  expect(result).toEqual([[], []]);
  expect((await tab.copies()).map(({ outbox }) => outbox.size)).toEqual(NAMES.map(() => 0));
});
