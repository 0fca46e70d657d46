import type { Page } from "@playwright/test";
import { expect, test } from "./support/test";

test("names and cursors of the others show up and vanish", async ({ openNotes, relay }) => {
  const ana = await openNotes({ relay });
  const ben = await openNotes({ relay });
  await ana.rename("Ana");
  await ben.rename("Ben");
  await ana.newNote("Together");
  await ana.type("one two three");
  await expect(ben.people.getByRole("link", { name: /^Ana, in “Together”/ })).toBeVisible();

  await ben.openNote("Together");
  await ben.expectText("one two three");
  await expect(ana.people.getByRole("link", { name: "Ben, in this note" })).toBeVisible();
  await ben.page.bringToFront();
  await ben.editor.press("Control+End");
  await expect(ana.cursors).toHaveCount(1);
  await expect(ana.cursors).toHaveText("Ben");
  await ben.page.keyboard.press("Shift+Control+ArrowLeft");
  await expect(ana.page.locator(".cm-remote-selection")).toHaveText("three");
  await expect(ben.cursors).toHaveText("Ana");

  await ben.rename("Benjamin");
  await expect(ana.cursors).toHaveText("Benjamin");
  await ben.page.reload();
  await expect(ben.page.getByRole("textbox", { name: "Your name" })).toHaveValue("Benjamin");

  await ben.page.close();
  // Presence that is not withdrawn expires 20 to 35 seconds later.
  await expect(ana.people.getByRole("link")).toHaveCount(0, { timeout: 20_000 });
  await expect(ana.cursors).toHaveCount(0);
});

test("the cursor of who types stays behind what was typed", async ({ openNotes, relay }) => {
  const ana = await openNotes({ relay });
  const ben = await openNotes({ relay });
  await ana.newNote("Together");
  await ben.openNote("Together");
  await ben.type("One");
  await expect(ana.cursors).toHaveCount(1);
  // Where somebody is travels ahead of the letters, which are stored first.
  let all = "One";
  for (const word of [" two", " three", " four", " five"]) {
    all += word;
    await ben.page.keyboard.type(word);
    await ana.expectText(all);
    // After 15 s everybody says once more where they are.
    await expect.poll(() => pixelsBehindText(ana.page), { timeout: 10_000 }).toBeLessThan(3);
  }
});

/** From where the cursor of another is to where the only line ends. */
function pixelsBehindText(page: Page): Promise<number> {
  return page.evaluate(() => {
    const line = document.createRange();
    line.selectNodeContents(document.querySelector(".cm-line")!);
    const cursor = document.querySelector(".cm-remote-caret")!;
    return Math.abs(line.getBoundingClientRect().right - cursor.getBoundingClientRect().left);
  });
}
