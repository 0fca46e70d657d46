import type { Locator } from "@playwright/test";
import { open } from "driftwood-sync";
import { seedPage } from "driftwood-sync/prosemirror";
import { schema } from "prosemirror-schema-basic";
import { button, create, previewVersion, region } from "./support/actions";
import { expect, test } from "./support/test";

const PIXEL = "data:image/gif;base64,R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7";
const TABLE = "<table><tr><th>Item<th>Qty<tr><td>Tent<td>2<tr><td rowspan=0>12<td colspan=x>5</table>";

const pasteHtml = (editor: Locator, html: string): Promise<void> =>
  editor.evaluate((element, data) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/html", data);
    element.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  }, html);

test("a paste keeps tables, line breaks and embedded pictures, also in suggestions and versions, and reports the rest", async ({
  openNotes,
  startRelay,
}) => {
  const notes = await openNotes({ relay: await startRelay({ args: ["--history", "*"] }) });
  const { page, editor } = notes;
  const requests: string[] = [];
  page.on("request", (request) => requests.push(request.url()));
  await create(notes, "page", "Kit");
  await editor.focus();
  await pasteHtml(editor, `<p>Ada<br>Pier 3<br>Oban<img alt="dot" src="${PIXEL}"><img src="/tracker.png"></p>${TABLE}`);
  await expect(page.getByRole("alert")).toContainText("Pictures were left out");
  await expect(editor.getByAltText("dot")).toHaveJSProperty("naturalWidth", 1);
  await button(page, "Add row").click();
  await page.getByRole("switch", { name: "Suggest" }).click();
  await editor.press("Control+End");
  for (const key of ["a", "Shift+Enter", "b", "ArrowDown"]) await page.keyboard.press(key);
  await pasteHtml(editor, "<table><tr><td>Map<td>1</table>");
  await expect(editor.locator("ins").last()).toHaveText("1");
  await expect(page.getByRole("alert")).toBeHidden();
  const accept = region(page, "Suggestions").getByRole("button", { name: /^Accept/ });
  await expect(accept).toHaveCount(2);
  for (const left of [1, 0]) {
    await accept.first().click();
    await expect(accept).toHaveCount(left);
  }

  await button(page, "History").click();
  for (const view of [editor, region(page, "Preview").locator(".ProseMirror")]) {
    const cells = ["Item", "Qty", "Tent", "2", "12", "5", "", "a\nb", "Map", "1"];
    await expect(view.locator("th, td")).toHaveText(
      cells.map((cell) => new RegExp(`^¶?\\s*${cell}\\s*$`)),
      { useInnerText: true },
    );
    await expect(view.locator("p").first()).toHaveText(/^Ada\nPier 3\nOban/, { useInnerText: true });
    await expect(view.getByAltText("dot")).toHaveJSProperty("naturalWidth", 1);
  }
  expect(requests.filter((url) => url.includes("tracker"))).toEqual([]);
});

test(
  "the caret can leave a final code block or table, and stays below the format bar",
  { tag: "@full" },
  async ({ openNotes }) => {
    const notes = await openNotes({ as: { viewport: { width: 360, height: 600 } } });
    const { page, editor } = notes;
    await button(page, "New page").click();
    await editor.focus();
    for (const keys of [["ArrowDown"], ["ArrowRight"], ["Enter", "Enter", "Enter"]]) {
      await page.keyboard.type("```x");
      for (const key of keys) await page.keyboard.press(key);
    }
    await pasteHtml(editor, "<table><tr><td>a<td>b<tr><td>c</table>");
    await expect(editor.locator("td")).toHaveText(["a", "b", "c", ""]);
    await editor.click({ position: { x: 50, y: (await editor.boundingBox())!.height - 5 } });
    await page.keyboard.type("end");
    await expect(editor.locator("> *")).toHaveText(["x", "x", "x", "abc", "end"]);

    await pasteHtml(editor, "<p>line</p>".repeat(25));
    for (let line = 0; line < 20; line += 1) await page.keyboard.press("ArrowUp");
    await page.keyboard.type("here");
    const [bar, line] = await Promise.all(
      [page.getByRole("group", { name: "Formatting" }), editor.getByText("here")].map((part) => part.boundingBox()),
    );
    expect(line!.y).toBeGreaterThanOrEqual(bar!.y + bar!.height);
  },
);

test("formatting and a picture that was pasted offline reach another profile", async ({ openNotes, relay }) => {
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

  for (const { editor } of [one, two]) {
    await expect(editor.getByAltText("map.png")).toHaveJSProperty("naturalWidth", 64);
    await expect(editor.locator("h2 a[href='https://example.org/'] strong")).toContainText("Route");
    await expect(editor.getByRole("listitem")).toContainText("north");
  }
  await button(one.page, "History").click();
  await expect(one.page.getByRole("dialog")).toContainText("this relay does not keep one");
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
