/** A tab whose database a later release upgrades. */
import type { Page } from "@playwright/test";
import type * as Driftwood from "driftwood-sync";
import { crash, expect, onRelay, test } from "./fixtures";

/** The globals of the test page. */
declare const dw: typeof Driftwood;
declare const doc: Driftwood.Doc;
declare const window: { notes: Driftwood.Workspace; errors: string[]; typed: Promise<void> };

const upgrade = (page: Page): Promise<void> =>
  page.evaluate(
    () =>
      new Promise<void>((resolve) => {
        const request = indexedDB.open("driftwood", 1_000);
        request.addEventListener("success", () => resolve(request.result.close()));
      }),
  );

/** Reloads a tab as the later release, which differs only in the database's version. */
async function reloadAsLater(page: Page): Promise<void> {
  await page.addInitScript(() => {
    const open = indexedDB.open.bind(indexedDB);
    indexedDB.open = (name) => open(name, 1_000);
  });
  await page.reload();
}

test("a stale tab is told once, its calls reject, and a reload has all its edits", async ({ tab, newTab }) => {
  await tab.edit("closed", {}, "stored");
  await tab.open("note");
  await tab.write("before");
  await tab.run(async () => {
    window.errors = [];
    window.notes = await dw.workspace("");
    window.notes.on("error", ({ code }) => window.errors.push(code));
    await window.notes.synced();
  });
  await upgrade((await newTab(tab)).page);
  await expect.poll(tab.codes).toEqual(["FORMAT_TOO_NEW"]);
  expect(await tab.status()).toMatchObject({ persistent: false, saved: { local: true } });
  await expect.poll(() => tab.run(() => window.notes.status.persistent)).toBe(false);

  const results = await tab.run(async () => {
    const calls: Record<string, () => Promise<unknown>> = {
      saved: () => doc.text("body").insert(6, " after").saved("local"),
      open: () => dw.open("closed"),
      workspace: () => dw.workspace("other/"),
      "workspace.open": () => window.notes.open("closed"),
      "workspace.read": () => window.notes.read("closed"),
      "workspace.update": () =>
        window.notes
          .update(["closed"], (it) => void it.text("body").insert(0, "x"))
          .catch((error: Error) => Promise.reject(error.cause ?? error)),
      list: () => dw.list(),
      unsent: () => dw.unsent(),
      destroy: () => dw.destroy("closed"),
    };
    const all: string[] = [];
    for (const [name, call] of Object.entries(calls))
      all.push(
        await call().then(
          () => `${name} resolves`,
          ({ code }: Driftwood.DriftwoodError) => `${name} ${code}`,
        ),
      );
    return all;
  });
  expect(results.filter((it: string) => !it.endsWith(" FORMAT_TOO_NEW"))).toEqual([]);
  expect([await tab.codes(), await tab.run(() => window.errors)]).toEqual([["FORMAT_TOO_NEW"], ["FORMAT_TOO_NEW"]]);

  await reloadAsLater(tab.page);
  await tab.open("note");
  expect(await tab.text()).toBe("before after");
  await tab.open("closed");
  expect(await tab.text()).toBe("stored");
});

test("an edit in the moment of the upgrade is stored, even if it is too large for the stash", async ({
  tab,
  newTab,
}) => {
  await tab.run(() => {
    // This listener runs before the package's.
    const open = indexedDB.open.bind(indexedDB);
    indexedDB.open = (name, version) => {
      const request = open(name, version);
      request.addEventListener("success", () =>
        request.result.addEventListener("versionchange", () => {
          const noise = Array.from({ length: 400_000 }, () => Math.random().toString(36).slice(2, 7).padEnd(5));
          window.typed = doc.text("body").insert(0, noise.join("")).saved("local");
        }),
      );
      return request;
    };
  });
  await tab.open("note");
  await tab.write("a");
  await upgrade((await newTab(tab)).page);
  await tab.run(() => window.typed);
  await expect.poll(tab.codes).toEqual(["FORMAT_TOO_NEW"]);
  await reloadAsLater(tab.page);
  await tab.open("note");
  expect(await tab.run(() => doc.text("body").length)).toBe(2_000_001);
});

test("a stale tab uploads its edits, leaves the downloads to another tab, and stashes a document that closes", async ({
  tab,
  newTab,
  relay,
}) => {
  await tab.open("note", { relay: relay.url });
  await tab.write("a", "relay");
  await tab.run(async (url: string) => void (window.notes = await dw.workspace("", { relay: url })), relay.url);
  const locks = (): Promise<number> =>
    tab.run(
      async () => (await navigator.locks.query()).held!.filter(({ name }) => name!.startsWith("dw-workspace:")).length,
    );
  await expect.poll(locks).toBe(1);
  await upgrade((await newTab(tab)).page);
  await expect.poll(locks).toBe(0);
  await tab.write("b", "relay");
  expect(await onRelay(relay, "note", undefined)).toBe("ab");

  const closed = await tab.run(() => {
    doc.offline(true);
    doc.text("body").insert(2, "c");
    return doc.close().catch(({ code }: Driftwood.DriftwoodError) => code);
  });
  expect([closed, await tab.codes()]).toEqual(["FORMAT_TOO_NEW", ["FORMAT_TOO_NEW"]]);
  await reloadAsLater(tab.page);
  await tab.open("other", { relay: relay.url });
  await expect.poll(() => onRelay(relay, "note", undefined)).toBe("abc");
});

test("a deletion of the database is no upgrade", async ({ tab, newTab }) => {
  await tab.open("note");
  await tab.write("a");
  await (await newTab(tab)).run(() => void indexedDB.deleteDatabase("driftwood"));
  await expect.poll(tab.codes).toEqual(["STORAGE_CLEARED", "STORAGE_RECOVERED"]);
  await tab.write("b");
  expect(await tab.status()).toMatchObject({ persistent: true });
});

test("a stale tab's edits survive its crash", async ({ tab, newTab }) => {
  await tab.open("note");
  await tab.write("a");
  const later = await newTab(tab);
  await upgrade(later.page);
  await expect.poll(tab.codes).toEqual(["FORMAT_TOO_NEW"]);
  await tab.run(() => void doc.text("body").insert(1, "bcd"));
  await expect.poll(() => later.run(() => Object.keys(localStorage).join())).toContain("driftwood-stash");
  await crash(tab.page);
  await reloadAsLater(later.page);
  await later.open("note");
  expect(await later.text()).toBe("abcd");
});

test("a stale tab asks before it unloads only if its edits exceed the stash", async ({ tab, newTab }) => {
  await tab.open("note");
  await tab.write("a");
  await upgrade((await newTab(tab)).page);
  await expect.poll(tab.codes).toEqual(["FORMAT_TOO_NEW"]);
  const asks = (): Promise<boolean> => tab.run(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  await tab.run(() => void doc.text("body").insert(1, "b"));
  await expect.poll(() => tab.run(() => Object.keys(localStorage).join())).toContain("driftwood-stash");
  expect(await asks()).toBe(false);
  await tab.run(() => {
    const noise = Array.from({ length: 500_000 }, () => Math.random().toString(36).slice(2, 7));
    doc.text("body").insert(0, noise.join(""));
  });
  await expect.poll(asks).toBe(true);
});
