/** The suggesting mode in Tiptap and Chromium, with real key presses and a relay that checks rights. */
import type { Page } from "playwright-core";
import { beforeAll, describe, expect, test } from "vitest";

import { historyRelay, tokenOf } from "./history-relay.js";
import { lacksChromium, withPage } from "./real-editors/chromium.js";
import type { Harness } from "./real-editors/suggesting.js";

declare const app: Harness;

const CONTENT =
  "<h2>Invoice</h2><p>Pay 10 euros by Monday.</p><p>Thank you very much.</p><p>Regards</p><ul><li>one</li></ul>";

describe.skipIf(lacksChromium)("in Chromium (install it, or set CHROMIUM_PATH)", () => {
  let [page, relay]: [Page, string] = [undefined!, ""];
  const errors = withPage("suggesting.ts", (opened) => (page = opened));
  beforeAll(async () => void (relay = (await historyRelay()).url));

  /** Ada edits the page. Gil may only read it, and write its suggestions. */
  async function team(name: string): Promise<void> {
    await writer("ada", name);
    const docs = [
      { prefix: "notes/", right: "read" },
      { prefix: "suggestions/notes/", right: "write" },
    ];
    await page.evaluate((given) => app.join("gil", given.name, "suggest", given.relay, given.token), {
      name,
      relay,
      token: tokenOf("gil", "read", { docs }),
    });
  }
  const writer = (author: string, name: string): Promise<void> =>
    page.evaluate(
      async (given) => {
        await app.join(given.author, given.name, "edit", given.relay, given.token);
        app.users[given.author]!.editor.commands.setContent(given.content);
        await app.users[given.author]!.doc.saved("relay");
      },
      { author, name, relay, token: tokenOf(author), content: CONTENT },
    );
  const select = (author: string, words: string, isCaret = false): Promise<void> =>
    page.evaluate((given) => app.select(...given), [author, words, isCaret] as const);
  const openOf = (author: string): Promise<string[]> => page.evaluate((name) => app.open(name), author);
  const texts = (selector: string): Promise<string[]> => page.locator(selector).allTextContents();
  async function press(...keys: string[]): Promise<void> {
    for (const key of keys) await page.keyboard.press(key);
  }
  async function compose(stages: string[], result: string, meanwhile?: () => Promise<unknown>): Promise<void> {
    const input = await page.context().newCDPSession(page);
    for (const [i, text] of stages.entries()) {
      await input.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length });
      if (i === 0) await meanwhile?.();
    }
    await input.send("Input.insertText", { text: result });
  }

  test("a user without write access types, deletes, pastes and composes, and accepting gives what direct editing gives", async () => {
    await team("notes/edits");
    await writer("dee", "notes/direct");
    const version = (): Promise<unknown> => page.evaluate(() => app.users["gil"]!.doc.version().join());
    const before = await version();
    for (const author of ["gil", "dee"]) {
      await select(author, "10");
      await page.keyboard.type("twenty fivr");
      await press("Backspace", "e");
      await select(author, "Monday", true);
      await press("Backspace", "Backspace", "Backspace", "Delete");
      await page.keyboard.type("th!");
      await select(author, "Thank you", true);
      await press("Delete", "Delete", "Delete", "Delete", "Delete");
      await select(author, "Thank");
      await press("ControlOrMeta+b");
      await select(author, "much.", true);
      await page.keyboard.type("\n## Terms\nNet **thirty** days");
      await select(author, "Invoice");
      await compose(["s", "se", "sei"], "請求書");
      await select(author, "Regards", true);
      await compose(["n", "ni"], "你");
      await page.evaluate((name) => app.paste(name, "<p>, <em>Gil</em></p><p>Accounts</p>"), author);
      await select(author, "one", true);
      await page.keyboard.type("\ntwo");
      await select(author, "euros");
      await page.keyboard.type("x");
      await press("ControlOrMeta+z");
    }
    const suggested = await openOf("gil");
    expect(suggested).toHaveLength(8);
    expect(suggested).toEqual(expect.arrayContaining(["twenty five", "th!", "請求書"]));
    await expect.poll(() => openOf("ada")).toEqual(suggested);
    expect(await texts("#ada del")).toEqual(["Invoice", "10", "day.", " very"]);
    expect(await texts("#gil del")).toEqual(["Invoice", "10", "day.", " very"]);
    expect(await version()).toEqual(before);

    await page.evaluate(() => app.acceptAll("gil"));
    await expect.poll(() => errors.length).toBe(1);
    expect(errors.splice(0).join()).toMatch(/write/);

    await page.evaluate(() => app.acceptAll("ada"));
    const direct = await page.evaluate(() => app.stored("dee"));
    expect(direct).toContain("Regards你, ");
    for (const author of ["ada", "gil"])
      await expect.poll(() => page.evaluate((name) => app.stored(name), author)).toBe(direct);
    await expect.poll(() => texts(".driftwood-suggestion")).toEqual([]);
  });

  test("a composition survives a remote edit in its line, and is one undo step", async () => {
    await team("notes/composition");
    await select("gil", "euros", true);
    await compose(["n", "ni"], "你", async () => {
      await page.evaluate(() =>
        app.users["ada"]!.editor.commands.insertContentAt(10, "Please ", { updateSelection: false }),
      );
      await page.waitForFunction(() => app.stored("gil").includes("Please"));
    });
    for (const author of ["gil", "ada"])
      await expect
        .poll(() => page.locator(`#${author} p`).first().textContent())
        .toBe("Please Pay 10 euros你 by Monday.");
    expect(await openOf("gil")).toEqual(["你"]);
    await press("ControlOrMeta+z");
    expect([await openOf("gil"), await texts("#gil ins")]).toEqual([[], []]);
  });

  test("Tiptap's trailing paragraph keeps the caret through a switch of mode, and is not suggested by itself", async () => {
    await team("notes/trailing");
    await page.locator("#gil p").first().click();
    await page.locator("#ada .tiptap > p").last().click();
    await page.waitForFunction(() => app.users["ada"]!.editor.state.selection.$head.parent.content.size === 0);
    await page.evaluate(() => app.setMode("ada", "suggest"));
    await page.keyboard.type("Last");
    await expect.poll(() => texts("#gil ins")).toEqual(["Last"]);
    expect([await texts("#ada .tiptap > p:last-child"), (await openOf("gil")).length]).toEqual([["Last"], 1]);
  });
});
