import { open } from "driftwood-sync";
import { button, create, region, saveVersion } from "./support/actions";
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

  // Both edit one to-do, so the summary must not quote the laptop's text alone.
  await laptop.goOffline(true);
  for (const [{ todos }, key, typed] of [
    [phone, "End", "s"],
    [laptop, "Home", "2 "],
  ] as const) {
    await todos.locator("textarea").first().press(key);
    await todos.page().keyboard.type(typed);
  }
  await expect(phone.badge).toHaveText("Saved on a relay");
  await laptop.goOffline(false);
  await expect(away.getByRole("listitem")).toHaveText(["Edited the to-do “2 ropes”"]);
  await button(away, "Mark as read").click();

  await laptop.newNote("Elsewhere");
  await phone.addTag("later");
  await laptop.page.reload();
  await expect(laptop.link("Plan")).toContainText("Changed");
  await laptop.openNote("Plan");
  await expect(away.getByRole("listitem")).toHaveText(["Added the tag “later”"]);
  await laptop.openNote("Elsewhere");
  await expect(laptop.link("Plan")).not.toContainText("Changed");
});

for (const kind of ["note", "page"]) {
  test(`the summary of a ${kind} gives net changes`, { tag: "@full" }, async ({ openNotes, relay }) => {
    const [ada, ben] = [await openNotes({ relay }), await openNotes({ relay })];
    const away = region(ada.page, "While you were away");
    await button(ada.page, `New ${kind}`).click();
    await ada.title.fill("Plan");
    await ada.type("one alpha\ntwo");
    await ben.openNote("Plan");
    await expect(ben.editor).toContainText("two");
    const whileAway = async (keys: string[], phrases: string[]): Promise<void> => {
      await ada.goOffline(true);
      await ben.editor.focus();
      for (const key of keys) await ben.page.keyboard.press(key);
      await expect(ben.badge).toHaveText("Saved on a relay");
      await ada.goOffline(false);
      await expect(away.getByRole("listitem")).toHaveText(phrases);
      await button(away, "Mark as read").click();
    };
    const undoneDeletion = ["Control+Home", "End", "Control+Backspace", "Control+z"];
    await whileAway([...undoneDeletion, "Control+End", "!"], ["Wrote “!”"]);
    await whileAway(["Enter"], ["Added a new line"]);
    await whileAway(["Shift+Enter"], ["Added a new line"]);
  });
}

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

test(
  "a name goes to the previewed version, and only a new name replaces it",
  { tag: "@full" },
  async ({ openNotes, startRelay }) => {
    const relay = await startRelay({ args: ["--history", "*"] });
    const ada = await openNotes({ relay });
    const { page } = ada;
    const [name, preview] = [page.getByLabel("Version name"), region(page, "Preview")];
    const names = page.getByRole("list", { name: "Versions" }).locator("bdi");
    await ada.newNote("Offer");
    await ada.type("Ten");
    await button(page, "History").press("Enter");
    await expect(preview).toContainText("Ten");

    const ben = await open(new URL(page.url()).hash.slice(1), { relay: relay.url });
    await ben.text("body").insert(3, " million").saved("relay");
    await ben.close();
    await expect(name).toBeFocused();
    for (const label of ["Seen", "Approved"]) {
      await name.fill(label);
      await name.press("Enter");
      await expect(names).toHaveText(["Latest", label]);
    }
    await name.clear();
    await expect(button(page, "Save")).toBeDisabled();
    await expect(preview.getByLabel("Text of this version")).toHaveText("Ten");
    await page.keyboard.press("Escape");

    await saveVersion(ada, "Raised");
    await saveVersion(ada, "Withdrawn");
    await ada.goOffline(true);
    await button(page, "History").click();
    await expect(page.getByRole("dialog")).toContainText("it needs a connection");
    await expect(name).toBeHidden();
    await page.keyboard.press("Escape");
    await ada.goOffline(false);
    await button(page, "History").click();
    await expect(names).toHaveText(["Withdrawn", "Approved"]);
  },
);
