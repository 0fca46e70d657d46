/** The browser deletes the site's storage while a document is open. */
import { expect, test } from "./harness/test";
import { attach, attached, evict } from "./helpers";

test("an evicted note that is open is stored again without another edit", async ({ tab, newTab, device }) => {
  await tab.read("note");
  await tab.write("the only copy");
  // Another tab makes the request, so the note's page has only the browser's events to go by.
  const other = await newTab();
  await evict(other);
  await expect.poll(tab.codes).toContain("STORAGE_CLEARED");
  await tab.run(({ doc }) => doc.saved("local"));
  await expect.poll(async () => (await tab.codes()).at(-1)).toBe("STORAGE_RECOVERED");
  // A reload would give the page another chance to store the note.
  await device.killTab(tab);
  expect(await other.read("note")).toBe("the only copy");
});

test("an edit that follows an eviction is stored with the whole note", async ({ tab, newTab, device }) => {
  await tab.read("note");
  await tab.write("before");
  await evict(tab);
  await tab.write(" and after");
  await device.killTab(tab);
  expect(await (await newTab()).read("note")).toBe("before and after");
});

test("an evicted file that no relay has is reported, and stays unsent until it is attached again", async ({
  tab,
  device,
  newSite,
  relay,
}) => {
  await relay.kill();
  await tab.read("note", { relay: relay.url });
  await attach(tab, "photo", "the only copy");
  await evict(tab);
  await relay.restart();
  await expect.poll(tab.codes).toContain("ATTACHMENT_MISSING");
  await tab.run(({ doc }) => doc.synced());
  expect((await tab.status()).saved.relay).toBe(false);

  await attach(tab, "photo", "the only copy");
  await tab.run(({ doc }) => doc.saved("relay"));
  const reader = await device.newTab((await newSite()).origin);
  await reader.open("note", { relay: relay.url });
  await reader.run(({ doc }) => doc.synced());
  expect(await attached(reader, "photo")).toBe("the only copy");
});
