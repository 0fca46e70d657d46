import { open } from "driftwood-sync";
import { seedPage } from "driftwood-sync/prosemirror";
import { schema } from "prosemirror-schema-basic";
import { button, create, previewVersion, region, restoreVersion, saveVersion } from "./support/actions";
import { expect, test } from "./support/test";

test("formatting and a picture that was pasted offline reach another profile, and can be restored", async ({
  openNotes,
  startRelay,
}) => {
  const relay = await startRelay({ args: ["--history", "*"] });
  const [one, two] = [await openNotes({ relay }), await openNotes({ relay })];
  await create(one, "page", "Walk");
  await one.editor.pressSequentially("## Route\n- north");
  await two.openNote("Walk");
  await expect(two.editor.getByRole("listitem")).toContainText("north");

  await one.goOffline(true);
  await one.editor.evaluate(async (editor) => {
    const canvas = new OffscreenCanvas(64, 48);
    canvas.getContext("2d")!.fillRect(0, 0, 64, 48);
    const clipboardData = new DataTransfer();
    clipboardData.items.add(new File([await canvas.convertToBlob()], "map.png", { type: "image/png" }));
    editor.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  });
  await expect(one.editor.getByAltText("map.png")).toHaveJSProperty("naturalWidth", 64);
  await expect(one.badge).toHaveText("Saved on this device");
  await one.page.reload();
  await two.editor.press("Control+a");
  await button(two.page, "Bold").click();
  await button(two.page, "Link").click();
  await two.page.getByLabel("Address").fill("https://example.org/");
  await two.page.keyboard.press("Enter");
  await one.goOffline(false);

  const expectMerged = async (): Promise<void> => {
    for (const { editor } of [one, two]) {
      await expect(editor.getByAltText("map.png")).toHaveJSProperty("naturalWidth", 64);
      await expect(editor.locator("h2 a[href='https://example.org/'] strong")).toContainText("Route");
      await expect(editor.getByRole("listitem")).toContainText("north");
    }
  };
  await expectMerged();
  await saveVersion(one, "Complete");
  await one.editor.press("Control+a");
  await one.editor.press("Delete");
  await expect(two.editor).not.toContainText("north");
  await restoreVersion(one, "Complete");
  await expectMerged();
});

test("another writer's markup, script links and remote pictures stay inert", async ({ openNotes, startRelay }) => {
  const relay = await startRelay({ args: ["--history", "*"] });
  const notes = await openNotes({ relay });
  const { page } = notes;
  const requests: string[] = [];
  page.on("request", (request) => requests.push(request.url()));
  await create(notes, "page", "Shared");
  await expect(notes.badge).toHaveText("Saved on a relay");
  await notes.goOffline(true);

  const markup = "<img src=/tracker.png>";
  const doc = await open(new URL(page.url()).hash.slice(1), { relay: relay.url });
  await doc.synced();
  const link = schema.text("click", [schema.mark("link", { href: "javascript:alert(1)" })]);
  const paragraph = schema.node("paragraph", null, [
    link,
    schema.node("image", { src: "/tracker.png" }),
    schema.text(markup),
  ]);
  seedPage(doc, doc.text("page"), schema, schema.node("doc", null, paragraph));
  doc.map("meta").set("title", markup);
  doc.map("authors").set(doc.replica, { name: markup, colour: "url(/tracker.png)" });
  await doc.saved("relay");
  await doc.close();

  await notes.goOffline(false);
  await button(page, "Inspect").click();
  await notes.editor.getByText("click").click();
  await previewVersion(notes, "Latest");
  for (const part of [
    notes.editor,
    notes.list,
    ...["While you were away", "Version vector", "Preview"].map((name) => region(page, name)),
  ]) {
    await expect(part).toContainText("tracker");
  }
  await expect(page.locator("[href^='javascript'], [src*='tracker']")).toHaveCount(0);
  expect(requests.filter((url) => url.includes("tracker"))).toEqual([]);
});
