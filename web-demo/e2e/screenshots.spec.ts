/** `npm run screenshots` saves every view in test-results/, light and dark, wide and narrow, and updates the manual's pictures. */
import { copyFile } from "node:fs/promises";
import { launchOptions } from "./support/browser";
import { images } from "./support/paths";
import { test } from "./support/test";
import { VIEWPORTS, visitEveryView } from "./support/views";

const PUBLISHED = {
  wide: "intro-merged-light-wide",
  narrow: "page-dark-narrow",
  notebook: "page-light-wide",
  inspector: "inspector-dark-wide",
};

// Hinting distorts letter spacing on Linux.
test.use({ launchOptions: { ...launchOptions, args: [...(launchOptions.args ?? []), "--font-render-hinting=none", "--disable-lcd-text"] } });

test("every view", async ({ openNotes, startRelay }, info) => {
  test.slow();
  const relay = await startRelay({ args: ["--history", "*"] });
  const [laptop, phone] = [await openNotes({ relay, as: { reducedMotion: "reduce" } }), await openNotes({ relay })];
  const { page } = laptop;
  await visitEveryView(laptop, phone, async (view) => {
    await page.mouse.move(0, 0);
    for (const [width, viewport] of Object.entries(VIEWPORTS)) {
      await page.setViewportSize(viewport);
      for (const colorScheme of ["light", "dark"] as const) {
        await page.emulateMedia({ colorScheme });
        await page.screenshot({ path: info.outputPath(`${view}-${colorScheme}-${width}.png`) });
      }
    }
  });
  for (const [name, shot] of Object.entries(PUBLISHED)) await copyFile(info.outputPath(`${shot}.png`), `${images}/${name}.png`);
});
