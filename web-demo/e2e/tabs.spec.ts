import { expect, test } from "./support/test";

test.describe("two tabs of one browser", () => {
  test("see each other's typing without a relay", { tag: "@smoke" }, async ({ openNotes, context }) => {
    const one = await openNotes({ context });
    const two = await openNotes({ context });
    await expect(one.connection).toHaveText("This browser only");

    await one.newNote("Groceries");
    await two.openNote("Groceries");
    await one.type("bread\n");
    await two.expectText("bread\n");
    await two.type("butter 🧈");
    await one.expectText("bread\nbutter 🧈");
    await two.title.fill("Shopping");
    await expect(one.title).toHaveValue("Shopping");
    await expect(one.badge).toHaveText("Saved on this device");
  });

  test("share everything else of a note, too", async ({ openNotes, context, relay }) => {
    const one = await openNotes({ context, relay });
    const two = await openNotes({ context, relay });
    await one.newNote("Trip");
    await two.openNote("Trip");

    await one.addTag("summer");
    await two.addTag("coast");
    await one.addTodo("book the ferry");
    await two.todos.getByRole("checkbox", { name: "book the ferry" }).check();
    await one.likes.click();
    await two.likes.click();
    await expect(one.likes).toHaveText("2 likes");
    await expect.poll(() => one.content()).toEqual({
      title: "Trip",
      text: "",
      tags: ["coast", "summer"],
      todos: [{ text: "book the ferry", done: true }],
      likes: "2 likes",
    });
    await expect.poll(() => two.content()).toEqual(await one.content());
  });

  test("type in the same line at once and end with the same text", async ({ openNotes, context }) => {
    const one = await openNotes({ context });
    const two = await openNotes({ context });
    await one.newNote("Race");
    await two.openNote("Race");
    await one.type("| ");
    await two.expectText("| ");

    await Promise.all([one.type("to be or not to be"), two.typeAtStart("that is the question")]);
    await one.expectText("that is the question| to be or not to be");
    await two.expectText("that is the question| to be or not to be");
  });

  test("keep undo to the own typing", async ({ openNotes, context }) => {
    const one = await openNotes({ context });
    const two = await openNotes({ context });
    await one.newNote("Undo");
    await two.openNote("Undo");
    // One key: a pause between two, as a busy machine makes them, would begin another step.
    await one.type("A");
    await two.expectText("A");
    await two.type("theirs");
    await one.expectText("Atheirs");
    await one.editor.press("Control+z");
    await one.expectText("theirs");
    await two.expectText("theirs");
    await one.editor.press("Control+y");
    await two.expectText("Atheirs");
  });

  test("undo also after a look at another note, and leave the others' words where they are", async ({ openNotes, context }) => {
    const one = await openNotes({ context });
    const two = await openNotes({ context });
    await one.newNote("Other");
    await one.newNote("Undo");
    await one.type("first last");
    await two.openNote("Undo");
    await two.expectText("first last");
    await one.editor.press("Control+a");
    await one.editor.press("Delete");
    await two.expectText("");

    await one.openNote("Other");
    await two.type("theirs");
    await one.openNote("Undo");
    await one.expectText("theirs");
    await one.editor.press("Control+z");
    await one.expectText(/^(first lasttheirs|theirsfirst last)$/);
    // What came back is selected again.
    await one.page.keyboard.type("!");
    await one.expectText(/^(!theirs|theirs!)$/);
    await expect.poll(() => two.text()).toBe(await one.text());
  });

  test("leave the lines in view where they are while the other writes above them", { tag: "@full" }, async ({ openNotes, context }) => {
    const one = await openNotes({ context });
    const two = await openNotes({ context });
    await one.newNote("Long");
    await one.editor.focus();
    await one.page.keyboard.insertText(Array.from({ length: 500 }, (_, line) => `line ${line}.`).join("\n"));
    await two.openNote("Long");
    await expect(two.editor).toContainText("line 0.");
    const line = one.editor.getByText("line 250.");
    await one.page.locator(".note-pane").evaluate((pane) => (pane.scrollTop = pane.scrollHeight / 2));
    // First for who only reads, then for who also writes there.
    await one.title.evaluate((title) => title.focus({ preventScroll: true }));
    const expectStill = async (lines: string[]): Promise<void> => {
      const before = await line.boundingBox();
      await two.typeAtStart(`${lines.join("\n")}\n`);
      await expect(one.link("Long")).toContainText(lines.at(-1)!);
      await expect.poll(async () => Math.abs((await line.boundingBox())!.y - before!.y)).toBeLessThan(3);
    };
    await expectStill(["one", "two", "three", "for readers"]);
    await line.click();
    await expectStill(["one", "two", "three", "for writers"]);
    await one.page.keyboard.press("End");
    await one.page.keyboard.type(" And more.");
    await expect(one.editor).toContainText("line 250. And more.");
  });
});
