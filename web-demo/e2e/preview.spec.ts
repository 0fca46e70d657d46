/** The page renders its stored views while the WebAssembly module is held back, and the live documents then take over. */
import type { Page } from "@playwright/test";
import { readIndexedDb, storedCopy } from "../../wasm/test/stored-rows";
import { inFirefox } from "./support/browser";
import { NotesPage } from "./support/notes-page";
import { expect, test } from "./support/test";

/** Reloads the page. Each request for the module waits until the test lets it succeed or fail. */
async function reloadWithoutModule(
  page: Page,
): Promise<{ early: NotesPage; answer: (how: "continue" | "abort") => Promise<void> }> {
  const waiting: Record<"continue" | "abort", () => Promise<void>>[] = [];
  await page.route("**/*.wasm", (route) => void waiting.push(route));
  await page.reload();
  const answer = async (how: "continue" | "abort"): Promise<void> => {
    await expect.poll(() => waiting.length).toBe(1);
    await waiting.pop()![how]();
  };
  return { early: new NotesPage(page, true), answer };
}

/** Waits until the page's previews would show the open note as it is now. */
async function waitForViews({ page, badge }: NotesPage): Promise<void> {
  await expect(badge).toHaveText(/^Saved/);
  await expect
    .poll(async () => {
      const rows = await page.evaluate(readIndexedDb, "driftwood");
      const [note, list] = [new URL(page.url()).hash.slice(1), "notebook"].map((name) => storedCopy(rows, name));
      return note?.view !== undefined && note.summaries.has("") && list?.view !== undefined;
    })
    .toBe(true);
}

/** The position of the caret on the screen, the text before it, and the scroll position. */
const viewpoint = (page: Page): Promise<{ top: number; before: string; scrolled: boolean }> =>
  page.evaluate(() => {
    const { focusNode, focusOffset } = getSelection()!;
    const line = focusNode!.parentElement!.closest(".cm-line")!;
    const range = new Range();
    range.setStart(line, 0);
    range.setEnd(focusNode!, focusOffset);
    return {
      top: line.getBoundingClientRect().top,
      before: range.toString(),
      scrolled: document.querySelector(".note-pane")!.scrollTop > 0,
    };
  });

const warnsOnLeaving = (page: Page): Promise<boolean> =>
  page.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));

test("typing and a composition in the preview arrive once beside a peer's edits, and the caret and the scroll position stay", async ({
  openNotes,
  relay,
}) => {
  test.skip(inFirefox, "only Chromium lets a test drive an input method");
  const [ada, ben] = [await openNotes({ relay }), await openNotes({ relay })];
  const lines = Array.from({ length: 60 }, (_, index) => `Line ${index}`).join("\n");
  await ada.newNote("Log");
  await ada.editor.focus();
  await ada.page.keyboard.insertText(lines);
  await ben.openNote("Log");
  await expect(ben.editor).toContainText("Line 1");
  await waitForViews(ada);

  const { early, answer } = await reloadWithoutModule(ada.page);
  const typed = " and fifty characters typed before the module came";
  expect(typed).toHaveLength(50);
  await early.type(typed);
  const input = await ada.page.context().newCDPSession(ada.page);
  const compose = (text: string): Promise<unknown> =>
    input.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length });
  await compose("に");
  await compose("にほ");
  await ben.typeAtStart("Above\n\n");
  await expect(ben.badge).toHaveText("Saved on a relay");
  const before = await viewpoint(ada.page);
  expect(before).toMatchObject({ before: `Line 59${typed}にほ`, scrolled: true });

  // The composition is still open when the document takes over.
  await answer("continue");
  await expect(ada.link("Log")).toContainText("Above");
  // Scroll positions are whole pixels, and line heights are not.
  await expect.poll(() => viewpoint(ada.page)).toEqual({ ...before, top: expect.closeTo(before.top, -0.5) });
  await compose("にほん");
  await input.send("Input.insertText", { text: "日本" });
  await ada.page.keyboard.type(".");
  for (const notes of [ben, ada]) await expect.poll(() => notes.copyText()).toBe(`Above\n\n${lines}${typed}日本.`);
});

test(
  "an unchanged note and an unchanged page become live without a visible change, and the note keeps its text nodes",
  { tag: "@full" },
  async ({ openNotes }) => {
    const notes = await openNotes();
    for (const kind of ["note", "page"]) {
      await notes.page.getByRole("button", { name: `New ${kind}` }).click();
      await notes.title.fill(`A ${kind}`);
      await notes.addTag("tide");
      if (kind === "note") await notes.addTodo("Moor the boat");
      await notes.type("High **water** at noon\nLow water at six");
      await expect(notes.link(`A ${kind}`)).toContainText("at six");
      await waitForViews(notes);

      const { early, answer } = await reloadWithoutModule(notes.page);
      await expect(early.editor).toContainText("Low water at six");
      await expect(early.editor).toHaveAttribute("contenteditable", String(kind === "note"));
      await expect(early.title).toBeDisabled();
      await notes.page.evaluate(() => document.fonts.ready);
      const layout = (): Promise<unknown> =>
        Promise.all([early.link(`A ${kind}`), early.title, early.tags, early.editor].map((part) => part.boundingBox()));
      const before = await layout();
      const watch = await early.editor.evaluateHandle((editor) => {
        const [html, seen] = [editor.innerHTML, new Set<string>()];
        new MutationObserver(() => seen.add(editor.innerHTML === html ? "redrawn" : "changed")).observe(editor, {
          subtree: true,
          childList: true,
          characterData: true,
        });
        return () => (editor.isConnected ? [...seen] : ["replaced"]);
      });
      await answer("continue");
      await expect(notes.title).toBeEnabled();
      await expect(notes.editor).toHaveAttribute("contenteditable", "true");
      // The node views of the page's pictures make ProseMirror draw the same content again, within one task.
      expect(await watch.evaluate((read) => read())).toEqual(kind === "note" ? [] : ["redrawn"]);
      expect(await layout()).toEqual(before);
      await notes.page.unrouteAll();
    }
  },
);

test("early typing survives a failed download of the module and a visit to another note", async ({ openNotes }) => {
  const notes = await openNotes();
  for (const title of ["First", "Second"]) {
    await notes.newNote(title);
    await notes.type(title);
    await waitForViews(notes);
  }
  const { early, answer } = await reloadWithoutModule(notes.page);
  await early.expectText("Second");
  expect(await warnsOnLeaving(notes.page)).toBe(false);
  await early.type(" note");
  await early.openNote("First");
  expect(await warnsOnLeaving(notes.page)).toBe(true);
  await early.type(" try");
  await answer("abort");
  await expect(notes.page.getByRole("alert")).toContainText("The sync engine did not start");
  await early.type(" failed");
  await notes.page.getByRole("button", { name: "Try again" }).click();
  await answer("continue");

  await expect(notes.link("First")).toContainText("First try failed");
  await expect(notes.link("Second")).toContainText("Second note");
  await notes.expectText("First try failed");
  expect(await warnsOnLeaving(notes.page)).toBe(false);
});
