/**
 * Reads the copies of a block that several users moved at once, if an older client wrote one of them without a link.
 *
 * A move deletes a block's lines and writes them elsewhere under the same IDs, with a {@link Move} among their properties. Of the lines
 * that share an ID, the latest move is displayed. Another copy is hidden, except for the words that only it contains.
 */
import type { Value } from "../types.js";
import { addedRanges } from "./align.js";
import { COPY, MOVE, moveOf } from "./format.js";
import type { Move } from "./format.js";
import type { Extent, Leaf } from "./leaves.js";
import { sliceSegment } from "./lines.js";
import type { Segment } from "./lines.js";
import { slotOf } from "./tables.js";
import { digest } from "./values.js";

const moveOfLeaf = ({ descriptor }: Leaf): Move | undefined => moveOf(descriptor.path.at(-1)!.props);

export const isLinked = ({ segments, end }: Extent): boolean =>
  Boolean(end?.terminator![COPY]) || segments.some(({ pieces }) => pieces.some(({ attributes }) => attributes?.[COPY]));

/** The stored text of a block, with U+FFFC for an inline node. */
export const storedText = ({ segments }: Pick<Extent, "segments">): string =>
  segments
    .map(({ pieces }) => pieces.map(({ insert }) => (typeof insert === "string" ? insert : "\ufffc")).join(""))
    .join("");

/** Of two leaves with one ID in text order, the one to display and then the other. Returns `undefined` unless a move without a link made a copy. */
export function rankCopies(first: Leaf, second: Leaf): [winner: Leaf, loser: Leaf] | undefined {
  const [a, b] = [moveOfLeaf(first), moveOfLeaf(second)];
  if (a?.[1] === b?.[1] || (isLinked(first) && isLinked(second))) return undefined;
  return (b?.[0] ?? 0) > (a?.[0] ?? 0) ? [second, first] : [first, second];
}

/** Divides the losing copy into what the winner also displays, and the rest. */
export function divideCopy(winner: Leaf, loser: Leaf, id: string): { repeated: Segment[]; extra: Segment[] } {
  const [shown, text] = [storedText(winner), storedText(loser)];
  const hasStart = ({ segments }: Leaf): boolean => segments.some((segment) => segment.id === id);
  // A join puts the moved block's descriptor on the next terminator. After an undo of the move, that line holds only the next block's text.
  const isRestOfJoin = winner.descriptor.joined !== undefined && !hasStart(winner);
  // A line without its own start marker or terminator is text that was typed in the block, and not a copy of it.
  if (!loser.end || !hasStart(loser) || isRestOfJoin)
    return { repeated: [], extra: loser.segments.filter(({ length }) => length > 0) };
  const move = moveOfLeaf(winner);
  const clock = moveOfLeaf(loser)?.[0];
  const [isOlder, wasCopied] = [move?.[0] !== clock, move?.[2] === digest(text)];
  if (wasCopied && !isOlder) return { repeated: [...loser.segments], extra: [] };
  let hunks = addedTo(shown, text, moveOfLeaf(loser)?.[2]);
  const common = hunks.reduce((length, [from, to]) => length - (to - from), text.length);
  // A winner that lacks most of the text it copied may be what a concurrent edit has kept of an undone move. The older line is then the only copy.
  if (wasCopied && common * 2 >= text.length) return { repeated: [...loser.segments], extra: [] };
  // An older line that has little in common with the winner is displayed whole. One that was split off, or whose move was undone, may
  // hold nothing but new text, so it must resemble all of the winner and not only a part.
  const mayBeNew = (clock ?? 0) < 0 || loser.segments.some(({ descriptor }) => descriptor);
  if (isOlder && (wasCopied || common * 2 < (mayBeNew ? shown.length : Math.min(shown.length, text.length))))
    hunks = [[0, text.length]];
  const [repeated, extra]: [Segment[], Segment[]] = [[], []];
  let end = 0;
  for (const [from, to] of [...hunks, [text.length, text.length] as const]) {
    repeated.push(...slice(loser.segments, end, from));
    extra.push(...slice(loser.segments, from, (end = to)));
  }
  return { repeated, extra };
}

/** The search for the copied text is quadratic, so a longer block is only compared by words. */
const SEARCHED_MAX = 1_000;

/**
 * The ranges of a losing copy's `text` that `shown` lacks. A comparison by words misses a word that the winner has extended. But the digest
 * proves which text the loser's move `copied`, if the text has since grown at one end only. The winner may contain all of it.
 */
function addedTo(shown: string, text: string, copied: number | undefined): [from: number, to: number][] {
  const ranges = addedRanges(shown, text);
  if (copied === undefined || ranges.length === 0 || text.length > SEARCHED_MAX) return ranges;
  for (let length = 1; length <= text.length; length += 1) {
    for (const start of [0, text.length - length]) {
      const end = start + length;
      const at = digest(text.slice(start, end)) === copied ? shown.indexOf(text.slice(start, end)) : -1;
      if (at < 0 || !ranges.some(([from, to]) => Math.max(from, start) < Math.min(to, end))) continue;
      const later = addedRanges(shown.slice(at + length), text.slice(end)).map(([from, to]): [number, number] => [
        end + from,
        end + to,
      ]);
      return [...addedRanges(shown.slice(0, at), text.slice(0, start)), ...later];
    }
  }
  return ranges;
}

function slice(segments: readonly Segment[], from: number, to: number): Segment[] {
  let start = 0;
  return segments.flatMap((segment) => {
    const [first, last] = [Math.max(0, from - start), Math.min(segment.length, to - start)];
    start += segment.length;
    return first < last ? sliceSegment(segment, first, last) : [];
  });
}

/** The `extra` words of a losing copy as a block with a new ID, outside the containers that were moved with it. */
export function leftoverOf(loser: Leaf, extra: readonly Segment[], id: string): Leaf {
  const { descriptor } = loser;
  const token = moveOfLeaf(loser)?.[1];
  const ancestors = descriptor.path
    .slice(0, -1)
    .filter(({ props }) => token === undefined || moveOf(props)?.[1] !== token);
  // A table holds nothing but rows, and a row nothing but cells.
  while (ancestors.length > 0 && slotOf(descriptor.path[descriptor.path.indexOf(ancestors.at(-1)!) + 1]))
    ancestors.pop();
  // The type of a cell's line may require a table around it.
  const hasLeftTable = descriptor.path.some(slotOf) && !ancestors.some(slotOf);
  const props: Record<string, Value> = hasLeftTable
    ? {}
    : Object.fromEntries(Object.entries(descriptor.path.at(-1)!.props).filter(([name]) => name !== MOVE));
  // The winner has the block's `id` attribute. An editor would renew a repeated one, and so store the words before an older client can carry them over.
  if (typeof props["@id"] === "string") props["@id"] = id;
  return {
    ...loser,
    segments: extra,
    descriptor: { ...descriptor, path: [...ancestors, { id, props }] },
    isLeftover: true,
  };
}
