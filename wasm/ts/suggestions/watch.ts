import type { TextPatch } from "../types.js";

/**
 * Moves ranges of offsets, given as a flat list of starts and ends, through the changes of a text. Returns whether a change touches one.
 * The list is then of no further use.
 */
export function mapRanges(ranges: number[], patches: readonly TextPatch[]): boolean {
  for (let p = 0; p < patches.length; p += 1) {
    const { at, deleted, inserted } = patches[p]!;
    // A change of marks is a pair of empty patches, at its two ends.
    const isMarks = deleted === 0 && inserted === "";
    const other = isMarks ? (patches[p + 1]?.at ?? at) : at + deleted;
    const [start, end] = [Math.min(at, other), Math.max(at, other)];
    for (let i = 0; i < ranges.length; i += 2) {
      if (end < ranges[i]!) {
        ranges[i]! += inserted.length - deleted;
        ranges[i + 1]! += inserted.length - deleted;
      } else if (start <= ranges[i + 1]!) return true;
    }
  }
  return false;
}
