/**
 * Version history beside Loro and Automerge, and its cost to the relay. `cargo xtask bench history` builds and runs it.
 * history/NOTES.md describes the method.
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { measureCost } from "./history/cost.mjs";
import { automerge, driftwood, loro } from "./history/engines.mjs";
import { stopServers } from "./servers.mjs";
import { table } from "./table.mjs";
import { readTrace } from "./trace.mjs";

const { values: options } = parseArgs({
  options: {
    // Without a folder of traces, the typing is synthetic.
    traces: { type: "string" },
    only: { type: "string", default: "automerge-paper,egwalker-paper,rustcode,sveltecomponent" },
    versions: { type: "string", default: "300" },
    keystrokes: { type: "string", default: "300" },
    results: { type: "string" },
  },
});
const ENGINES = { driftwood, loro, automerge };
const SAMPLES = 10;
const versions = Number(options.versions);
/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

// The system's temporary folder may be in memory.
mkdirSync(here("../../../target/bench"), { recursive: true });
const scratch = mkdtempSync(here("../../../target/bench/history-"));

/** Cuts a trace into parts of equally many patches, and returns them with the text after each. @param {string} file */
function cut(file) {
  // A trace's offsets count code points. They equal UTF-16 offsets once every character is one unit long.
  const { patches } = readTrace(file, (json) =>
    JSON.stringify(JSON.parse(json)).replaceAll(/[\u{10000}-\u{10ffff}]/gu, "\ufffd"),
  );
  const boundary = (/** @type {number} */ version) => Math.round((version * patches.length) / versions);
  const parts = Array.from({ length: versions }, (_, version) =>
    patches.slice(boundary(version), boundary(version + 1)),
  );
  const units = [];
  const texts = parts.map((part) => {
    for (const [at, deleted, inserted] of part) units.splice(at, deleted, ...inserted.split(""));
    return units.join("");
  });
  return { parts, texts };
}

/** @param {string} file */
async function measureTrace(file) {
  const { parts, texts } = cut(file);
  const results = {};
  for (const [engine, record] of Object.entries(ENGINES)) {
    const recording = await record(parts, scratch);
    const [reads, near, far] = [[], [], []];
    /** @template T @param {number[]} samples @param {() => T | Promise<T>} action */
    const timed = async (samples, action) => {
      await recording.reset();
      const start = performance.now();
      const result = await action();
      samples.push(performance.now() - start);
      return result;
    };
    for (let sample = 0; sample < SAMPLES; sample++) {
      const version = Math.floor(((sample + 0.5) * (versions - 1)) / SAMPLES);
      assert.ok(
        (await timed(reads, () => recording.read(version))) === texts[version],
        `${engine} read version ${version} wrongly`,
      );
      const changes = await timed(near, () => recording.diff(version, version + 1));
      assert.ok(
        changes.length > 0 || texts[version] === texts[version + 1],
        `${engine} found no difference after version ${version}`,
      );
      await timed(far, () => recording.diff(version, versions - 1));
    }
    results[engine] = {
      "stored history (bytes)": [recording.bytes],
      "document on each client (bytes)": [recording.clientBytes],
      "read a version, median (ms)": reads,
      "read a version, slowest (ms)": [Math.max(...reads)],
      "diff to the next version, median (ms)": near,
      "diff to the present, median (ms)": far,
    };
    await recording.close();
  }
  return results;
}

try {
  const machine = `${cpus().length} × ${cpus()[0].model}, load average ${loadavg()[0].toFixed(1)} at the start.\n`;
  const report = [
    "# Results of `cargo xtask bench history`\n",
    machine,
    readFileSync(here("history/NOTES.md"), "utf8"),
  ];
  for (const name of options.traces ? options.only.split(",") : ["synthetic typing"]) {
    const results = await measureTrace(options.traces ? join(options.traces, `${name}.json.gz`) : "-");
    report.push(table(`${name} in ${versions} versions`, Object.keys(ENGINES), results).markdown);
    console.log(report.at(-1));
  }
  report.push(await measureCost(scratch, Number(options.keystrokes)));
  console.log(report.at(-1));
  if (options.results) writeFileSync(options.results, report.join("\n"));
} finally {
  stopServers();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
}
