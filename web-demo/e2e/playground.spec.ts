import { button, region } from "./support/actions";
import { expect, test } from "./support/test";

test("devices diverge while their links are cut, and converge by gossip", async ({ page }) => {
  await page.goto(`${process.env["DRIFTWOOD_PAGE_URL"]}playground.html`);
  const [laptop, phone, tablet] = [region(page, "Laptop"), region(page, "Phone"), region(page, "Tablet")];
  const links = page.getByRole("group", { name: "Link between" });
  await button(page, "Cut both links").click();
  await laptop.getByRole("textbox").pressSequentially("big ");
  await tablet.getByRole("textbox").press("Control+End");
  await page.keyboard.type("s");
  for (const device of [phone, tablet]) await button(device, "Add a ticket").click();
  await button(laptop, "Fri").click();
  await button(tablet, "Sun").click();
  await expect(page.locator(".state")).toHaveText([/behind/, /behind/, /behind/]);

  await button(links.first(), "Slow").click();
  await expect(phone.locator(".cm-line")).toHaveText(["big tent", "map"]);
  await expect(tablet.locator(".cm-line")).toHaveText(["tent", "maps"]);
  await expect(phone.locator("dd")).toHaveText([/^\d+$/, /^\d+$/, /^0 of \d+$/]);

  for (const link of await links.all()) await button(link, "Fast").click();
  await expect(page.getByRole("status")).toContainText("The vectors are equal");
  for (const device of [laptop, phone, tablet]) {
    await expect(device.locator(".cm-line")).toHaveText(["big tent", "maps"]);
    await expect(device.getByRole("group", { name: "Tickets" })).toContainText("2");
    await expect(device).toContainText("Conflict: Laptop chose Fri");
    await expect(device.locator("dd")).toHaveText(await phone.locator("dd").allInnerTexts());
  }
});
