import { fill } from "./support/notes-page";
import { FULL_SCALE } from "./support/scale";
import { expect, test } from "./support/test";

test("the list is searched and gone through with the keyboard alone", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  const { page } = notes;
  for (const title of ["Alder", "Birch", "Cedar"]) {
    await page.keyboard.press("Alt+n");
    await expect(notes.title).toBeFocused();
    await page.keyboard.type(title);
    await page.keyboard.press("Enter");
    await expect(notes.editor).toBeFocused();
    await page.keyboard.type(`about the ${title.toLowerCase()} tree`);
    await expect(notes.link(title)).toBeVisible();
  }
  await expect(notes.list.getByRole("link")).toHaveText([/Cedar/, /Birch/, /Alder/]);

  await page.keyboard.press("Escape");
  await expect(notes.link("Cedar")).toBeFocused();
  await page.keyboard.press("ArrowDown");
  await expect(notes.link("Birch")).toBeFocused();
  await page.keyboard.press("End");
  await page.keyboard.press("Enter");
  await expect(notes.title).toHaveValue("Alder");

  await page.keyboard.press("Control+k");
  await page.keyboard.type("BIRCH tree");
  await expect(notes.list.getByRole("link")).toHaveCount(1);
  await page.keyboard.press("Enter");
  await expect(notes.title).toHaveValue("Birch");
  await page.keyboard.press("Escape");
  await expect(notes.list.getByRole("link")).toHaveCount(3);
});

test("a notebook has room for more notes than it keeps open @full", async ({ openNotes, relay }) => {
  test.slow();
  // The demo keeps 20 notes open. A 0.1.0 relay takes 256 documents on a connection.
  const count = FULL_SCALE ? 260 : 30;
  const one = await openNotes({ relay });
  await one.page.evaluate(async (notes) => {
    for (let note = 1; note <= notes; note += 1) {
      document.querySelector<HTMLElement>("[aria-label='New note']")!.click();
      document.execCommand("insertText", false, `Number ${note}.`);
      await new Promise((resolve) => setTimeout(resolve));
    }
  }, count);
  const two = await openNotes({ relay });
  for (const { page, list, badge } of [one, two]) {
    await expect(list.getByRole("link", { name: /^Number \d+\./ })).toHaveCount(count);
    await expect(badge).toHaveText("Saved on a relay");
    await expect(page.getByRole("alert")).toBeHidden();
  }

  // The oldest is not open any more, and is as good as any other.
  await one.openNote("Number 1.");
  await one.type("the very first");
  await two.openNote("Number 1.");
  await two.expectText("the very first");
});

test("a deleted note can be put back, and those who have it open are told", async ({ openNotes, context }) => {
  const one = await openNotes({ context });
  const two = await openNotes({ context });
  await one.newNote("Precious");
  await one.type("do not lose");
  await two.openNote("Precious");

  await one.link("Precious").focus();
  await one.page.keyboard.press("Delete");
  await expect(one.list.getByRole("link")).toHaveCount(0);
  await expect(two.page.getByRole("alert")).toContainText("Somebody deleted this note");
  await one.page.bringToFront();
  await one.page.getByRole("button", { name: "Undo" }).click();
  await expect(one.link("Precious")).toBeFocused();
  await expect(two.page.getByRole("alert")).toBeHidden();
  await two.expectText("do not lose");
});

test("a double click deletes one note, Ctrl+Z restores each, and the trash keeps the rest", async ({ openNotes }) => {
  const notes = await openNotes();
  const { page } = notes;
  const names = notes.list.locator(".name");
  await notes.newNote("Cedar");
  await notes.type("resin");
  for (const title of ["Birch", "Alder"]) await notes.newNote(title);
  await page.getByRole("button", { name: "Delete Alder" }).dblclick();
  await expect(names).toHaveText(["Birch", "Cedar"]);
  await notes.link("Birch").press("Delete");
  await expect(names).toHaveText(["Cedar"]);
  await page.keyboard.press("Control+z");
  await expect(notes.link("Birch")).toBeFocused();
  await page.keyboard.press("Control+z");
  await expect(names).toHaveText(["Alder", "Birch", "Cedar"]);

  for (const title of ["Cedar", "Birch"]) await notes.link(title).press("Delete");
  await expect(notes.badge).toHaveText("Saved on this device");
  await page.reload();
  const trash = page.getByRole("list", { name: "Trash" }).getByRole("listitem");
  await page.getByText("Trash (2)").press("Enter");
  await expect(trash).toHaveText([/Birch/, /Cedar/]);
  await fill(page.getByRole("searchbox"), "resin");
  await expect(trash).toHaveText([/Cedar/]);
  await page.getByRole("button", { name: "Restore Cedar" }).press("Enter");
  await expect(notes.link("Cedar")).toBeFocused();
  await page.keyboard.press("Enter");
  await notes.expectText("resin");
});

test("who writes in a note that is deleted meanwhile loses nothing, and can put it back", async ({ openNotes, context }) => {
  const one = await openNotes({ context });
  const two = await openNotes({ context });
  await one.newNote("Precious");
  await two.openNote("Precious");
  await two.type("in the midst ");
  await one.link("Precious").press("Delete");
  const putBack = two.page.getByRole("button", { name: "Put it back" });
  await expect(putBack).toBeVisible();
  await expect(two.editor).toBeFocused();
  await two.page.keyboard.type("of a sentence");
  await putBack.press("Enter");
  await expect(two.page.getByRole("main")).toBeFocused();
  await one.openNote("Precious");
  await one.expectText("in the midst of a sentence");
});

test("Enter opens what the search is for, however fast it comes, and a new note ends the search", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  for (const title of ["Alder", "Birch", "Cedar"]) await notes.newNote(title);
  await notes.page.getByRole("searchbox", { name: "Search notes" }).evaluate((search: HTMLElement) => {
    search.focus();
    document.execCommand("insertText", false, "birch");
    search.dispatchEvent(new KeyboardEvent("keydown", { key: "Enter", bubbles: true }));
  });
  await expect(notes.title).toHaveValue("Birch");
  await expect(notes.list.getByRole("link")).toHaveCount(1);
  await notes.newNote("Dogwood");
  await expect(notes.list.getByRole("link")).toHaveCount(4);
});

test("the offer to put a note back lasts as long for the next one, and while somebody is at it", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  const { page } = notes;
  for (const title of ["One", "Two"]) await notes.newNote(title);
  const undo = page.getByRole("button", { name: "Undo" });
  await page.clock.install();
  await notes.link("One").press("Delete");
  await page.clock.runFor(6_000);
  await notes.link("Two").press("Delete");
  await page.clock.runFor(6_000);
  await undo.focus();
  await page.clock.runFor(60_000);
  await undo.press("Enter");
  await expect(notes.link("Two")).toBeFocused();
  await notes.link("Two").press("Delete");
  await page.clock.runFor(10_000);
  await expect(undo).toBeHidden();
});

test("only what can be a note is put back", async ({ openNotes }) => {
  const { page, list } = await openNotes();
  const errors: Error[] = [];
  page.on("pageerror", (error) => errors.push(error));
  const putBack = page.getByRole("button", { name: "Put it back" });
  for (const hash of ["two words", "a/b?c", "notebook", "x".repeat(2_000)]) {
    await page.evaluate((to) => (location.hash = to), hash);
    await expect(page.getByRole("heading", { name: "There is no such note" })).toBeVisible();
    await expect(putBack).toBeHidden();
    await page.evaluate(() => (location.hash = ""));
    await expect(page.getByRole("heading", { name: "Notes that stay afloat" })).toBeVisible();
  }
  await page.evaluate(() => (location.hash = "note-0123456789abcdef"));
  await putBack.click();
  await expect(list.getByRole("link")).toHaveCount(1);
  expect(errors).toEqual([]);
});

test("to-dos are reworded, checked and deleted in place", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("Chores");
  for (const todo of ["sweep", "mop", "dust"]) await notes.addTodo(todo);
  await fill(notes.todos.getByRole("textbox", { name: "Edit mop" }), "mop the hall");
  await notes.todos.getByRole("checkbox", { name: "sweep" }).check();
  await notes.todos.getByRole("button", { name: "Delete dust" }).click();
  await expect.poll(async () => (await notes.content()).todos).toEqual([
    { text: "sweep", done: true },
    { text: "mop the hall", done: false },
  ]);
  await expect(notes.todos.getByText("1 of 2 done")).toBeVisible();
});

test("a search follows what others write far down in a note", { tag: "@full" }, async ({ openNotes, context }) => {
  const one = await openNotes({ context });
  const two = await openNotes({ context });
  await one.newNote("Sea");
  await one.editor.focus();
  await one.page.keyboard.insertText("All the words that the list shows of a note. ".repeat(20));
  await fill(two.page.getByRole("searchbox", { name: "Search notes" }), "whale");
  await expect(two.list).toContainText("No note has these words.");
  await one.page.keyboard.type("whale");
  await expect(two.link("Sea")).toBeVisible();
});

test("of the to-dos only those are drawn anew that changed", { tag: "@full" }, async ({ openNotes, context }) => {
  const one = await openNotes({ context });
  const two = await openNotes({ context });
  await one.newNote("Chores");
  for (const todo of ["sweep", "mop", "dust"]) await one.addTodo(todo);
  await two.openNote("Chores");
  await expect(two.todos.getByRole("checkbox")).toHaveCount(3);
  // What is drawn is set again, also to what it was.
  const drawn = await two.todos.getByRole("list").evaluateHandle((list) => {
    const names = new Set<string>();
    const nameOf = (node: Node): string => (node as Element).closest("li")?.querySelector("textarea")?.value ?? "";
    new MutationObserver((changes) => changes.forEach(({ target }) => names.add(nameOf(target)))).observe(list, {
      attributes: true,
      subtree: true,
    });
    return names;
  });

  await one.type("every week");
  await expect(two.link("Chores")).toContainText("every week");
  await one.todos.getByRole("checkbox", { name: "mop" }).check();
  await expect(two.todos.getByText("1 of 3 done")).toBeVisible();
  expect(await drawn.evaluate((names) => [...names])).toEqual(["mop"]);
});
