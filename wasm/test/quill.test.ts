/** The manual's Quill recipe in Chromium. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { CDPSession, Page } from "playwright-core";
import { beforeEach, describe, expect, test } from "vitest";

import { lacksChromium, withPage } from "./real-editors/chromium.js";
import type { Harness } from "./real-editors/quill.js";

declare const app: Harness;

const manual = readFileSync(join(import.meta.dirname, "../../docs/editors/quill.md"), "utf8");
const recipe = /```ts\nimport .*?\n(.*?)```/s.exec(manual)![1]!;

describe.skipIf(lacksChromium)("in Chromium (install it, or set CHROMIUM_PATH)", () => {
  let page: Page;
  let input: CDPSession;
  withPage("quill.ts", (opened) => (page = opened));
  beforeEach(async () => void (input = await page.context().newCDPSession(page)));
  const compose = (text: string): Promise<unknown> =>
    input.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length });
  const sync = (): Promise<unknown> => page.evaluate(() => app.sync());
  const start = async (content: string, caret: number): Promise<void> => {
    await page.evaluate((it) => app.start(it), content);
    await page.evaluate(`{ ${recipe}; app.quill = quill; quill.setSelection(${caret}, 0); }`);
  };
  const prependRemotely = (): Promise<unknown> =>
    page.evaluate(() => (app.other.text("body").insert(0, "> "), app.sync()));

  test("opening, focusing and showing a change store nothing, and an edit after CRLF lands in its place", async () => {
    await start("one\r\ntwo", 6);
    expect(await prependRemotely()).toEqual(["> one\r\ntwo", "> one \ntwo\n"]);
    await page.keyboard.type("-");
    await expect.poll(sync).toEqual(["> one\r\nt-wo\n", "> one \nt-wo\n"]);
  });

  test("a pending word survives a remote edit, which is not stored again", async () => {
    await start("one \n", 4);
    await compose("にほ");
    await prependRemotely();
    await compose("にほん");
    await input.send("Input.insertText", { text: "日本" });
    await expect.poll(sync).toEqual(["> one 日本\n", "> one 日本\n"]);
  });

  test("a remote edit does not wait for a composition for ever", async () => {
    await start("one \n", 4);
    await compose("にほ");
    await prependRemotely();
    await page.evaluate(() => app.skipWaits(10_000));
    await expect.poll(sync).toEqual(["> one にほ\n", "> one にほ\n"]);
  });
});
