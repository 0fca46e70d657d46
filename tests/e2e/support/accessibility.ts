/** Checks of the example apps' accessibility. */
import { expect, type Locator, type Page, test } from "@playwright/test";
import axe from "axe-core";

const PHONE = { width: 360, height: 640 };
const TAB_PRESSES_MAX = 150;

/** Presses Tab until the element has the focus. */
export async function tabTo(target: Locator): Promise<void> {
  await target.waitFor();
  for (let presses = 0; presses < TAB_PRESSES_MAX; presses++) {
    if (await target.evaluate((element) => element === document.activeElement)) return;
    await target.page().keyboard.press("Tab");
  }
  throw new Error(`Tab does not reach ${target.toString()}`);
}

/** Runs axe in both themes, at the page's width and at a phone's. It leaves a screenshot of each in the test's output folder. */
export async function expectAccessible(page: Page, view: string): Promise<void> {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  for (const viewport of [PHONE, page.viewportSize()!]) {
    await page.setViewportSize(viewport);
    for (const colorScheme of ["dark", "light"] as const) {
      await page.emulateMedia({ colorScheme });
      const name = `${view}-${colorScheme}-${viewport.width}`;
      // This also finishes transitions, during which a contrast has no meaning.
      await page.screenshot({ path: test.info().outputPath(`${name}.png`), animations: "disabled" });
      expect.soft(await page.evaluate(findProblems), name).toEqual([]);
    }
  }
}

async function findProblems(): Promise<string[]> {
  const { violations } = await (window as unknown as { axe: typeof axe }).axe.run({ resultTypes: ["violations"] });
  const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  const boxes = [...document.querySelectorAll("html, main, main > *")];
  return [
    ...serious.flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => `${id}: ${html} ${failureSummary}`)),
    ...boxes.filter((box) => box.scrollWidth > box.clientWidth).map(({ localName }) => `${localName} scrolls sideways`),
  ];
}
