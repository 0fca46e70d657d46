import { expect as base } from "@playwright/test";

/** Playwright's own pauses grow to a second, which a test would spend idle after its condition has come true. */
const intervals = [25, 50, 100];

const poll: typeof base.poll = (read, options) =>
  base.poll(read, { intervals, ...(typeof options === "string" ? { message: options } : options) });

/** Playwright's `expect`, with shorter pauses in `expect.poll`. */
export const expect = new Proxy(base, {
  get: (real, name): unknown => (name === "poll" ? poll : Reflect.get(real, name)),
});
