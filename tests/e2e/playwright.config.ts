/** Tests of the release artifacts. Each project is a step of `cargo xtask test`, which builds what the project needs. */
import { defineConfig } from "@playwright/test";
import { launchOptions } from "../../web-demo/e2e/support/browser";
import { FULL_SCALE } from "../../web-demo/e2e/support/scale";

const MINUTE_MS = 60_000;

export default defineConfig({
  forbidOnly: process.env["CI"] !== undefined,
  // Checks of presentation run only at full scale.
  grepInvert: FULL_SCALE ? [] : /@full/,
  fullyParallel: true,
  workers: 2,
  timeout: 5 * MINUTE_MS,
  expect: { timeout: MINUTE_MS },
  reporter: "list",
  use: { launchOptions },
  projects: [
    { name: "released", testMatch: "released*.spec.ts" },
    {
      name: "install",
      testMatch: [
        "getting-started.spec.ts",
        "issue-tracker.spec.ts",
        "mcp-server.spec.ts",
        "packages.spec.ts",
        "starting-offline.spec.ts",
        "whiteboard.spec.ts",
      ],
    },
    { name: "hosts", testMatch: "hosts.spec.ts" },
    { name: "rehearsal", testMatch: "rehearsal.spec.ts", timeout: 20 * MINUTE_MS },
    { name: "git-install", testMatch: "git-install.spec.ts", timeout: 60 * MINUTE_MS },
  ],
});
