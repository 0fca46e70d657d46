import type { Locator } from "@playwright/test";
import { expect, test } from "./support/test";

test("the focus stays near what was removed", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  const { page } = notes;
  const remove = async (what: Locator, next: Locator): Promise<void> => {
    await what.press("Enter");
    await expect(what).toHaveCount(0);
    await expect(next).toBeFocused();
  };
  for (const title of ["Third", "Second", "First"]) await notes.newNote(title);
  for (const name of ["a", "b"]) {
    await notes.addTag(name);
    await notes.addTodo(name);
  }
  const button = (name: string): Locator => page.getByRole("button", { name, exact: true });
  await remove(button("Remove tag a"), button("Remove tag b"));
  await remove(button("Remove tag b"), notes.tags);
  await remove(button("Delete a"), button("Delete b"));
  await remove(button("Delete b"), notes.todos.getByRole("list"));
  await remove(button("Delete Second"), notes.link("Third"));
  await remove(button("Delete Third"), notes.link("First"));
});

test("a note that is opened again leaves the focus where it is", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("Once new");
  await notes.newNote("Other");
  for (const title of ["Once new", "Other"]) {
    await notes.link(title).press("Enter");
    await expect(notes.title).toHaveValue(title);
    await expect(notes.link(title)).toBeFocused();
  }
});

test("a key that is held down makes one note, and deletes one", async ({ openNotes }) => {
  const { page, list, title } = await openNotes();
  const hold = async (key: string): Promise<void> => {
    for (let press = 0; press < 3; press += 1) await page.keyboard.down(key);
    await page.keyboard.up(key);
  };
  await page.keyboard.down("Alt");
  await hold("n");
  await hold("n");
  await page.keyboard.up("Alt");
  await expect(title).toBeFocused();
  await expect(list.getByRole("link")).toHaveCount(2);
  await list.getByRole("link").first().focus();
  await hold("Delete");
  await expect(list.getByRole("link")).toHaveCount(1);
});

test("on a Mac the keys that write and edit do nothing else", { tag: "@full" }, async ({ openNotes, context }) => {
  await context.addInitScript(() => Object.defineProperty(navigator, "platform", { value: "MacIntel" }));
  const notes = await openNotes({ context });
  await notes.newNote("Ma");
  await notes.type("keep this");
  // Deletes what is right of the caret.
  await notes.editor.press("Home");
  await notes.editor.press("Control+k");
  await expect(notes.editor).toBeFocused();
  // The first half of an ñ.
  await notes.editor.press("Alt+n");
  await expect(notes.list.getByRole("link")).toHaveCount(1);
  await notes.link("Ma").press("Alt+n");
  await expect(notes.list.getByRole("link")).toHaveCount(2);
});

test("Escape belongs to the input method while it is at work", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("日本");
  await notes.editor.focus();
  await notes.editor.dispatchEvent("keydown", { key: "Escape", isComposing: true });
  await expect(notes.editor).toBeFocused();
  await notes.editor.press("Escape");
  await expect(notes.link("日本")).toBeFocused();
});
