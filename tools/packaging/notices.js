// Collects the licence notices of the Rust crates in a program. MIT, BSD and Apache require them to ship with it.
//
// As a command: node notices.js FILE TARGET CRATE...
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";

/** @typedef {{ name: string, version: string, source: string | null, license: string | null, authors: string[], manifest_path: string }} Crate */

const root = join(import.meta.dirname, "../..");
const NOTICE_FILE = /^(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|html)$)/i;
const RULE = "=".repeat(80);

/** @type {(...args: string[]) => string} */
const cargo = (...args) =>
  execFileSync("cargo", [...args, "--locked", "--quiet"], { cwd: root, encoding: "utf8", maxBuffer: Infinity });

/** @type {(file: string) => string} */
const read = (file) => readFileSync(file, "utf8").replaceAll("\r\n", "\n").trim();

/** @type {(holders: string) => string} */
const mitLicence = (holders) => read(join(root, "LICENSE")).replace(/^Copyright .*/m, () => `Copyright (c) ${holders}`);

/**
 * The crates of other authors that are linked into the programs.
 * @param {string} target @param {string[]} programs @returns {Crate[]}
 */
function dependencies(target, programs) {
  // `cargo metadata` unifies the features of the whole workspace, so only `cargo tree` knows what these programs contain.
  const selection = programs.map((name) => `--package=${name}`);
  const tree = cargo("tree", ...selection, `--target=${target}`, "--edges=normal,no-proc-macro", "--prefix=none");
  const linked = new Set(tree.split("\n").map((line) => line.split(" ", 2).join(" ")));
  /** @type {{ packages: Crate[] }} */
  const { packages } = JSON.parse(cargo("metadata", "--format-version=1", `--filter-platform=${target}`));
  return packages.filter(({ name, version, source }) => source && linked.has(`${name} v${version}`));
}

/**
 * A crate's licence files, including those of the code that it vendors.
 * @param {Crate} crate @returns {string[]}
 */
function licenceTexts({ name, version, license, authors, manifest_path }) {
  const folder = dirname(manifest_path);
  const texts = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(folder, join(entry.parentPath, entry.name)))
    .filter((path) => path.split(/[\\/]/).some((part) => NOTICE_FILE.test(part)))
    .toSorted()
    .map((path) => read(join(folder, path)));
  if (texts.length > 0) return texts;
  // Some crates only name their licence.
  const choices = license?.includes(" AND ") ? [] : (license?.split(/ OR |\//) ?? []);
  if (choices.includes("MIT")) return [mitLicence(authors.join(", ") || `The ${name} authors`)];
  if (choices.includes("Apache-2.0")) return [read(join(import.meta.dirname, "apache-licence.txt"))];
  throw new Error(`${name} ${version} has no licence file; add the text of ${license} to tools/packaging/notices.js`);
}

/**
 * Returns the notices for some crates of this workspace, built for one target. Crates with the same text share one copy.
 * @param {string} target @param {string[]} programs @returns {string}
 */
export function rustNotices(target, programs) {
  const users = new Map([[mitLicence("The Rust Project Contributors"), new Set(["The Rust standard library (MIT)"])]]);
  for (const crate of dependencies(target, programs)) {
    for (const text of licenceTexts(crate))
      users.getOrInsert(text, new Set()).add(`${crate.name} ${crate.version} (${crate.license})`);
  }
  const sections = [...users].map(([text, crates]) => [RULE, ...crates, RULE, "", text].join("\n"));
  return `The compiled code includes these Rust crates, under the following licences.\n\n${sections.join("\n\n")}\n`;
}

if (import.meta.main) {
  const [file, target, ...programs] = process.argv.slice(2);
  if (!file || !target || programs.length === 0) throw new Error("usage: node notices.js FILE TARGET CRATE...");
  writeFileSync(file, rustNotices(target, programs));
}
