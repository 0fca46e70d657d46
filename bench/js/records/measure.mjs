/** Measures a board of records on two devices. NOTES.md describes the method. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { open } from "../../../wasm/dist/index.node.js";
import { forEachNote } from "../first-sync/notes.mjs";
import { startRelay, startServer } from "../servers.mjs";
import { fieldsOf, nameOf } from "./records.mjs";

const BULK_EDITS = 500;
const SINGLE_EDITS = 9;
/** The pause before each edit. It outlasts the intervals at which the relay and the workspace coalesce changes. */
const PAUSE_MS = 500;

/** @typedef {import("playwright-core").Page} Page */

/** Starts a server that has all records. @param {string} stack @param {number} count @param {string} scratch */
async function startFilledServer(stack, count, scratch) {
  if (stack === "yjs") return startServer(process.execPath, [fileURLToPath(new URL("hocuspocus.mjs", import.meta.url)), String(count)]);
  const relay = await startRelay(scratch);
  await forEachNote(count, 64, async (index) => {
    const doc = await open(nameOf(index), { relay, storage: "memory" });
    for (const [key, value] of Object.entries(fieldsOf(index))) doc.map("fields").set(key, value);
    await doc.saved("relay");
    await doc.close();
  });
  return relay;
}

/** The milliseconds until each board shows an edit on the first. @param {Page[]} pages @param {{ names: string[], state: string }} edit */
async function timeEdit(pages, edit) {
  await sleep(PAUSE_MS);
  for (const page of pages) await page.evaluate((given) => globalThis.bench.expect(given), edit);
  const start = await pages[0].evaluate((given) => globalThis.bench.edit(given), edit);
  const arrivals = await Promise.all(pages.map((page) => page.evaluate(() => globalThis.bench.arrival)));
  for (const page of pages) await page.evaluate(() => globalThis.bench.settled());
  return arrivals.map((arrival) => arrival - start);
}

/** @param {Page} page */
async function memoryMb(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  return (usedSize + (await page.evaluate(() => globalThis.bench.wasmBytes()))) / 1e6;
}

/** @param {Page[]} pages */
const longestTask = async (pages) => Math.max(...await Promise.all(pages.map((page) => page.evaluate(() => globalThis.bench.takeLongestTask()))));

/** @param {number[]} values */
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/** @param {{ stack: string, count: number, pageUrl: string, scratch: string }} settings @returns {Promise<Record<string, number>>} */
export async function measureRecords({ stack, count, pageUrl, scratch }) {
  const job = { stack, count, url: await startFilledServer(stack, count, scratch) };
  const launch = () => chromium.launchPersistentContext(mkdtempSync(join(scratch, "profile-")), { executablePath: process.env.CHROMIUM_PATH });
  const browsers = [await launch(), await launch()];
  try {
    const pages = browsers.map((browser) => browser.pages()[0]);
    const load = async (/** @type {Page} */ page) => {
      await page.goto(pageUrl);
      return page.evaluate((given) => globalThis.bench.open(given), job);
    };
    const download = await load(pages[0]);
    await load(pages[1]);
    const reload = await load(pages[0]);
    const reloadTaskMs = await longestTask([pages[0]]);
    await load(pages[1]);
    await longestTask(pages);

    const singles = [];
    for (let index = 0; index < SINGLE_EDITS; index++) singles.push(await timeEdit(pages, { names: [nameOf(index)], state: `single ${index}` }));
    const edits = Math.min(BULK_EDITS, count);
    const names = Array.from({ length: edits }, (_, index) => nameOf(Math.floor((index * count) / edits)));
    const [, bulkMs] = await timeEdit(pages, { names, state: "bulk" });
    return {
      "first download (ms)": download.settledMs,
      "first paint after a reload (ms)": reload.paintMs,
      "one edit to the local board (ms)": median(singles.map(([local]) => local)),
      "one edit to a remote board (ms)": median(singles.map(([, remote]) => remote)),
      [`${edits} edits to a remote board (ms)`]: bulkMs,
      "longest main-thread task of the reload (ms)": reloadTaskMs,
      "longest main-thread task of the edits (ms)": await longestTask(pages),
      "memory after the edits (MB)": await memoryMb(pages[0]),
    };
  } finally {
    for (const browser of browsers) await browser.close();
  }
}
