import { button, create, previewVersion, region, restoreVersion, saveVersion } from "./support/actions";
import { Line } from "./support/line";
import type { Relay } from "./support/relay";
import { expect, test } from "./support/test";

test("a user who was offline or elsewhere sees who changed what", { tag: "@full" }, async ({ openNotes, relay }) => {
  const [laptop, phone] = [await openNotes({ relay }), await openNotes({ relay })];
  const away = region(laptop.page, "While you were away");
  await phone.rename("Phone");
  await laptop.newNote("Plan");
  await laptop.addTodo("rope");
  await phone.openNote("Plan");
  await phone.type("seen!");
  await laptop.expectText("seen!");

  await laptop.goOffline(true);
  await laptop.addTag("own");
  await phone.editor.press("Backspace");
  await phone.typeAtStart("missed ");
  await phone.todos.getByRole("checkbox").check();
  await expect(phone.badge).toHaveText("Saved on a relay");
  await laptop.goOffline(false);
  await expect(away.getByRole("listitem")).toHaveText([
    "Wrote “missed”",
    "Deleted 1 character",
    "Completed the to-do “rope”",
  ]);
  await expect(away.getByRole("list")).toHaveAccessibleName("Changes by Phone");
  await button(away, "Mark as read").click();
  await expect(away).toBeHidden();

  await laptop.newNote("Elsewhere");
  await phone.addTag("later");
  await laptop.page.reload();
  await expect(laptop.link("Plan")).toContainText("Changed");
  await laptop.openNote("Plan");
  await expect(away.getByRole("listitem")).toHaveText(["Added the tag “later”"]);
  await laptop.openNote("Elsewhere");
  await expect(laptop.link("Plan")).not.toContainText("Changed");
});

test(
  "the rest of a page's first download is not reported as missed",
  { tag: "@full" },
  async ({ openNotes, relay }) => {
    const line = new Line(Number(new URL(relay.url).port));
    const [laptop, phone] = [
      await openNotes({ relay }),
      await openNotes({ relay: { url: await line.listen() } as Relay }),
    ];
    await create(laptop, "page", "Plan");
    await laptop.type("F");
    await expect(phone.link("Plan")).toContainText("F");
    const release = line.hold();
    await laptop.type("erry");
    await expect(laptop.badge).toHaveText("Saved on a relay");
    await phone.openNote("Plan");
    await expect(phone.editor).toHaveText("F");
    release();
    await expect(phone.editor).toContainText("Ferry");

    await phone.goOffline(true);
    await laptop.addTag("later");
    await expect(laptop.badge).toHaveText("Saved on a relay");
    await phone.goOffline(false);
    await expect(region(phone.page, "While you were away").getByRole("listitem")).toHaveText(["Added the tag “later”"]);
  },
);

test("without history on the relay, the journal's versions survive a second tab and a reload, and an offline restore keeps concurrent edits", async ({
  openNotes,
  relay,
  context,
}) => {
  const [one, two] = [await openNotes({ relay, context }), await openNotes({ relay })];
  await one.newNote("Essay");
  await one.type("good");
  const tab = await openNotes({ relay, context });
  await tab.expectText("good");
  await saveVersion(one, "Draft");
  await two.openNote("Essay");
  await two.expectText("good");
  await two.type(" bad");
  for (const notes of [one, tab]) await notes.expectText("good bad");
  await saveVersion(tab, "Longer");
  await tab.page.close();
  // Beside another tab, the switch would move this one to an empty journal.
  await expect
    .poll(() => one.page.evaluate(async () => (await navigator.locks.query()).held?.map(({ name }) => name).join()))
    .not.toMatch(/demo-device.*demo-device/);

  await one.goOffline(true);
  await one.page.reload();
  await two.typeAtStart("very ");
  await previewVersion(one, "Draft");
  await expect(one.page.locator(".comparison del")).toHaveText("bad");
  await button(one.page, "Restore this version").click();
  await one.expectText("good");
  await one.goOffline(false);
  for (const notes of [one, two]) await notes.expectText("very good");

  await restoreVersion(one, "Before restore");
  await two.expectText("good bad");
});
