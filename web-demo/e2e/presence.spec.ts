import type { Page } from "@playwright/test";
import { stopClockWhenIdle } from "../../wasm/test/idle-clock";
import { expect, test } from "./support/test";

test("names and cursors of the others show up and vanish @full", async ({ openNotes, relay, request }) => {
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
  // Presence that is not withdrawn expires later, so waiting for the departure would prove nothing. The relay announces it when the
  // connection ends, and so before any later change.
  const http = `http://127.0.0.1:${relay.port}`;
  await expect.poll(async () => (await fetch(`${http}/metrics`)).text()).toContain('driftwood_connections{kind="client"} 1\n');
  const changes = [{ op: "add", at: ["tags"], value: "later" }];
  await expect(await request.post(`${http}/api/documents/${new URL(ana.page.url()).hash.slice(1)}`, { data: { changes } })).toBeOK();
  await expect(ana.tags.getByText("later")).toBeVisible();
  expect(await ana.people.getByRole("link").count()).toBe(0);
  await expect(ana.cursors).toHaveCount(0);
});

test("the cursor of who types stays behind what was typed", { tag: "@full" }, async ({ openNotes, relay, context }) => {
  // The renewal of Ben's presence after 15 seconds would correct a misplaced cursor.
  await context.addInitScript(stopClockWhenIdle);
  const ana = await openNotes({ relay });
  const ben = await openNotes({ relay, context });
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
    await expect.poll(() => pixelsBehindText(ana.page)).toBeLessThan(3);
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
