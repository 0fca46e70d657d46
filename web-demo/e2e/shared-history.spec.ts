import { button, changedText, create, previewVersion, region, saveVersion } from "./support/actions";
import { paste } from "./support/notes-page";
import type { NotesPage } from "./support/notes-page";
import { expect, test } from "./support/test";
import { VIEWPORTS } from "./support/views";

test("a new device lists versions, sees who wrote and who deleted a sentence, and restores it while another user types", async ({
  openNotes,
  startRelay,
}, info) => {
  const relay = await startRelay({ guarded: true, args: ["--history", "*"] });
  const signIn = async (user: string): Promise<NotesPage> => {
    const notes = await openNotes({ relay });
    await paste(notes.page.getByLabel("Token"), relay.token(user, "*:write"));
    await button(notes.page, "Log in").click();
    await expect(notes.connection).toHaveText("Connected");
    return notes;
  };
  const sentence = "The ferry leaves at seven.";
  const [ada, grace] = await Promise.all([signIn("ada"), signIn("grace")]);
  await create(ada, "page", "Coast walk");
  await ada.editor.pressSequentially(`## Getting there\n${sentence}\n- Tent\nStove `);
  await ada.editor.evaluate(async (editor) => {
    const canvas = new OffscreenCanvas(160, 90);
    const context = canvas.getContext("2d")!;
    for (const [colour, top] of [
      ["#f0b95c", 0],
      ["#0f7d86", 55],
    ] as const)
      Object.assign(context, { fillStyle: colour }).fillRect(0, top, 160, 90);
    const clipboardData = new DataTransfer();
    clipboardData.items.add(new File([await canvas.convertToBlob()], "sea.png", { type: "image/png" }));
    editor.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  });
  await expect(ada.editor.getByAltText("sea.png")).toHaveJSProperty("naturalWidth", 160);
  await saveVersion(ada, "First draft");

  await grace.openNote("Coast walk");
  const selectLine = (text: string): Promise<void> =>
    grace.editor.getByText(text).evaluate(async (line) => {
      const changed = new Promise((resolve) => document.addEventListener("selectionchange", resolve, { once: true }));
      getSelection()!.selectAllChildren(line);
      await changed;
    });
  await grace.editor.click({ position: { x: 20, y: 5 } });
  await selectLine(sentence);
  await grace.page.keyboard.press("Backspace");
  await grace.page.keyboard.type("Go by bus.");
  await expect(ada.editor).toContainText("Go by bus.");
  await ada.editor.getByText("Tent").click();
  await ada.page.keyboard.press("End");
  await ada.page.keyboard.type(" and pegs");
  await expect(grace.editor).toContainText("Tent and pegs");
  await saveVersion(grace, "New route");

  const phone = await signIn("lin");
  const { page } = phone;
  const preview = region(page, "Preview");
  await phone.openNote("Coast walk");
  await previewVersion(phone, "First draft");
  const versions = page.getByRole("list", { name: "Versions" }).getByRole("listitem");
  await expect(versions.filter({ hasText: "New route" }).locator(".user")).toHaveText(["ada", "grace"]);
  await expect(versions.filter({ hasText: "First draft" }).locator(".user")).toHaveText(["ada"]);
  const insertedByAda = () => changedText(preview.getByTitle("Inserted by ada", { exact: true }));
  await expect.poll(insertedByAda).toContain(sentence);
  await preview.getByLabel("Show changes").uncheck();
  await expect(preview.getByRole("heading", { name: "Getting there" })).toBeVisible();
  await expect(preview.getByAltText("sea.png")).toHaveJSProperty("naturalWidth", 160);
  await expect(preview.locator("ins")).toHaveCount(0);

  await preview.getByLabel("Show changes").check();
  await versions.filter({ hasText: "New route" }).click();
  await expect(preview.getByTitle("Deleted by grace", { exact: true })).toHaveText(sentence);
  await expect.poll(insertedByAda).toBe(" and pegs");
  await expect(preview.getByAltText("sea.png")).toHaveJSProperty("naturalWidth", 160);
  for (const [width, viewport] of process.env["DRIFTWOOD_SCREENSHOTS"] ? Object.entries(VIEWPORTS) : []) {
    await page.setViewportSize(viewport);
    await page.mouse.move(0, 0);
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: info.outputPath(`history-${colorScheme}-${width}.png`), animations: "disabled" });
    }
  }

  // A restore also reverts the typing that has reached it. Ada is offline for her first words, so that they are concurrent with it.
  await ada.goOffline(true);
  await ada.editor.getByText("Getting there").click();
  await ada.page.keyboard.press("End");
  await versions.filter({ hasText: "First draft" }).click();
  await Promise.all([ada.page.keyboard.type(" and back"), button(page, "Restore this version").click()]);
  await expect(page.getByRole("dialog")).toBeHidden();
  await ada.goOffline(false);
  for (const { editor } of [ada, grace, phone]) {
    await expect(editor.locator("h2")).toContainText("Getting there and back");
    await expect(editor).toContainText(sentence);
    await expect(editor).not.toContainText(/bus|pegs/);
    await expect(editor.getByAltText("sea.png")).toHaveJSProperty("naturalWidth", 160);
  }

  await button(page, "History").click();
  await expect(versions.first()).toContainText("lin");
  await expect(button(page, "Restore this version")).toBeDisabled();
  await relay.kill();
  await expect(page.getByRole("dialog")).toContainText("it needs a connection");
});
