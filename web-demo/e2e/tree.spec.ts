import { button, outline } from "./support/actions";
import { expect, test } from "./support/test";

test("pages move by dragging, keyboard and dialog, and opposite offline moves form no cycle", async ({
  openNotes,
  relay,
  cli,
}) => {
  // These have no tree node, like the notes that version 0.1.0 stored.
  const terminal = await cli();
  for (const name of ["Cedar", "Birch"]) await terminal.run("new", name);
  await terminal.run("sync", "--relay", relay.url);
  const [one, two] = [await openNotes({ relay }), await openNotes({ relay })];
  const expectOutline = async (...rows: string[]): Promise<void> => {
    for (const notes of [one, two]) await expect.poll(() => outline(notes)).toEqual(rows);
  };
  await one.newNote("Alder");
  await expectOutline("Alder", "Birch", "Cedar");

  await two.goOffline(true);
  await one.link("Birch").dragTo(one.link("Cedar"));
  await two.link("Cedar").dragTo(two.link("Birch"));
  await expect
    .poll(() => Promise.all([outline(one), outline(two)]))
    .toEqual([
      ["Alder", "Cedar", "-Birch"],
      ["Alder", "Birch", "-Cedar"],
    ]);
  await two.goOffline(false);
  await expectOutline("Alder", "Birch", "-Cedar");

  await one.link("Birch").dragTo(one.link("Cedar"));
  await one.link("Birch").dragTo(one.link("Alder"), { targetPosition: { x: 80, y: 3 } });
  await expectOutline("Birch", "-Cedar", "Alder");
  await two.link("Alder").press("Shift+ArrowRight");
  await two.page.keyboard.press("Shift+ArrowUp");
  await expectOutline("Birch", "-Alder", "-Cedar");
  await button(one.page, "Move").click();
  await one.page.getByLabel("Target page").selectOption("Cedar");
  await button(one.page, "Put inside").click();
  await expectOutline("Birch", "-Cedar", "--Alder");

  await one.link("Cedar").press("Delete");
  await expectOutline("Birch", "-Alder");
  await button(one.page, "Undo").click();
  await expectOutline("Birch", "-Cedar", "--Alder");
  await one.link("Birch").press("ArrowLeft");
  await expect.poll(() => outline(one)).toEqual(["Birch"]);
});

test(
  "a note that was never opened can be searched and read offline, and a second tab opens on it",
  { tag: "@full" },
  async ({ openNotes, relay, context }) => {
    const [writer, reader] = [await openNotes({ relay }), await openNotes({ relay, context })];
    await writer.newNote("Tides");
    await writer.type("noon");
    await writer.newNote("Other");
    await expect(reader.link("Tides")).toContainText("noon");
    await expect(reader.link("Other")).toBeVisible();
    await relay.kill();
    await reader.page.reload();

    await reader.page.getByRole("searchbox").fill("noon");
    await reader.page.keyboard.press("Enter");
    await reader.expectText("noon");
    const tab = await openNotes({ relay, context });
    await expect(tab.title).toHaveValue("Tides");
  },
);
