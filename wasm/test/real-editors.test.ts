/** Tiptap and BlockNote in Chromium, with real key presses. */
import type { Page } from "playwright-core";
import { describe, expect, test } from "vitest";

import type { Harness } from "./real-editors/app.js";
import { lacksChromium, withPage } from "./real-editors/chromium.js";

declare const app: Harness;

describe.skipIf(lacksChromium)("in Chromium (install it, or set CHROMIUM_PATH)", { timeout: 120_000 }, () => {
  let page: Page;
  const errors = withPage("app.ts", (opened) => (page = opened));

  const sync = (): Promise<string> => page.evaluate(() => app.sync());
  const texts = (selector: string): Promise<string[]> => page.locator(`#editor-0 ${selector}`).allTextContents();
  async function typeAfter(editor: number, text: string, keys: string): Promise<void> {
    await page.evaluate((place) => app.caret(place.editor, place.text), { editor, text });
    await page.keyboard.type(keys);
  }
  async function twoTiptaps(html: string): Promise<void> {
    await page.evaluate(async (content) => {
      await app.addTiptap(undefined, (editor) => editor.commands.setContent(content));
      await app.addTiptap();
    }, html);
    await sync();
  }

  test("Tiptap: a tick and an ID stay on their task while a task is added", async () => {
    await twoTiptaps(
      '<ul data-type="taskList"><li data-type="taskItem" data-id="a">milk</li><li data-type="taskItem" data-id="b">eggs</li></ul><p>end</p>',
    );
    await typeAfter(1, "eggs", "\nbread");
    await page.locator("#editor-0 input").nth(1).click();
    expect(await sync()).toBe("milk\neggs\nbread\nend\n");
    expect(
      await page.evaluate(() => app.tiptap[0]!.state.doc.firstChild!.children.map(({ attrs }) => ({ ...attrs }))),
    ).toEqual([
      { id: "a", checked: false },
      { id: "b", checked: true },
      { id: expect.stringMatching(/^.{36}$/), checked: false },
    ]);
  });

  test("Tiptap: a new row stays under its headers while a column is added, and the gap can be filled in", async () => {
    await twoTiptaps("<table><tr><th>Name</th><th>Price</th></tr><tr><td>Tea</td><td>3</td></tr></table><p>end</p>");
    await typeAfter(0, "Name", "");
    await page.evaluate(() => app.tiptap[0]!.commands.addColumnAfter());
    await typeAfter(1, "3", "");
    const fillNextCell = async (text: string): Promise<void> => {
      await page.keyboard.press("Tab");
      await page.keyboard.type(text);
    };
    await fillNextCell("Milk");
    await fillNextCell("2");
    await sync();
    expect(await texts(":is(th, td)")).toEqual(["Name", "", "Price", "Tea", "", "3", "Milk", "", "2"]);
    await typeAfter(1, "Milk", "");
    await fillNextCell("1l");
    await sync();
    expect(await texts("tr:last-child td")).toEqual(["Milk", "1l", "2"]);
  });

  test("Tiptap: a seed appears once, an early edit is kept, and a visitor adds nothing", async () => {
    await page.evaluate(async () => {
      const seed = {
        type: "doc",
        content: ["heading", "paragraph"].map((type) => ({ type, content: [{ type: "text", text: type }] })),
      };
      await app.addTiptap(seed);
      await app.addTiptap(seed, (editor) => editor.commands.insertContent("My "));
      await app.addTiptap();
    });
    expect(await sync()).toBe("My heading\nparagraph\n");
    expect(await texts("h1")).toEqual(["My heading"]);
  });

  test("Tiptap: a slow composition survives a remote edit in its line, and is one undo step", async () => {
    await twoTiptaps("<p>say now</p>");
    await page.evaluate(() => app.tiptap[0]!.commands.insertContentAt(8, "!"));
    await typeAfter(1, "say", "");
    const input = await page.context().newCDPSession(page);
    for (const text of ["n", "ni"])
      await input.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length });
    await expect(sync()).rejects.toThrow("displayed");
    await page.evaluate(() => {
      const now = Date.now.bind(Date);
      Date.now = () => now() + 5_000;
    });
    await input.send("Input.insertText", { text: "你" });
    await expect.poll(sync, { timeout: 60_000 }).toBe("say你 now!\n");
    await page.keyboard.press("ControlOrMeta+z");
    expect(await sync()).toBe("say now!\n");
  });

  test("Tiptap: an abandoned composition is committed once, and a remote edit in its line appears", async () => {
    await twoTiptaps("<p>say now</p>");
    await page.evaluate(() => app.tiptap[0]!.commands.insertContentAt(8, "!"));
    await typeAfter(1, "say", "");
    const input = await page.context().newCDPSession(page);
    await input.send("Input.imeSetComposition", { text: "ni", selectionStart: 2, selectionEnd: 2 });
    await expect.poll(() => sync().catch(() => "waiting")).toBe("sayni now!\n");
    await page.keyboard.type("p");
    expect(await sync()).toBe("saynip now!\n");
  });

  test("BlockNote: properties, nesting, new blocks and typing merge, and undo is local", async () => {
    await page.evaluate(async () => {
      await app.addBlockNote((editor) =>
        editor.replaceBlocks(editor.document, [
          { id: "a", type: "checkListItem", content: "milk" },
          { id: "b", type: "checkListItem", content: "eggs" },
          { id: "c", type: "paragraph", content: "note" },
          { id: "d", type: "table", content: { type: "tableContent", rows: [{ cells: ["x", "y"] }] } },
        ]),
      );
      await app.addBlockNote();
    });
    await sync();
    await page.evaluate(() => {
      app.blocknote[0]!.updateBlock("b", { type: "checkListItem", props: { checked: true } });
      app.blocknote[0]!.updateBlock("c", { type: "heading" });
      app.blocknote[1]!.updateBlock("b", { props: { textColor: "red" } });
    });
    await typeAfter(0, "eggs", "");
    await page.keyboard.press("Tab");
    await typeAfter(1, "eggs", "\nbread");
    await typeAfter(1, "note", "s");
    expect(await sync()).toBe("milk\neggs\nbread\nnotes\nx\ny\n");
    expect(await page.evaluate((): unknown => app.blocknote[0]!.document)).toMatchObject([
      { id: "a", children: [{ id: "b", props: { checked: true, textColor: "red" } }] },
      { props: { checked: false }, content: [{ text: "bread" }] },
      { id: "c", type: "heading" },
      { id: "d", type: "table" },
    ]);
    await page.evaluate(() => app.blocknote[1]!.undo());
    await sync();
    expect(await texts("h1")).toEqual(["note"]);
  });

  test("BlockNote: two users who start on an empty page share its block", async () => {
    for (const [editor, word] of ["ebb", "flow"].entries()) {
      await page.evaluate(() => app.addBlockNote());
      await typeAfter(editor, "", word);
    }
    await sync();
    expect(await texts("[data-node-type=blockContainer]")).toEqual([expect.stringMatching(/^(ebbflow|flowebb)$/)]);
  });

  const pictureWidth = (editor: number): Promise<number> =>
    page
      .locator(`#editor-${editor} img[data-attachment=ready]`)
      .evaluate((image: HTMLImageElement) => image.decode().then(() => image.naturalWidth));

  test("a pasted picture becomes an attachment in its place, and can be copied to another document", async () => {
    page.on("requestfailed", (request) => errors.push(new Error(request.url())));
    await page.evaluate(() => app.addPictureEditor());
    await typeAfter(0, "", "before");
    await page.evaluate(async () => {
      app.clipboard(0, "paste", await app.photo());
      app.tiptap[0]!.chain().insertContent("after").insertContentAt(1, "well ").run();
    });
    expect(await pictureWidth(0)).toBe(500);
    await sync();
    expect(await page.evaluate(() => app.tiptap[0]!.getHTML())).toMatch(
      /^<p>well before<img src="attachment:\w{64}\?size=\d{6}&amp;type=image%2Fpng" alt="photo.png">after<\/p>$/,
    );
    await page.evaluate(async () => {
      await app.addPictureEditor();
      const clipboard = new DataTransfer();
      app.tiptap[0]!.commands.selectAll();
      app.clipboard(0, "copy", clipboard);
      app.clipboard(1, "paste", clipboard);
    });
    expect(await pictureWidth(1)).toBe(500);
  });

  test("a dropped picture is inserted, and the screenshot beside pasted text is not", async () => {
    await page.evaluate(async () => {
      await app.addPictureEditor();
      const dataTransfer = await app.photo();
      const { dom } = app.tiptap[0]!.view;
      const { left, top } = dom.getBoundingClientRect();
      dataTransfer.setData("text/html", "<p>words</p>");
      app.clipboard(0, "paste", dataTransfer);
      dom.dispatchEvent(
        new DragEvent("drop", { dataTransfer, clientX: left + 1, clientY: top + 5, bubbles: true, cancelable: true }),
      );
    });
    expect(await pictureWidth(0)).toBe(500);
    expect(await page.evaluate(() => app.tiptap[0]!.getHTML())).toMatch(/^<p><img [^>]+>words<\/p>$/);
  });

  test("an SVG picture replaces the selection and gets no URL on the app's origin; a refused file changes nothing", async () => {
    await page.evaluate(() => app.addPictureEditor());
    await typeAfter(0, "", "selected");
    const insert = (type: string): Promise<void> =>
      page.evaluate((type) => {
        app.tiptap[0]!.commands.setTextSelection({ from: 1, to: 7 });
        return app.insertPictures(app.tiptap[0]!.view, [
          new Blob(['<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>'], { type }),
        ]);
      }, type);
    await insert("text/html");
    expect(await texts("p")).toEqual(["selected"]);
    expect(errors.splice(0).join()).toContain("is not a picture");
    await insert("image/svg+xml");
    expect([await pictureWidth(0), await texts("p")]).toEqual([7, ["ed"]]);
    expect(await page.getAttribute("img[data-attachment]", "src")).toMatch(/^data:image\/svg/);
  });
});
