/** Maps offsets and ranges through the changes that an editor has not shown yet. */
import type { Hunk } from "../text-diff.js";
import type { TextPatch } from "../types.js";

/** The patches that do what the hunks do. `now` is the text after them. */
export function patchesOf(hunks: readonly Hunk[], now: string): TextPatch[] {
  return hunks.map(({ fromA, toA, fromB, toB }) => ({
    at: fromB,
    deleted: toA - fromA,
    inserted: now.slice(fromB, toB),
  }));
}

/** With `isAfter`, the offset moves past text that is inserted at it. */
export function mapOffset(offset: number, patches: readonly TextPatch[], isAfter: boolean): number {
  for (const { at, deleted, inserted } of patches) {
    if (offset > at + deleted || (offset === at + deleted && deleted > 0)) offset += inserted.length - deleted;
    else if (offset >= at) offset = isAfter ? at + inserted.length : at;
  }
  return offset;
}

/** A selection does not grow over what others type beside it. With `isLocal`, a caret follows the text that is inserted at it. */
export function mapSelection(
  start: number,
  end: number,
  patches: readonly TextPatch[],
  isLocal: boolean,
): [from: number, to: number] {
  const to = mapOffset(end, patches, isLocal && start === end);
  return [Math.min(to, mapOffset(start, patches, isLocal || start < end)), to];
}

/**
 * Replaces what the ordered `unseen` patches leave of a range. The text that they insert stays, because the user has not seen it.
 */
export function replaceSeen(
  text: { replace(at: number, count: number, inserted: string): unknown },
  { at: from, deleted, inserted }: TextPatch,
  unseen: readonly TextPatch[],
): void {
  const [first, end] = mapSelection(from, from + deleted, unseen, false);
  const ranges: [from: number, to: number][] = [];
  let start = first;
  for (const patch of unseen) {
    if (patch.at < start || patch.at >= end || patch.inserted === "") continue;
    ranges.unshift([start, patch.at]);
    start = Math.min(end, patch.at + patch.inserted.length);
  }
  ranges.unshift([start, end]);
  ranges.forEach(([at, to], index) => text.replace(at, to - at, index === ranges.length - 1 ? inserted : ""));
}
