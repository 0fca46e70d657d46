import { setTimeout as delay } from "node:timers/promises";

/** The time after which a browser counts as stuck. It exceeds the package's longest wait between retries, 30 seconds. */
export const STUCK_MS: number = Number(process.env["DRIFTWOOD_STUCK_SECONDS"] ?? 90) * 1_000;

/** Waits until `probe` returns a truthy value, and returns that. `what` describes the condition. */
export async function until<T>(
  what: string,
  probe: () => T | false | undefined | Promise<T | false | undefined>,
): Promise<T> {
  const deadline = Date.now() + STUCK_MS;
  for (let pauseMs = 2; ; pauseMs = Math.min(2 * pauseMs, 40)) {
    const value = await probe();
    if (value) return value;
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`);
    await delay(pauseMs);
  }
}
