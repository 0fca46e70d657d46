/** Checks that relative links and images point at existing files and headings. External URLs are not fetched. */
import { existsSync } from "node:fs";
import { join, posix } from "node:path";

import Slugger from "github-slugger";

import { pages, report, root } from "./pages.js";

/** @type {Map<string, string[]>} */
const anchors = new Map();
for (const { path, tokens } of pages) {
  const slugger = new Slugger();
  const headings = tokens.filter((_, i) => tokens[i - 1]?.type === "heading_open");
  anchors.set(
    path,
    headings.map(({ children }) => slugger.slug((children ?? []).map(({ content }) => content).join(""))),
  );
}

/** @type {string[]} */
const problems = [];
let count = 0;
for (const { path, tokens } of pages) {
  for (const token of tokens.flatMap(({ children }) => children ?? [])) {
    const link = token.attrGet("href") ?? token.attrGet("src");
    if (typeof link !== "string" || URL.canParse(link)) continue;
    count += 1;
    const [file, anchor] = decodeURI(link).split("#");
    const target = file ? posix.join(posix.dirname(path), file) : path;
    if (!existsSync(join(root, target))) problems.push(`${path}: ${link}: no such file`);
    else if (anchor && !anchors.get(target)?.includes(anchor)) problems.push(`${path}: ${link}: no such heading`);
  }
}
report(`${count} links in ${pages.length} files`, problems);
