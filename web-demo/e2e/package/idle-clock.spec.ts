/** What `stopClockWhenIdle` assumes. Without it, other tests could pass through a fallback unnoticed. */
import { readFileSync } from "node:fs";
import { expect, test } from "./fixtures";

test("the module runs on the tests' clock, which stops before the driver's fallbacks", async ({ tab }) => {
  await tab.open("note");
  expect(await tab.run(() => window.hasIdleClock)).toBe(true);
  for (const [file, definition] of [
    ["crates/client-core/src/outbox.rs", /ROUND_PERIOD: Duration = Duration::from_secs\((\d+)\)/],
    ["crates/sync/src/base/limits.rs", /presence_time: Duration::from_secs\((\d+)\)/],
  ] as const) {
    const source = readFileSync(new URL(`../../../${file}`, import.meta.url), "utf8");
    expect(Number(definition.exec(source)?.[1]), `${definition} in ${file}`).toBeGreaterThanOrEqual(15);
  }
});
