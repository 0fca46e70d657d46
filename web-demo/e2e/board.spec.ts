import type { Locator } from "@playwright/test";
import { addCard, button, create, region, restoreVersion, saveVersion } from "./support/actions";
import type { NotesPage } from "./support/notes-page";
import { expect, test } from "./support/test";

const card = ({ page }: NotesPage, text: string): Locator =>
  page.locator(".card", { has: button(page, `Move ${text}`) });
const cards = ({ page }: NotesPage): Promise<string[][]> =>
  page
    .locator(".column ul")
    .evaluateAll((lists) => lists.map((list) => [...list.querySelectorAll("textarea")].map(({ value }) => value)));

test("concurrent moves and edits keep each card exactly once", async ({ openNotes, relay }) => {
  const [one, two] = [await openNotes({ relay }), await openNotes({ relay })];
  const expectCards = async (...columns: string[][]): Promise<void> => {
    for (const notes of [one, two]) await expect.poll(() => cards(notes)).toEqual(columns);
  };
  await create(one, "board", "Packing");
  for (const text of ["tent", "map", "rope"]) await addCard(one, "To do", text);
  // A card that arrived just after the first download would be reported as added instead of moved.
  await expect(one.badge).toHaveText("Saved on a relay");
  await two.openNote("Packing");
  await card(one, "rope").dragTo(card(one, "tent"), { targetPosition: { x: 60, y: 4 } });
  await expectCards(["rope", "tent", "map"], [], []);
  await saveVersion(one, "Start");

  await two.goOffline(true);
  for (const text of ["tent", "map"]) await card(one, text).dragTo(region(one.page, "Doing"));
  await button(two.page, "Move tent").press("ArrowRight");
  await two.page.keyboard.press("ArrowRight");
  await card(two, "map").click();
  await two.page.keyboard.press("End");
  await two.page.keyboard.type(" case");
  // A move that arrived after the reconnection would not count as missed.
  await expect(one.badge).toHaveText("Saved on a relay");
  await two.goOffline(false);
  await expectCards(["rope"], ["map case"], ["tent"]);
  await expect(region(two.page, "While you were away")).toContainText("Moved the card “map case” to “Doing”");

  await restoreVersion(one, "Start");
  await expectCards(["rope", "tent", "map"], [], []);

  // A card that moves into a deleted column is not lost.
  await two.goOffline(true);
  await button(one.page, "Delete column Doing").click();
  await button(two.page, "Move rope").click();
  await button(two.page, "Move right").click();
  await two.goOffline(false);
  await expectCards(["tent", "map", "rope"], []);
});
