/** Generates issues. Their words come from Driftwood's manual, so that they compress as English does. */
import { hash, randomBytes, randomInt } from "node:crypto";
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

/** @typedef {{ title: string, state: string, assignee: string, labels: string[], created: number, updated: number }} Row */

const OPEN_EVERY = 100;
const CLOSED_STATES = ["done", "done", "done", "cancelled", "duplicate"];
const LABELS = ["bug", "feature", "design", "docs", "urgent", "backend", "mobile", "performance", "needs review"];
const USERS = Array.from({ length: 40 }, () => randomBytes(8).toString("hex"));
const [START_MS, YEAR_MS] = [Date.UTC(2021, 0), 365 * 86_400_000];

const manual = join(import.meta.dirname, "../../../../docs");
const SENTENCES = globSync("**/*.md", { cwd: manual }).flatMap(
  (file) => readFileSync(join(manual, file), "utf8").match(/(?<=^|\. )[A-Z][\w ,'`()-]{20,}\./gm) ?? [],
);
const WORDS = SENTENCES.flatMap((sentence) => sentence.toLowerCase().match(/[a-z]+/g));

/** @template T @param {T[]} choices */
const pick = (choices) => choices[randomInt(choices.length)];
/** @param {string[]} choices @param {number} min @param {number} max */
const several = (choices, min, max) => Array.from({ length: randomInt(min, max + 1) }, () => pick(choices));

/** @param {string} body */
export const digestOf = (body) => hash("sha256", body);

/** @param {number} index @returns {{ name: string, row: Row, body: string }} */
export function randomIssue(index) {
  const created = START_MS + randomInt(5 * YEAR_MS);
  const row = {
    title: several(WORDS, 4, 14)
      .join(" ")
      .replace(/^./, (letter) => letter.toUpperCase()),
    state: index % OPEN_EVERY === 0 ? "open" : pick(CLOSED_STATES),
    assignee: pick(USERS),
    labels: [...new Set(several(LABELS, 1, 3))].sort(),
    created,
    updated: created + randomInt(YEAR_MS / 4),
  };
  let body = "";
  for (const length = randomInt(2_500, 7_000); body.length < length;)
    body += `${several(SENTENCES, 2, 6).join(" ")}\n\n`;
  return { name: `issues/${randomBytes(16).toString("hex")}`, row, body };
}
