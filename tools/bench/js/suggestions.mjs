/**
 * `node tools/bench/js/suggestions.mjs [ROUNDS]`: a keystroke in a page of 2,000 paragraphs with 200 open suggestions, in both modes,
 * beside one in an editor without the suggesting plugin. Needs the built package, and `npm ci` at the root.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { loadavg } from "node:os";
import { fileURLToPath } from "node:url";
import { chromium } from "playwright-core";
import { build } from "rolldown";
import { inTurns } from "./turns.mjs";

const ROUNDS = Number(process.argv[2] ?? 15);
/** The first rounds only warm up the JavaScript engine. */
const WARM_UP = 5;
const KEYSTROKES = 100;
const MODES = ["plain", "edit", "suggest"];
const STEPS = ["local keystroke", "remote keystroke"];

/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));
const { output } = await build({ input: here("suggestions-page.mjs"), write: false });
const files = {
  "/": { contentType: "text/html", body: '<meta charset="utf-8"><script type="module" src="/app.js"></script>' },
  "/app.js": { contentType: "text/javascript", body: output[0].code },
  "/core.wasm": { contentType: "application/wasm", body: readFileSync(here("../../../wasm/dist/core.wasm")) },
};
const browser = await chromium.launch({
  executablePath: process.env.CHROMIUM_PATH || execFileSync("which", ["chromium"], { encoding: "utf8" }).trim(),
});
try {
  const page = await browser.newPage();
  await page.route("**", (route) => route.fulfill(files[new URL(route.request().url()).pathname] ?? { status: 404 }));
  await page.goto("http://localhost/");
  const session = await page.context().newCDPSession(page);
  await session.send("Performance.enable");
  const cpuMs = async () =>
    (await session.send("Performance.getMetrics")).metrics.find(({ name }) => name === "ThreadTime").value * 1000;
  const total = (WARM_UP + ROUNDS) * KEYSTROKES;
  for (const mode of MODES) await page.evaluate((given) => globalThis.bench.prepare(...given), [mode, total]);
  const results = await inTurns(MODES, WARM_UP + ROUNDS, async (mode) => {
    const row = {};
    for (const step of STEPS) {
      const start = await cpuMs();
      await page.evaluate(([name, ...given]) => globalThis.bench[name](...given), [step, mode, KEYSTROKES]);
      row[step] = ((await cpuMs()) - start) / KEYSTROKES;
    }
    return row;
  });
  await page.evaluate((count) => globalThis.bench.check(count), total);
  console.log("| CPU time | No suggestions | Editing | Suggesting |\n|---|--:|--:|--:|");
  for (const step of STEPS) {
    const medians = MODES.map((mode) => results[mode][step].slice(WARM_UP).sort((a, b) => a - b)[ROUNDS >> 1]);
    const cells = medians.map((ms, i) => `${ms.toFixed(2)} ms${i > 0 ? ` (${(ms / medians[0]).toFixed(2)}×)` : ""}`);
    console.log(`| ${step} | ${cells.join(" | ")} |`);
  }
  console.log(`Load average ${loadavg()[0].toFixed(1)}.`);
} finally {
  await browser.close();
}
