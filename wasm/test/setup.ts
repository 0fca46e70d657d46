/** Runs before each test file. */
import { afterEach, beforeEach, vi } from "vitest";

import { latest } from "./dice.js";

/** `vi.waitFor` and `vi.waitUntil` give up after one second by default, and Vitest has no setting for that. */
const timeout = 60_000;
const patient = (options: number | object = {}): number | object =>
  typeof options === "number" ? options : { timeout, ...options };
const { waitFor, waitUntil } = vi;
vi.waitFor = (callback, options) => waitFor(callback, patient(options));
vi.waitUntil = (callback, options) => waitUntil(callback, patient(options));

beforeEach(() => {
  latest.seed = undefined;
});

// A test that loops over seeds can throw anywhere, not only in an assertion that names the seed.
afterEach(({ task }) => {
  if (latest.seed === undefined) return;
  for (const error of task.result?.errors ?? []) {
    if (!/\bseeds? \d/.test(task.name + error.message)) error.message += ` (latest seed: ${Math.abs(latest.seed)})`;
  }
});
