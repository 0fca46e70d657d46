/** Walks through every view of the demo, for the accessibility test and the screenshots. */
import { expect } from "@playwright/test";
import { addCard, button, changedText, region, saveVersion } from "./actions";
import type { NotesPage } from "./notes-page";

export const VIEWPORTS = { wide: { width: 1280, height: 800 }, narrow: { width: 390, height: 800 } };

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

  await laptop.openNote("Preparations");
  await showDialog("Move", "move");
  await laptop.openNote("Ferry and sights");
  await saveVersion(laptop, "First draft");
  await show("note");

  await phone.openNote("Preparations");
  await button(phone.page, "Move Patch the tent").press("ArrowRight");
  await addCard(phone, "Doing", "Check the forecast");
  await expect(phone.badge).toHaveText("Saved on a relay");
  await page.evaluate(() => (location.hash = ""));
  await expect(laptop.link("Preparations")).toContainText("Changed");
  await show("overview");
  await laptop.openNote("Preparations");
  await expect(region(page, "While you were away")).toContainText("Check the forecast");
  await show("board");

  for (const notes of [laptop, phone]) await notes.openNote("Ferry and sights");
  await button(page, "Inspect").click();
  await laptop.goOffline(true);
  await phone.title.fill("Ferry times");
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

  await page.getByRole("link", { name: "Playground" }).click();
  for (const action of ["Cut both links", "Edit on every device"]) await button(page, action).click();
  await show("playground");
  for (const action of ["Reconnect slowly", "Speed up the links"]) await button(page, action).click();
  await expect(page.getByRole("status")).toContainText("No edit was lost");
  await show("playground-merged");
}
