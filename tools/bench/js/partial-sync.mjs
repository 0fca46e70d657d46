/**
 * A new device in Chromium lists many issues and keeps one in a hundred. `cargo xtask bench partial-sync` builds and runs it.
 * To run it directly, set CHROMIUM_PATH and DRIFTWOOD_RELAY_BIN. partial-sync/NOTES.md describes the method.
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { chromium } from "playwright-core";
import { megabytes } from "./apps/device.mjs";
import { servePage } from "./page-server.mjs";
import { digestOf } from "./partial-sync/issues.mjs";
import { startProxy } from "./partial-sync/proxy.mjs";
import { startSeededRelay } from "./partial-sync/seed.mjs";
import { stopServers } from "./servers.mjs";
import { table } from "./table.mjs";
import { inTurns } from "./turns.mjs";

/** @import { Page } from "playwright-core" */
/** @import { Expected } from "./partial-sync/seed.mjs" */

const { values: options } = parseArgs({
  options: {
    issues: { type: "string", default: "5000,50000" },
    rounds: { type: "string", default: "3" },
    // The largest workspace that is also measured with `keep: "all"`.
    "all-up-to": { type: "string", default: "5000" },
    // A folder that keeps the seeded relay data between runs.
    data: { type: "string" },
    // Another build of `wasm/dist`.
    dist: { type: "string" },
    "limit-seconds": { type: "string", default: "600" },
    results: { type: "string" },
  },
});
const KEEP_ALL = '`keep: "all"`';
/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

// The system's temporary folder may be in memory.
mkdirSync(here("../../../target/bench"), { recursive: true });
const scratch = mkdtempSync(here("../../../target/bench/partial-sync-"));

/** Starts a browser for one visit. @template T @param {string} profile @param {string} url @param {(page: Page) => Promise<T>} work */
async function visit(profile, url, work) {
  const browser = await chromium.launchPersistentContext(profile, { executablePath: process.env.CHROMIUM_PATH });
  try {
    const page = browser.pages()[0];
    await page.goto(url);
    return await work(page);
  } finally {
    await browser.close();
  }
}

/** Fails unless the page has every row, and exactly the kept documents. @param {Page} page @param {Expected[]} issues @param {Expected[]} kept */
async function checkDevice(page, issues, kept) {
  const { rows, stored, mostStored } = JSON.parse(await page.evaluate(() => JSON.stringify(app.contents())));
  assert.equal(Object.keys(rows).length, issues.length, "the number of rows");
  for (const { labels } of Object.values(rows)) labels.sort();
  for (const { name, row } of issues) assert.deepEqual(rows[name], row, `the row of ${name}`);
  assert.deepEqual(stored, kept.map(({ name }) => name).sort(), "the documents on the device");
  assert.equal(mostStored, kept.length, "the most documents that were ever on the device");
}

/** @param {string} pageUrl @param {string} relay @param {Expected[]} issues @param {boolean} keepsAll */
async function measure(pageUrl, relay, issues, keepsAll) {
  const kept = issues.filter(({ row }) => keepsAll || row.state === "open");
  const profile = mkdtempSync(join(scratch, "profile-"));
  using proxy = await startProxy(relay);
  const job = { relay: proxy.url, count: issues.length, keepsAll, limitMs: 1_000 * Number(options["limit-seconds"]) };

  const first = await visit(profile, pageUrl, async (page) => {
    const times = await page.evaluate((given) => app.start(given), { ...job, isOnline: true });
    const figures = { ...times, ...proxy.traffic, ...(await megabytes(page)) };
    await checkDevice(page, issues, kept);
    return figures;
  });

  proxy.disconnect();
  const second = await visit(profile, pageUrl, async (page) => {
    const times = await page.evaluate((given) => app.start(given), { ...job, isOnline: false });
    const { memory } = await megabytes(page);
    await checkDevice(page, issues, kept);
    const bodies = await page.evaluate(
      (names) => app.bodies(names),
      kept.map(({ name }) => name),
    );
    for (const [index, { name, digest }] of kept.entries())
      assert.equal(digestOf(bodies[index] ?? ""), digest, `the body of ${name}`);
    return { ...times, memory };
  });

  return {
    "documents on the device (count)": kept.length,
    "first rows (ms)": first.firstRowsMs,
    "all rows (ms)": first.allRowsMs,
    "`synced()` (ms)": first.syncedMs,
    "received (bytes)": first.receivedBytes,
    "sent (bytes)": first.sentBytes,
    "disk (MB)": first.disk,
    "memory (MB)": first.memory,
    "longest main-thread task (ms)": first.longestTaskMs,
    "offline start, all rows (ms)": second.allRowsMs,
    "offline start, memory (MB)": second.memory,
    "offline start, longest main-thread task (ms)": second.longestTaskMs,
  };
}

try {
  const pageUrl = await servePage("partial-sync/page.mjs", options.dist);
  const machine = `${cpus().length} × ${cpus()[0].model}, load average ${loadavg()[0].toFixed(1)} at the start.\n`;
  const report = [
    "# Results of `cargo xtask bench partial-sync`\n",
    machine,
    readFileSync(here("partial-sync/NOTES.md"), "utf8"),
  ];
  console.log(machine);
  const rounds = Number(options.rounds);
  for (const count of options.issues.split(",").map(Number)) {
    const { relay, issues } = await startSeededRelay(join(options.data ?? scratch, `issues-${count}`), count);
    const devices = count <= Number(options["all-up-to"]) ? ["driftwood", KEEP_ALL] : ["driftwood"];
    const results = await inTurns(devices, rounds, (device) => measure(pageUrl, relay, issues, device === KEEP_ALL));
    const runs = rounds === 1 ? "one run" : `median of ${rounds} runs`;
    report.push(table(`${count.toLocaleString("en")} issues, ${runs}`, devices, results).markdown);
    console.log(report.at(-1));
    stopServers();
  }
  if (options.results) writeFileSync(options.results, report.join("\n"));
} finally {
  stopServers();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
}
