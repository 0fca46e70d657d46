import type { Locator } from "@playwright/test";
import { restoreVersion, saveVersion } from "./support/actions";
import { fill } from "./support/notes-page";
import type { NotesPage } from "./support/notes-page";
import { expect, test } from "./support/test";

test("two people type in one title and in one to-do, and the letters of both stay", async ({ openNotes, relay }) => {
  const one = await openNotes({ relay });
  const two = await openNotes({ relay });
  await one.newNote("Trip");
  await one.addTodo("Milk");
  await two.openNote("Trip");
  await expect(two.todos.getByRole("checkbox", { name: "Milk" })).toBeVisible();

  await Promise.all([typeAt(one.title, "End", " to Rome in spring"), typeAt(two.title, "Home", "Our ")]);
  await expect(one.title).toHaveValue("Our Trip to Rome in spring");
  await expect(two.title).toHaveValue("Our Trip to Rome in spring");

  const [todoOfOne, todoOfTwo] = [one, two].map(({ todos }) => todos.getByRole("textbox", { name: /^Edit/ }));
  await Promise.all([typeAt(todoOfOne!, "End", " and bread from the baker"), typeAt(todoOfTwo!, "Home", "Fresh ")]);
  await expect(todoOfOne!).toHaveValue("Fresh Milk and bread from the baker");
  await expect(todoOfTwo!).toHaveValue("Fresh Milk and bread from the baker");
});

test("offline edits of a title and a to-do merge, also if the CLI wrote them, and the CLI reads the result", async ({ openNotes, relay, cli, request }) => {
  const terminal = await cli();
  const sync = (): Promise<string> => terminal.run("sync", "--relay", relay.url);
  await terminal.run("new", "trip", "--title", "Trip");
  await terminal.run("set", "trip", "todo:add", "Tent");
  await sync();
  const [ada, ben] = [await openNotes({ relay }), await openNotes({ relay })];
  const todo = ({ todos }: NotesPage): Locator => todos.getByRole("textbox", { name: /^Edit/ });
  for (const notes of [ada, ben]) await notes.openNote("Trip");
  await ada.goOffline(true);
  await typeAt(ada.title, "Home", "Our ");
  await typeAt(todo(ada), "Home", "Green ");
  await typeAt(ben.title, "End", " north");
  await typeAt(todo(ben), "End", " for four");
  await ada.goOffline(false);
  for (const notes of [ada, ben]) {
    await expect(notes.title).toHaveValue("Our Trip north");
    await expect(todo(notes)).toHaveValue("Green Tent for four");
    await expect(notes.link("Our Trip north")).toBeVisible();
    await expect(notes.page.getByRole("group", { name: "Titles given" })).toBeHidden();
  }
  await expect.poll(() => sync().then(() => terminal.run("show", "trip"))).toMatch(/Our Trip north[^]*Green Tent for four/);

  // The CLI replaces a title as a whole, so a concurrent edit becomes a choice.
  await ada.goOffline(true);
  await typeAt(ada.title, "End", "!");
  await terminal.run("set", "trip", "title", "Trip");
  await sync();
  await expect(ben.title).toHaveValue("Trip");
  await ada.goOffline(false);
  await ada.page.getByRole("group", { name: "Titles given" }).getByRole("button", { name: "Trip", exact: true }).click();
  await typeAt(ada.title, "End", "s");
  await expect(ben.title).toHaveValue("Trips");

  // It stays a choice if another user edits the replacement. The HTTP API replaces a to-do in the same way.
  await ada.goOffline(true);
  for (const field of [ada.title, todo(ada)]) await typeAt(field, "End", " too");
  const changes = [{ op: "set", at: ["meta"], key: "title", value: "Holiday" }, { op: "set", at: ["todos", 0], key: "text", value: "Tarp" }];
  await expect(await request.post(`http://127.0.0.1:${relay.port}/api/documents/${new URL(ada.page.url()).hash.slice(1)}`, { data: { changes } })).toBeOK();
  await expect(todo(ben)).toHaveValue("Tarp");
  for (const field of [ben.title, todo(ben)]) await typeAt(field, "End", "!");
  await ada.goOffline(false);
  const offers = ({ page }: NotesPage): Locator => page.getByRole("group", { name: "given at the same time" }).getByRole("button");
  for (const notes of [ada, ben]) await expect(offers(notes)).toHaveText(["Holiday!", "Trips too", "Tarp!", "Green Tent for four too"]);
  for (const hasText of ["Trips too", "Tent"]) await offers(ada).filter({ hasText }).click();
  await expect(offers(ben)).toHaveCount(0);
  await expect(ben.title).toHaveValue("Trips too");
  await expect(todo(ben)).toHaveValue("Green Tent for four too");
});

test("a title and a to-do can be edited after a restore from before their first edit", { tag: "@full" }, async ({ openNotes, startRelay }) => {
  const notes = await openNotes({ relay: await startRelay({ args: ["--history", "*"] }) });
  const todo = notes.todos.getByRole("textbox", { name: /^Edit/ });
  await notes.newNote("Trip");
  await notes.addTodo("Tent");
  await expect(notes.badge).toHaveText("Saved on a relay");
  await saveVersion(notes, "Start");
  for (const field of [notes.title, todo]) await typeAt(field, "End", " two");
  await expect(notes.badge).toHaveText("Saved on a relay");
  await restoreVersion(notes, "Start");
  await expect.poll(() => notes.content()).toMatchObject({ title: "Trip", todos: [{ text: "Tent" }] });
  for (const field of [notes.title, todo]) await typeAt(field, "Home", "My ");
  await expect(notes.badge).toHaveText("Saved on a relay");
  await notes.page.reload();
  await expect.poll(() => notes.content()).toMatchObject({ title: "My Trip", todos: [{ text: "My Tent" }] });
});

test("the caret stays beside its letters when somebody else changes the title", { tag: "@full" }, async ({ openNotes, context }) => {
  const one = await openNotes({ context });
  const two = await openNotes({ context });
  await one.newNote("Sumer plans");
  await two.openNote("Sumer plans");
  await one.title.press("Home");
  for (let letter = 0; letter < 3; letter += 1) await one.title.press("ArrowRight");
  await typeAt(two.title, "Home", "My ");
  await typeAt(two.title, "End", "!");
  await expect(one.title).toHaveValue("My Sumer plans!");
  await one.page.keyboard.type("m");
  await expect(two.title).toHaveValue("My Summer plans!");
});

test("what is typed last in a title is there after a reload, and after a look at another note", async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("Other");
  await notes.newNote("Kept");
  await typeAt(notes.title, "End", " whole");
  await notes.page.reload();
  await expect(notes.title).toHaveValue("Kept whole");
  await typeAt(notes.title, "End", " again");
  await notes.openNote("Other");
  await notes.openNote("Kept whole again");
});

test("an unfinished to-do, tag and name survive a reload without a blur", async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("Kept");
  await expect(notes.badge).toHaveText("Saved on this device");
  for (const name of ["Add a to-do", "Add a tag", "Your name"]) {
    const field = notes.page.getByRole("textbox", { name });
    await fill(field, "cat");
    await notes.page.reload();
    await expect(field).toHaveValue("cat");
  }
});

test("a new note takes every key from the first on", async ({ openNotes }) => {
  const notes = await openNotes();
  const { keyboard } = notes.page;
  for (const title of ["Groceries", "Chores"]) {
    await keyboard.press("Alt+n");
    await keyboard.type(title);
    await keyboard.press("Enter");
    await keyboard.type(`about ${title}`);
    await expect(notes.title).toHaveValue(title);
    await notes.expectText(`about ${title}`);
    await expect(notes.link(title)).toBeVisible();
  }
});

test("what is typed in a new note stays when somebody leaves it at once", async ({ openNotes }) => {
  const notes = await openNotes();
  // All in one go, before any document can be open.
  await notes.page.evaluate(() => {
    const add = document.querySelector<HTMLElement>("[aria-label='New note']")!;
    for (const title of ["One", "Two", "Three"]) {
      add.click();
      document.execCommand("insertText", false, title);
    }
  });
  for (const title of ["One", "Two", "Three"]) await expect(notes.link(title)).toBeVisible();
});

test("what is typed in a new note is there after a reload, however soon that comes", async ({ openNotes }) => {
  const notes = await openNotes();
  // All in one go, before the document can be open.
  await notes.page.evaluate(() => {
    document.querySelector<HTMLElement>("[aria-label='New note']")!.click();
    document.execCommand("insertText", false, "Groceries");
    document.querySelector<HTMLElement>("[aria-label='Text']")!.focus();
    document.execCommand("insertText", false, "bread");
    location.reload();
  });
  await expect(notes.title).toHaveValue("Groceries");
  await notes.expectText("bread");
  await notes.page.reload();
  await expect(notes.title).toHaveValue("Groceries");
  await notes.expectText("bread");
});

async function typeAt(field: Locator, end: "Home" | "End", text: string): Promise<void> {
  await field.press(end);
  await field.pressSequentially(text);
}

test("Backspace that is held down stops where the field is empty", { tag: "@full" }, async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("Kept");
  for (const text of ["milk", "tea"]) await notes.addTodo(text);
  await notes.addTag("home");
  const hold = async (field: Locator): Promise<void> => {
    await field.press("End");
    for (let repeat = 0; repeat < 12; repeat += 1) await notes.page.keyboard.down("Backspace");
    await notes.page.keyboard.up("Backspace");
  };
  await hold(notes.todos.getByRole("textbox", { name: "Edit tea" }));
  const tag = notes.tags.getByRole("textbox", { name: "Add a tag" });
  await tag.pressSequentially("xy");
  await hold(tag);
  await expect.poll(() => notes.content()).toMatchObject({ tags: ["home"], todos: [{ text: "milk" }] });
});

test("a value that passes itself off as a to-do is left out", async ({ openNotes, relay, request }) => {
  const notes = await openNotes({ relay });
  await notes.newNote("Kept");
  const changes = [
    { op: "list", at: ["todos"], index: 0, insert: [{ kind: "map", setOf: 0 }] },
    { op: "add", at: ["tags"], value: "came" },
  ];
  const note = new URL(notes.page.url()).hash.slice(1);
  await expect(await request.post(`http://127.0.0.1:${relay.port}/api/documents/${note}`, { data: { changes } })).toBeOK();
  await expect(notes.tags.getByText("came")).toBeVisible();
  await notes.addTodo("milk");
  await expect.poll(() => notes.content()).toMatchObject({ todos: [{ text: "milk" }] });
});
