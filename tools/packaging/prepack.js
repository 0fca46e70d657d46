// Builds driftwood-sync before npm packs it, so that a tarball never has missing or stale code.
//
// For a git URL, npm packs the repository root and runs only `prepare`. The root package.json therefore mirrors the entry
// points of wasm/package.json, and this script copies the build output to the root.
import { spawnSync } from "node:child_process";
import { cpSync, realpathSync, rmSync } from "node:fs";
import { join } from "node:path";

const root = realpathSync(join(import.meta.dirname, "../.."));
const { npm_lifecycle_event: event, npm_config_local_prefix: project } = process.env;

// `prepare` also runs after `npm install` in a checkout, where nothing is being packed.
if (event === "prepare" && project && realpathSync(project) === root) process.exit(0);

// Build output goes to stderr because scripts read the tarball's name from the stdout of `npm pack`.
const build = spawnSync("cargo", ["xtask", "build", "--package-only"], { cwd: root, stdio: ["ignore", 2, 2] });
if (build.error)
  console.error(`Building driftwood-sync from source requires Rust (https://rustup.rs): ${build.error.message}`);
if (build.status !== 0) process.exit(1);

if (realpathSync(".") === root) {
  rmSync("dist", { recursive: true, force: true });
  cpSync("wasm/dist", "dist", { recursive: true });
}
