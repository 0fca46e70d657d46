/** What the user of a notes app waits for, in Chromium: page load, sibling tabs and first calls. NOTES.md describes the method. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { serveSite } from "./app/site.mjs";
import { measureTyping } from "./app/typing.mjs";
import { findChromium } from "./browser.mjs";
import { bundle, entryOf } from "./bundle.mjs";
import { textOf } from "./first-sync/notes.mjs";
import { startRelay, startServer, stopServers } from "./servers.mjs";
import { table } from "./table.mjs";
import { inTurns } from "./turns.mjs";

/**
 * @typedef {import("playwright-core").BrowserContext} Profile
 * @typedef {{ name: string, server: string, site: string, preloadingSite: string, previewingSite: string, bytes: number }} Stack
 */

/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

const NOTE = Array.from({ length: 50 }, (_, index) => textOf(index));
const SLOW_NETWORK = { offline: false, latency: 60, downloadThroughput: 9e6 / 8, uploadThroughput: 9e6 / 8 };
const [TABS, KEYSTROKES, KEYSTROKE_PAUSE_MS] = [10, 50, 100];
/** The time for work that follows an action and has no event, such as compaction or a deferred upload. */
const SETTLE_MS = 3_000;

/** Whether a frame to the server carries changes. @type {Record<string, (frame: Buffer) => boolean>} */
const IS_DELTA = {
  driftwood: (frame) => [0x04, 0x15].includes(frame[frame[0] === 0x81 ? 3 : 0]),
  yjs: (frame) => frame[0] === 0 && frame[1] === 2,
};

/** @param {string} name @param {string} scratch @returns {Promise<Stack>} */
async function startStack(name, scratch) {
  /** @param {string} file */
  const engine = (file) => `export * from ${JSON.stringify(here(`app/${file}.mjs`))};`;
  const main = `import { show } from ${JSON.stringify(here("app/page.mjs"))}; import * as stack from "./engine.js"; globalThis.shown = show(stack);`;
  const site = async (head, file = name) =>
    serveSite(await bundle(name, engine(file), mkdtempSync(join(scratch, "site-")), main, head));
  const { url, bytes } = await site("");
  if (name === "yjs")
    return {
      name,
      bytes,
      site: url,
      preloadingSite: url,
      previewingSite: url,
      server: await startServer(process.execPath, [here("app/y-websocket.mjs")]),
    };
  const wasm = relative(here(`node_modules/.pages/${name}`), here("../../wasm/dist/core.wasm"));
  const link = `<link rel="preload" href="${wasm}" as="fetch" crossorigin>`;
  const preloading = await site(link);
  const previewing = await site(link, "driftwood-preview");
  return {
    name,
    bytes,
    site: url,
    preloadingSite: preloading.url,
    previewingSite: previewing.url,
    server: await startRelay(scratch),
  };
}

/** Navigates, and resolves with the milliseconds until the note is shown, and until it is live. @param {import("playwright-core").Page} page */
async function visit(page, /** @type {string} */ site, /** @type {string} */ server, /** @type {string} */ note) {
  await page.goto(`${site}?${new URLSearchParams({ server, note })}`);
  return page.evaluate(async () => (globalThis.app = await globalThis.shown).times);
}

/** @param {Profile} profile @param {Stack} stack @param {string} site */
async function storeNote(profile, { server }, site) {
  const page = await profile.newPage();
  await visit(page, site, server, site.replaceAll(/\W/g, ""));
  await page.evaluate(async (paragraphs) => {
    app.note.setTitle("Note");
    for (const paragraph of paragraphs) {
      app.note.append(paragraph);
      await app.note.stored();
    }
  }, NOTE);
  await sleep(SETTLE_MS);
  await page.close();
}

/** @param {Profile} profile @param {Stack} stack @param {string} site @param {boolean} isCold */
async function returnToNote(profile, { name, server, previewingSite }, site, isCold) {
  const page = await profile.newPage();
  if (isCold) {
    const session = await profile.newCDPSession(page);
    await session.send("Network.enable");
    await session.send("Network.clearBrowserCache");
    await session.send("Network.emulateNetworkConditions", SLOW_NETWORK);
  }
  const times = await visit(page, site, server, site.replaceAll(/\W/g, ""));
  if ((await page.evaluate(() => app.body)) !== NOTE.join("")) throw new Error(`${name} did not show the stored note`);
  const expectsPreview = name === "driftwood" && site === previewingSite;
  if (expectsPreview && (await page.evaluate(() => app.previewBody)) !== NOTE.join(""))
    throw new Error(`${name} did not preview the stored note`);
  await page.evaluate(() => app.note.synced());
  await page.close();
  return times;
}

/** Types in the last of some tabs. @param {Profile} profile @param {Stack} stack @param {number} count */
async function typeInTabs(profile, { name, site, server }, count) {
  const [note, pages, sockets] = [crypto.randomUUID(), [], []];
  let deltas = 0;
  while (pages.length < count) {
    const page = await profile.newPage();
    pages.push(page);
    page.on("websocket", (socket) =>
      sockets.push(
        socket.on("framesent", ({ payload }) => {
          deltas += Number(IS_DELTA[name](payload));
        }),
      ),
    );
    await visit(page, site, server, note);
    await page.evaluate(() => app.note.synced());
  }
  const typedAt = await pages.at(-1).evaluate((args) => app.type(...args), [KEYSTROKES, KEYSTROKE_PAUSE_MS]);
  for (const page of pages) await page.waitForFunction((length) => app.note.read().body.length === length, KEYSTROKES);
  await sleep(SETTLE_MS);
  const changedAt = await pages[0].evaluate(() => app.changedAt);
  // Keystrokes that arrive together share one event.
  const delays = typedAt.map((typed) => changedAt.find((changed) => changed >= typed) - typed).sort((a, b) => a - b);
  const openSockets = sockets.filter((socket) => !socket.isClosed()).length;
  for (const page of pages) await page.close();
  return { medianMs: delays[KEYSTROKES / 2], openSockets, deltas };
}

/** @param {Profile} profile @param {Stack[]} stacks @param {boolean} quick @param {(made: object) => void} show */
async function measureStacks(profile, stacks, quick, show) {
  const names = stacks.map(({ name }) => name);
  /** @param {string} title @param {number} rounds @param {(stack: Stack) => Promise<Record<string, number>>} measure */
  const compare = async (title, rounds, measure) =>
    show(
      table(`web-app: ${title}`, names, await inTurns(names, rounds, (name) => measure(stacks[names.indexOf(name)]))),
    );

  await compare("download", 1, async ({ bytes }) => ({ "maps, text, storage and sync, gzip (bytes)": bytes }));
  for (const stack of stacks)
    for (const site of new Set([stack.site, stack.preloadingSite, stack.previewingSite]))
      await storeNote(profile, stack, site);
  for (const [title, isCold] of [
    ["returning visit", false],
    ["returning visit, empty HTTP cache, 9 Mbit/s and 60 ms", true],
  ]) {
    await compare(title, quick ? 5 : 15, async (stack) => {
      const { shownMs, liveMs } = await returnToNote(profile, stack, stack.previewingSite, isCold);
      return {
        "navigation to first render, with a preview (ms)": shownMs,
        "navigation to a live document, after that preview (ms)": liveMs,
        "navigation to first render, without a preview (ms)": (await returnToNote(profile, stack, stack.site, isCold))
          .shownMs,
        "the same with a preload link (ms)": (await returnToNote(profile, stack, stack.preloadingSite, isCold)).shownMs,
      };
    });
  }
  await compare("2 tabs", quick ? 1 : 3, async (stack) => ({
    "keystroke to the other tab (ms)": (await typeInTabs(profile, stack, 2)).medianMs,
  }));
  await compare(`${TABS} tabs, ${KEYSTROKES} keystrokes`, 1, async (stack) => {
    const { openSockets, deltas } = await typeInTabs(profile, stack, TABS);
    return { "sockets (count)": openSockets, "deltas sent (count)": deltas };
  });
}

/** @param {Profile} profile @param {string[]} engines @param {string} scratch @param {number} rounds */
async function measureFirstCalls(profile, engines, scratch, rounds) {
  const main = `import * as calls from ${JSON.stringify(here("app/first-call.mjs"))}; import { load } from "./engine.js";
    globalThis.call = async (name, argument) => calls[name](await load(), argument);`;
  const sites = {};
  for (const engine of engines)
    sites[engine] = await serveSite(await bundle(engine, entryOf(engine), mkdtempSync(join(scratch, "site-")), main));
  const inNewPage = async (engine, ...args) => {
    const page = await profile.newPage();
    await page.goto(sites[engine].url);
    return page.evaluate((given) => globalThis.call(...given), args).finally(() => page.close());
  };
  return table(
    "web-app: a small document",
    engines,
    await inTurns(engines, rounds, async (engine) => {
      const { ms, saved } = await inNewPage(engine, "save");
      return { "first save (ms)": ms, "first load + read (ms)": await inNewPage(engine, "load", saved) };
    }),
  );
}

/** Shows each table as soon as it is measured. @param {{ engines: string[], trace: string, seconds: number, quick: boolean, show: (made: object) => void, wants: (title: string) => boolean }} options */
export async function runApp({ engines, trace, seconds, quick, show, wants }) {
  // The system's temporary folder may be in memory.
  mkdirSync(here("../../target/bench"), { recursive: true });
  const scratch = mkdtempSync(here("../../target/bench/app-"));
  // A profile on disk has the HTTP cache, the code cache and the IndexedDB of a real browser.
  const profile = await chromium.launchPersistentContext(join(scratch, "profile"), { executablePath: findChromium() });
  try {
    if (wants("web-app: visits and tabs")) {
      const stacks = [];
      for (const name of ["driftwood", "yjs"].filter((stack) => engines.includes(stack)))
        stacks.push(await startStack(name, scratch));
      await measureStacks(profile, stacks, quick, show);
    }
    if (wants("web-app: typing")) show(await measureTyping(profile, { engines, scratch, trace, seconds, quick }));
    // ywasm's package is for Node only.
    if (wants("web-app: a small document"))
      show(
        await measureFirstCalls(
          profile,
          engines.filter((engine) => engine !== "ywasm"),
          scratch,
          quick ? 3 : 7,
        ),
      );
  } finally {
    await profile.close();
    stopServers();
    rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
  }
}
