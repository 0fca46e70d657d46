/**
 * The first sync of a workspace in Chromium, beside Yjs with Hocuspocus and y-indexeddb. `cargo xtask bench workspace` builds and runs it.
 * To run it directly, set CHROMIUM_PATH and DRIFTWOOD_RELAY_BIN. first-sync/NOTES.md describes the method.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { chromium } from "playwright-core";
import { open } from "../../../wasm/dist/index.node.js";
import { forEachNote, nameOf, textOf } from "./first-sync/notes.mjs";
import { measureRefill } from "./first-sync/refill.mjs";
import { servePage } from "./page-server.mjs";
import { startRelay, startServer, stopServers } from "./servers.mjs";
import { table } from "./table.mjs";
import { inTurns } from "./turns.mjs";

const { values: options } = parseArgs({
  options: {
    notes: { type: "string", default: "1000,10000" },
    // The default is three rounds up to 1,000 notes, and one above.
    rounds: { type: "string" },
    // How many notes the Yjs page syncs at once.
    width: { type: "string", default: "32" },
    "limit-seconds": { type: "string", default: "240" },
    results: { type: "string" },
  },
});
const STACKS = ["driftwood", "yjs"];
/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

// The system's temporary folder may be in memory.
mkdirSync(here("../../../target/bench"), { recursive: true });
const scratch = mkdtempSync(here("../../../target/bench/first-sync-"));

/** @param {number} count @param {string} data */
async function startFilledRelay(count, data) {
  const relay = await startRelay(scratch, { data });
  await forEachNote(count, 64, async (index) => {
    const doc = await open(nameOf(index), { relay, storage: "memory", waitForDownload: false });
    await doc.text("body").insert(0, textOf(index)).saved("relay");
    await doc.close();
  });
  return relay;
}

/** @param {string} pageUrl @param {{ stack: string, url: string, count: number }} job @returns {Promise<Record<string, number | string>>} */
async function measure(pageUrl, job) {
  const browser = await chromium.launchPersistentContext(mkdtempSync(join(scratch, "profile-")), {
    executablePath: process.env.CHROMIUM_PATH,
  });
  try {
    const page = browser.pages()[0];
    await page.goto(pageUrl);
    const settings = { ...job, width: Number(options.width), limitMs: 1_000 * Number(options["limit-seconds"]) };
    const { ms, storedNotes, longTasks } = await page.evaluate((given) => globalThis.bench.measure(given), settings);
    const isComplete = storedNotes === job.count;
    if (isComplete) {
      await page.reload();
      await page.evaluate((given) => globalThis.bench.check(given), job);
    }
    return {
      "first sync (ms)": isComplete ? ms : `stopped at ${storedNotes} notes after ${Math.round(ms)}`,
      "longest main-thread task (ms)": Math.max(0, ...longTasks),
    };
  } finally {
    await browser.close();
  }
}

/** Downloads all notes to a new profile, and measures its reconnect and refill. @param {string} pageUrl @param {{ url: string, count: number, data: string }} relay */
async function measureDevice(pageUrl, relay) {
  const browser = await chromium.launchPersistentContext(mkdtempSync(join(scratch, "profile-")), {
    executablePath: process.env.CHROMIUM_PATH,
  });
  try {
    const page = browser.pages()[0];
    await page.goto(pageUrl);
    await page.evaluate((given) => globalThis.bench.download(given), relay);
    return await measureRefill(page, { ...relay, scratch });
  } finally {
    await browser.close();
  }
}

try {
  const pageUrl = await servePage("first-sync/page.mjs");
  const machine = `${cpus().length} × ${cpus()[0].model}, load average ${loadavg()[0].toFixed(1)} at the start. Yjs syncs ${options.width} notes at a time.\n`;
  const report = [
    "# Results of `cargo xtask bench workspace`\n",
    machine,
    readFileSync(here("first-sync/NOTES.md"), "utf8"),
  ];
  console.log(machine);
  for (const count of options.notes.split(",").map(Number)) {
    const data = mkdtempSync(join(scratch, "relay-"));
    const urls = {
      driftwood: await startFilledRelay(count, data),
      yjs: await startServer(process.execPath, [here("first-sync/hocuspocus.mjs"), String(count)]),
    };
    const rounds = Number(options.rounds ?? (count <= 1_000 ? 3 : 1));
    const results = await inTurns(STACKS, rounds, (stack) => measure(pageUrl, { stack, url: urls[stack], count }));
    report.push(
      table(
        `${count.toLocaleString("en")} notes, ${rounds === 1 ? "one run" : `median of ${rounds} runs`}`,
        STACKS,
        results,
      ).markdown,
    );
    console.log(report.at(-1));
    const device = await inTurns(["driftwood"], 1, () => measureDevice(pageUrl, { url: urls.driftwood, count, data }));
    report.push(
      table(`A device that stores ${count.toLocaleString("en")} closed notes, one run`, ["driftwood"], device).markdown,
    );
    console.log(report.at(-1));
    stopServers();
  }
  if (options.results) writeFileSync(options.results, report.join("\n"));
} finally {
  stopServers();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
}
