import { inFirefox } from "../support/browser";
import { blockDatabase, expect, onRelay, replaceDelay, test, TRANSACTION_TIMER_MS } from "./fixtures";

// The pauses between the retries of a failed storage call grow to 30 seconds.
test.use({ hasRealClock: true });

test("a write that hangs is reported, reaches the relay, and is stored later", async ({ tab, newTab, relay }) => {
  await tab.open("note", { relay: relay.url });
  await tab.write("a", "relay");
  const frozen = await newTab(tab);
  const restoreTimeout = await replaceDelay(tab, TRANSACTION_TIMER_MS, 100);
  await frozen.run(blockDatabase);
  await tab.write("b", "relay");
  await tab.write("c", "relay");
  expect(await tab.codes()).toContain("STORAGE_FAILED");
  expect(await tab.status()).toMatchObject({ saved: { local: false, relay: true } });
  await restoreTimeout();
  await frozen.run(() => {
    window.released = true;
  });
  await tab.run(() => doc.saved());
  expect((await tab.codes()).at(-1)).toBe("STORAGE_RECOVERED");
  await tab.reload();
  await tab.open("note");
  await tab.write("d");
  expect(await tab.text()).toBe("abcd");
  const authors = await tab.run(() =>
    doc
      .text("body")
      .blame(2, 4)
      .map(({ replica }) => replica),
  );
  expect(new Set(authors).size, "an ID that sent unstored changes is retired").toBe(2);
});

const faults = {
  fails: () => {
    indexedDB.open = () => {
      throw new DOMException("lost", "UnknownError");
    };
  },
  hangs: () => {
    indexedDB.open = () => ({});
  },
};

for (const [fault, inject] of Object.entries(faults)) {
  test(`an indexedDB.open that ${fault} is retried, and both copies are merged`, async ({ tab, relay }) => {
    await relay.kill();
    const options = { relay: relay.url, journal: true };
    await tab.open("note", options);
    await tab.write("stored");
    await tab.run(() => doc.journal.name("first"));
    await tab.close();
    await tab.reload();
    await tab.run(inject);
    const status = await tab.run(async (options) => {
      await openDoc("note", options);
      doc.map("meta").set("written", "meanwhile");
      delete indexedDB.open;
      return doc.status;
    }, options);
    expect(status).toMatchObject({ persistent: false, loaded: false });
    await expect.poll(tab.codes).toEqual(["STORAGE_UNAVAILABLE", "STORAGE_RECOVERED"]);
    await tab.write("!");
    await tab.reload();
    await tab.open("note", { journal: true });
    expect(await tab.run(() => [doc.toJSON(), doc.journal.at("first")])).toEqual([
      { body: "stored!", meta: { written: "meanwhile" } },
      { body: "stored" },
    ]);
    await relay.restart();
    await tab.open("another", options);
    await expect.poll(() => onRelay(relay, "note")).toBe("stored!");
  });
}

test("a document that is closed before IndexedDB answers keeps its edits", async ({ tab }) => {
  await tab.run(faults.fails);
  await tab.open("note");
  await tab.run(async () => {
    doc.text("body").insert(0, "early");
    await doc.close();
    delete indexedDB.open;
  });
  expect(await tab.call("unsent")).toEqual(["note"]);
  await tab.edit("note", {}, "!");
  await tab.reload();
  await tab.open("note");
  expect(await tab.text()).toBe("early!");
});

test("persist() changes status.evictable", async ({ tab }) => {
  test.skip(inFirefox, "it needs Chromium's permission override");
  await tab.open("note");
  expect((await tab.status()).evictable).toBe(true);
  const devtools = await tab.page.context().newCDPSession(tab.page);
  const { targetInfo } = await devtools.send("Target.getTargetInfo");
  await devtools.send("Browser.grantPermissions", {
    permissions: ["durableStorage"],
    browserContextId: targetInfo.browserContextId,
  });
  expect(await tab.call("persist")).toBe(true);
  expect((await tab.status()).evictable).toBe(false);
});

test("list, unsent, destroy and wipe load the module from the given address", async ({ tab }) => {
  for (const call of [["list"], ["unsent"], ["destroy", "note"], ["wipe"]]) {
    await expect(tab.call(...call, { wasm: "/elsewhere" })).rejects.toThrow(/loaded from \/elsewhere/);
  }
  expect(await tab.call("list", { wasm: "/core.wasm" })).toEqual([]);
});

test("a resumed page that cannot reread a document does not write under its old ID", async ({ tab, newTab }) => {
  const heldIds = () =>
    tab.run(async () => (await navigator.locks.query()).held.filter(({ name }) => /^dw:[\da-f]+$/.test(name)).length);
  await tab.open("note");
  await tab.write("a");
  // A large record has a row of its own, so the document's read can fail while that of the pool succeeds.
  await tab.run(() =>
    doc
      .map("data")
      .set("noise", crypto.getRandomValues(new Uint8Array(10_000)))
      .saved("local"),
  );
  await tab.run(() => {
    dispatchEvent(new PageTransitionEvent("pagehide", { persisted: true }));
  });
  await expect.poll(heldIds).toBe(0);
  const other = await newTab(tab);
  await other.edit("note", {}, "b");
  await other.page.close();
  await expect.poll(heldIds).toBe(0);

  await tab.run(async () => {
    const getAllRecords = Object.getOwnPropertyDescriptor(IDBObjectStore.prototype, "getAllRecords");
    await new Promise((resolve) => {
      IDBObjectStore.prototype.getAllRecords = function ({ query }) {
        if (!JSON.stringify(query.lower).includes("note")) return getAllRecords.value.call(this, { query });
        setTimeout(resolve);
        throw new DOMException("lost", "UnknownError");
      };
      dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true }));
    });
    Object.defineProperty(IDBObjectStore.prototype, "getAllRecords", getAllRecords);
  });
  await tab.write("c");
  await tab.reload();
  await tab.open("note");
  expect(await tab.text()).toMatch(/^a(bc|cb)$/);
});

test("list and destroy work as callbacks, and still refuse misspelt options", async ({ tab }) => {
  for (const name of ["a", "b"]) await tab.edit(name, undefined, "text");
  expect(
    await tab.run(async () => {
      const lists = await Promise.all(
        ["text", 1, null, ["a"], doc, new Event("click")].map((value) => Promise.resolve(value).then(dw.list)),
      );
      const misspelt = await dw.list({ namspace: "a" }).catch(({ code }) => code);
      const wiped = await dw.wipe("user-1").catch(({ code }) => code);
      const kept = await dw.destroy("a", "a").catch(({ code }) => code);
      await dw.destroy("a", { discardUnsent: true });
      return [new Set(lists.map(String)).size, lists[0], misspelt, wiped, kept, await dw.list()];
    }),
  ).toEqual([1, ["a", "b"], "INVALID_ARGUMENT", "INVALID_ARGUMENT", "UNSENT_CHANGES", ["b"]]);
});
