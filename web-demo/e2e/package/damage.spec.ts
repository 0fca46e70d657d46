/** A commit or a bucket holds many documents, so its damage must cost none that a relay has. */
import { inflated, type Row } from "../../../wasm/test/stored-rows";
import { damageRows } from "../support/database";
import { expect, onRelay, type Tab, test } from "./fixtures";
import { append, call, expectTitles, openWorkspace, status, synced } from "./workspace-helpers";

const NAMES = Array.from({ length: 200 }, (_, index) => `notes/${index}`);
const bodyOf = (name: string) => `Title of ${name}\n${"The rest of the note. ".repeat(3)}`;

/** Each selects the first matching row. A title is also in a summary, and the rest of a note only in its records. */
const TARGETS: Record<string, (section: unknown, bytes: Buffer) => boolean> = {
  "a bucket with content": (section, bytes) => section === "bucket" && bytes.includes("The rest of the note"),
  "a bucket with versions and summaries": (section, bytes) =>
    section === "bucket" && bytes.includes("Title of") && !bytes.includes("The rest of the note"),
  "the commit that lists the buckets": (section) => section === "commit",
  "a commit with a download": (section, bytes) => section === "commit" && bytes.includes("Remote edit"),
};

const valuesIn = async (tab: Tab, section: string) =>
  (await tab.rows()).filter(([key]: Row) => key[0] === section).map(([, value]: Row) => value);

const bodies = (tab: Tab) =>
  tab.run(() =>
    Promise.all(ws.names().map(async (name) => [name, (await ws.read(name))?.body])).then(Object.fromEntries),
  );

for (const [target, isTarget] of Object.entries(TARGETS)) {
  test(`${target} is reported and kept when it is damaged, and its documents download again`, async ({
    tab,
    newTab,
    relay,
  }) => {
    const [writer, options] = [await newTab(), { relay: relay.url }];
    const expected = Object.fromEntries(NAMES.map((name) => [name, bodyOf(name)]));
    await openWorkspace(writer, options);
    await writer.run(
      (all) => ws.update(Object.keys(all), (note, name) => note.text("body").insert(0, all[name])),
      expected,
    );
    await synced(writer);
    await openWorkspace(tab, options);
    await synced(tab);
    await append(writer, "notes/7", "Remote edit");
    expected["notes/7"] += "Remote edit";
    await expect.poll(() => tab.dump()).toContain("Remote edit");
    await call(tab, "offline", true);
    await append(tab, "notes/unsent", "Unsent edit");
    expected["notes/unsent"] = "Unsent edit";
    await call(tab, "close");
    await tab.reload();

    const [key] = (await tab.rows()).find((row: Row) => isTarget(row[0][0], inflated(row)));
    await tab.run(damageRows, [key]);
    const [, damaged] = (await tab.rows()).find((row: Row) => String(row[0]) === String(key));
    await openWorkspace(tab, options);
    // A bucket's damage shows only when it is read.
    await bodies(tab);
    await expect.poll(tab.codes).toContain("STORE_CORRUPT");
    await expect.poll(() => bodies(tab)).toEqual(expected);
    await synced(tab);
    expect(await onRelay(relay, "notes/unsent")).toBe("Unsent edit");
    expect(await valuesIn(tab, "damaged")).toEqual([damaged]);
    await call(tab, "close");

    await relay.kill();
    await tab.reload();
    await openWorkspace(tab, options);
    await expectTitles(
      tab,
      Object.fromEntries(Object.entries(expected).map(([name, body]) => [name, body.split("\n")[0]])),
    );
    expect([await bodies(tab), await tab.codes()]).toEqual([expected, []]);
    expect(await status(tab)).toMatchObject({ stored: NAMES.length + 1, unsent: 0 });
  });
}

test("a document whose commit is damaged writes under a new ID, and gets the lost edit back", async ({
  tab,
  relay,
}) => {
  const options = { relay: relay.url, storeFirst: true };
  await tab.open("note", options);
  for (const word of ["first ", "second "]) await tab.write(word, "relay");
  await tab.close();
  await tab.reload();
  const lost = (await tab.rows()).filter((row: Row) => inflated(row).includes("second"));
  await tab.run(
    damageRows,
    lost.map(([key]: Row) => key),
  );

  await tab.open("note");
  expect(await tab.text()).toBe("first ");
  await expect.poll(tab.codes).toContain("STORE_CORRUPT");
  await tab.write("third ");
  await tab.close();
  await tab.open("note", options);
  await expect.poll(tab.text).toMatch(/^first (second third|third second) $/);
  await expect.poll(() => onRelay(relay, "note")).toBe(await tab.text());
});
