/** Turns the relay's fields into summaries, and asks the app which documents and attachments this device keeps. */
import { DriftwoodError } from "../error.js";
import { untag } from "../history/tagged.js";
import type { Catalog } from "./catalog.js";
import { nextTask, SLICE_MS } from "./scheduling.js";
import type { Summarizer } from "./summarizer.js";

export type Choice = (summary: unknown, name: string) => unknown;

export function noFieldsError(prefix: string): DriftwoodError {
  return new DriftwoodError(
    "FIELDS_UNAVAILABLE",
    `a keep function needs the relay to list fields, and it has none under "${prefix}"; add names and summary to a [[documents]] table of its --rules file`,
  );
}

/** Runs a function of the app on a summary. `undefined` means that there is no answer. */
export function decide(
  choice: Choice,
  [summary, name]: readonly [unknown, string],
  report: (error: unknown) => void,
): boolean | undefined {
  if (summary === undefined) return undefined;
  try {
    const answer = choice(summary, name);
    if (answer instanceof Promise) throw new TypeError("it must be synchronous");
    return Boolean(answer);
  } catch (cause) {
    report(new DriftwoodError("SUMMARY_FAILED", `keep failed for "${name}": ${String(cause)}`, { cause }));
    return undefined;
  }
}

export class Rows {
  #deadlineMs = 0;

  constructor(
    private readonly catalog: Catalog,
    private readonly summarizer: Summarizer,
    private readonly keep: Choice,
    private readonly signal: AbortSignal,
    private readonly report: (error: unknown) => void,
  ) {}

  /** See `WorkspaceSink.choose`. */
  async choose(names: string[], text: string): Promise<Uint8Array> {
    // The app's functions must not run inside a call from the module.
    await nextTask();
    this.#deadlineMs = performance.now() + SLICE_MS;
    const [all, kept] = [JSON.parse(`[${text}]`) as (object | 0 | null)[], new Uint8Array(names.length)];
    for (const [index, name] of names.entries()) {
      if (this.signal.aborted) break;
      kept[index] = Number(this.#update(name, all[index] ?? null));
      if (performance.now() < this.#deadlineMs) continue;
      await nextTask();
      this.#deadlineMs = performance.now() + SLICE_MS;
    }
    return kept;
  }

  /** Returns whether the document is kept. */
  #update(name: string, fields: object | 0 | null): boolean {
    const { catalog } = this;
    if (catalog.hides(name)) return false;
    if (fields && "$omitted" in fields) {
      // The fields are too large for the relay's list, so only a copy can give the row.
      catalog.setRow(name, undefined);
      return catalog.live.has(name);
    }
    // After a change of the relay's rules, a row stays until its new fields arrive.
    if ((fields !== null && !this.summarizer.selection?.isEmpty) || !catalog.live.has(name)) {
      let summary: unknown;
      try {
        summary = fields ? this.summarizer.ofFields(untag(fields) as object, name) : undefined;
      } catch (error) {
        // A local copy reports its own failure.
        if (!catalog.copies.has(name)) this.report(error);
      }
      catalog.setRow(name, summary);
    }
    const summary = catalog.summary(name);
    // A copy is not given up because of an error in the app.
    return decide(this.keep, [summary, name], this.report) ?? (summary !== undefined && catalog.copies.has(name));
  }
}
