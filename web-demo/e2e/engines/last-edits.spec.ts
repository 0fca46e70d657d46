/** Edits that IndexedDB has no time to store before the page unloads, and their copy in `localStorage`. */
import { randomBytes } from "node:crypto";
import type { OpenOptions } from "driftwood-sync";
import { searchable } from "../../../wasm/test/stored-rows";
import type { Action, Tab } from "./harness/tab";
import { expect, test } from "./harness/test";
import { storedRows } from "./helpers";

const SECRET = "a private sentence";
const LIMIT_CHARACTERS = 1 << 20;

const moments: Record<string, Action<string, unknown>> = {
  "in the task that leaves the page": ({ append }, text) => append(text),
  "in pagehide, before the package's listener": ({ append }, text) =>
    addEventListener("pagehide", () => append(text), { capture: true }),
  "in pagehide, after the package's listener": ({ append }, text) => addEventListener("pagehide", () => append(text)),
};

/** The keys and values that the package has in `localStorage`. */
const copies = (tab: Tab): Promise<[string, string][]> =>
  tab.run(() => Object.entries<string>(localStorage).filter(([key]) => key.startsWith("driftwood")));

/** Appends text that IndexedDB does not store until the page is gone, because a transaction blocks the database. */
const appendUnstored: Action<readonly [database: string, text: string], Promise<void>> = async (
  { append },
  [database, text],
) => {
  await new Promise<void>((resolve) => {
    const request = indexedDB.open(database);
    request.onsuccess = () => {
      const records = request.result.transaction("records", "readwrite").objectStore("records");
      const hold = (): void => {
        records.get(0).onsuccess = () => {
          resolve();
          hold();
        };
      };
      hold();
    };
  });
  // Chromium would still commit a transaction that waits behind the blocked one.
  IDBTransaction.prototype.commit = () => undefined;
  append(text);
};

/** Leaves `text` where only the copy in `localStorage` has it. */
async function reloadWithUnstoredEdit(tab: Tab, options: OpenOptions, text = SECRET): Promise<void> {
  await tab.read("note", options);
  await tab.write("stored, ");
  const before = await copies(tab);
  const database = options.namespace === undefined ? "driftwood" : `driftwood:${options.namespace}`;
  await tab.reload(appendUnstored, [database, text] as const);
  if (text === SECRET) expect(await copies(tab), "the edit has a copy").not.toEqual(before);
}

for (const [moment, edit] of Object.entries(moments)) {
  test(`an edit ${moment} survives a reload and a link`, async ({ tab }) => {
    await tab.read("note");
    await tab.write("a");
    await tab.reload(edit, "b");
    expect(await tab.read("note")).toBe("ab");
    await tab.followLink(edit, "c");
    expect(await tab.read("note")).toBe("abc");
  });
}

// Chromium's headless shell sends no `pagehide` to a closing page, and Firefox may interrupt its listeners.
test("an edit in pagehide survives window.close()", { tag: "@webkit" }, async ({ tab, newTab, device }) => {
  await tab.read("note");
  await tab.write("a");
  await tab.run(({ append }) => addEventListener("pagehide", () => append("b")));
  await device.closeTab(tab);
  const next = await newTab();
  await next.open("note");
  // The closed page may still be unloading.
  await expect.poll(next.text).toBe("ab");
});

test("an edit survives if the hidden page ends without pagehide", async ({ tab }) => {
  await tab.read("note");
  await tab.run(appendUnstored, ["driftwood", SECRET] as const);
  await tab.run(() => {
    addEventListener("pagehide", (event) => event.stopImmediatePropagation(), { capture: true });
    Object.defineProperty(document, "hidden", { value: true });
    document.dispatchEvent(new Event("visibilitychange", { bubbles: true }));
  });
  expect(await copies(tab)).not.toEqual([]);
  await tab.reload();
  expect(await tab.read("note")).toBe(SECRET);
  await expect.poll(() => copies(tab)).toEqual([]);
});

test("the copy is removed once the next page has stored it", async ({ tab }) => {
  await reloadWithUnstoredEdit(tab, {});
  expect(await tab.read("note")).toBe(`stored, ${SECRET}`);
  await expect.poll(() => copies(tab)).toEqual([]);
  await tab.reload();
  expect(await tab.read("note")).toBe(`stored, ${SECRET}`);
});

test("a tab that has the document open takes the copy over", async ({ tab, newTab }) => {
  const sibling = await newTab();
  await sibling.read("note");
  await tab.read("note");
  await tab.reload(({ append }) => addEventListener("pagehide", () => append("last words")));
  await expect.poll(sibling.text).toBe("last words");
  await expect.poll(() => copies(sibling)).toEqual([]);
  await sibling.write("!");
  expect(await tab.read("note")).toBe("last words!");
});

test("the copy reaches the relay although the document stays closed", async ({ tab, device, newSite, relay }) => {
  const options = { relay: relay.url };
  await relay.kill();
  await reloadWithUnstoredEdit(tab, options);
  await relay.restart();
  await tab.open("another", options);
  const reader = await device.newTab((await newSite()).origin);
  await reader.open("note", options);
  await expect.poll(reader.text).toBe(`stored, ${SECRET}`);
});

test("the copies of all namespaces together leave most of localStorage to the app", async ({ tab }) => {
  const noise = randomBytes(250_000).toString("base64");
  for (const namespace of ["a", "b", "c", "d"]) await reloadWithUnstoredEdit(tab, { namespace }, noise);
  expect((await copies(tab)).map(([, value]) => value).join("").length).toBeLessThanOrEqual(LIMIT_CHARACTERS);
  expect((await tab.read("note", { namespace: "a" })) === `stored, ${noise}`, "the first edit has survived").toBe(true);
});

test("a large download that is not stored yet does not crowd an edit out of the copy", async ({
  tab,
  device,
  newSite,
  relay,
}) => {
  const options = { relay: relay.url };
  const author = await device.newTab((await newSite()).origin);
  await author.open("note", { ...options, storage: "memory" });
  await author.run(
    ({ doc }, noise) => doc.text("large").insert(0, noise).saved("relay"),
    randomBytes(1.5 * LIMIT_CHARACTERS).toString("base64"),
  );

  await tab.reload(async (app, options) => {
    const note = await (await app.package()).open("note", options);
    // From here on, no write of this page commits.
    IDBObjectStore.prototype.add = IDBObjectStore.prototype.put = () => {
      throw new DOMException("the disk is busy", "UnknownError");
    };
    await note.synced();
    addEventListener("pagehide", () => note.text("body").insert(0, "small"));
  }, options);
  await tab.open("note", options);
  await expect.poll(tab.text).toBe("small");
});

test("another namespace does not see the copy", async ({ tab }) => {
  await reloadWithUnstoredEdit(tab, { namespace: "first" });
  expect([await tab.read("note", { namespace: "second" }), await tab.read("note")]).toEqual(["", ""]);
  await tab.run(async (app) => (await app.package()).wipe({ namespace: "second", discardUnsent: true }));
  expect(await tab.read("note", { namespace: "first" })).toBe(`stored, ${SECRET}`);
});

test("another user of the default namespace does not see the copy", async ({ tab, startRelay }) => {
  const relay = await startRelay({ guarded: true });
  await relay.kill();
  const as = (user: string): OpenOptions => ({ relay: relay.url, token: relay.token(user, "*:write") });
  await reloadWithUnstoredEdit(tab, as("user-1"));
  expect(await tab.read("note", as("user-2"))).toBe("");
  await tab.reload();
  expect(await tab.read("note", as("user-1"))).toBe(`stored, ${SECRET}`);
});

const removals: Record<string, Action<undefined, unknown>> = {
  erase: async (app) => {
    const note = await (await app.package()).open("note");
    await note.erase(note.text("body")).saved("local");
  },
  destroy: async (app) => (await app.package()).destroy("note", { discardUnsent: true }),
  wipe: async (app) => (await app.package()).wipe({ discardUnsent: true }),
};

for (const [name, remove] of Object.entries(removals)) {
  test(`${name} leaves no copy in localStorage`, async ({ tab }) => {
    await reloadWithUnstoredEdit(tab, {});
    await tab.run(remove);
    expect(await copies(tab)).toEqual([]);
    await tab.reload();
    expect(await tab.read("note")).toBe("");
  });
}

test("text that is erased just before a reload leaves IndexedDB on the next visit", async ({ tab }) => {
  const isInDatabase = async (): Promise<boolean> => searchable(await storedRows(tab)).includes(SECRET);
  await tab.read("notes/diary");
  await tab.write(SECRET);
  expect(await isInDatabase()).toBe(true);
  await tab.reload(({ doc }) => doc.erase(doc.text("body")).saved("local"));
  // The document stays closed.
  await tab.run(async (app) => {
    await (await app.package()).workspace("notes/");
  });
  await expect.poll(isInDatabase).toBe(false);
});
