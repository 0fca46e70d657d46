/**
 * Checks the reference pages against the source: the relay's flags, the error codes and the CLI's commands.
 * With `--write`, it first regenerates the table of flags, the tables of error codes and the package's type `ErrorCode`.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { codesOf, errorPage, errorType, sections } from "./error-codes.js";
import { report, root } from "./pages.js";

const CONFIGURATION = "docs/relay/configuration.md";
const FLAG_TABLE = /(?<=<!-- flags -->\n).*(?=<!-- \/flags -->)/s;
/** A field of a clap struct: its doc comment and its `arg` attribute. */
const ARGUMENT = /((?:^ +\/\/\/.*\n)+) +#\[arg\(([^]*?)\)\]$/gm;
const ERRORS = "docs/reference/errors.md";
const ERROR_TYPE = "wasm/ts/error-code.ts";

/** @param {string} path @returns {string} */
const read = (path) => readFileSync(join(root, path), "utf8");

/** @param {string} folder @returns {string} All source files under the folder, joined. */
function sources(folder) {
  const files = readdirSync(join(root, folder), { recursive: true, encoding: "utf8" });
  return files
    .filter((file) => /\.(rs|ts)$/.test(file))
    .map((file) => read(join(folder, file)))
    .join("\n");
}

/** @param {string} text @param {RegExp} pattern @returns {string[]} The first group of each match. */
const captures = (text, pattern) => [...text.matchAll(pattern)].map((match) => match[1]);

/** @returns {string} A Markdown table of the relay's settings, with the text of `--help`. */
function flagTable() {
  const settings = read("relay/src/config.rs") + read("relay/src/settings/options.rs");
  const rows = [...settings.matchAll(ARGUMENT)].flatMap(([, comment, attribute]) => {
    const variable = /env = "DRIFTWOOD_(\w+)"/.exec(attribute)?.[1];
    if (variable === undefined) return [];
    const value = attribute.includes("require_equals") ? undefined : /value_name = "(.+?)"/.exec(attribute)?.[1];
    const flag = `--${variable.toLowerCase().replaceAll("_", "-")}${value === undefined ? "" : ` ${value}`}`;
    const help = comment.replaceAll(/\s*\/\/\/\s*/g, " ").trim();
    const [, meaning, fallback = ""] = /^(.*?)(?: \[default: (.*)\])?$/.exec(help) ?? [];
    return [`| ${[`\`${flag}\``, meaning, fallback].map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`];
  });
  return `\n| Flag | Meaning | Default |\n|---|---|---|\n${rows.toSorted().join("\n")}\n\n`;
}

/** @type {string[]} */
const problems = [];

/** @param {string} path @param {string} text */
function generate(path, text) {
  if (process.argv.includes("--write")) writeFileSync(join(root, path), text);
  if (read(path) !== text) problems.push(`${path} is outdated; run npm run generate --prefix docs`);
}

generate(CONFIGURATION, read(CONFIGURATION).replace(FLAG_TABLE, flagTable));
generate(ERRORS, errorPage(read(ERRORS)));
generate(ERROR_TYPE, errorType());

// The type admits any string, so the compiler does not notice a code that the list lacks.
const listed = new Set([...sections.keys()].flatMap(codesOf));
const script = sources("wasm/ts").replace(read(ERROR_TYPE), "");
const limits = captures(read("docs/reference/limits.md"), /`([A-Z_]+)`/g);
for (const code of new Set([...captures(script, /DriftwoodError\(\s*"([A-Z_]+)"/g), ...limits])) {
  if (!listed.has(code)) problems.push(`crates/client-core/src/code.rs: add ${code}`);
}
const rust = ["wasm/src", "crates/sync/src", "crates/client-core/src", "relay/src"].map(sources).join("\n");
const used = new Set(captures(script + rust, /(?:"|code::|^ +(?=\w+ = \d+;))([A-Z_]+)\b/gm));
for (const code of listed.difference(used)) problems.push(`crates/client-core/src/code.rs: nothing raises ${code}`);

const [commandEnum] = captures(read("cli/src/args.rs"), /enum Command \{\n(.*?)^\}/gms);
const commands = captures(commandEnum, /^ {4}([A-Z]\w+)/gm).map((variant) => variant.toLowerCase());
for (const command of commands) {
  if (!read("docs/reference/cli.md").includes(`\`${command}\``)) problems.push(`docs/reference/cli.md: add ${command}`);
}

report(`the relay's flags, ${listed.size} error codes and ${commands.length} commands`, problems);
