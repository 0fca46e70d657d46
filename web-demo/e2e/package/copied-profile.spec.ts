/** A copy of a browser profile has the same pool of replica IDs as the original. */
import { cp } from "node:fs/promises";
import { browserType, launchOptions } from "../support/browser";
import { expect, onRelay, Tab, test } from "./fixtures";

test("two copies of a profile that edit without a relay keep both edits", async ({ tab, relay }, testInfo) => {
  const [original, copy] = [testInfo.outputPath("original"), testInfo.outputPath("copy")];
  async function browse(profile: string, use: (tab: Tab) => Promise<void>) {
    const context = await browserType.launchPersistentContext(profile, launchOptions);
    try {
      const page = await context.newPage();
      await page.goto(tab.page.url());
      await use(new Tab(page));
    } finally {
      await context.close();
    }
  }
  const editAndSync = (word: string) => async (device: Tab) => {
    await device.edit("list", {}, word);
    await device.reload();
    await device.open("list", { relay: relay.url });
    await device.synced();
    await device.run(() => doc.saved("relay"));
    expect(await device.text()).toBe(await onRelay(relay, "list"));
  };

  await browse(original, (device) => device.edit("list", {}, "Buy: "));
  await cp(original, copy, { recursive: true });
  await browse(original, editAndSync("milk "));
  await browse(copy, editAndSync("eggs "));
  expect(await onRelay(relay, "list")).toMatch(/^Buy: (milk eggs|eggs milk) $/);
});

test("without a relay, a page takes one ID however often it opens a document", async ({ tab }) => {
  for (const letters of ["abc", "def"]) {
    for (const letter of letters) await tab.edit("list", {}, letter);
    await tab.reload();
  }
  await tab.open("list");
  const authors = await tab.run(() => [0, 1, 2, 3, 4, 5].map((at) => doc.text("body").blame(at, at + 1)[0].replica));
  expect(new Set(authors).size).toBe(2);
});
