/**
 * A keystroke and the first sync of a workspace in Chromium, with and without encryption. `cargo xtask bench encryption` builds and runs it.
 * To run it directly, set CHROMIUM_PATH and DRIFTWOOD_RELAY_BIN. encryption/NOTES.md describes the method.
 */
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { chromium } from "playwright-core";
import { generateKey, Vault } from "../../../wasm/dist/encryption.js";
import { open } from "../../../wasm/dist/index.node.js";
import { forEachNote, textOf } from "./first-sync/notes.mjs";
import { servePage } from "./page-server.mjs";
import { startRelay, stopServers } from "./servers.mjs";
import { inTurns } from "./turns.mjs";

/**
 * @typedef {{ relay: string, prefix: string, key: string | undefined }} Place
 * @typedef {import("playwright-core").Page} Page
 */

const { values: options } = parseArgs({
  options: {
    notes: { type: "string", default: "1000" },
    // For each table of a first sync, the number of changes in which a note is written.
    changes: { type: "string", default: "1,64" },
    keystrokes: { type: "string", default: "1000" },
    rounds: { type: "string", default: "3" },
    results: { type: "string" },
  },
});
const [count, keystrokes, rounds] = [options.notes, options.keystrokes, options.rounds].map(Number);
const MODES = ["plain", "encrypted"];
const WARM_UP_KEYSTROKES = 100;

// The system's temporary folder may be in memory.
const folder = join(import.meta.dirname, "../../../target/bench");
mkdirSync(folder, { recursive: true });
const scratch = mkdtempSync(join(folder, "encryption-"));
const pageUrl = await servePage("encryption/page.mjs");

/** Starts an empty relay for each mode. The prefixes are equally long. @returns {Promise<Record<string, Place>>} */
async function startPlaces() {
  stopServers();
  const flags = ["--address-changes", "0", "--principal-changes", "0"];
  return {
    plain: { relay: await startRelay(scratch, { flags }), prefix: "notes.open/", key: undefined },
    encrypted: { relay: await startRelay(scratch, { flags }), prefix: "notes.e2ee/", key: generateKey() },
  };
}

/** @param {Place} place */
const optionsOf = ({ relay, prefix, key }) => ({
  relay,
  storage: "memory",
  ...(key && { vault: new Vault(prefix, [key]) }),
});

/** @param {Place} place @param {number} changes */
async function writeNotes(place, changes) {
  const connection = optionsOf(place);
  await forEachNote(count, 64, async (index) => {
    const [doc, text] = [await open(place.prefix + index, connection), textOf(index)];
    const step = Math.ceil(text.length / changes);
    for (let at = 0; at < text.length; at += step)
      await doc
        .text("body")
        .insert(at, text.slice(at, at + step))
        .saved("relay");
    await doc.close();
  });
}

/** @param {Page} page @param {Place} place */
async function measureKeystrokes(page, place) {
  const [name, text] = [place.prefix + randomUUID(), textOf(0)];
  const [warmUp, letters] = [WARM_UP_KEYSTROKES, keystrokes].map((length) => "".padEnd(length, textOf(length)));
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Performance.enable");
  const cpuMs = async () =>
    1_000 *
    (await devtools.send("Performance.getMetrics")).metrics.find((metric) => metric.name === "ThreadTime").value;
  await page.evaluate((job) => globalThis.bench.begin(job), { ...place, name, text });
  await page.evaluate((given) => globalThis.bench.type(given), warmUp);
  const cpuBefore = await cpuMs();
  const { ms, bytes } = await page.evaluate((given) => globalThis.bench.type(given), letters);
  const cpu = (await cpuMs()) - cpuBefore;

  const reader = await open(name, optionsOf(place));
  await reader.synced();
  if (reader.text("body").toString() !== text + warmUp + letters)
    throw new Error(`the relay lacks keystrokes of ${name}`);
  await reader.close();
  return {
    "until the relay has it (ms)": ms / keystrokes,
    "CPU time (ms)": cpu / keystrokes,
    "sent (bytes)": bytes / keystrokes,
  };
}

/** @param {Page} page @param {Place} place */
async function measureFirstSync(page, place) {
  const { ms, bytes } = await page.evaluate((job) => globalThis.bench.sync(job), { ...place, count });
  return { "first sync (ms)": ms, "received (KB)": bytes / 1_000 };
}

/** @param {number[]} samples */
function median(samples) {
  const sorted = samples.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2;
}

/** @param {number[]} samples */
function cell(samples) {
  const [middle, low, high] = [median(samples), Math.min(...samples), Math.max(...samples)].map((value) =>
    value.toLocaleString("en", { maximumSignificantDigits: 3 }),
  );
  return low === high ? middle : `${middle} (${low} to ${high})`;
}

/**
 * Measures both modes in turns, and prints and returns their table.
 * @param {string} title @param {Record<string, Place>} places @param {(page: Page, place: Place) => Promise<Record<string, number>>} measure
 */
async function compare(title, places, measure) {
  const { plain, encrypted } = await inTurns(MODES, rounds, async (mode) => {
    const browser = await chromium.launchPersistentContext(mkdtempSync(join(scratch, "profile-")), {
      executablePath: process.env.CHROMIUM_PATH,
    });
    try {
      const [page] = browser.pages();
      await page.goto(pageUrl);
      return await measure(page, places[mode]);
    } finally {
      await browser.close();
    }
  });
  const rows = Object.keys(plain).map(
    (row) =>
      `| ${row} | ${cell(plain[row])} | ${cell(encrypted[row])} | ${(median(encrypted[row]) / median(plain[row])).toFixed(2)}x |`,
  );
  const table = [
    `### ${title}\n`,
    "| measure | plain | encrypted | ratio |",
    "| :- | -: | -: | -: |",
    ...rows,
    "",
  ].join("\n");
  console.log(table);
  return table;
}

try {
  const machine = `${cpus().length} × ${cpus()[0].model}, load average ${loadavg()[0].toFixed(1)} at the start. Each cell has the median and the range of ${rounds} runs.\n`;
  const report = [
    "# Results of `cargo xtask bench encryption`\n",
    machine,
    readFileSync(join(import.meta.dirname, "encryption/NOTES.md"), "utf8"),
  ];
  console.log(machine);
  if (keystrokes > 0)
    report.push(
      await compare(`A keystroke, mean of ${keystrokes.toLocaleString("en")}`, await startPlaces(), measureKeystrokes),
    );
  for (const changes of options.changes.split(",").filter(Boolean).map(Number)) {
    const places = await startPlaces();
    for (const mode of MODES) await writeNotes(places[mode], changes);
    report.push(
      await compare(
        `${count.toLocaleString("en")} notes, each ${changes === 1 ? "written in one change" : `typed in ${changes} changes`}`,
        places,
        measureFirstSync,
      ),
    );
  }
  if (options.results) writeFileSync(options.results, report.join("\n"));
} finally {
  stopServers();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
}
