/** Walks through every view of the demo, for the accessibility test and the screenshots. */
import { expect } from "@playwright/test";
import { button, changedText, region, saveVersion, setTitle } from "./actions";
import type { NotesPage } from "./notes-page";

export const VIEWPORTS = { wide: { width: 1280, height: 800 }, narrow: { width: 360, height: 800 } };

/** Calls `visit` while `laptop` shows each view. Both profiles start with the same empty notebook, on a relay that keeps history. */
export async function visitEveryView(
  laptop: NotesPage,
  phone: NotesPage,
  visit: (view: string) => Promise<void>,
): Promise<void> {
  const { page } = laptop;
  const show = async (view: string): Promise<void> => {
    await visit(view);
    await page.setViewportSize(VIEWPORTS.wide);
  };
  const showDialog = async (opener: string, view: string): Promise<void> => {
    await button(page, opener).click();
    await show(view);
    await page.keyboard.press("Escape");
  };
  await laptop.rename("Laptop");
  await phone.rename("Phone");
  await show("welcome");

  await button(page, "Start with an example").click();
  await expect(laptop.editor.getByAltText("A lighthouse at sunset")).toHaveAttribute("data-attachment", "ready");
  await phone.openNote("Three days on the coast");
  await phone.editor.getByText("Every edit is saved").click();
  await phone.page.keyboard.press("Shift+Control+ArrowLeft");
  await expect(page.locator(".driftwood-caret")).toBeAttached();
  await expect(laptop.badge).toHaveText("Saved on a relay");
  await show("page");
  await showDialog("Link", "link");
  await showDialog("Keyboard shortcuts", "shortcuts");

  await laptop.openNote("Ferry and sights");
  await showDialog("Move", "move");
  await saveVersion(laptop, "First draft");
  await show("note");

  await phone.page.keyboard.press("End");
  await phone.page.keyboard.type(" Check the forecast.");
  await phone.newNote("Old plan");
  await phone.link("Old plan").press("Delete");
  await expect(phone.badge).toHaveText("Saved on a relay");
  await page.evaluate(() => (location.hash = ""));
  await expect(laptop.link("Three days on the coast")).toContainText("Changed");
  await page.getByText("Trash (1)").click();
  await show("overview");
  await laptop.openNote("Three days on the coast");
  await expect(region(page, "While you were away")).toContainText("Check the forecast");
  await show("away");

  for (const notes of [laptop, phone]) await notes.openNote("Ferry and sights");
  await button(page, "Inspect").click();
  await laptop.goOffline(true);
  await setTitle(phone, "Ferry times");
  await phone.addTodo("Pack the stove");
  await laptop.title.fill("Ferry and walks");
  await laptop.goOffline(false);
  await button(page, "Mark as read").click();
  await expect(laptop.badge).toHaveText("Saved on a relay");
  await laptop.goOffline(true);
  await laptop.type("No signal here.");
  await expect(region(page, "Unsent changes")).toContainText("body");
  await show("inspector");
  await button(page, "Close the inspector").click();
  await showDialog("History", "history-offline");
  await laptop.goOffline(false);
  await button(page, "History").click();
  await expect
    .poll(() => changedText(region(page, "Preview").locator(".driftwood-inserted")))
    .toContain("No signal here.");
  await show("history");
  await page.keyboard.press("Escape");

  await page.getByRole("link", { name: "See two devices merge" }).click();
  await expect(page.locator(".driftwood-name")).toHaveCount(2);
  await show("intro");
  await page.getByRole("switch").click();
  await show("intro-offline");
  await button(page, "Edit both offline, then merge").click();
  await expect(page.getByRole("status")).toContainText("Merged.");
  await expect(page.locator(".driftwood-name")).toHaveCount(2);
  await show("intro-merged");
}
