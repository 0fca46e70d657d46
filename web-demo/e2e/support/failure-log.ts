/** Collects what the pages and relays of a test report, for the output of a failed test. */
import type { BrowserContext } from "@playwright/test";

const LINES_MAX = 20;
const LINE_LENGTH_MAX = 400;

export class FailureLog {
  readonly #sections = new Map<string, string[]>();
  readonly #profiles = new Set<BrowserContext>();

  add(source: string, text: string): void {
    const lines = [...(this.#sections.get(source) ?? []), ...text.split("\n").filter((line) => line !== "")];
    if (lines.length > 0) this.#sections.set(source, lines.slice(-LINES_MAX));
  }

  /** Records the uncaught errors of a profile's pages, and the errors and warnings in their consoles. */
  watch(profile: BrowserContext): void {
    if (this.#profiles.has(profile)) return;
    const source = `browser profile ${this.#profiles.add(profile).size}`;
    profile.on("weberror", (event) => this.add(source, `uncaught: ${event.error().stack || String(event.error())}`));
    profile.on("console", (message) => {
      if (["error", "warning"].includes(message.type())) this.add(source, `${message.type()}: ${message.text()}`);
    });
  }

  /** Throws the last lines of each source, if there are any. Reporters print an error in full, but shorten an attachment. */
  report(): void {
    const lines = [...this.#sections].flatMap(([source, tail]) => [
      `${source}:`,
      ...tail.map((line) => `  | ${line.slice(0, LINE_LENGTH_MAX)}`),
    ]);
    if (lines.length === 0) return;
    const message = ["The last lines that were logged during the failed test:", ...lines].join("\n");
    throw Object.assign(new Error(message), { stack: message });
  }
}
