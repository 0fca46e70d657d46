/**
 * Mirrors a folder of notes and pictures to a second computer, with both computers and the relay on this machine.
 * `cargo xtask bench mirror` builds and runs it. It needs Linux, because it reads CPU times from /proc.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, loadavg } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { cpuSecondsOf } from "./cpu.mjs";
import { startRelay, stopServers } from "./servers.mjs";

const { values: options } = parseArgs({
  options: {
    notes: { type: "string", default: "10000" },
    pictures: { type: "string", default: "500" },
    saves: { type: "string", default: "20" },
    "idle-seconds": { type: "string", default: "60" },
    "limit-seconds": { type: "string", default: "1800" },
    results: { type: "string" },
  },
});
const PICTURE_BYTES = 200_000;
const IDLE_TARGET_PERCENT = 1;
const DELAY_TARGET_MS = 500;
/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));
const program = process.env.DRIFTWOOD_CLI_BIN ?? here("../../../target/release/driftwood");

// The system's temporary folder may be in memory.
mkdirSync(here("../../../target/bench"), { recursive: true });
const scratch = mkdtempSync(here("../../../target/bench/mirror-"));

/** @typedef {{ folder: string, child: import("node:child_process").ChildProcess, written: Set<string> }} Computer */
/** @type {Computer[]} */
const computers = [];

/** @param {string} name @param {string} relay @returns {Computer} */
function startMirror(name, relay) {
  const folder = join(scratch, name);
  const args = ["--data", `${folder}-data`, "--json", "mirror", folder, "--relay", relay];
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
  /** @type {Set<string>} */
  const written = new Set();
  createInterface(child.stdout).on("line", (line) => {
    const { action, path } = JSON.parse(line);
    if (action === "wrote") written.add(path);
  });
  computers.push({ folder, child, written });
  return { folder, child, written };
}

/** Returns how many milliseconds pass until a condition holds. @param {string} what @param {() => boolean} holds */
async function timeUntil(what, holds) {
  const began = performance.now();
  while (!holds()) {
    if (computers.some(({ child }) => child.exitCode !== null)) throw new Error(`a mirror ended before ${what}`);
    if (performance.now() - began > Number(options["limit-seconds"]) * 1000)
      throw new Error(`timed out before ${what}`);
    await sleep(5);
  }
  return performance.now() - began;
}

/** @param {Computer} computer */
const cpuSeconds = ({ child }) => cpuSecondsOf(child);

/** Fills a folder and returns the paths of its files, notes first. @param {string} folder */
function fill(folder) {
  /** @type {string[]} */
  const paths = [];
  /** @param {string} path @param {string | Buffer} content */
  const write = (path, content) => {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), content);
    paths.push(path);
  };
  for (let note = 0; note < Number(options.notes); note++) {
    const lines = Array.from(
      { length: 30 },
      (_, line) => `Line ${line} of note ${note} mentions ${randomBytes(16).toString("hex")}.\n`,
    );
    write(
      `topic-${note % 100}/note-${note}.md`,
      `---\ntags: [topic-${note % 100}]\n---\n# Note ${note}\n\n${lines.join("")}`,
    );
  }
  for (let picture = 0; picture < Number(options.pictures); picture++)
    write(`pictures/${picture}.jpg`, randomBytes(PICTURE_BYTES));
  return paths;
}

async function measure() {
  const paths = fill(join(scratch, "first"));
  const relay = await startRelay(scratch);
  const [first, second] = [startMirror("first", relay), startMirror("second", relay)];
  /** @param {string} path */
  const isEqual = (path) => readFileSync(join(first.folder, path)).equals(readFileSync(join(second.folder, path)));
  const firstSyncMs = await timeUntil("all files arrived", () => second.written.size >= paths.length);
  const differing = paths.find((path) => !isEqual(path));
  if (differing) throw new Error(`${differing} differs between the computers`);

  const idleSeconds = Number(options["idle-seconds"]);
  // The mirrors first record the last files and acknowledgements.
  await sleep(Math.min(idleSeconds, 10) * 1000);
  const before = computers.map(cpuSeconds);
  await sleep(idleSeconds * 1000);
  const idlePercent = Math.max(
    ...computers.map((computer, index) => ((cpuSeconds(computer) - before[index]) / idleSeconds) * 100),
  );

  /** @type {number[]} */
  const delays = [];
  for (let save = 0; save < Number(options.saves); save++) {
    const path = paths[(save * 487) % Number(options.notes)];
    appendFileSync(join(first.folder, path), `Save ${save}\n`);
    delays.push(await timeUntil("a save arrived", () => isEqual(path)));
    await sleep(2000);
  }
  delays.sort((a, b) => a - b);
  const median = delays[delays.length >> 1];

  /** @param {boolean} isMet */
  const verdict = (isMet) => (isMet ? "met" : "**missed**");
  return `# Results of \`cargo xtask bench mirror\`

${options.notes} notes of 2 kB and ${options.pictures} pictures of 200 kB, on ${cpus().length} cores (${cpus()[0].model}), load ${loadavg()[0].toFixed(1)}.
Both mirrors and the relay run on this machine.

| measure | result | target |
| :- | -: | :- |
| first sync to the second computer | ${(firstSyncMs / 1000).toFixed(1)} s | |
| idle CPU of the busier mirror, over ${idleSeconds} s | ${idlePercent.toFixed(2)} % of a core | under ${IDLE_TARGET_PERCENT} %: ${verdict(idlePercent < IDLE_TARGET_PERCENT)} |
| delay of one save, median of ${delays.length} | ${median.toFixed(0)} ms | within ${DELAY_TARGET_MS} ms: ${verdict(median <= DELAY_TARGET_MS)} |
| delay of the slowest save | ${Math.max(...delays).toFixed(0)} ms | |
`;
}

try {
  const report = await measure();
  console.log(report);
  if (options.results) writeFileSync(options.results, report);
} finally {
  const running = computers.filter(({ child }) => child.kill("SIGKILL"));
  await Promise.all(running.map(({ child }) => once(child, "exit")));
  stopServers();
  rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
}
