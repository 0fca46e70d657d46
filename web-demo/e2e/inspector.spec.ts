import { button, region, setTitle } from "./support/actions";
import { expect, test } from "./support/test";

test("the inspector follows a change from this device to the relay, and shows a conflict", async ({
  openNotes,
  relay,
}) => {
  const [one, two] = [await openNotes({ relay }), await openNotes({ relay })];
  const { page } = one;
  await one.newNote("Plan");
  await one.type("x");
  await two.openNote("Plan");
  await button(page, "Inspect").click();
  await expect(region(page, "Unsent changes")).toContainText("None");

  await one.goOffline(true);
  await one.type("abc");
  const own = region(page, "Version vector").getByRole("row", { name: "This tab" }).getByRole("cell");
  await expect(region(page, "Unsent changes")).toContainText(/3 not acknowledged.*body/);
  await expect(region(page, "Recent changes").getByRole("row").nth(1)).toHaveText(/This tab body\d+–\d+Device/);
  const [, memory, device, onRelay] = (await own.allInnerTexts()).map(Number);
  expect([device, onRelay]).toEqual([memory, memory! - 3]);

  await setTitle(two, "Route");
  await one.title.fill("Trip");
  await one.goOffline(false);
  await expect(region(page, "Unsent changes")).toContainText("None");
  await expect(region(page, "Recent changes").getByRole("row", { name: "This tab body" })).toContainText("Relay");
  for (const text of ["meta.title", '"Trip"This tab, shown', '"Route"', "hidden"])
    await expect(region(page, "Conflicts")).toContainText(text);
  await expect(region(page, "Storage")).toContainText(/[1-9][\d.]* (Ki)?B on this device/);
  await expect(region(page, "Traffic")).toContainText(/Peak: [1-9]/);
  await button(page, "Route").click();
  await expect(region(page, "Conflicts")).toContainText("None");
});
