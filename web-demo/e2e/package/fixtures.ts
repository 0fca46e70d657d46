/** Fixtures for tests of the built package on an empty page, where it is the global `dw`. */
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { Page } from "@playwright/test";
import { stopClockWhenIdle } from "../../../wasm/test/idle-clock";
import { readIndexedDb, searchable, storedCopies } from "../../../wasm/test/stored-rows";
import { expect, test as base } from "../support/test";

export { expect };

const dist = new URL("../../../wasm/dist/", import.meta.url);

const html = `<!doctype html><script type="module">
  import * as dw from "/index.js";
  window.dw = dw;
  window.codes = [];
  /** Opens a document as the global "doc", and collects the codes of its events. Tests watch the first download, so it does not wait for that. */
  window.openDoc = async (name, options) => {
    const doc = await dw.open(name, { waitForDownload: false, ...options });
    for (const event of ["error", "storage", "warning"]) doc.on(event, ({ code }) => codes.push(code));
    window.doc = doc;
  };
</script>`;

export async function respond(path) {
  if (!/^\/[\w.-]+\.(js|wasm)$/.test(path)) return { contentType: "text/html", body: html };
  return {
    contentType: path.endsWith(".js") ? "text/javascript" : "application/wasm",
    body: await readFile(new URL(`.${path}`, dist)),
  };
}

export class Tab {
  constructor(page) {
    this.page = page;
  }

  run = (fn, argument) => this.page.evaluate(fn, argument);
  open = (name, options) => this.run((args) => openDoc(...args), [name, options]);
  call = (name, ...args) => this.run(([name, args]) => dw[name](...args), [name, args]);
  write = (text, level = "local") =>
    this.run(([text, level]) => doc.text("body").insert(doc.text("body").length, text).saved(level), [text, level]);
  text = () => this.run(() => doc.text("body").toString());
  status = () => this.run(() => doc.status);
  codes = () => this.run(() => codes);
  synced = () =>
    this.run(() =>
      doc.synced().then(
        () => "synced",
        ({ code }) => code,
      ),
    );
  close = () => this.run(() => doc.close());
  reload = () => this.page.reload();

  /** Opens a document, appends to it and closes it. */
  async edit(name, options, text) {
    await this.open(name, options);
    await this.write(text);
    await this.close();
  }

  rows = (name = "driftwood") => this.run(readIndexedDb, name);
  /** All keys and inflated values in a database, as one string. */
  dump = async (name = "driftwood") => searchable(await this.rows(name));
  copies = async () => storedCopies(await this.rows());
}

export async function crash(page: Page): Promise<void> {
  const [session, crashed] = [await page.context().newCDPSession(page), page.waitForEvent("crash")];
  // The command gets no answer.
  session.send("Page.crash").catch(() => undefined);
  await crashed;
}

/** Stops all tasks of a page, without an event that it could react to. Returns how to continue. */
export async function freeze(page: Page, pausingCode = "debugger"): Promise<() => Promise<unknown>> {
  const session = await page.context().newCDPSession(page);
  await session.send("Debugger.enable");
  const paused = new Promise((resolve) => {
    session.once("Debugger.paused", resolve);
  });
  await session.send("Runtime.evaluate", { expression: `setTimeout(() => { ${pausingCode}; })` });
  await paused;
  return () => session.send("Debugger.resume");
}

/** Holds a transaction open until `released` is set, as a frozen tab does. */
export function blockDatabase() {
  return new Promise((resolve) => {
    indexedDB.open("driftwood").onsuccess = ({ target }) => {
      const store = target.result.transaction("records", "readwrite").objectStore("records");
      const spin = () => {
        store.get(0).onsuccess = () => {
          resolve();
          if (!window.released) spin();
        };
      };
      spin();
    };
  });
}

/** The package splits the timeout of an IndexedDB transaction into four timers with this delay. */
export const TRANSACTION_TIMER_MS = 2_500;

/** Gives another delay to a tab's new timers of `ms`. The returned function ends that, and fails if there was no such timer. */
export async function replaceDelay(tab: Tab, ms: number, newMs: number): Promise<() => Promise<void>> {
  const replaced = await tab.page.evaluateHandle(
    ([ms, newMs]) => {
      const state = { count: 0, real: window.setTimeout };
      window.setTimeout = (run, delay, ...args) => {
        // The timeout of a write grows with its size.
        const matches = Math.floor(delay) === ms;
        state.count += Number(matches);
        return state.real.call(window, run, matches ? newMs : delay, ...args);
      };
      return state;
    },
    [ms, newMs],
  );
  return async () => {
    const count = await replaced.evaluate((state) => {
      window.setTimeout = state.real;
      return state.count;
    });
    expect(count, `the number of timers of ${ms} ms; has the package's timeout changed?`).toBeGreaterThan(0);
  };
}

/** The text `body` of a document on a relay. */
export async function onRelay(relay, name, token) {
  const headers = token ? { authorization: `Bearer ${token}` } : {};
  const response = await fetch(`http://127.0.0.1:${relay.port}/api/documents/${name}?deleted=show`, { headers });
  expect([200, 404]).toContain(response.status);
  return (await response.json()).body;
}

export const test = base.extend({
  /** Whether the driver's clock runs while it is idle. By default it stops, which keeps the driver's fallbacks away. */
  hasRealClock: [false, { option: true }],

  /** Opens a tab in a new browser profile, or in the profile of `beside`. */
  newTab: async ({ browser, failureLog, hasRealClock }, use) => {
    const server = createServer((request, response) => {
      void respond(request.url).then(({ contentType, body }) =>
        response.setHeader("content-type", contentType).end(body),
      );
    });
    await new Promise((resolve) => {
      server.listen(0, "127.0.0.1", resolve);
    });
    const [contexts, errors] = [new Set(), []];
    await use(async (beside) => {
      const context = beside?.page.context() ?? (await browser.newContext());
      if (!hasRealClock && !contexts.has(context)) await context.addInitScript(stopClockWhenIdle);
      contexts.add(context);
      failureLog.watch(context);
      const page = await context.newPage();
      // Firefox reports failed connections to a stopped relay as page errors.
      page.on("pageerror", (error) => /\/sync|CORS request did not succeed/.test(String(error)) || errors.push(error));
      await page.goto(`http://127.0.0.1:${server.address().port}/`);
      return new Tab(page);
    });
    for (const context of contexts) await context.close();
    server.close();
    expect(errors).toEqual([]);
  },

  tab: async ({ newTab }, use) => {
    await use(await newTab());
  },

  /** A relay that needs tokens, and the options with which two users open documents on it. */
  team: async ({ startRelay }, use) => {
    const relay = await startRelay({ guarded: true });
    const as = (user, grant = "*:write") => ({ relay: relay.url, token: relay.token(user, grant) });
    await use({ relay, as, first: as("user-1"), second: as("user-2"), guest: { relay: relay.url } });
  },
});
