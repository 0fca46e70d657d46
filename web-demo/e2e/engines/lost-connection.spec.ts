/** The page's connection to IndexedDB ends while the data stays. Each kind of read and write must work as the first one afterwards. */
import type { Browser } from "./harness/browser";
import type { Tab } from "./harness/tab";
import { expect, test } from "./harness/test";
import { attach, attached, listing, store } from "./helpers";

interface Fault {
  tag?: string;
  /** Runs before the page uses IndexedDB, and returns a function that causes the fault. */
  prepare(tab: Tab, device: Browser): Promise<() => Promise<unknown>>;
}

const faults: Record<string, Fault> = {
  "the storage process was killed": {
    tag: "@webkit",
    prepare: async (_, device) => () => device.killStorageProcess(),
  },

  // No browser lets a test force a close without deleting the data, so the page gets the effects that the standard defines.
  "the browser closed the connection": {
    async prepare(tab) {
      await tab.run(() => {
        const used = new Set<IDBDatabase>();
        IDBDatabase.prototype.transaction = new Proxy(Reflect.get(IDBDatabase.prototype, "transaction"), {
          apply(transaction, connection: IDBDatabase, args) {
            used.add(connection);
            return Reflect.apply(transaction, connection, args) as unknown;
          },
        });
        addEventListener("force-close", () => {
          if (used.size === 0) throw new Error("the page has no connection to close");
          for (const connection of [...used]) {
            used.delete(connection);
            connection.close();
            connection.dispatchEvent(new Event("close"));
          }
        });
      });
      return () => tab.run(() => dispatchEvent(new Event("force-close")));
    },
  },
};

for (const [name, fault] of Object.entries(faults)) {
  test.describe(`after ${name}`, { tag: fault.tag ?? [] }, () => {
    test("edits are stored, and survive a reload", async ({ tab, device }) => {
      const strike = await fault.prepare(tab, device);
      await tab.read("note");
      await tab.write("a");
      await strike();
      await tab.write("b");
      await strike();
      await tab.reload(({ append }) => append("c"));
      expect(await tab.read("note")).toBe("abc");
    });

    test("files can be attached and read", async ({ tab, device }) => {
      const strike = await fault.prepare(tab, device);
      await tab.read("note");
      await attach(tab, "old", "stored before");
      await strike();
      expect(await attached(tab, "old")).toBe("stored before");
      await strike();
      await attach(tab, "new", "stored after");
      await tab.reload();
      await tab.read("note");
      expect([await attached(tab, "old"), await attached(tab, "new")]).toEqual(["stored before", "stored after"]);
    });

    test("another document opens, and documents are listed", async ({ tab, device }) => {
      const strike = await fault.prepare(tab, device);
      await store(tab, "notes/closed", "one");
      await tab.read("notes/open");
      await tab.write("two");
      await strike();
      expect(await listing(tab)).toEqual({ "notes/closed": "one", "notes/open": "two" });
      await strike();
      expect(await tab.run(async (app) => (await app.package()).list())).toEqual(["notes/closed", "notes/open"]);
      await strike();
      expect(await tab.read("notes/closed")).toBe("one");
    });
  });
}

test(
  "offline edits that follow a killed storage process reach the relay after a reload",
  { tag: "@webkit" },
  async ({ tab, device, newSite, relay }) => {
    const options = { relay: relay.url };
    await tab.read("note", options);
    await tab.run(({ append }) => append("online").saved("relay"));
    await relay.kill();
    await device.killStorageProcess();
    await tab.write(", offline");
    await tab.reload();
    await relay.restart();
    // The note stays closed, so only its outbox entry can cause the upload.
    await tab.open("another", options);
    const reader = await device.newTab((await newSite()).origin);
    await reader.open("note", options);
    await expect.poll(reader.text).toBe("online, offline");
  },
);

test(
  "two tabs keep seeing each other's edits after the storage process was killed",
  { tag: "@webkit" },
  async ({ tab, newTab, device }) => {
    const sibling = await newTab();
    for (const each of [tab, sibling]) await each.read("note");
    await tab.write("a");
    await expect.poll(sibling.text).toBe("a");
    await device.killStorageProcess();
    await sibling.write("b");
    await expect.poll(tab.text).toBe("ab");
  },
);

test(
  "after the storage process was killed, a preview gives way to the open document",
  { tag: "@webkit" },
  async ({ tab, device }) => {
    await store(tab, "note", "text", { view: true });
    await device.killStorageProcess();
    const early = await tab.run(async ({ previews }) =>
      (await previews()).preview("note", { view: true, timeoutMs: 600_000 }),
    );
    // WebKit 2.50 leaves the page's own `indexedDB` dead, and previews use no other. Later versions may reconnect it.
    expect([undefined, { body: "text" }]).toContainEqual(early?.value);
    expect(await tab.read("note", { view: true })).toBe("text");
  },
);
