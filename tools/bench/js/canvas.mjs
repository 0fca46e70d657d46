/** Boards of many shapes, beside Yjs and Loro: `node canvas.mjs [--shapes N]… [--frames N] [--rounds N] [--results FILE]`. */
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { fileURLToPath } from "node:url";
import { parseArgs, promisify } from "node:util";
import { engines } from "./canvas/engines.mjs";
import { summary, table } from "./table.mjs";
import { inTurns } from "./turns.mjs";

const { values: args } = parseArgs({
  options: {
    shapes: { type: "string", multiple: true, default: ["500", "5000", "50000"] },
    frames: { type: "string", default: "600" },
    rounds: { type: "string", default: "3" },
    results: { type: "string" },
  },
});
/** @param {string} file @returns {string} */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

/** @param {string} engine @param {string} shapes @returns {Promise<Record<string, number>>} */
async function measure(engine, shapes) {
  const argv = ["--expose-gc", "--max-old-space-size=8192", here("canvas/measure.mjs"), engine, shapes, args.frames];
  const { stdout } = await promisify(execFile)(process.execPath, argv);
  return JSON.parse(stdout.trim().split("\n").at(-1) ?? "");
}

const names = Object.keys(engines);
const tables = [];
for (const shapes of args.shapes) {
  const results = await inTurns(names, Number(args.rounds), (engine) => measure(engine, shapes));
  tables.push(table(`a board of ${Number(shapes).toLocaleString("en")} shapes`, names, results));
  console.log(tables.at(-1).markdown);
}
console.log(summary(tables));

if (args.results !== undefined) {
  const { dependencies } = JSON.parse(readFileSync(here("package.json"), "utf8"));
  const machine =
    `${new Date().toISOString().slice(0, 10)}, ${cpus().length} cores (${cpus()[0]?.model}), Node ${process.version}, ` +
    `Yjs ${dependencies.yjs}, Loro ${dependencies["loro-crdt"]}. Load average ${loadavg()[0]?.toFixed(2)} at the end.`;
  const parts = [
    "# Results of `cargo xtask bench canvas`",
    "",
    machine,
    "",
    readFileSync(here("canvas/NOTES.md"), "utf8"),
    summary(tables),
  ];
  writeFileSync(args.results, [...parts, ...tables.map(({ markdown }) => markdown)].join("\n"));
}
