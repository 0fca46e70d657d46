/** Reads the list of error codes in Rust, and generates the reference's tables and the package's type from it. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { root } from "./pages.js";

const LIST = "crates/client-core/src/code.rs";
const SECTION = /^ {4}(\w+) \{\n(.*?)^ {4}\}/gms;
const ROW = /([A-Z][A-Z_,\s]*) =>\n(.*?);$/gms;
const TABLE = /(?<=<!-- (\w+) -->\n).*?(?=<!-- \/\1 -->)/gs;

/** @type {Map<string, { codes: string[], cells: string[] }[]>} The rows of each section. */
export const sections = new Map(
  [...readFileSync(join(root, LIST), "utf8").matchAll(SECTION)].map(([, name, body]) => [
    name,
    [...body.matchAll(ROW)].map(([, codes, cells]) => ({
      codes: codes.split(/,\s+/),
      cells: JSON.parse(`[${cells}]`),
    })),
  ]),
);

/** @param {string} section @returns {string[]} */
export const codesOf = (section) => (sections.get(section) ?? []).flatMap(({ codes }) => codes);

/** @param {string[]} cells @returns {string} */
const line = (cells) => `| ${cells.join(" | ")} |`;

/** @param {string} page @returns {string} The page, with a table between each section's markers. */
export function errorPage(page) {
  return page.replaceAll(TABLE, (_, section) => {
    const rows = sections.get(section) ?? [];
    const head = ["Code", "Cause", "Remedy"].slice(0, 1 + rows[0].cells.length);
    const body = rows.map(({ codes, cells }) => line([codes.map((code) => `\`${code}\``).join(", "), ...cells]));
    return `\n${[line(head), `|${"---|".repeat(head.length)}`, ...body].join("\n")}\n\n`;
  });
}

/** @returns {string} A TypeScript module. */
export function errorType() {
  const codes = [...sections.keys()].filter((name) => name !== "internal").flatMap(codesOf);
  return `// Generated from ${LIST} by \`npm run generate --prefix docs\`.

/** The \`code\` of an error. A relay of a later release may send others, so any string is admitted. */
export type ErrorCode =
${codes
  .toSorted()
  .map((code) => `  | "${code}"`)
  .join("\n")}
  | (string & {});
`;
}
