/**
 * Whole apps in Chromium, with storage and a server, on Driftwood and its peers. `cargo xtask bench apps` builds and runs it.
 * To run it directly, set CHROMIUM_PATH and DRIFTWOOD_RELAY_BIN. apps/NOTES.md describes the method.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { chromium, firefox } from "playwright-core";
import { AREAS } from "./apps/areas.mjs";
import { Device } from "./apps/device.mjs";
import { report } from "./apps/report.mjs";
import { serveSite } from "./apps/site.mjs";
import { findChromium } from "./browser.mjs";
import { bundle } from "./bundle.mjs";
import { startRelay, startServer, stopServers } from "./servers.mjs";
import { readTrace } from "./trace.mjs";

const { values: options } = parseArgs({
  options: {
    // One round with a tenth of the data.
    quick: { type: "boolean", default: false },
    // Areas and contenders.
    only: { type: "string", multiple: true, default: [] },
    // The folder of another version of the npm package, with that version's driftwood-relay in it.
    released: { type: "string", multiple: true, default: [] },
    // The path of Firefox, which then replaces Chromium. It can run only the area `start`, without the cold visit.
    firefox: { type: "string" },
    // The number of records.
    records: { type: "string", default: "3000" },
    rounds: { type: "string", default: "5" },
    "limit-seconds": { type: "string", default: "60" },
    traces: { type: "string" },
    results: { type: "string" },
  },
});
/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));
/** @param {string} folder */
const manifestOf = (folder) => JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
/** @param {string[]} names */
const selected = (names) =>
  names.some((it) => options.only.includes(it)) ? names.filter((it) => options.only.includes(it)) : names;

// The system's temporary folder may be in memory.
mkdirSync(here("../../../target/bench"), { recursive: true });
const scratch = mkdtempSync(here("../../../target/bench/apps-"));
/** Each contender's module in `apps/`, and the folder of Driftwood's package. @type {Record<string, [stack: string, folder?: string]>} */
const STACKS = {
  driftwood: ["driftwood", here("../../../wasm")],
  ...Object.fromEntries(options.released.map((folder) => [manifestOf(folder).version, ["driftwood", resolve(folder)]])),
  yjs: ["yjs"],
  automerge: ["automerge"],
};

/** @param {string} name */
function serverOf(name) {
  const [stack, folder] = STACKS[name];
  const script = { yjs: "y-websocket", automerge: "automerge-server" }[stack];
  if (script) return startServer(process.execPath, [here(`apps/${script}.mjs`)]);
  // A relay refuses the clients of another protocol.
  return startRelay(scratch, name === stack ? {} : { program: join(folder, "driftwood-relay") });
}

/** @param {string} name */
async function siteOf(name) {
  const [stack, folder] = STACKS[name];
  const main = `import { show } from ${JSON.stringify(here("apps/page.mjs"))}; import * as stack from "./engine.js"; globalThis.shown = show(stack);`;
  const source = `export * from ${JSON.stringify(here(`apps/${stack}.mjs`))};`;
  return serveSite(
    await bundle(name, source, mkdtempSync(join(scratch, "site-")), main, "<body>", folder),
    options.quick ? 4 : 11,
  );
}

/** Resolves with `undefined` after the time limit. @template T @param {Promise<T>} work */
function inTime(work) {
  return Promise.race([work, sleep(1_000 * Number(options["limit-seconds"]), undefined, { ref: false })]);
}

/** @param {import("./apps/areas.mjs").Area} area @param {Record<string, Awaited<ReturnType<typeof siteOf>>>} sites */
async function measure(area, sites) {
  // A profile on disk has the HTTP cache, the code cache and the IndexedDB of a real browser.
  const launch = () =>
    (options.firefox ? firefox : chromium).launchPersistentContext(
      mkdtempSync(join(scratch, "profile-")),
      options.firefox
        ? { channel: "moz-firefox", executablePath: options.firefox }
        : { executablePath: findChromium() },
    );
  const [profiles, running, results] = [[await launch(), await launch()], new Map(), {}];
  try {
    for (const profile of profiles) profile.setDefaultTimeout(0);
    for (const [name, { url, served }] of Object.entries(sites)) {
      const server = await serverOf(name);
      const [writer, reader] = profiles.map((profile) => new Device(profile, url, server));
      const leaving = (/** @type {Promise<unknown>} */ work) =>
        inTime(work).finally(() => Promise.all([writer.leave(), reader.leave()]));
      const round = await leaving(area({ writer, reader, served }, workload));
      results[name] = {};
      if (round) running.set(name, () => leaving(round()));
    }
    for (let left = options.quick ? 1 : Number(options.rounds); left > 0; left--) {
      for (const [name, round] of running) {
        const rows = await round();
        if (!rows) running.delete(name);
        for (const [row, value] of Object.entries(rows ?? {})) (results[name][row] ??= []).push(value);
      }
    }
    return results;
  } finally {
    for (const profile of profiles) await profile.close();
    stopServers();
  }
}

const trace = options.traces && join(options.traces, "automerge-paper.json.gz");
const workload = {
  scale: options.quick ? 0.1 : 1,
  patches: readTrace(trace).patches,
  count: Number(options.records),
  canThrottle: !options.firefox,
};
const { dependencies } = manifestOf(here("."));
const parts = [
  "# Results of `cargo xtask bench apps`\n",
  `${new Date().toISOString().slice(0, 10)}, ${cpus().length} cores (${cpus()[0].model}), load average ${loadavg()[0].toFixed(1)} at the start. ` +
    `Yjs ${dependencies.yjs}, Automerge ${dependencies["@automerge/automerge"]}. ${options.rounds} rounds, with ${trace ? "automerge-paper" : "made-up typing"}.\n`,
  readFileSync(here("apps/NOTES.md"), "utf8"),
];
try {
  const sites = {};
  for (const name of selected(Object.keys(STACKS))) sites[name] = await siteOf(name);
  for (const area of selected(Object.keys(AREAS))) {
    parts.push(report(area, await measure(AREAS[area], sites)));
    console.log(parts.at(-1));
  }
  if (options.results && !options.quick && options.only.length === 0) writeFileSync(options.results, parts.join("\n"));
} finally {
  rmSync(scratch, { recursive: true, force: true, maxRetries: 3 });
}
