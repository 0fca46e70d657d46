import { fill } from "./support/notes-page";
import { expect, test } from "./support/test";

test("what two people edit offline comes together", { tag: "@smoke" }, async ({ openNotes, relay }) => {
  const one = await openNotes({ relay });
  const two = await openNotes({ relay });
  await one.newNote("Plan");
  await one.type("middle");
  await one.addTag("shared");
  await one.addTodo("buy rope");
  await one.likes.click();
  await expect(one.likes).toHaveText("1 like");
  await two.openNote("Plan");
  await expect.poll(() => two.content()).toEqual(await one.content());

  await one.goOffline(true);
  await two.goOffline(true);
  await one.typeAtStart("start ");
  await one.addTag("from-one");
  await one.todos.getByRole("checkbox", { name: "buy rope" }).check();
  await one.addTodo("one more");
  await one.likes.click();
  await one.title.fill("Plan of one");
  await expect(one.badge).toHaveText("Saved on this device");

  await two.type(" end");
  await two.page.getByRole("button", { name: "Remove tag shared" }).click();
  await two.addTag("from-two");
  await fill(two.todos.getByRole("textbox", { name: "Edit buy rope" }), "buy 20 m of rope");
  await two.likes.click();
  await two.likes.click();
  await two.title.fill("Plan of two");
  await expect(two.badge).toHaveText("Saved on this device");
  await expect(two.page.getByText(/changes? waiting/)).toBeVisible();
  await expect(one.title).toHaveValue("Plan of one");
  expect(await one.text()).toBe("start middle");

  await one.goOffline(false);
  await two.goOffline(false);
  await one.expectText("start middle end");
  await expect.poll(async () => (await one.content()).todos).toEqual([
    { text: "buy 20 m of rope", done: true },
    { text: "one more", done: false },
  ]);
  await expect(one.likes).toHaveText("4 likes");
  await expect.poll(async () => (await one.content()).tags).toEqual(["from-one", "from-two"]);
  await expect.poll(() => two.content()).toEqual(await one.content());

  // Both titles are still there to choose from, on both sides, until somebody does.
  for (const notes of [one, two]) {
    const hint = notes.page.getByRole("group", { name: "Titles given at the same time" });
    await expect(hint.getByRole("button", { name: "Plan of one" })).toBeVisible();
    await expect(hint.getByRole("button", { name: "Plan of two" })).toBeVisible();
  }
  await one.page.bringToFront();
  await one.page.getByRole("button", { name: "Plan of two", exact: true }).click();
  await expect(one.page.getByRole("main")).toBeFocused();
  for (const notes of [one, two]) {
    await expect(notes.title).toHaveValue("Plan of two");
    await expect(notes.page.getByRole("group", { name: "Titles given at the same time" })).toBeHidden();
  }
  await expect(one.badge).toHaveText("Saved on a relay");
  await expect(two.badge).toHaveText("Saved on a relay");
});

test("a tab that works offline does so until somebody ends it, also over a reload; others do not", async ({ openNotes, relay, context }) => {
  const notes = await openNotes({ relay, context });
  const far = await openNotes({ relay });
  await notes.newNote("Cabin");
  await far.openNote("Cabin");
  await notes.goOffline(true);
  await notes.page.reload();
  await expect(notes.offline).toBeChecked();
  await expect(notes.connection).toHaveText("Offline");
  await notes.type("written in the woods");
  await expect(notes.badge).toHaveText("Saved on this device");
  expect(await far.text()).toBe("");

  const tab = await openNotes({ relay, context });
  await expect(tab.connection).toHaveText("Connected");
  await tab.page.close();
  await notes.goOffline(false);
  await far.expectText("written in the woods");
  await notes.page.reload();
  await expect(notes.connection).toHaveText("Connected");
});

test("one of two tabs works offline as a second device, whose edits merge, also after it has closed", async ({ openNotes, relay, context }) => {
  const one = await openNotes({ relay, context });
  const two = await openNotes({ relay, context });
  await one.newNote("Plan");
  await one.type("middle");
  await expect(one.badge).toHaveText("Saved on a relay");
  await two.openNote("Plan");

  await Promise.all([two.page.waitForEvent("load"), two.offline.click()]);
  await expect(two.connection).toHaveText("Offline");
  await expect(two.page.getByRole("heading", { name: /^Device 2/ })).toBeVisible();
  await two.expectText("middle");
  await two.type(" end");
  await one.typeAtStart("start ");
  await expect(one.badge).toHaveText("Saved on a relay");
  await expect(two.badge).toHaveText("Saved on this device");
  expect([await one.text(), await two.text()]).toEqual(["start middle", "middle end"]);
  await two.goOffline(false);
  for (const notes of [one, two]) await notes.expectText("start middle end");

  await two.goOffline(true);
  await two.type("!");
  await expect(two.badge).toHaveText("Saved on this device");
  await two.page.close();
  await one.page.reload();
  await one.expectText("start middle end!");
});

test("a network that goes silent is noticed, and nothing is shown as saved on a relay meanwhile", async ({ openNotes, relay }) => {
  const one = await openNotes({ relay });
  await one.newNote("Tunnel");
  await expect(one.badge).toHaveText("Saved on a relay");
  // The page must react to the browser's event, and not wait until the heartbeat fails.
  const afterEvent = await one.connection.evaluateHandle((connection) => ({
    text: new Promise((resolve) => addEventListener("offline", () => setTimeout(() => resolve(connection.textContent)))),
  }));
  await one.page.context().setOffline(true);
  expect(await afterEvent.evaluate(({ text }) => text)).toContain("No relay in reach");
  await relay.kill();
  await one.type("written in the tunnel");
  await expect(one.badge).toHaveText("Saved on this device");
  await relay.restart();
  await one.page.context().setOffline(false);
  await expect(one.badge).toHaveText("Saved on a relay");
});
