/**
 * `node tools/bench/js/editors.mjs [ROUNDS]`: `text.update` beside Loro in Node, and the ProseMirror binding beside y-prosemirror in Chromium.
 * Needs the built package, and `npm ci` both at the root and in this folder.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { loadavg } from "node:os";
import { fileURLToPath } from "node:url";
import { LoroDoc } from "loro-crdt";
import { chromium } from "playwright-core";
import { build } from "rolldown";
import { open } from "../../../wasm/dist/index.node.js";
import { table } from "./table.mjs";
import { inTurns } from "./turns.mjs";

const ROUNDS = Number(process.argv[2] ?? 5);
/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

const lines = Array.from(
  { length: 20_000 },
  (_, i) => `${`Line ${i} of a long text about the tides`.padEnd(49, ".")}\n`,
);
const [long, oneLine] = [lines.join(""), lines.join("").replaceAll("\n", " ")];
/** @param {string} text */
const withTwoChanges = (text) => text.replace("Line 10 ", "Row 10 ").replace("Line 19990 ", "Row 19990 ");
let opened = 0;

/** @param {string} engine @returns {Promise<Record<string, number>>} */
async function update(engine) {
  const cases = [
    ["two distant changes", long, withTwoChanges(long)],
    ["the same in one line", oneLine, withTwoChanges(oneLine)],
  ];
  // This row shows the cost of Driftwood's exhausted budget, so it has no peer.
  if (engine === "driftwood") cases.push(["all lines reversed", long, lines.toReversed().join("")]);
  const row = {};
  for (const [name, before, after] of cases) {
    const text = engine === "loro" ? new LoroDoc().getText("t") : (await open(`update-${opened++}`)).text("t");
    text.insert(0, before);
    const start = process.cpuUsage();
    text.update(after);
    const { user, system } = process.cpuUsage(start);
    if (text.toString() !== after) throw new Error(`${engine} has the wrong text`);
    row[`${name} (CPU ms)`] = (user + system) / 1000;
  }
  return row;
}

console.log(
  table("update of a 1 MB text", ["driftwood", "loro"], await inTurns(["driftwood", "loro"], ROUNDS, update)).markdown,
);

// y-prosemirror is installed at the root and must share its copy of Yjs.
const { output } = await build({
  input: here("editors-page.mjs"),
  resolve: { alias: { yjs: here("../../../node_modules/yjs/dist/yjs.mjs") } },
  write: false,
});
const files = {
  "/app.js": { contentType: "text/javascript", body: output[0].code },
  "/core.wasm": { contentType: "application/wasm", body: readFileSync(here("../../../wasm/dist/core.wasm")) },
};
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM_PATH || execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
});

/** @typedef {[name: string, count: number][]} Steps */

/** @param {string} name @param {number} count @returns {Steps} */
const onBothSides = (name, count) => [
  [`local ${name}`, count],
  [`remote ${name}`, count],
];
/** @type {Steps} */
const TYPING = [["open", 1], ...onBothSides("keystroke", 300)];
/** @type {[title: string, content: string, steps: Steps][]} */
const PAGES = [
  [
    "a page of 2,000 paragraphs",
    "paragraphs",
    [
      ...TYPING,
      ...onBothSides("Enter", 30),
      ...onBothSides("bold on everything", 1),
      ...onBothSides("list around everything", 1),
    ],
  ],
  ["a code block of 2,000 lines", "code", TYPING],
  ["a list of 2,000 items", "list", [...TYPING, ...onBothSides("Enter", 30)]],
  ["a table of 200 rows and 10 columns", "table", [...TYPING, ...onBothSides("Enter", 30)]],
];

/** @param {string} engine @param {string} content @param {Steps} steps @returns {Promise<Record<string, number>>} */
async function edit(engine, content, steps) {
  const page = await browser.newPage();
  const html = {
    contentType: "text/html",
    body: '<meta charset="utf-8"><script type="module" src="/app.js"></script>',
  };
  await page.route("**", (route) => route.fulfill(files[new URL(route.request().url()).pathname] ?? html));
  await page.goto("http://localhost/");
  const session = await page.context().newCDPSession(page);
  await session.send("Performance.enable");
  const cpuMs = async () =>
    (await session.send("Performance.getMetrics")).metrics.find(({ name }) => name === "ThreadTime").value * 1000;
  const row = {
    "saved page (bytes)": await page.evaluate((names) => globalThis.bench.prepare(...names), [engine, content]),
  };
  for (const [step, count] of steps) {
    const start = await cpuMs();
    await page.evaluate(([name, times]) => globalThis.bench[name](times), [step, count]);
    row[`${step} (CPU ms)`] = ((await cpuMs()) - start) / count;
  }
  await page.evaluate(() => globalThis.bench.check());
  await page.close();
  return row;
}

try {
  const engines = ["driftwood", "y-prosemirror"];
  for (const [title, content, steps] of PAGES) {
    console.log(
      table(title, engines, await inTurns(engines, ROUNDS, (engine) => edit(engine, content, steps))).markdown,
    );
  }
  console.log(`Load average ${loadavg()[0].toFixed(1)}.`);
} finally {
  await browser.close();
}
