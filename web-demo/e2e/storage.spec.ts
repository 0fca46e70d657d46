import type { BrowserContext } from "@playwright/test";
import { inflated, readIndexedDb } from "../../wasm/test/stored-rows";
import { inFirefox } from "./support/browser";
import { damageRows } from "./support/database";
import { expect, pageAddress, test } from "./support/test";

test.use({ serviceWorkers: "allow" });

const QUOTA_BYTES = 12 * 1024 * 1024;

/** The browser remembers for a while how much room there is, so the limit must be there from the start. */
async function limitRoom(context: BrowserContext) {
  test.skip(inFirefox, "its room can't be limited");
  const origin = new URL(process.env["DRIFTWOOD_PAGE_URL"]!).origin;
  const devtools = await context.newCDPSession(await context.newPage());
  await devtools.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: QUOTA_BYTES });
  return () => devtools.send("Storage.overrideQuotaForOrigin", { origin });
}

test("a full disk is said in words, and the badge never says saved", async ({ openNotes, context }) => {
  const giveRoom = await limitRoom(context);

  const notes = await openNotes({ context });
  const { page } = notes;
  await notes.newNote("Too much");
  await notes.type("this fits. ");
  await expect(notes.badge).toHaveText("Saved on this device");
  await expect(page.locator("html")).toHaveAttribute("data-kept", "true");
  // The browser can compact its files after the fill, which makes room again.
  let typed = "this fits. ";
  await expect(async () => {
    await page.evaluate(fillStorage, QUOTA_BYTES);
    await notes.type("this does not. ");
    typed += "this does not. ";
    await expect(notes.badge).toHaveText(/^(Saved|Storage problem)/);
    expect(await notes.badge.textContent()).toMatch(/^Storage problem/);
  }).toPass();
  await expect(page.getByRole("alert")).toContainText("no room left on this device");
  await expect(notes.badge).toHaveText(/^Storage problem: no room left/);
  const said = await page.evaluateHandle(watchBadge);
  await notes.type("nor does this. ");
  await notes.expectText(`${typed}nor does this. `);
  expect(await said.evaluate((badges) => [...badges])).not.toContainEqual(expect.stringContaining("Saved"));

  // With room again everything is stored, and nothing was lost on the way.
  await giveRoom();
  await expect(notes.badge).toHaveText("Saved on this device");
  await expect(page.getByRole("alert")).toBeHidden();
  await page.reload();
  await notes.expectText(`${typed}nor does this. `);
});

test("with a full disk what is written still reaches the others, and outlives the page", async ({ openNotes, relay, context }) => {
  await limitRoom(context);
  const notes = await openNotes({ context, relay });
  const other = await openNotes({ relay });
  await notes.newNote("Too much");
  await notes.type("this fits. ");
  await expect(notes.badge).toHaveText("Saved on a relay");
  await notes.page.evaluate(fillStorage, QUOTA_BYTES);
  await notes.type("this does not. ");
  await other.openNote("Too much");
  await other.expectText("this fits. this does not. ");

  await notes.page.close();
  const again = await openNotes({ context, relay });
  await again.openNote("Too much");
  await again.expectText("this fits. this does not. ");
  await again.type("nor does this. ");
  await other.expectText("this fits. this does not. nor does this. ");
});

test("notes of a newer version are left alone, and it is said what to do", async ({ context }) => {
  const plain = await context.newPage();
  await plain.goto(`${process.env["DRIFTWOOD_PAGE_URL"]}icon.svg`);
  await plain.evaluate(
    () =>
      new Promise<void>((resolve, reject) => {
        const request = indexedDB.open("driftwood", 1_000);
        request.onsuccess = () => resolve(request.result.close());
        request.onerror = () => reject(request.error);
      }),
  );
  const errors: Error[] = [];
  plain.on("pageerror", (error) => errors.push(error));
  await plain.goto(pageAddress());
  await expect(plain.getByRole("alert")).toContainText("written by a newer version of this page");
  expect(errors).toEqual([]);
  await expect(plain.getByRole("button", { name: "Reload" })).toBeVisible();
});

test("a browser that stores nothing is no place to be called saved", async ({ openNotes, relay, browser }) => {
  const context = await browser.newContext();
  await context.addInitScript(() => Object.defineProperty(globalThis, "indexedDB", { value: undefined }));
  const alone = await openNotes({ context });
  await alone.newNote("Written on water");
  await expect(alone.page.getByRole("alert")).toContainText("This browser keeps nothing for this page");
  await expect(alone.badge).toHaveText("Storage problem: nothing is kept");

  // A relay keeps it, and then it is right to say so.
  const shared = await openNotes({ context, relay });
  await shared.newNote("Written on a relay");
  await expect(shared.badge).toHaveText("Saved on a relay");
  await context.close();
});

test("a damaged record is left out and told; the rest is there", async ({ openNotes, context }) => {
  const before = await openNotes({ context });
  await before.newNote("Sound");
  await before.type("every word of it");
  await expect(before.badge).toHaveText("Saved on this device");
  await before.newNote("Damaged");
  await expect(before.badge).toHaveText("Saved on this device");
  const note = new URL(before.page.url()).hash.slice(1);
  await before.page.close();

  const plain = await context.newPage();
  await plain.goto(`${process.env["DRIFTWOOD_PAGE_URL"]}icon.svg`);
  const rows = await plain.evaluate(readIndexedDb, "driftwood");
  const commits = rows.filter((row) => row[0][0] === "commit" && inflated(row).includes(note)).map(([key]) => key);
  expect(commits, "the note's commits").not.toEqual([]);
  await plain.evaluate(damageRows, commits);
  await plain.close();

  const after = await openNotes({ context });
  await expect(after.page.getByRole("alert")).toContainText("A damaged record was found on this device");
  await after.openNote("Sound");
  await after.expectText("every word of it");
  await after.page.getByRole("button", { name: "Dismiss" }).click();
  await expect(after.page.getByRole("alert")).toBeHidden();
});

/** Uses up what room this site has left, down to the last few bytes. */
async function fillStorage(most: number): Promise<void> {
  const database = await new Promise<IDBDatabase>((resolve, reject) => {
    const request = indexedDB.open("ballast", 1);
    request.onupgradeneeded = () => request.result.createObjectStore("ballast", { autoIncrement: true });
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
  const put = (size: number): Promise<boolean> =>
    new Promise((resolve) => {
      const transaction = database.transaction("ballast", "readwrite", { durability: "strict" });
      // Random, so that compression gains nothing.
      const ballast = new Uint8Array(size);
      for (let at = 0; at < size; at += 65_536) crypto.getRandomValues(ballast.subarray(at, at + 65_536));
      transaction.objectStore("ballast").put(ballast);
      transaction.oncomplete = () => resolve(true);
      transaction.onabort = () => resolve(false);
    });
  for (let size = most; size >= 1; size = Math.floor(size / 2)) while (await put(size)) continue;
  database.close();
}

/** Collects every text that the badge shows from now on. */
function watchBadge(): Set<string> {
  const badge = document.querySelector("[aria-label='Saved where']")!;
  const said = new Set<string>([badge.textContent ?? ""]);
  new MutationObserver(() => said.add(badge.textContent ?? "")).observe(badge, {
    subtree: true,
    childList: true,
    characterData: true,
  });
  return said;
}
