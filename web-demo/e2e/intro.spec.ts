import type { Locator, Page } from "@playwright/test";
import { NotesPage } from "./support/notes-page";
import { expect, pageAddress, test } from "./support/test";

const editor = (page: Page, device: string): Locator => page.getByRole("textbox", { name: `Page on the ${device}` });
const firstVisit = (address: string): string => address.replace("notebook&", "");

test("a first visit shows two devices that merge offline edits, and leads to the notebook", async ({ page, relay }) => {
  const address = firstVisit(pageAddress(relay));
  await page.goto(address);
  const [laptop, phone] = [editor(page, "Laptop"), editor(page, "Phone")];
  await expect(laptop.locator(".driftwood-name")).toHaveText("Phone");
  await expect(phone.locator(".driftwood-name")).toHaveText("Laptop");

  const network = page.getByRole("switch", { name: "Cut the network" });
  await network.press("Space");
  await phone.pressSequentially("Skye: ");
  await expect(page.getByRole("status")).toHaveText("The two copies now differ.");
  await expect(laptop).not.toContainText("Skye");
  await network.press("Space");
  await expect(laptop).toContainText("Skye");

  const said = await page.getByRole("status").evaluateHandle((status) => {
    const texts = new Set<string>();
    new MutationObserver(() => texts.add(status.textContent)).observe(status, { subtree: true, characterData: true });
    return texts;
  });
  await page.getByRole("button", { name: "Edit both offline" }).press("Enter");
  for (const device of [laptop, phone])
    await expect(device).toContainText(/early Friday ferry and walk north to.*green tent and a stove/);
  await expect(page.getByRole("status")).toHaveText("Merged. Both devices have every edit.");
  expect(await said.evaluate((texts) => [...texts])).toContain("The two copies now differ.");

  await page.getByRole("link", { name: "Open the notebook" }).press("Enter");
  const notes = new NotesPage(page);
  await expect(notes.connection).toHaveText("Connected");
  await page.goto(address);
  await expect(notes.list).toContainText("No notes yet");
});

test("a link to a note skips the introduction", { tag: "@full" }, async ({ page, relay, openNotes }) => {
  const writer = await openNotes({ relay });
  await writer.newNote("Linked");
  await page.goto(firstVisit(writer.page.url()));
  await expect(new NotesPage(page).title).toHaveValue("Linked");
});

test(
  "the click merges again, also after the visitor has replaced the page",
  { tag: "@full" },
  async ({ page, relay }) => {
    const errors: Error[] = [];
    page.on("pageerror", (error) => errors.push(error));
    await page.goto(firstVisit(pageAddress(relay)));
    const [laptop, phone] = [editor(page, "Laptop"), editor(page, "Phone")];
    const play = page.getByRole("button", { name: "Edit both offline" });
    const run = async (): Promise<void> => {
      await play.click();
      await expect(play).toBeEnabled();
      await expect(page.getByRole("status")).toContainText("Merged.");
    };
    await run();
    await run();
    await expect(phone).toContainText("take the early Friday ferry and walk north to");
    await laptop.press("Control+a");
    await page.keyboard.press("Backspace");
    await page.keyboard.type("\n- one\n");
    await expect(phone.getByRole("listitem")).toHaveCount(2);
    await run();
    await expect(laptop).toContainText("north");
    expect(errors).toEqual([]);
  },
);

test("the introduction says why its devices cannot sync", { tag: "@full" }, async ({ page, relay }) => {
  await relay.kill();
  await page.goto(firstVisit(pageAddress(relay)));
  await expect(page.getByRole("status")).toContainText("No relay is in reach");
});
