/** Checks that no page of the teaching sections is too long. Words are counted as `wc -w` does, so code counts too. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { pages, report, root } from "./pages.js";

const MAX_WORDS = 1200;
const TEACHING_PAGE = /^docs\/(getting-started|guides|concepts|editors|frameworks|upgrading)\//;

const paths = pages.map(({ path }) => path).filter((path) => TEACHING_PAGE.test(path));
/** @type {string[]} */
const problems = [];
for (const path of paths) {
  const words = readFileSync(join(root, path), "utf8").match(/\S+/g)?.length ?? 0;
  if (words > MAX_WORDS)
    problems.push(`${path}: ${words} words; move rare details to docs/reference, or a second task to its own guide`);
}
report(`the limit of ${MAX_WORDS} words on ${paths.length} pages`, problems);
