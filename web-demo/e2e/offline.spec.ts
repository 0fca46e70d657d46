import { Line } from "./support/line";
import { fill } from "./support/notes-page";
import type { Relay } from "./support/relay";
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
  await one.title.fill("Our Plan");
  await expect(one.badge).toHaveText("Saved on this device");

  await two.type(" end");
  await two.page.getByRole("button", { name: "Remove tag shared" }).click();
  await two.addTag("from-two");
  await fill(two.todos.getByRole("textbox", { name: "Edit buy rope" }), "buy 20 m of rope");
  await two.likes.click();
  await two.likes.click();
  await two.title.fill("Plan B");
  await expect(two.badge).toHaveText("Saved on this device");
  await expect(two.page.getByText(/changes? waiting/)).toBeVisible();
  await expect(one.title).toHaveValue("Our Plan");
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

  await expect(one.title).toHaveValue("Our Plan B");
  await expect(one.badge).toHaveText("Saved on a relay");
  await expect(two.badge).toHaveText("Saved on a relay");
});

test("Work offline holds back the edits of every tab, also of later ones, over a reload and over an upgrade", async ({ openNotes, relay, context }) => {
  const notes = await openNotes({ relay, context });
  const far = await openNotes({ relay });
  await notes.newNote("Cabin");
  await far.openNote("Cabin");
  await notes.goOffline(true);
  await notes.type("written");
  await expect(notes.badge).toHaveText("Saved on this device");
  await notes.page.reload();
  await expect(notes.offline).toBeChecked();

  // Release 0.2 kept the switch in the tab's session storage only.
  const address = notes.page.url();
  await notes.page.goto(new URL("icon.svg", address).href);
  await notes.page.evaluate(() => {
    for (const key of Object.keys(localStorage)) if (key.startsWith("driftwood-offline:")) localStorage.removeItem(key);
    sessionStorage.setItem("driftwood-offline", "true");
  });
  await notes.page.goto(address);
  await expect(notes.offline).toBeChecked();

  const tab = await openNotes({ relay, context });
  await tab.expectText("written");
  await tab.type(" in the woods");
  await notes.expectText("written in the woods");
  for (const { connection, badge } of [notes, tab]) {
    await expect(connection).toHaveText("Offline");
    await expect(badge).toHaveText("Saved on this device");
  }
  // A round trip to the relay would bring any edit that had been uploaded.
  await far.addTag("far");
  await expect(far.badge).toHaveText("Saved on a relay");
  expect(await far.text()).toBe("");

  await tab.goOffline(false);
  await expect(notes.offline).not.toBeChecked();
  await far.expectText("written in the woods");
  await notes.page.reload();
  await expect(notes.connection).toHaveText("Connected");
});

test("Work offline beside another tab keeps the stored notes while the relay does not answer", { tag: "@full" }, async ({ openNotes, relay, context }) => {
  const line = new Line(relay.port);
  const slow = { url: await line.listen() } as Relay;
  const [one, two] = [await openNotes({ relay: slow, context }), await openNotes({ relay: slow, context })];
  await one.newNote("Plan");
  await two.openNote("Plan");
  line.hold();
  await two.goOffline(true);
  await expect(one.offline).toBeChecked();
  await two.type("still here");
  await one.expectText("still here");
  line.reset();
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
