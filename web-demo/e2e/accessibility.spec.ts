import axe from "axe-core";
import { FULL_SCALE } from "./support/scale";
import { expect, test } from "./support/test";
import { VIEWPORTS, visitEveryView } from "./support/views";

/** The default run checks each theme and each width once. */
const VARIANTS = (
  [
    ["light", "wide"],
    ["dark", "narrow"],
    ["light", "narrow"],
    ["dark", "wide"],
  ] as const
).slice(0, FULL_SCALE ? 4 : 2);

test("every view passes axe and fits the window", async ({ openNotes, startRelay }) => {
  test.slow();
  const relay = await startRelay({ args: ["--history", "*"] });
  const [laptop, phone] = [await openNotes({ relay, as: { reducedMotion: "reduce" } }), await openNotes({ relay })];
  const { page } = laptop;
  await visitEveryView(laptop, phone, async (view) => {
    if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
    for (const [colorScheme, width] of VARIANTS) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize(VIEWPORTS[width]);
      const found = await page.evaluate(async () => {
        // A label that is fading out has no meaningful contrast.
        for (const animation of document.getAnimations()) animation.cancel();
        const { violations } = await (window as unknown as { axe: typeof axe }).axe.run({
          resultTypes: ["violations"],
        });
        const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
        const overflowing = [...document.querySelectorAll("html, main, dialog")].filter(
          (box) => box.scrollWidth > box.clientWidth,
        );
        return [
          ...serious.flatMap(({ id, nodes }) =>
            nodes.map(({ html, failureSummary }) => `${id}: ${html} ${failureSummary}`),
          ),
          ...overflowing.map(({ localName }) => `${localName} scrolls sideways`),
        ];
      });
      expect.soft(found, `${view}, ${colorScheme}, ${width}`).toEqual([]);
    }
  });
});
