import { expect, test } from "./fixtures";

test("the content of a discarded document leaves the database", async ({ tab, relay }) => {
  await tab.edit("notes/a", { relay: relay.url }, "Secret");
  expect(await tab.dump()).toContain("Secret");
  await tab.run(async (url) => {
    const notes = await dw.workspace("notes/", { relay: url });
    await notes.delete("notes/a", { discard: true });
    await notes.synced();
  }, relay.url);
  await expect.poll(() => tab.dump()).not.toContain("Secret");
});

test("content that is erased just before a reload leaves the database during its upload", async ({ tab, relay }) => {
  await tab.open("note", { relay: relay.url });
  await tab.run(() => doc.offline(true));
  await tab.write("Secret");
  expect(await tab.dump()).toContain("Secret");
  await tab.run(() => doc.text("body").erase(0, 6).saved("local"));
  await tab.reload();
  await tab.open("other", { relay: relay.url });
  await expect.poll(() => tab.dump()).not.toContain("Secret");
});
