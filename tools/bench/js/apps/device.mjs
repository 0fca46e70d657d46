/** One contender's site in one browser profile. */

/** @typedef {import("playwright-core").Page} Page */

const SLOW_NETWORK = { offline: false, latency: 60, downloadThroughput: 9e6 / 8, uploadThroughput: 9e6 / 8 };

export class Device {
  /** @param {import("playwright-core").BrowserContext} profile @param {string} site @param {string} server */
  constructor(profile, site, server) {
    Object.assign(this, { profile, site, server });
  }

  /**
   * Shows an app in a new tab, where it is the global `app`. A cold visit has an empty HTTP cache and a slow network.
   * @param {string} app @param {string} name @returns {Promise<Page>}
   */
  async visit(app, name, { isCold = false } = {}) {
    const page = await this.profile.newPage();
    if (isCold) {
      const session = await this.profile.newCDPSession(page);
      await session.send("Network.enable");
      await session.send("Network.clearBrowserCache");
      await session.send("Network.emulateNetworkConditions", SLOW_NETWORK);
    }
    await page.goto(`${this.site}?${new URLSearchParams({ app, name, server: this.server })}`);
    await page.evaluate(async () => void (globalThis.app = await globalThis.shown));
    return page;
  }

  /** Closes the site's tabs. */
  async leave() {
    for (const page of this.profile.pages()) if (page.url().startsWith(this.site)) await page.close();
  }

  /** Deletes the site's databases. */
  async forget() {
    await this.leave();
    const session = await this.profile.newCDPSession(this.profile.pages()[0]);
    await session.send("Storage.clearDataForOrigin", {
      origin: new URL(this.site).origin,
      storageTypes: "indexeddb,local_storage",
    });
  }
}

/** Runs `work`, and returns the CPU milliseconds of each page's main thread meanwhile. @param {Page[]} pages @param {() => Promise<unknown>} work */
export async function mainThreadMs(pages, work) {
  const sessions = await Promise.all(pages.map((page) => page.context().newCDPSession(page)));
  for (const session of sessions) await session.send("Performance.enable");
  const read = () =>
    Promise.all(
      sessions.map(async (session) => {
        const { metrics } = await session.send("Performance.getMetrics");
        return 1_000 * metrics.find(({ name }) => name === "ThreadTime").value;
      }),
    );
  const before = await read();
  await work();
  return (await read()).map((ms, index) => ms - before[index]);
}

/** The JavaScript heap after a garbage collection plus the WebAssembly memory, and the site's storage. @param {Page} page */
export async function megabytes(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  const [module, { usage }] = await page.evaluate(async () => [app.moduleBytes(), await navigator.storage.estimate()]);
  return { memory: (usedSize + module) / 1e6, disk: usage / 1e6 };
}
