/** The demo page in WebKit. The tests in the parent folder cover it in the other engines. */
import { DEMO_PATH } from "./harness/site";
import type { Tab } from "./harness/tab";
import { expect, test } from "./harness/test";
import { until } from "./harness/until";
import { evict } from "./helpers";

const NEW_NOTE = "[aria-label='New note']";
const TITLE = "[aria-label='Title']";
const EDITOR = "[aria-label='Text']";
const BADGE = "[aria-label='Saved where']";
const CONNECTION = "[aria-label='Connection']";
const OFFLINE_SWITCH = "[aria-label='Work offline']";

/** An element matches only once the notebook is open. */
const inApp = (selector: string): string => `.app[aria-busy=false] ${selector}`;

const textOf = (tab: Tab, selector: string): Promise<string | undefined> =>
  tab.run((_, selector) => {
    const copy = document.querySelector(selector)?.cloneNode(true) as Element | undefined;
    for (const caret of copy?.querySelectorAll(".cm-remote-caret") ?? []) caret.remove();
    return copy?.textContent;
  }, inApp(selector));

const expectText = (tab: Tab, selector: string, text: string): Promise<void> =>
  expect.poll(() => textOf(tab, selector)).toBe(text);

async function click(tab: Tab, selector: string): Promise<void> {
  await until(`the page has ${selector}`, () =>
    tab.run((_, selector) => {
      const element = document.querySelector<HTMLElement>(`${selector}:not(:disabled)`);
      element?.click();
      return element !== null;
    }, inApp(selector)),
  );
}

/** Types through the browser's own editing commands, one character in each task. */
async function type(tab: Tab, selector: string, text: string, end: "forward" | "backward" = "forward"): Promise<void> {
  await until(`the page has ${selector}`, async () => (await textOf(tab, selector)) !== undefined);
  await tab.run(
    async (_, [selector, text, end]) => {
      document.querySelector<HTMLElement>(selector)?.focus();
      getSelection()?.modify("move", end, "documentboundary");
      for (const character of text) {
        document.execCommand("insertText", false, character);
        await new Promise((resolve) => setTimeout(resolve));
      }
    },
    [inApp(selector), text, end] as const,
  );
}

test(
  "two devices and a second tab edit a note, also offline and across reloads",
  { tag: "@webkit" },
  async ({ device, newSite, relay }) => {
    const newDevice = async (): Promise<string> =>
      `${(await newSite()).origin}${DEMO_PATH}?notebook&relay=${encodeURIComponent(relay.url)}`;
    const address = await newDevice();
    const [one, sibling, two] = [
      await device.newTab(address),
      await device.newTab(address),
      await device.newTab(await newDevice()),
    ];

    await click(one, NEW_NOTE);
    await type(one, TITLE, "Plan");
    await type(one, EDITOR, "middle");
    await expectText(one, BADGE, "Saved on a relay");
    for (const tab of [sibling, two]) {
      await expectText(tab, "[data-note] .name", "Plan");
      await click(tab, "[data-note]");
      await expectText(tab, EDITOR, "middle");
    }

    await relay.kill();
    await click(two, OFFLINE_SWITCH);
    await type(one, EDITOR, "start-", "backward");
    await type(two, EDITOR, "-end");
    await expectText(sibling, EDITOR, "start-middle");
    for (const [tab, text] of [
      [one, "start-middle"],
      [two, "middle-end"],
    ] as const) {
      await expectText(tab, BADGE, "Saved on this device");
      await tab.reload();
      await expectText(tab, EDITOR, text);
    }

    await relay.restart();
    await expectText(two, CONNECTION, "Offline");
    await click(two, OFFLINE_SWITCH);
    for (const tab of [one, sibling, two]) {
      await expectText(tab, EDITOR, "start-middle-end");
      await expectText(tab, BADGE, "Saved on a relay");
    }
  },
);

test("the demo reports an eviction, and keeps the open note", { tag: "@webkit" }, async ({ device, newSite }) => {
  const tab = await device.newTab(`${(await newSite()).origin}${DEMO_PATH}?relay=none`);
  await click(tab, NEW_NOTE);
  await type(tab, TITLE, "Plan");
  await type(tab, EDITOR, "kept");
  await expectText(tab, BADGE, "Saved on this device");
  await evict(tab);
  await expect.poll(() => textOf(tab, "[role='alert']")).toContain("The browser has deleted the notes on this device");
  await expectText(tab, BADGE, "Saved on this device");
  await tab.reload();
  await expectText(tab, EDITOR, "kept");
  await expectText(tab, "[data-note] .name", "Plan");
});
