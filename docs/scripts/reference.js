/**
 * Checks the reference pages against the source: the relay's flags, the error codes and the CLI's commands.
 * With `--write`, it first regenerates the table of flags.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { report, root } from "./pages.js";

const CONFIGURATION = "docs/relay/configuration.md";
const FLAG_TABLE = /(?<=<!-- flags -->\n).*(?=<!-- \/flags -->)/s;
/** A field of a clap struct: its doc comment and its `arg` attribute. */
const ARGUMENT = /((?:^ +\/\/\/.*\n)+) +#\[arg\(([^]*?)\)\]$/gm;
/** Codes that an app never gets as errors: they end a link, or the package catches them. */
const INTERNAL_CODES = new Set([
  "BAD_FRAME",
  "FRAME_TOO_LARGE",
  "NODE_ID_CLASH",
  "TIMEOUT",
  "FENCED",
  "NOT_IN_SCHEMA",
  "UNSUPPORTED",
]);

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

const configuration = read(CONFIGURATION).replace(FLAG_TABLE, flagTable);
if (process.argv.includes("--write")) writeFileSync(join(root, CONFIGURATION), configuration);
if (read(CONFIGURATION) !== configuration)
  problems.push(`${CONFIGURATION}: the flags are outdated; run npm run flags --prefix docs`);

const protocol = read("crates/sync/src/base/error.rs");
const client = sources("wasm/ts") + sources("wasm/src");
const raised = new Set([
  ...captures(protocol, /^ +\w+ = \d+, "(\w+)";$/gm),
  ...captures(protocol, /^ +([A-Z_]+) = \d+;$/gm),
  ...captures(client, /(?:DriftwoodError|Failure::new|Failure::thrown)\(\s*"([A-Z_]+)"/g),
]);
const documented = new Set(
  captures(read("docs/reference/errors.md") + read("docs/reference/limits.md"), /`([A-Z_]+)`/g),
);
for (const code of raised) {
  if (!documented.has(code) && !INTERNAL_CODES.has(code)) problems.push(`docs/reference/errors.md: add ${code}`);
}
const everySource = client + sources("crates/client-core/src") + sources("relay/src");
for (const code of documented) {
  if (!raised.has(code) && !everySource.includes(`"${code}"`))
    problems.push(`docs/reference: the source has no code ${code}`);
}

const [commandEnum] = captures(read("cli/src/args.rs"), /enum Command \{\n(.*?)^\}/gms);
const commands = captures(commandEnum, /^ {4}([A-Z]\w+)/gm).map((variant) => variant.toLowerCase());
for (const command of commands) {
  if (!read("docs/reference/cli.md").includes(`\`${command}\``)) problems.push(`docs/reference/cli.md: add ${command}`);
}

report(`the relay's flags, ${raised.size} error codes and ${commands.length} commands`, problems);
