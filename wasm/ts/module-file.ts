/** Finds `core.wasm` on a server, where the package may have been bundled. */
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** Bundlers and file tracers recognize these expressions, so each must stay in one piece. */
const READERS = [
  () => readFileSync(new URL("./core.wasm", import.meta.url)),
  // Next.js rewrites the URL above to the file's address for browsers. It keeps `import.meta.url` pointing at the installed package.
  () => readFileSync(join(dirname(fileURLToPath(import.meta.url)), "core.wasm")),
  // webpack fixes `import.meta.url` at build time, and the app may have been moved since.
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
  throw errors[0];
}
