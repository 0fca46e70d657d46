import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { defineConfig, type Plugin } from "vite";
import { RELAY_URL } from "./server/config.ts";

/** Emits `sw.js` with the files of this build, which include `core.wasm`. Their names contain hashes, so the list identifies the release. */
const serviceWorker: Plugin = {
  name: "service-worker",
  enforce: "post",
  generateBundle(_options, bundle) {
    const files = JSON.stringify(Object.keys(bundle).map((name) => `/${name}`));
    const release = createHash("sha256")
      .update(files + readFileSync("index.html", "utf8"))
      .digest("hex");
    const source = `const RELEASE = "${release}";\nconst FILES = ${files};\n${readFileSync("src/service-worker.js", "utf8")}`;
    this.emitFile({ type: "asset", fileName: "sw.js", source });
  },
};

export default defineConfig({
  plugins: [serviceWorker],
  define: { "import.meta.env.RELAY_URL": JSON.stringify(RELAY_URL) },
  build: {
    // The app is one script, so a tab that outlives a deploy never requests a file that is gone.
    chunkSizeWarningLimit: 1500,
    // The "use client" directives of libraries mean nothing without server rendering.
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
});
