import type { Page } from "@playwright/test";
import { button } from "./support/actions";
import { paste } from "./support/notes-page";
import { expect, test } from "./support/test";
import { VIEWPORTS } from "./support/views";

const PASSPHRASE = "seven gulls on the pier";
const SECRET = "under the third plank";

async function submit(page: Page, action: "Create" | "Unlock", passphrase: string): Promise<void> {
  await button(page, action).waitFor();
  for (const field of await page.getByLabel("Passphrase").all()) await paste(field, passphrase);
  await button(page, action).click();
}

test("private notebooks that two devices create at once both survive, unlock with the passphrase, and are sealed on the relay", async ({
  openNotes,
  relay,
}, info) => {
  const [laptop, phone] = await Promise.all([openNotes({ relay }), openNotes({ relay })]);
  const { page } = laptop;
  const capture = async (name: string): Promise<void> => {
    for (const [width, viewport] of process.env["DRIFTWOOD_SCREENSHOTS"] ? Object.entries(VIEWPORTS).reverse() : []) {
      await page.setViewportSize(viewport);
      await page.screenshot({ path: info.outputPath(`${name}-${width}.png`) });
    }
  };
  const hasLoadedCiphers = (): Promise<boolean> =>
    page.evaluate(() => performance.getEntriesByType("resource").some(({ name }) => name.includes("private-app")));
  expect(await hasLoadedCiphers()).toBe(false);
  await page.addInitScript(() => {
    const frames: number[] = [];
    Object.assign(window, {
      sentBytes: frames,
      WebSocket: class extends WebSocket {
        override send(frame: Uint8Array<ArrayBuffer>): void {
          for (const byte of frame) frames.push(byte);
          super.send(frame);
        }
      },
    });
  });

  await phone.goOffline(true);
  for (const device of [laptop, phone]) await device.page.getByRole("link", { name: "Private notebook" }).click();
  await expect(phone.page.getByRole("status")).toContainText("has not heard from the relay");
  for (const device of [laptop, phone]) await submit(device.page, "Create", PASSPHRASE);
  expect(await hasLoadedCiphers()).toBe(true);
  await phone.newNote("Written offline");
  const phoneScope = decodeURIComponent(new URL(phone.page.url()).hash).replace(/^#|[^/]*$/g, "");
  await button(phone.page, "Lock").click();

  await button(page, "Start with an example").click();
  await expect(laptop.title).toHaveValue("Three days on the coast");
  await laptop.type(` The key is ${SECRET}.`);
  await expect(laptop.badge).toHaveText("Saved on a relay");
  await expect(page.getByRole("list", { name: "Documents" }).getByRole("listitem")).toHaveCount(3);
  const record = await page.getByRole("list", { name: "Sealed records" }).locator("code").first().innerText();
  const sent = Buffer.from(await page.evaluate<number[]>("sentBytes"));
  expect(record).toMatch(/^21[\da-f]{160}/);
  expect([
    sent.includes(record.replace("…", ""), 0, "hex"),
    sent.includes("Three days"),
    sent.includes(PASSPHRASE),
  ]).toEqual([true, false, false]);
  await capture("notebook");

  // The phone's note was locked away before it could be sent.
  const shared = await openNotes({ relay, context: phone.page.context() });
  await shared.goOffline(false);
  await expect(shared.page.getByRole("alert")).toContainText("A private notebook has unsent edits");
  await submit(phone.page, "Unlock", PASSPHRASE);
  await expect(phone.title).toHaveValue("Written offline");
  await expect(phone.badge).toHaveText("Saved on a relay");
  await expect(shared.page.getByRole("alert")).toBeHidden();
  await shared.page.close();

  // The phone follows a link into the other notebook, and the laptop chooses one. Both have the same passphrase.
  await button(phone.page, "Lock").click();
  await button(phone.page, "Unlock").waitFor();
  await phone.page.goto(page.url());
  await submit(phone.page, "Unlock", PASSPHRASE);
  await button(page, "Lock").click();
  await page.getByRole("combobox", { name: "Notebook" }).selectOption(phoneScope);
  await submit(page, "Unlock", "a wrong passphrase");
  await expect(page.getByRole("alert")).toHaveText("This passphrase is wrong.");
  await capture("locked");
  await submit(page, "Unlock", PASSPHRASE);
  await expect(phone.editor).toContainText(SECRET);
  await expect(phone.editor.getByAltText("A lighthouse at sunset")).toHaveAttribute("data-attachment", "ready");
  await laptop.openNote("Written offline");
  await button(page, "History").click();
  await expect(page.getByRole("dialog")).toContainText("A private notebook has no history");
});

test(
  "a link opens the second notebook on a new device, and without a link the passphrase chooses",
  { tag: "@full" },
  async ({ openNotes, relay }) => {
    const [laptop, phone] = [await openNotes({ relay }), await openNotes({ relay })];
    const { page } = laptop;
    await page.getByRole("link", { name: "Private notebook" }).click();
    await submit(page, "Create", PASSPHRASE);
    await laptop.newNote("Older");
    await button(page, "Lock").click();
    await button(page, "Create another").click();
    await submit(page, "Create", SECRET);
    await laptop.newNote("Newer");
    await expect(laptop.badge).toHaveText("Saved on a relay");

    await phone.page.goto(page.url());
    await phone.page.getByRole("combobox").waitFor();
    await submit(phone.page, "Unlock", PASSPHRASE);
    await expect(phone.page.getByRole("alert")).toContainText("wrong for the notebook with the linked note");
    await submit(phone.page, "Unlock", SECRET);
    await expect(phone.title).toHaveValue("Newer");

    await phone.page.goto(page.url().replace(/#.*/, ""));
    await submit(phone.page, "Unlock", PASSPHRASE);
    await phone.openNote("Older");
  },
);
