// The npm packages of the releases. They are kept beside the checkout, so a test that runs one must be able to skip.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";

const COMMITS = { "0.1.0": "2cbfc452", "0.1.1": "6e1fd041", "0.1.2": "90f7e4cc", "0.1.3": "04cf472a" };
const FOLDER = "../shared/released";
const root = fileURLToPath(new URL("../..", import.meta.url));

/** @typedef {keyof typeof COMMITS} Release */

export const RELEASES = /** @type {Release[]} */ (Object.keys(COMMITS));

/** @param {Release} release */
const tarballOf = (release) => join(root, FOLDER, `${COMMITS[release]}-driftwood-sync.tgz`);

/** Why a test of these releases cannot run, or `false` if it can. @param {Release[]} releases */
export function needsPackages(...releases) {
  const missing = releases.filter((release) => !existsSync(tarballOf(release)));
  return missing.length > 0 && `needs the npm package of ${missing.join(", ")} in ${FOLDER}`;
}

/** Unpacks a release's package, so that its modules are in `folder/dist`. @param {Release} release @param {string} folder */
export function unpackPackage(release, folder) {
  mkdirSync(folder, { recursive: true });
  execFileSync("tar", ["-xzf", tarballOf(release), "--no-same-owner", "--strip-components=1"], { cwd: folder });
}

/** Unpacks a release's package, and imports its entry point for Node. @param {Release} release @param {string} folder */
export function importPackage(release, folder) {
  unpackPackage(release, folder);
  return import(pathToFileURL(join(folder, "dist/index.node.js")).href);
}
