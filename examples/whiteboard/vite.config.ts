import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { defineConfig, type Plugin } from "vite";
import { RELAY_ADDRESS } from "./config.ts";

const FONTS = "node_modules/@excalidraw/excalidraw/dist/prod/fonts";

/** Copies Excalidraw's fonts into the build. */
const fonts: Plugin = {
  name: "fonts",
  generateBundle() {
    for (const family of readdirSync(FONTS)) {
      for (const file of readdirSync(`${FONTS}/${family}`)) {
        this.emitFile({
          type: "asset",
          fileName: `fonts/${family}/${file}`,
          source: readFileSync(`${FONTS}/${family}/${file}`),
        });
      }
    }
  },
};

/** Emits `sw.js` with the files of this build, except the 13 MB of Chinese, Japanese and Korean fonts. */
const serviceWorker: Plugin = {
  name: "service-worker",
  enforce: "post",
  generateBundle(_options, bundle) {
    const files = JSON.stringify(
      Object.keys(bundle)
        .filter((name) => !name.startsWith("fonts/Xiaolai/"))
        .map((name) => `/${name}`),
    );
    const release = createHash("sha256")
      .update(files + readFileSync("index.html", "utf8"))
      .digest("hex");
    const source = `const RELEASE = "${release}";\nconst FILES = ${files};\n${readFileSync("src/service-worker.js", "utf8")}`;
    this.emitFile({ type: "asset", fileName: "sw.js", source });
  },
};

export default defineConfig({
  plugins: [fonts, serviceWorker],
  define: { "import.meta.env.RELAY_URL": JSON.stringify(`ws://${RELAY_ADDRESS}`) },
  // Excalidraw has hundreds of files, and the build would list each one.
  logLevel: "warn",
  build: {
    chunkSizeWarningLimit: 2000,
    // The "use client" directives of libraries mean nothing without server rendering.
    rolldownOptions: { checks: { moduleLevelDirective: false } },
  },
});
