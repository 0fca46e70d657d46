/** What people write and how they look at it must not hide anything, nor put it out of reach. */
import type { Locator, Page } from "@playwright/test";
import { inFirefox } from "./support/browser";
import { expect, test } from "./support/test";

const WORD = "Donaudampfschifffahrtselektrizitätenhauptbetriebswerkbauunterbeamtengesellschaft";

test("long words leave everything in view", async ({ openNotes }) => {
  const notes = await openNotes();
  const { page } = notes;
  await notes.newNote(`The minutes of the ${WORD}`);
  await notes.addTag(WORD.slice(0, 60));
  await notes.addTodo(WORD);
  await page.setViewportSize({ width: 360, height: 740 });
  await expect(notes.todos.getByRole("checkbox")).toBeVisible();
  expect(await notes.title.evaluate((title) => title.scrollWidth - title.clientWidth), "all of the title shows").toBe(0);
  await expectInView(page, page.getByRole("button", { name: /^Remove tag/ }));

  await page.getByRole("link", { name: "Notes", exact: true }).click();
  await expect(notes.list.getByText("1 to do")).toBeVisible();
  await page.getByRole("button", { name: /^Delete The minutes/ }).click();
  const undo = page.getByRole("button", { name: "Undo" });
  await expectInView(page, undo);
  await undo.click();
  await expect(notes.list.getByRole("link")).toHaveCount(1);
});

for (const width of [360, 768]) {
  test(`at a width of ${width} pixels it can be read how things stand offline`, async ({ openNotes, relay }) => {
    const notes = await openNotes({ relay, as: { hasTouch: true, isMobile: true } });
    await notes.newNote("Pocket");
    await notes.page.setViewportSize({ width, height: 740 });
    const bar = notes.page.getByRole("region", { name: "Saving and connection" });
    await expect(notes.badge).toHaveText("Saved on a relay");
    const before = await bar.boundingBox();
    await notes.goOffline(true);
    for (let like = 0; like < 12; like += 1) await notes.likes.click();
    for (const words of [/^Saved on this device$/, /^Offline$/, /^1\d changes waiting$/, /^Work offline$/]) {
      const text = bar.getByText(words);
      await expect(text).toBeVisible();
      expect(await text.evaluate((box) => box.scrollWidth - box.clientWidth), `${words} is not cut off`).toBeLessThan(1);
    }
    expect((await bar.locator(".waiting").boundingBox())!.height, "the count takes one line").toBeLessThan(20);
    expect(await bar.boundingBox(), "the note keeps its room").toEqual(before);
    expect(await notes.connection.evaluate((words) => words.clientWidth), "the connection has room").toBeGreaterThan(40);
  });
}

test("the switch shows its state also where the browser chooses the colours", async ({ openNotes, relay }) => {
  const notes = await openNotes({ relay, as: { forcedColors: "active", reducedMotion: "reduce" } });
  const track = notes.offline.locator(".track");
  const off = await track.screenshot();
  await notes.goOffline(true);
  await expect.poll(async () => off.equals(await track.screenshot())).toBe(false);
});

test("a note is printed as a whole and alone", async ({ openNotes }) => {
  test.skip(inFirefox, "no print there");
  const notes = await openNotes();
  await notes.newNote("Long");
  await notes.editor.focus();
  await notes.page.keyboard.insertText("line\n".repeat(200));
  await notes.page.emulateMedia({ media: "print" });
  await expect(notes.list).toBeHidden();
  const hidden = await notes.page.locator(".note-pane").evaluate((pane) => pane.scrollHeight - pane.clientHeight);
  expect(hidden, "nothing is left to scroll to").toBe(0);
});

async function expectInView(page: Page, target: Locator): Promise<void> {
  await expect(target).toBeVisible();
  const box = (await target.boundingBox())!;
  expect(box.x + box.width).toBeLessThanOrEqual(page.viewportSize()!.width);
}
