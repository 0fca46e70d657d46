import type { Range } from "./types.js";

/** Something that took the place of a part of a text. */
export interface Replaced {
  readonly at: number;
  readonly deleted: number;
  readonly inserted: { readonly length: number };
}

/** The range of a text outside of which some changes, each to the result of the one before, have left it as it was. */
export function covering(changes: readonly Replaced[]): Range {
  let start = changes[0]?.at ?? 0;
  let end = start;
  for (const { at, deleted, inserted } of changes) {
    start = Math.min(start, at);
    end = Math.max(end, at + deleted) - deleted + inserted.length;
  }
  return { start, end };
}
