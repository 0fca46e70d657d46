/** The real Monaco in Chromium. `DRIFTWOOD_FULL_SCALE=1` runs 300 histories. */
import type { Page } from "playwright-core";
import { describe, expect, test } from "vitest";

import { historyRelay, tokenOf } from "./history-relay.js";
import { lacksChromium, withPage } from "./real-editors/chromium.js";
import type { Harness } from "./real-editors/monaco.js";

declare const app: Harness;

const RUNS = Number(process.env["EDITOR_RUNS"] ?? (process.env["DRIFTWOOD_FULL_SCALE"] === "1" ? 300 : 3));
const FIRST_SEED = Number(process.env["EDITOR_SEED"] ?? 1);

describe.skipIf(lacksChromium)("in Chromium (install it, or set CHROMIUM_PATH)", { timeout: 120_000 }, () => {
  let page: Page;
  withPage("monaco.ts", (opened) => (page = opened), { isShared: true });
  const start = (...args: Parameters<Harness["start"]>): Promise<void> => page.evaluate((it) => app.start(...it), args);
  const select = (...ranges: [number, number?][]): Promise<void> =>
    page.evaluate((it) => app.select(app.ada, ...it), ranges);
  const sync = (): Promise<string[]> => page.evaluate(() => app.sync());
  const bensInsert = async (at: number, words: string): Promise<string[]> => {
    await page.evaluate(([offset, text]) => void app.ben.text.insert(offset, text), [at, words] as const);
    return sync();
  };
  const allHave = async (text: string, shown = text): Promise<void> =>
    expect.poll(sync).toEqual([text, text, shown, shown]);
  const version = (): Promise<string> => page.evaluate(() => app.ada.doc.version().join());

  describe("undo", () => {
    const fromPalette = async (label: string): Promise<void> => {
      await page.keyboard.press("F1");
      await page.locator(".quick-input-box input").fill(`>${label}`);
      await page.getByRole("option", { name: label, exact: true }).click();
    };
    const fromMenu = (inputType: string): Promise<unknown> =>
      page.evaluate(
        (it) => document.activeElement!.dispatchEvent(new InputEvent("beforeinput", { inputType: it, bubbles: true })),
        inputType,
      );
    const fromToolbar = (command: string): Promise<void> =>
      page.evaluate((it) => {
        document.body.appendChild(document.createElement("button")).focus();
        app.ada.editor.trigger("toolbar", it, null);
      }, command);

    test.each<[string, (isUndo: boolean) => Promise<unknown>]>([
      ["the keys", (isUndo) => page.keyboard.press(isUndo ? "ControlOrMeta+z" : "ControlOrMeta+Shift+z")],
      ["editor.trigger", (isUndo) => fromToolbar(isUndo ? "undo" : "redo")],
      ["the model", (isUndo) => page.evaluate((it) => app.ada.model[it ? "undo" : "redo"](), isUndo)],
      ["the exports", (isUndo) => page.evaluate((it) => app[it ? "undo" : "redo"](app.ada.editor), isUndo)],
      ["the command palette", (isUndo) => fromPalette(isUndo ? "Undo" : "Redo")],
      ["the browser's menu", (isUndo) => fromMenu(isUndo ? "historyUndo" : "historyRedo")],
    ])("through %s spares a colleague's letters", async (_, step) => {
      await start("total = 1");
      await select([9]);
      await page.keyboard.insertText("234");
      await bensInsert(0, "const grand_");
      await step(true);
      await allHave("const grand_total = 1");
      expect(await page.evaluate(() => [app.ada.model.canUndo(), app.ada.model.canRedo()])).toEqual([false, true]);
      await step(false);
      await allHave("const grand_total = 1234");
    });

    test("the keys reach the focused one of two editors, and restore its selections", async () => {
      await start("- one two one");
      await select([2, 5], [10, 13]);
      await page.keyboard.insertText("1");
      await page.evaluate(() => app.ben.editor.trigger("keyboard", "type", { text: "> " }));
      await allHave("> - 1 two 1");
      await page.keyboard.press("ControlOrMeta+z");
      await allHave("> - one two one");
      const selected = await page.evaluate(() =>
        app.ada.editor.getSelections()!.map((range) => app.ada.model.getValueInRange(range)),
      );
      expect(selected).toEqual(["one", "one"]);
      await page.keyboard.press(process.platform === "darwin" ? "Meta+Shift+z" : "Control+y");
      await allHave("> - 1 two 1");
    });

    test("does nothing in a read-only editor", async () => {
      await start("");
      await page.keyboard.type("a");
      await page.evaluate(() => app.ada.editor.updateOptions({ readOnly: true }));
      await page.keyboard.press("ControlOrMeta+z");
      expect(await page.evaluate(() => app.undo(app.ada.editor))).toBe(false);
      await allHave("a");
    });

    test("a paste is a step of its own", async () => {
      await start("");
      await page.evaluate(() => {
        app.ada.editor.trigger("keyboard", "type", { text: "a" });
        app.ada.editor.trigger("keyboard", "paste", { text: "bc" });
        void app.ada.model.undo();
      });
      await allHave("a");
    });

    test("Monaco's own steps are out of reach with undo: false, and after unbinding", async () => {
      await start("1", {}, { undo: false });
      await select([1]);
      await page.keyboard.insertText("234");
      await bensInsert(0, "total = ");
      await page.keyboard.press("ControlOrMeta+z");
      await page.evaluate(() => (app.ada.unbind(), app.ada.model.undo()));
      await allHave("total = 1234");
    });
  });

  test("opening, focusing, showing a change and rebinding store nothing", async () => {
    const content = "\ufeffone\r\ntwo\rthree\u2028\n";
    await start(content, { unusualLineTerminators: "auto" });
    await bensInsert(1, "\u2029");
    const before = await version();
    await page.mouse.click(200, 15);
    const shown = await page.evaluate(async () => {
      const { doc, text, editor, model } = app.ada;
      model.setEOL(app.monaco.editor.EndOfLineSequence.LF);
      editor.setValue(text.toString());
      app.driftwood(doc, doc.text("empty"), editor);
      editor.setValue("");
      app.driftwood(doc, text, editor);
      editor.executeEdits("app", [{ range: model.getFullModelRange(), text: text.toString().slice(1) }]);
      await app.pause();
      return model.getLinesContent();
    });
    expect([shown, await version()]).toEqual([["\u2029one", "two", "three\u2028", ""], before]);
  });

  test("what a listener adds to a remote change is stored only with the user's next edit", async () => {
    await start("one");
    await page.evaluate(() => {
      const { editor, model } = app.ada;
      editor.onDidChangeModelContent(() => {
        if (!model.getValue().endsWith("\n"))
          model.applyEdits([{ range: model.getFullModelRange().collapseToEnd(), text: "\n" }]);
      });
    });
    expect(await bensInsert(3, " two")).toEqual(["one two", "one two", "one two\n", "one two"]);
    expect(await bensInsert(7, "!")).toEqual(["one two!", "one two!", "one two!\n", "one two!"]);
    await select([0]);
    await page.keyboard.type(">");
    await allHave(">one two!\n");
  });

  test("line ends, a byte order mark and emoji stay as they are stored", async () => {
    await start("\ufeffa😀\r\nb\rc\nd");
    await page.keyboard.type("<");
    await page.keyboard.press("End");
    await page.keyboard.press("Backspace");
    await page.keyboard.press("Enter");
    await allHave("\ufeff<a\r\n\r\nb\rc\nd", "<a\n\nb\nc\nd");
    await page.evaluate(() => app.ada.editor.setPosition({ lineNumber: 4, column: 1 }));
    await page.keyboard.press("Delete");
    await allHave("\ufeff<a\r\n\r\nb\r\n\nd", "<a\n\nb\n\nd");
  });

  test("setValue, and more edits at once than Monaco reports singly, store only the difference", async () => {
    await start("let a;\n".repeat(1_100));
    await page.evaluate(() => {
      const { model } = app.ada;
      const matches = model.findMatches("let", false, false, true, null, false, 2_000);
      model.applyEdits(matches.map(({ range }) => ({ range, text: "const" })));
      app.ben.model.setValue(app.ben.model.getValue().replaceAll("a", "b"));
    });
    await allHave("const b;\n".repeat(1_100));
  });

  test("setValue with many changed lines makes no pass over the lines for each", async () => {
    await start("line of some text\r\n".repeat(5_000));
    const [copied, isStored] = await page.evaluate(() => {
      // Patching the table of line starts copies it with `slice`, which is counted because a test must not depend on time.
      const { slice } = Array.prototype;
      let count = 0;
      Array.prototype.slice = function (this: unknown[], ...range) {
        const copy = slice.apply(this, range);
        count += copy.length;
        return copy;
      };
      try {
        app.ada.model.setValue("line of any text\n".repeat(5_000));
      } finally {
        Array.prototype.slice = slice;
      }
      return [count, app.ada.text.toString() === "line of any text\r\n".repeat(5_000)] as const;
    });
    expect(isStored).toBe(true);
    expect(copied).toBeLessThan(100 * 5_000);
  });

  test("the selection and the visible lines stay on their words", async () => {
    await start(`one two\n${"line\n".repeat(100)}`);
    await select([4, 7]);
    await page.evaluate(() => app.ada.editor.setScrollTop(app.ada.editor.getTopForLineNumber(50)));
    await bensInsert(7, "!");
    await bensInsert(4, "and\nthen\n");
    const place = await page.evaluate(() => [
      app.ada.model.getValueInRange(app.ada.editor.getSelection()!),
      app.ada.editor.getVisibleRanges()[0]!.startLineNumber,
    ]);
    expect(place).toEqual(["two", 52]);
  });

  test("a drag moves the words that the user has picked up", async () => {
    await start("one two three");
    await select([0, 4]);
    const [from, to] = await page.evaluate(() =>
      [2, 14].map((column) => {
        const { left, top } = app.ada.editor.getScrolledVisiblePosition({ lineNumber: 1, column })!;
        const { x, y } = app.ada.editor.getDomNode()!.getBoundingClientRect();
        return [x + left + 1, y + top + 8] as const;
      }),
    );
    await page.mouse.move(...from!);
    await page.mouse.down();
    await page.mouse.move(...to!, { steps: 4 });
    await bensInsert(8, "and ");
    await bensInsert(0, "> ");
    await page.mouse.up();
    await allHave("> two and threeone ");
  });

  describe.each([true, false])("an input method, with editContext: %s", (editContext) => {
    const send = async (method: "Input.imeSetComposition" | "Input.insertText", text: string): Promise<void> => {
      const input = await page.context().newCDPSession(page);
      await input.send(method, { text, selectionStart: text.length, selectionEnd: text.length });
      await input.detach();
    };
    const compose = (text: string): Promise<void> => send("Input.imeSetComposition", text);
    const begin = async (): Promise<void> => {
      await start("one \ntwo", { editContext });
      await select([4]);
      await page.evaluate(() => app.ada.editor.render(true));
      await compose("に");
      await compose("にほ");
      await sync();
    };

    test("a word survives remote edits, and is one undo step", async () => {
      await begin();
      expect((await bensInsert(10, "!"))[2]).toBe("one にほ\ntwo!");
      await bensInsert(6, "?");
      await bensInsert(0, "zero\n> ");
      await compose("にほん");
      await send("Input.insertText", "日本");
      await allHave("zero\n> one 日本?\ntwo!");
      await page.keyboard.press("ControlOrMeta+z");
      await allHave("zero\n> one ?\ntwo!");
    });

    test("a remote edit waits only until the user has been idle for long", async () => {
      await begin();
      await bensInsert(0, "> ");
      expect(await page.evaluate(() => (app.skipWaits(10_000), app.ada.model.getValue()))).toBe("one にほ\ntwo");
      await page.evaluate(() => (app.skipWaits(30_000), app.ada.editor.render(true)));
      await allHave("> one にほ\ntwo");
      await send("Input.insertText", "ん");
      await allHave("> one にほん\ntwo");
    });
  });

  test("two editors of one model store each edit once, and either can go", async () => {
    await start("one");
    await page.evaluate(() => {
      const second = app.create({ model: app.ada.model });
      app.driftwood(app.ada.doc, app.ada.text, second);
      second.focus();
    });
    await page.keyboard.type("a");
    await allHave("aone");
    await page.evaluate(() => app.ada.editor.dispose());
    await page.keyboard.press("ControlOrMeta+z");
    await allHave("one");
  });

  test("each model keeps its text when an editor switches between them", async () => {
    await start("one");
    await page.evaluate(() => {
      app.ada.editor.setModel(app.monaco.editor.createModel("stale"));
      app.driftwood(app.ada.doc, app.ada.doc.text("other"), app.ada.editor);
    });
    await page.keyboard.type("x");
    await bensInsert(3, "!");
    await page.evaluate(() => app.ada.editor.setModel(app.ada.model));
    await page.keyboard.type(">");
    await allHave(">one!");
    await page.keyboard.press("ControlOrMeta+z");
    await allHave("one!");
    expect(await page.evaluate(() => app.ada.doc.text("other").toString())).toBe("x");
  });

  test.each(["unbind", "editor", "model"] as const)("the binding ends with its %s", async (part) => {
    await start("one");
    await page.waitForFunction(() => app.ada.doc.presence.self);
    const presence = await page.evaluate((it) => {
      if (it === "unbind") app.ada.unbind();
      else app.ada[it].dispose();
      app.ada.text.insert(3, "!");
      if (it !== "model") app.ada.model.setValue(`${app.ada.model.getValue()}?`);
      app.ada.unbind();
      return [app.ada.doc.presence.self, app.ada.text.toString(), it === "model" ? "one?" : app.ada.model.getValue()];
    }, part);
    expect(presence).toEqual([{ cursor: null }, "one!", "one?"]);
  });

  test("an edit that cannot be stored is taken back and reported", async () => {
    await start("one");
    await page.evaluate(() => app.ada.editor.trigger("keyboard", "paste", { text: "\ud83d" }));
    await allHave("one");
    await page.evaluate(() => app.ada.doc.close());
    await page.keyboard.type("x");
    await page.keyboard.press("ControlOrMeta+z");
    const result = await page.evaluate(() => [app.ada.model.getValue(), app.ada.refused]);
    expect(result).toEqual(["one", ["SPLIT_SURROGATE", "CLOSED"]]);
  });

  test("wrong arguments get an error that names the remedy", async () => {
    await start("");
    const bind = (args: string): Promise<unknown> => page.evaluate(`app.driftwood(app.ada.doc, ${args})`);
    await expect(bind("app.ada.text, app.ada.model")).rejects.toThrow("monaco.editor.create()");
    await expect(bind("app.ada.editor, app.ada.text")).rejects.toThrow("must be a text");
    await expect(bind("app.ada.text, app.create({ model: null })")).rejects.toThrow("setModel()");
  });

  test("through a relay, a reader sees cursors with plain names, and cannot write", async () => {
    const { url } = await historyRelay();
    const name = '<img src="x" onerror="reportError(1)">';
    await page.evaluate(
      async (given) => {
        await app.clear();
        const join = (token: string) => app.replica({ relay: given.url, token }, "notes/code");
        app.ada = app.user(await join(given.writer));
        app.ben = app.user(await join(given.reader));
        app.ada.doc.presence.set({ name: given.name, colour: "red; } body { display: none" });
        app.ada.text.insert(0, "one\r\ntwo");
        app.ada.editor.focus();
        app.ada.editor.setSelection({ startLineNumber: 2, startColumn: 1, endLineNumber: 2, endColumn: 4 });
      },
      { url, name, writer: tokenOf("ada"), reader: tokenOf("ben", "read") },
    );
    const colours = (): Promise<string[]> =>
      page
        .locator(".driftwood-remote-caret, .driftwood-remote-selection")
        .evaluateAll((nodes) => nodes.map((node) => getComputedStyle(node).backgroundColor));
    await expect.poll(colours).toEqual(["rgb(95, 103, 106)", "rgb(95, 103, 106)"]);
    expect(await page.locator(".driftwood-remote-name").textContent()).toBe(name);
    expect(await page.locator("img").count()).toBe(0);
    await page.evaluate(() => app.ada.doc.presence.set({ ...(app.ada.doc.presence.self as object), colour: "teal" }));
    await expect.poll(colours).toEqual(["rgb(0, 128, 128)", "rgb(0, 128, 128)"]);
    const selected = (): string[] =>
      app.ben.model
        .getAllDecorations()
        .filter(({ options }) => options.className?.includes("driftwood"))
        .map(({ range }) => app.ben.model.getValueInRange(range));
    await expect.poll(() => page.evaluate(selected)).toEqual(["two"]);

    const reader = await page.evaluate(async () => {
      const { doc, editor, model, refused, unbind } = app.ben;
      await doc.synced();
      editor.updateOptions({ readOnly: false });
      const wasReadOnly = editor.getRawOptions().readOnly;
      model.setValue("mine");
      await app.pause();
      const lines = model.getLinesContent();
      unbind();
      return [wasReadOnly, lines, refused, doc.status.unsaved, editor.getRawOptions().readOnly];
    });
    expect(reader).toEqual([true, ["one", "two"], ["FORBIDDEN"], 0, false]);
    await expect.poll(colours).toEqual([]);
  });

  test(
    "whatever two users do, each model shows its text and the texts converge",
    { timeout: 30_000 * RUNS },
    async () => {
      for (let seed = FIRST_SEED; seed < FIRST_SEED + RUNS; seed += 1)
        expect(await page.evaluate((it) => app.history(it, 120), seed)).toBeUndefined();
    },
  );
});
