/** Runs the app's `summarize` function on local copies and on the relay's fields. */
import { boundedJson } from "../check.js";
import { DriftwoodError } from "../error.js";
import { Selection } from "./selection.js";
import type { WorkspaceOptions } from "./types.js";

export type SummaryOptions = Pick<WorkspaceOptions<unknown, unknown>, "summarize" | "summaryVersion">;

export class Summarizer {
  /** Only a workspace with a `keep` function has one, once a relay has stated it. */
  selection: Selection | undefined;
  /** Identifies the summaries of this function. It is never 0. */
  id: number;

  constructor(readonly options: SummaryOptions) {
    this.id = this.#identify("");
  }

  get exists(): boolean {
    return this.options.summarize !== undefined;
  }

  /** Returns whether the selection is a new one, which outdates the summaries of all local copies. */
  select(text: string | undefined): boolean {
    if (text === undefined || text === this.selection?.text) return false;
    [this.selection, this.id] = [new Selection(text), this.#identify(text)];
    return true;
  }

  #identify(selection: string): number {
    return hash(
      new TextEncoder().encode(`${this.options.summaryVersion} ${String(this.options.summarize)}${selection}`),
    );
  }

  /** The content that `summarize` gets for a local copy. A row must not change when its document is downloaded. */
  visiblePart(content: object, name: string): object | undefined {
    return this.selection?.isEmpty === false ? this.selection.fieldsOf(content, name) : content;
  }

  ofCopy(content: unknown, name: string): unknown {
    return this.exists ? this.ofFields(this.visiblePart(content as object, name), name) : undefined;
  }

  ofFields(fields: object | undefined, name: string): unknown {
    try {
      const summary = fields && this.options.summarize?.(fields, name);
      if (summary instanceof Promise) throw new TypeError("it must be synchronous");
      // The copy is the same as after a reload, and does not keep the text alive that a title was sliced from.
      return summary === undefined ? undefined : JSON.parse(boundedJson(summary));
    } catch (cause) {
      throw new DriftwoodError("SUMMARY_FAILED", `summarize failed for "${name}": ${String(cause)}`, { cause });
    }
  }
}

/** A polynomial hash of 44 bits, the most for which every intermediate result is exact. */
export function hash(bytes: Iterable<number>): number {
  let value = 1;
  for (const byte of bytes) value = (value * 509 + byte) % (2 ** 44 - 17);
  return value;
}
