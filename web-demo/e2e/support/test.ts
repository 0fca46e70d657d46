/** The tests' own fixtures: relays, command lines and pages, all cleaned up after each test. */
import { test as base } from "@playwright/test";
import type { BrowserContext, BrowserContextOptions } from "@playwright/test";
import { Cli } from "./cli";
import { FailureLog } from "./failure-log";
import { NotesPage } from "./notes-page";
import { Relay } from "./relay";
import type { RelayOptions } from "./relay";

interface OpenOptions {
  /** The relay of the page; none if not given. */
  relay?: Relay | undefined;
  /** A browser with storage of its own; a new one if not given. */
  context?: BrowserContext;
  /** How to make the new one. */
  as?: BrowserContextOptions;
}

interface Fixtures {
  /** Printed only if the test fails. */
  failureLog: FailureLog;
  startRelay: (options?: RelayOptions) => Promise<Relay>;
  /** One relay that is there from the start. */
  relay: Relay;
  cli: () => Promise<Cli>;
  openNotes: (options?: OpenOptions) => Promise<NotesPage>;
}

export const test = base.extend<Fixtures>({
  failureLog: async ({}, use, info) => {
    const log = new FailureLog();
    await use(log);
    if (info.status === "failed" || info.status === "timedOut") log.report();
  },

  context: async ({ context, failureLog }, use) => {
    failureLog.watch(context);
    await use(context);
  },

  startRelay: async ({ failureLog }, use) => {
    const relays: Relay[] = [];
    await use(async (options) => {
      const relay = await Relay.start(options);
      relays.push(relay);
      return relay;
    });
    await Promise.all(relays.map((relay) => relay.dispose()));
    for (const { port, log } of relays) failureLog.add(`relay on port ${port}`, log);
  },

  relay: async ({ startRelay }, use) => {
    await use(await startRelay());
  },

  cli: async ({}, use) => {
    const made: Cli[] = [];
    await use(async () => {
      const cli = await Cli.create();
      made.push(cli);
      return cli;
    });
    await Promise.all(made.map((cli) => cli.dispose()));
  },

  openNotes: async ({ browser, failureLog }, use) => {
    const contexts: BrowserContext[] = [];
    await use(async ({ relay, context, as } = {}) => {
      if (!context) contexts.push((context = await browser.newContext(as)));
      failureLog.watch(context);
      const page = await context.newPage();
      await page.goto(pageAddress(relay));
      const notes = new NotesPage(page);
      await notes.badge.waitFor();
      return notes;
    });
    await Promise.all(contexts.map((context) => context.close()));
  },
});

export { expect } from "./expect";

/** The address of the notebook with its relay. Without `notebook`, a new browser would get the introduction. */
export function pageAddress(relay?: Relay, base = process.env["DRIFTWOOD_PAGE_URL"]!): string {
  return `${base}?notebook&relay=${relay ? encodeURIComponent(relay.url) : "none"}`;
}
