import { defineConfig } from "vitest/config";

export default defineConfig({
  test: {
    include: ["test/**/*.test.ts"],
    environment: "node",
    // The default leaves one core idle, which is half of a CI machine.
    maxWorkers: "100%",
    // The tests run the built package, as users do: `cargo xtask build` comes first.
    testTimeout: 120_000,
    hookTimeout: 120_000,
    expect: { poll: { timeout: 60_000 } },
    setupFiles: ["test/setup.ts"],
    // As it is where it was installed.
    server: { deps: { external: [/\/wasm\/dist\//] } },
  },
});
