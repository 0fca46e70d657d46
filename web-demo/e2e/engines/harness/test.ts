/** The fixtures of the tests that run in all three engines. */
import { expect, test as base } from "../../support/test";
import { Browser } from "./browser";
import { type EngineName, ENGINES } from "./engines";
import { serveSite, type Site } from "./site";
import type { Tab } from "./tab";

export { expect };

interface WorkerFixtures {
  engine: EngineName;
  /** Starts the worker's browser on first use. Playwright replaces the worker after a failed test. */
  sharedBrowser: () => Promise<Browser>;
}

interface Fixtures {
  isPrivate: boolean;
  device: Browser;
  /** Starts a site with empty storage. */
  newSite: () => Promise<Site>;
  /** Opens a tab with an empty page. The tabs of one test share their storage. */
  newTab: () => Promise<Tab>;
  tab: Tab;
}

export const test = base.extend<Fixtures, WorkerFixtures>({
  engine: ["webkit", { scope: "worker", option: true }],
  isPrivate: [false, { option: true }],

  sharedBrowser: [
    async ({ engine }, use) => {
      let browser: Browser | undefined;
      await use(async () => (browser ??= await Browser.launch(engine)));
      await browser?.close();
    },
    { scope: "worker" },
  ],

  device: async ({ engine, isPrivate, sharedBrowser }, use) => {
    const missing = process.platform === "linux" ? ENGINES[engine].missing() : "these tests need Linux";
    if (missing !== undefined && !["", "0", "false"].includes(process.env["CI"] ?? "")) throw new Error(missing);
    base.skip(missing !== undefined, missing);
    const browser = await (isPrivate ? Browser.launch(engine, { isPrivate }) : sharedBrowser());
    await use(browser);
    if (isPrivate) await browser.close();
  },

  newSite: async ({ device, failureLog }, use) => {
    const sites: Site[] = [];
    await use(async () => {
      sites.push(await serveSite(device.port));
      return sites.at(-1)!;
    });
    failureLog.add("uncaught errors in the pages", device.uncaught.join("\n"));
    // A tab of a failed test may not answer.
    const uncaught = base.info().status === "passed" ? await device.releaseTabs() : [];
    for (const site of sites) site.close();
    expect(uncaught, "uncaught errors in the pages").toEqual([]);
  },

  newTab: async ({ device, newSite }, use) => {
    const { origin } = await newSite();
    await use(() => device.newTab(origin));
  },

  tab: async ({ newTab }, use) => {
    await use(await newTab());
  },
});
