/** Finds `core.wasm` on a server, where the package may have been bundled. */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** webpack replaces this name with the real `require` of the bundle. */
declare const __non_webpack_require__: NodeJS.Require;

/** Bundlers and file tracers recognize these expressions, so each must stay in one piece. */
const READERS = [
  () => readFileSync(new URL("./core.wasm", import.meta.url)),
  // Next.js rewrites the URL above to the file's address for browsers. It keeps `import.meta.url` pointing at the installed package.
  () => readFileSync(join(dirname(fileURLToPath(import.meta.url)), "core.wasm")),
  // webpack fixes `import.meta.url` at build time, and the app may have been moved since. This call also makes Next.js copy the
  // file into its standalone output.
  () => readFileSync(__non_webpack_require__.resolve("driftwood-sync/core.wasm")),
  () => readFileSync(join(process.cwd(), "node_modules/driftwood-sync/dist/core.wasm")),
];

export function readModule(): BufferSource {
  const errors: unknown[] = [];
  for (const read of READERS) {
    try {
      return read();
    } catch (error) {
      errors.push(error);
    }
  }
  // The readers that are meant for another bundler fail without touching a file.
  throw errors.find((error) => (error as NodeJS.ErrnoException).syscall !== undefined) ?? errors[0];
}
