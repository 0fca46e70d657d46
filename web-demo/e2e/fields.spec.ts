import type { Locator } from "@playwright/test";
import { expect, test } from "./support/test";

const KEY_MS = 40;

test("two people type in one title and in one to-do, and the letters of both stay", async ({ openNotes, relay }) => {
  const one = await openNotes({ relay });
  const two = await openNotes({ relay });
  await one.newNote("Trip");
  await one.addTodo("Milk");
  await two.openNote("Trip");
  await expect(two.todos.getByRole("checkbox", { name: "Milk" })).toBeVisible();
  for (const { page } of [one, two]) await page.evaluate(slowDownClock);

  await Promise.all([writeAt(one.title, "End", " to Rome in spring"), writeAt(two.title, "Home", "Our ")]);
  await expect(one.title).toHaveValue("Our Trip to Rome in spring");
  await expect(two.title).toHaveValue("Our Trip to Rome in spring");

  const [todoOfOne, todoOfTwo] = [one, two].map(({ todos }) => todos.getByRole("textbox", { name: /^Edit/ }));
  await Promise.all([writeAt(todoOfOne!, "End", " and bread from the baker"), writeAt(todoOfTwo!, "Home", "Fresh ")]);
  await expect(todoOfOne!).toHaveValue("Fresh Milk and bread from the baker");
  await expect(todoOfTwo!).toHaveValue("Fresh Milk and bread from the baker");
});

test("a title keeps the letters of several writes that another writer has not seen", async ({ openNotes, relay }) => {
  const [one, two] = [await openNotes({ relay }), await openNotes({ relay })];
  await one.newNote("Trip");
  await two.openNote("Trip");
  await one.page.evaluate(slowDownClock);
  await one.page.evaluate(dropDeltas);
  for (const title of ["Trip1", "Trip12"]) {
    await one.title.fill(title);
    await one.title.dispatchEvent("blur");
  }
  await two.title.fill("My Trip");
  await expect(one.title).toHaveValue("My Trip12");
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

test("a to-do and a tag that are typed when the page goes are there after a reload", async ({ openNotes }) => {
  const notes = await openNotes();
  await notes.newNote("Kept");
  await notes.todos.getByRole("textbox", { name: "Add a to-do" }).pressSequentially("feed the cat");
  await notes.page.reload();
  await expect(notes.todos.getByRole("checkbox", { name: "feed the cat" })).toBeVisible();
  await notes.tags.getByRole("textbox", { name: "Add a tag" }).pressSequentially("home");
  await notes.page.reload();
  await expect(notes.tags.getByText("home")).toBeVisible();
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

/** Drops the `Delta` and `Next` messages to the relay. The heartbeat continues. */
function dropDeltas(): void {
  const { send } = WebSocket.prototype;
  WebSocket.prototype.send = function (frame) {
    if (![0x04, 0x15].includes((frame as Uint8Array)[0]!)) send.call(this, frame);
  };
}

/** A field writes after a pause of 300 ms, and merges writes that meet within a second. A busy machine must reach neither limit. */
function slowDownClock(): void {
  const { setTimeout } = window;
  Object.assign(window, { setTimeout: (run: () => void, ms = 0, ...args: unknown[]) => setTimeout(run, ms >= 300 ? ms * 100 : ms, ...args) });
  const now = performance.now.bind(performance);
  const start = now();
  performance.now = () => start + (now() - start) / 100;
}

/** Types, and then has the field write its draft. */
async function writeAt(field: Locator, end: "Home" | "End", text: string): Promise<void> {
  await typeAt(field, end, text);
  await field.dispatchEvent("blur");
}

async function typeAt(field: Locator, end: "Home" | "End", text: string): Promise<void> {
  await field.press(end);
  await field.pressSequentially(text, { delay: KEY_MS });
}

test("Backspace that is held down stops where the field is empty", async ({ openNotes }) => {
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
