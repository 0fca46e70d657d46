import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";

export default defineConfig({
  plugins: [react()],
  build: {
    target: "es2022",
    // Older targets would rewrite light-dark().
    cssTarget: ["chrome123", "firefox120", "safari17.5"],
    sourcemap: true,
    // React and the editors are most of the bundle, and offline use needs all of it.
    chunkSizeWarningLimit: 1500,
    // src/page-cache.ts stores the files that this lists.
    manifest: "files.json",
  },
});
