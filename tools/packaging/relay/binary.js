// Finds the relay binary for the launcher and for `driftwood-sync/testing`.
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);

/**
 * Returns the binary's path in this platform's optional dependency, or throws an error that names the remedy.
 * @returns {string}
 */
export function findBinary() {
  const platform = `${process.platform}-${process.arch}`;
  /** @type {{ name: string, optionalDependencies?: Record<string, string> }} */
  const manifest = require("./package.json");
  // The name has a scope in a published release.
  const name = Object.keys(manifest.optionalDependencies ?? {}).find((it) => it.endsWith(`-${platform}`));
  if (!name) throw new Error(`no prebuilt binary for ${platform}; build the driftwood-relay crate with Cargo`);
  try {
    return require.resolve(`${name}/driftwood-relay${process.platform === "win32" ? ".exe" : ""}`);
  } catch (cause) {
    const libc =
      process.platform === "linux"
        ? " It needs glibc; on Alpine Linux, build the driftwood-relay crate with Cargo."
        : "";
    throw new Error(
      `the optional dependency ${name} is not installed. Install it, or reinstall without --omit=optional.${libc}`,
      { cause },
    );
  }
}
