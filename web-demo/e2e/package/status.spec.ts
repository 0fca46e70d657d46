import { expect, test } from "./fixtures";
import { append, expectTitles, openWorkspace, synced } from "./workspace-helpers";

test("a reader has nothing unsaved and is never shown as saving while another user types", async ({
  newTab,
  relay,
}) => {
  const [writer, reader] = [await newTab(), await newTab()];
  await writer.open("note", { relay: relay.url });
  await reader.run(async (relay) => {
    await openDoc("note", { relay });
    window.shown = new Set();
    const onSaving = () => dw.onSaving(doc, (state) => shown.add(state));
    onSaving();
    doc.on("change", onSaving);
    doc.on("status", ({ unsaved }) => shown.add(unsaved));
    await doc.synced();
  }, relay.url);
  for (const key of "abc") await writer.write(key, "relay");
  await expect.poll(reader.text).toBe("abc");
  await expect.poll(reader.status).toMatchObject({ saved: { relay: true } });
  expect(await reader.run(() => [...shown])).toEqual(["saved", 0]);
});

test("a tab does not count another user's changes as unsent when its sibling passes them on", async ({
  newTab,
  relay,
}) => {
  const [writer, first] = [await newTab(), await newTab()];
  const second = await newTab(first);
  for (const tab of [writer, first, second]) {
    // With an address of its own, the second tab goes offline alone.
    await tab.open("note", { relay: tab === second ? relay.url.replace("127.0.0.1", "localhost") : relay.url });
    await tab.synced();
  }
  await second.run(() => {
    doc.offline(true);
    window.shown = new Set();
    doc.on("change", () => shown.add(doc.status.unsaved));
  });
  for (const key of "abc") await writer.write(key, "relay");
  await expect.poll(second.text).toBe("abc");
  expect(await second.run(() => [...shown])).toEqual([0]);
});

test("doc.replica is the author of the edits before and after the relay is reached", async ({ tab, relay }) => {
  await tab.open("note", { relay: relay.url });
  await tab.write("a", "relay");
  await tab.close();
  await relay.kill();
  await tab.reload();
  await tab.open("note", { relay: relay.url });
  const replica = await tab.run(() => doc.replica);
  await tab.write("b");
  await relay.restart();
  await tab.synced();
  await tab.write("c", "relay");
  const [first, ...later] = await tab.run(() => [0, 1, 2].map((at) => doc.text("body").blame(at, at + 1)[0].replica));
  expect(later).toEqual([replica, replica]);
  expect(first, "an ID that no relay has confirmed is not used").not.toBe(replica);
});

test("tabs keep each other's named versions, and forget the same history", async ({ tab, newTab }) => {
  const tabs = [tab, await newTab(tab)];
  const labels = (one) => one.run(() => doc.journal.names().map(({ label }) => label));
  for (const one of tabs) await one.open("note", { journal: true });
  for (const [index, label] of ["first", "second", "third"].entries()) {
    await tabs[index % 2].write(label);
    await tabs[index % 2].run((label) => void doc.journal.name(label), label);
    await expect
      .poll(() =>
        tabs[(index + 1) % 2].run(
          (label) =>
            doc.journal.names().some((it) => it.label === label) && doc.text("body").toString().includes(label),
          label,
        ),
      )
      .toBe(true);
  }
  await tab.run(() => doc.journal.forget("second"));
  await expect.poll(() => labels(tabs[1])).toEqual(["second", "third"]);
  for (const one of tabs) await one.close();
  await tab.open("note", { journal: true });
  expect(await labels(tab)).toEqual(["second", "third"]);
});

test("a journal has the versions that a workspace downloaded and another tab wrote while it was closed", async ({
  tab,
  newTab,
  relay,
}) => {
  const [remote, sibling] = [await newTab(), await newTab(tab)];
  const versions = {};
  const write = async (writer, text) => {
    await writer.write(text, "relay");
    versions[await writer.text()] = await writer.run(() => [...doc.version()]);
    await expectTitles(tab, { "notes/a": await writer.text() });
  };
  await openWorkspace(tab, { relay: relay.url });
  await remote.open("notes/a", { relay: relay.url });
  await write(remote, "a");
  await tab.open("notes/a", { relay: relay.url, journal: true });
  await tab.close();
  for (const key of "bc") await write(remote, key);
  await sibling.open("notes/a", { relay: relay.url });
  for (const key of "de") await write(sibling, key);
  // Closing a document after an erasure compacts it.
  await sibling.run(() => {
    doc.map("meta").set("secret", "s3cr3t");
    return doc.saved();
  });
  await sibling.run(() => doc.map("meta").erase("secret").saved());
  await sibling.close();
  expect(await tab.dump()).not.toContain("s3cr3t");
  await tab.open("notes/a", { relay: relay.url, journal: true });
  const bodies = await tab.run(
    (all) => all.map((version) => doc.journal.at(new Uint8Array(version)).body),
    Object.values(versions),
  );
  expect(bodies).toEqual(["a", "ab", "abc", "abcd", "abcde"]);
});

for (const storage of ["indexeddb", "memory"]) {
  test(`a workspace's status covers an edit in the same task, and announces its upload (${storage})`, async ({
    tab,
    relay,
  }) => {
    await openWorkspace(tab, { relay: relay.url, storage });
    await append(tab, "notes/a", "Trip");
    await synced(tab);
    const result = await tab.run(async () => {
      const note = await ws.open("notes/a");
      await ws.synced();
      const uploaded = new Promise((resolve) => {
        ws.on("status", (status) => status.synced && resolve(status));
      });
      const before = ws.status;
      note.text("body").insert(0, "A ");
      const during = ws.status;
      return { before, during, isStable: during === ws.status, after: await uploaded };
    });
    const [idle, busy] = [
      { synced: true, unsent: 0 },
      { synced: false, unsent: 1 },
    ];
    expect(result).toMatchObject({ before: idle, during: busy, isStable: true, after: idle });
  });
}
