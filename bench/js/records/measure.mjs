/** Measures a board of records on two devices. NOTES.md describes the method. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { open } from "../../../wasm/dist/index.node.js";
import { forEachNote } from "../first-sync/notes.mjs";
import { startRelay, startServer, stopServer } from "../servers.mjs";
import { fieldsOf, nameOf } from "./records.mjs";

const BULK_EDITS = 500;
const SINGLE_EDITS = 9;
/** The size of the first download with which the bulk edit is compared. */
const REFERENCE_RECORDS = 1_000;
/** The pause before each edit. It outlasts the intervals at which the relay and the workspace coalesce changes. */
const PAUSE_MS = 500;

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {{ stack: string, count: number, pageUrl: string, scratch: string }} Settings */

/** Starts a server that has all records. @param {string} stack @param {number} count @param {string} scratch */
async function startFilledServer(stack, count, scratch) {
  if (stack === "yjs")
    return startServer(process.execPath, [fileURLToPath(new URL("hocuspocus.mjs", import.meta.url)), String(count)]);
  const relay = await startRelay(scratch);
  await forEachNote(count, 64, async (index) => {
    const doc = await open(nameOf(index), { relay, storage: "memory" });
    for (const [key, value] of Object.entries(fieldsOf(index))) doc.map("fields").set(key, value);
    await doc.saved("relay");
    await doc.close();
  });
  return relay;
}

/** The milliseconds until the first device has stored an edit, and until each board shows it. @param {Page[]} pages @param {{ names: string[], state: string }} edit */
async function timeEdit(pages, edit) {
  await sleep(PAUSE_MS);
  for (const page of pages) await page.evaluate((given) => globalThis.bench.expect(given), edit);
  const { start, stored } = await pages[0].evaluate((given) => globalThis.bench.edit(given), edit);
  const [local, remote] = await Promise.all(pages.map((page) => page.evaluate(() => globalThis.bench.arrival)));
  for (const page of pages) await page.evaluate(() => globalThis.bench.settled());
  return { storedMs: stored - start, localMs: local - start, remoteMs: remote - start };
}

/** Runs `work`, and adds how long each page's main thread was busy meanwhile. @template T @param {Page[]} pages @param {() => Promise<T>} work */
async function withBusyMs(pages, work) {
  const sessions = await Promise.all(pages.map((page) => page.context().newCDPSession(page)));
  for (const session of sessions) await session.send("Performance.enable", { timeDomain: "threadTicks" });
  const read = () =>
    Promise.all(
      sessions.map(async (session) => {
        const { metrics } = await session.send("Performance.getMetrics");
        return 1_000 * metrics.find(({ name }) => name === "TaskDuration").value;
      }),
    );
  const before = await read();
  const result = await work();
  return { ...result, busyMs: (await read()).map((ms, index) => ms - before[index]) };
}

/** @param {Page} page */
async function memoryMb(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  return (usedSize + (await page.evaluate(() => globalThis.bench.wasmBytes()))) / 1e6;
}

/** @param {Page[]} pages */
const longestTask = async (pages) =>
  Math.max(...(await Promise.all(pages.map((page) => page.evaluate(() => globalThis.bench.takeLongestTask())))));

/** @param {number[]} values */
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/** @param {string} scratch */
const launch = (scratch) =>
  chromium.launchPersistentContext(mkdtempSync(join(scratch, "profile-")), {
    executablePath: process.env.CHROMIUM_PATH,
  });

/** @param {Page} page @param {string} pageUrl @param {{ stack: string, count: number, url: string, view?: "tanstack" }} job */
async function openBoard(page, pageUrl, job) {
  await page.goto(pageUrl);
  return page.evaluate((given) => globalThis.bench.open(given), job);
}

/** The first download to a new profile, from a server of its own. @param {Settings} settings */
async function timeDownload({ stack, count, pageUrl, scratch }) {
  const url = await startFilledServer(stack, count, scratch);
  const browser = await launch(scratch);
  try {
    return (await openBoard(browser.pages()[0], pageUrl, { stack, count, url })).settledMs;
  } finally {
    await browser.close();
    await stopServer(url);
  }
}

/** @param {Page[]} pages @param {string} label */
async function timeSingleEdits(pages, label) {
  const edits = [];
  for (let index = 0; index < SINGLE_EDITS; index++)
    edits.push(await timeEdit(pages, { names: [nameOf(index)], state: `${label} ${index}` }));
  return {
    localMs: median(edits.map(({ localMs }) => localMs)),
    remoteMs: median(edits.map(({ remoteMs }) => remoteMs)),
  };
}

/** @param {Settings} settings @returns {Promise<Record<string, number>>} */
export async function measureRecords({ stack, count, pageUrl, scratch }) {
  const referenceMs = await timeDownload({ stack, count: REFERENCE_RECORDS, pageUrl, scratch });
  const job = { stack, count, url: await startFilledServer(stack, count, scratch) };
  const browsers = [await launch(scratch), await launch(scratch)];
  try {
    const pages = browsers.map((browser) => browser.pages()[0]);
    const load = (/** @type {Page} */ page) => openBoard(page, pageUrl, job);
    const download = await load(pages[0]);
    await load(pages[1]);
    const reload = await load(pages[0]);
    const reloadTaskMs = await longestTask([pages[0]]);
    await load(pages[1]);
    await longestTask(pages);

    const single = await timeSingleEdits(pages, "single");
    const edits = Math.min(BULK_EDITS, count);
    const names = Array.from({ length: edits }, (_, index) => nameOf(Math.floor((index * count) / edits)));
    const bulk = await withBusyMs(pages, () => timeEdit(pages, { names, state: "bulk" }));
    const writerMs = Math.min(bulk.storedMs, bulk.remoteMs);
    const [editsTaskMs, memory] = [await longestTask(pages), await memoryMb(pages[0])];

    const collection = await openBoard(pages[0], pageUrl, { ...job, view: "tanstack" });
    const collectionEdit = await timeSingleEdits(pages, "collection");
    return {
      "first download (ms)": download.settledMs,
      "first paint after a reload (ms)": reload.paintMs,
      "one edit to the local board (ms)": single.localMs,
      "one edit to a remote board (ms)": single.remoteMs,
      [`${edits} edits to a remote board (ms)`]: bulk.remoteMs,
      "the writer's share: until it has stored them (ms)": writerMs,
      "the reader's share: from then until it shows them (ms)": bulk.remoteMs - writerMs,
      "CPU time of the writer's main thread (ms)": bulk.busyMs[0],
      "CPU time of the reader's main thread (ms)": bulk.busyMs[1],
      [`first download of ${REFERENCE_RECORDS.toLocaleString("en")} records (ms)`]: referenceMs,
      "first paint after a reload, with TanStack DB (ms)": collection.paintMs,
      "one edit to the local board, with TanStack DB (ms)": collectionEdit.localMs,
      "longest main-thread task of the reload (ms)": reloadTaskMs,
      "longest main-thread task of the edits (ms)": editsTaskMs,
      "memory after the edits (MB)": memory,
    };
  } finally {
    for (const browser of browsers) await browser.close();
  }
}
