/** Input methods in Chromium, while others edit. `DRIFTWOOD_FULL_SCALE=1` runs 200 histories. */
import type { CDPSession, Page } from "playwright-core";
import { beforeEach, describe, expect, test } from "vitest";

import { lacksChromium, withPage } from "./real-editors/chromium.js";
import type { Harness } from "./real-editors/compositions.js";
import type { Anomaly } from "./real-editors/ledger.js";

declare const app: Harness;

const IS_FULL = process.env["DRIFTWOOD_FULL_SCALE"] === "1";
const RUNS = Number(process.env["EDITOR_RUNS"] ?? (IS_FULL ? 200 : 8));
const FIRST_SEED = Number(process.env["EDITOR_SEED"] ?? 1);
const WORDS = 4;
/** How many of the histories show each documented anomaly. Here Ben deletes half-typed syllables, and undoes that. */
const CEILINGS: Partial<Record<Anomaly, number>> = {
  "back through another user's undo": RUNS > 8 ? 4 : 1,
  "deleted with its row or column": RUNS > 8 ? 1 : 0,
};

describe.skipIf(lacksChromium)("in Chromium (install it, or set CHROMIUM_PATH)", { timeout: 120_000 }, () => {
  let page: Page;
  let input: CDPSession;
  withPage("compositions.ts", (opened) => (page = opened));
  beforeEach(async () => void (input = await page.context().newCDPSession(page)));
  const compose = (text: string): Promise<unknown> =>
    input.send("Input.imeSetComposition", { text, selectionStart: text.length, selectionEnd: text.length });
  const commit = (text: string): Promise<unknown> => input.send("Input.insertText", { text });
  const sync = (): Promise<string> => page.evaluate(() => app.plain.sync());
  const shows = (text: string): Promise<unknown> => page.waitForFunction((it) => app.plain.shown() === it, text);

  test("Tiptap: composed words arrive whole, and deleted words stay deleted", { timeout: 30_000 * RUNS }, async () => {
    const failures: string[] = [];
    const seeds: Partial<Record<Anomaly, number[]>> = {};
    for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS; seed += 1) {
      await page.evaluate((it) => app.startHistory(it), seed);
      for (let done = 0; done < WORDS; done += 1) {
        const word = await page.evaluate(() => app.history.begin());
        for (const syllables of ["に", "にほ", "にほん"]) {
          await compose(syllables);
          await page.evaluate(() => app.history.meanwhile());
        }
        await commit(word);
        await page.waitForFunction(() => !app.history.isComposing());
        await page.evaluate(() => (app.history.end(), app.history.exchange()));
        await page.waitForFunction(() => app.history.isShown());
      }
      const { deviations, log } = await page.evaluate(() => app.history.finish());
      const problems = deviations.flatMap(({ problem, anomaly }) => (anomaly ? [] : problem));
      if (problems.length > 0) failures.push(`seed ${seed}: ${problems.join(", ")}\n${log.join("\n")}`);
      for (const anomaly of new Set(deviations.flatMap((it) => it.anomaly ?? []))) (seeds[anomaly] ??= []).push(seed);
    }
    expect(failures.join("\n\n")).toBe("");
    for (const [anomaly, found] of Object.entries(seeds))
      expect(found.length, `${anomaly}: seeds ${found.join()}`).toBeLessThanOrEqual(CEILINGS[anomaly as Anomaly] ?? 0);
  });

  describe.each(["textarea", "CodeMirror"] as const)("%s", (kind) => {
    test.each([
      ["an edit before it", "app.plain.other.insert(0, '> ')", "> one 日本\ntwo"],
      ["an edit just after it", "app.plain.other.insert(6, '!')", "one 日本!\ntwo"],
      ["a new line above", "app.plain.other.insert(0, 'zero\\n')", "zero\none 日本\ntwo"],
      [
        "a line that moves above it",
        "app.plain.other.delete(6, 4), app.plain.other.insert(0, 'two\\n')",
        "two\none 日本",
      ],
      ["formatting", "app.plain.other.mark(0, 6, 'bold', true)", "one 日本\ntwo"],
      ["a replaced text", "app.plain.other.update('one \\nthree')", "one 日本\nthree"],
    ])("a composition survives %s", async (_, edit, expected) => {
      await page.evaluate((it) => app.startPlain(it, "one \ntwo"), kind);
      await page.evaluate(() => app.plain.select(4));
      await compose("に");
      await compose("にほ");
      await sync();
      await page.evaluate(`void (${edit})`);
      await sync();
      await compose("にほん");
      await commit("日本");
      expect(await sync()).toBe(expected);
      await shows(expected);
    });

    test("a pending word holds a remote change back only until the user has been idle for long", async () => {
      await page.evaluate((it) => app.startPlain(it, "one \ntwo"), kind);
      await page.evaluate(() => app.plain.select(4));
      await compose("にほ");
      await shows("one にほ\ntwo");
      await page.evaluate(() => void app.plain.other.insert(0, "> "));
      await sync();
      expect(await page.evaluate(() => (app.skipWaits(10_000), app.plain.shown()))).toBe("one にほ\ntwo");
      expect(await page.evaluate(() => (app.skipWaits(30_000), app.plain.shown()))).toBe("> one にほ\ntwo");
      await commit("日本");
      // The input method either goes on with the word, or starts another.
      expect(await sync()).toMatch(/^> one (にほ)?日本\ntwo$/);
    });

    test("on Android, a caret that rests on a typed word holds a remote change back only briefly", async () => {
      await input.send("Emulation.setUserAgentOverride", { userAgent: "Mozilla/5.0 (Linux; Android 14)" });
      await page.evaluate((it) => app.startPlain(it, "Buy "), kind);
      await page.evaluate(() => app.plain.select(4));
      await compose("milk");
      await shows("Buy milk");
      await page.evaluate(() => void app.plain.other.insert(0, "> "));
      await sync();
      expect(await page.evaluate(() => (app.skipWaits(5_000), app.plain.shown()))).toBe("> Buy milk");
      expect(await sync()).toBe("> Buy milk");
    });

    test("the selection stays on its words", async () => {
      await page.evaluate((it) => app.startPlain(it, "one two"), kind);
      await page.evaluate(() => {
        app.plain.select(4, 7);
        app.plain.other.insert(7, "!");
        app.plain.other.insert(4, "and ");
      });
      await sync();
      expect(await page.evaluate(() => app.plain.selected())).toBe("two");
    });
  });

  test("a textarea keeps CRLF, and gives it to new lines", async () => {
    await page.evaluate(() => app.startPlain("textarea", "Tent\r\nMap\r\nBoots"));
    await page.evaluate(() => (app.plain.select(9), void app.plain.other.insert(6, "Old ")));
    await sync();
    await shows("Tent\nOld Map\nBoots");
    await page.keyboard.type("Dry\n");
    expect(await sync()).toBe("Tent\r\nOld Map\r\nDry\r\nBoots");
    await page.keyboard.press("Backspace");
    expect(await sync()).toBe("Tent\r\nOld Map\r\nDryBoots");
  });

  test("an input keeps line breaks that it cannot show, and replaces whole emoji", async () => {
    await page.evaluate(() => app.startPlain("input", "a\nb 😀"));
    await shows("a b 😀");
    await page.evaluate(() => app.plain.select(4, 6));
    await commit("😁");
    expect(await sync()).toBe("a\nb 😁");
  });

  test("a textarea keeps its text when its form is reset, or a script sets its value", async () => {
    await page.evaluate(() => app.startPlain("textarea", "one"));
    await page.evaluate(() => document.forms[0]!.reset());
    await shows("one");
    await page.evaluate(() => void (document.querySelector("textarea")!.value = ""));
    await page.keyboard.type("x");
    expect(await sync()).toBe("xone");
  });

  test("a textarea shows the app's own change during a composition", async () => {
    await page.evaluate(() => app.startPlain("textarea", ""));
    await compose("the");
    await page.evaluate(() => void app.plain.own.update(""));
    await shows("");
    await commit("next");
    expect(await sync()).toBe("next");
  });

  test("a drag in a textarea spares what a colleague types in the dragged words", async () => {
    await page.evaluate(() => app.startPlain("textarea", "one two three"));
    await page.evaluate(() => app.plain.select(0, 8));
    await page.dispatchEvent("textarea", "dragstart");
    await page.evaluate(() => void app.plain.other.insert(4, "new "));
    await sync();
    // A drop makes these two inputs.
    await page.keyboard.press("Delete");
    await page.keyboard.press("End");
    await commit("one two ");
    await page.dispatchEvent("textarea", "dragend");
    await shows("new threeone two ");
    expect(await sync()).toBe("new threeone two ");
  });

  test("a textarea stores a repeated letter where it was typed", async () => {
    await page.evaluate(() => app.startPlain("textarea", "aa"));
    await page.evaluate(() => (app.plain.select(0), void app.plain.other.insert(1, "-")));
    await page.keyboard.type("a");
    expect(await sync()).toBe("aa-a");
  });
});
