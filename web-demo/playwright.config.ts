import { defineConfig } from "@playwright/test";
import { inFirefox, launchOptions } from "./e2e/support/browser";
import { FULL_SCALE } from "./e2e/support/scale";

export default defineConfig({
  testDir: "e2e",
  // `engines` has its own configuration. Pictures are made on request only: npm run screenshots.
  testIgnore: ["**/e2e/engines/**", ...(process.env["DRIFTWOOD_SCREENSHOTS"] === undefined ? ["screenshots.spec.ts"] : [])],
  // Checks of presentation run only at full scale.
  grepInvert: FULL_SCALE ? [] : [/@full/, /\b(accessibility|fit|inspector|phone)\.spec\.ts/],
  globalSetup: "./e2e/support/serve-page.ts",
  outputDir: "test-results",
  fullyParallel: true,
  forbidOnly: process.env["CI"] !== undefined,
  workers: 2,
  // These only end a test that hangs. A busy machine can be ten times slower than an idle one.
  timeout: 300_000,
  expect: { timeout: 60_000 },
  reporter: "list",
  use: {
    browserName: inFirefox ? "firefox" : "chromium",
    viewport: { width: 1280, height: 800 },
    launchOptions,
    // Tracing slows down every test, so it is on request only.
    trace: process.env["DRIFTWOOD_PLAYWRIGHT_TRACE"] === "1" ? "retain-on-failure" : "off",
    // The demo's service worker copies the whole build into each new profile. Tests of reloading and storage allow it.
    serviceWorkers: "block",
  },
});
