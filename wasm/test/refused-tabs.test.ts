/** A commit is set aside while a sibling tab types in Tiptap, with real key presses in Chromium. */
import type { Page } from "playwright-core";
import { describe, expect, test } from "vitest";

import { tokenOf } from "./history-relay.js";
import { lacksChromium, withPage } from "./real-editors/chromium.js";
import type { Harness } from "./real-editors/refusals.js";
import { AUTHOR_REFUSAL, ruledRelay } from "./ruled-relay.js";

declare const app: Harness;

const { url, issue, content } = await ruledRelay();

describe.skipIf(lacksChromium)("in Chromium (install it, or set CHROMIUM_PATH)", () => {
  let first: Page;
  const errors = withPage("refusals.ts", (opened) => (first = opened));

  async function join(tab: Page, name: string): Promise<void> {
    await tab.waitForFunction(() => "app" in globalThis);
    await tab.evaluate((given) => app.join(...given), [name, url, tokenOf("ben")] as const);
  }

  /** Opens a new issue in two tabs that are offline, and focuses the editor of the second. */
  async function twoTabs(): Promise<{ name: string; second: Page }> {
    const { name } = await issue();
    const [second] = await Promise.all([
      first.context().waitForEvent("page"),
      first.evaluate(() => void window.open("/", "_blank", "noopener")),
    ]);
    second.on("pageerror", (error) => errors.push(error));
    for (const tab of [first, second]) await join(tab, name);
    await second.locator(".tiptap").click();
    await second.keyboard.type("Book");
    await second.evaluate(() => app.doc.saved("relay"));
    for (const tab of [first, second]) await tab.evaluate(() => app.doc.offline(true));
    return { name, second };
  }

  async function threeTransactions(second: Page): Promise<void> {
    await first.evaluate(async () => {
      for (const [key, value] of Object.entries({ title: "Book", author: "ben", state: "done" }))
        await app.doc.map("meta").set(key, value).saved("local");
    });
    await second.waitForFunction(() => app.doc.map("meta").get("state") === "done");
  }
  const goOnline = (...tabs: Page[]) => Promise.all(tabs.map((tab) => tab.evaluate(() => app.doc.offline(false))));
  const messages = (tab: Page): Promise<string[]> => tab.evaluate(() => app.entries.map(({ message }) => message));
  const meta = { author: "ada", state: "done", title: "Book" };

  test("every key arrives once, and both tabs list the entry", async () => {
    const { name, second } = await twoTabs();
    await threeTransactions(second);
    let typed = "Book";
    const type = async (): Promise<void> => {
      const word = ` w${typed.length}`;
      await second.keyboard.type(word);
      typed += word;
    };
    await type();
    await goOnline(first, second);
    while ((await messages(second)).length === 0) await type();
    await type();

    await expect.poll(() => content(name)).toEqual({ meta, body: `${typed}\n` });
    for (const tab of [first, second]) {
      await expect.poll(() => tab.evaluate(() => app.editor.getText())).toBe(typed);
      expect(await tab.evaluate(() => [app.doc.map("meta").toJSON(), app.messages])).toEqual([
        meta,
        [AUTHOR_REFUSAL.message],
      ]);
    }
    await first.reload();
    await join(first, name);
    await expect.poll(() => messages(first)).toEqual([AUTHOR_REFUSAL.message]);
    await first.evaluate(() => app.entries[0]!.drop());
    await expect.poll(() => messages(second)).toEqual([]);
  });

  test("the editor keeps its focus, and a selection in replayed text", async () => {
    const { name, second } = await twoTabs();
    await second.evaluate(() => app.editor.chain().insertContentAt(1, "SPAM ").setTextSelection(10).run());
    await second.keyboard.press("Enter");
    await second.keyboard.type("the old ferry");
    await second.evaluate(() => app.editor.commands.setTextSelection({ from: 16, to: 19 }));
    await goOnline(first);
    await expect.poll(() => messages(second)).toHaveLength(1);
    expect(await second.evaluate(() => [app.editor.isFocused, String(getSelection())])).toEqual([true, "old"]);
    await second.keyboard.type("new");
    await goOnline(second);
    await expect.poll(() => content(name)).toMatchObject({ body: "Book\nthe new ferry\n" });
  });
});
