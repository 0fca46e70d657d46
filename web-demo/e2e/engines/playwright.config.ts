import { defineConfig } from "@playwright/test";
import type { EngineName } from "./harness/engines";
import { STUCK_MS } from "./harness/until";

const engines: EngineName[] = ["chromium", "firefox", "webkit"];

export default defineConfig<object, { engine: EngineName }>({
  outputDir: "../../test-results/engines",
  fullyParallel: true,
  forbidOnly: process.env["CI"] !== undefined,
  workers: 2,
  // These only end a test that hangs. A busy machine can be ten times slower than an idle one.
  timeout: 600_000,
  expect: { timeout: STUCK_MS },
  reporter: "list",
  projects: engines.flatMap((engine) => [
    // A test whose tags name engines runs only in those.
    { name: engine, use: { engine }, testIgnore: "stories.spec.ts", grep: new RegExp(`@${engine}|^[^@]*$`) },
    { name: `${engine}-stories`, use: { engine }, testMatch: "stories.spec.ts" },
  ]),
});
