import { expect, onRelay, test } from "./fixtures";

const importSchemas = (tab) =>
  tab.run(async () => {
    await import("/schema.js");
  });

test("an old tab becomes read-only after a deploy, and still uploads its offline edit", async ({
  tab: old,
  newTab,
  relay,
}) => {
  expect(await old.run(() => dw.open("note", { schemaVersion: 1 }).catch(({ code }) => code))).toBe(
    "SCHEMA_NOT_IMPORTED",
  );
  await importSchemas(old);
  await old.open("note", { relay: relay.url, schemaVersion: 1 });
  await old.write("Trip", "relay");
  await old.run(() => doc.offline(true));
  await old.write("!");

  const current = await newTab();
  await importSchemas(current);
  await current.open("note", { relay: relay.url, schemaVersion: 2 });
  await current.synced();
  await current.run(() => doc.text("body").insert(0, "My ").saved("relay"));

  await old.run(() => doc.offline(false));
  await expect.poll(old.codes).toEqual(["SCHEMA_TOO_NEW"]);
  await expect(old.write("?")).rejects.toThrow("read-only");
  await expect.poll(() => onRelay(relay, "note")).toBe("My Trip!");
  expect([await old.text(), await current.codes()]).toEqual(["My Trip!", []]);
});
