/**
 * Reading, step 2: decides which leaf block each segment belongs to.
 *
 * A segment normally belongs to the line in which it is stored. There are two exceptions. A *stray* segment was typed at the start of a
 * block while lines were inserted at the same offset; it returns to its block. An *orphan* was typed in a block that was deleted
 * or moved concurrently; it becomes a block of its own. Other text that has lost its terminator runs into the next block, unless that
 * would take it across the edge of a table cell or disguise a copy of a moved block.
 */
import type { Schema } from "prosemirror-model";

import type { DeltaInsert } from "../types.js";
import { divideCopy, leftoverOf, rankCopies } from "./copies.js";
import { BLOCK, FIRST_LINE, ROOT, deletionsIn, idOf, isId, moveOf } from "./format.js";
import type { Deletion, Descriptor } from "./format.js";
import { inContainerOf, withIds } from "./legacy.js";
import { sliceSegment, startOf } from "./lines.js";
import type { Segment, StoredLine } from "./lines.js";
import { firstKey, hasDeletedSlot, slotOf } from "./tables.js";

/** Where a leaf block is stored. */
export interface Extent {
  readonly segments: readonly Segment[];
  /** The line whose terminator ends the block, if any does. */
  readonly end: StoredLine | undefined;
}

export interface Leaf extends Extent {
  readonly descriptor: Descriptor;
  /** For an orphan, the ID of its container. */
  readonly parent?: string | undefined;
  /** Whether it is an orphan, or the rest of a copy that lost to another move. */
  readonly isLeftover?: boolean;
}

export interface Hidden extends Extent {
  /** The mark to delete it under, if someone may still be typing in it. */
  readonly deletion?: Deletion | undefined;
}

export interface Leaves {
  readonly leaves: Leaf[];
  /** Stored content that is not displayed. The next structural edit deletes it. */
  readonly hidden: Hidden[];
  /** The lines that lost to another copy of their block. */
  readonly losers: ReadonlySet<StoredLine | undefined>;
  /** The copies that have won. */
  readonly winners: ReadonlySet<Leaf>;
  readonly deleted: ReadonlyMap<string, Deletion>;
}

/** `characterId` derives an ID from the character at an offset. */
export function resolveLeaves(
  schema: Schema,
  lines: readonly StoredLine[],
  characterId: (offset: number) => string,
): Leaves {
  const deleted = new Map<string, Deletion>();
  for (const { deletions } of lines)
    for (const deletion of deletions) for (const id of deletion.ids) deleted.set(firstKey(id), deletion);
  const [leaves, hidden]: [Leaf[], Hidden[]] = [[], []];
  const [losers, winners] = [new Set<StoredLine | undefined>(), new Set<Leaf>()];
  const used = new Map<string, Leaf>();
  const unique = (id: string): string => (used.has(id) ? unique(`${id}'${used.size}`) : id);
  const ownId = (line: StoredLine): string => {
    if (!line.descriptor.isLegacy) return idOf(line.descriptor);
    return (line.derivedId ??= characterId(line.terminator ? line.at + line.length - 1 : line.at));
  };
  const addCopy = (leaf: Leaf, [winner, loser]: readonly [Leaf, Leaf]): void => {
    const id = idOf(leaf.descriptor);
    const { repeated, extra } = divideCopy(winner, loser, id);
    const rest = extra.length > 0 ? [leftoverOf(loser, extra, unique(characterId(startOf(extra[0]!))))] : [];
    if (loser === leaf) leaves.push(...rest);
    else leaves.splice(leaves.indexOf(loser), 1, ...rest);
    if (winner === leaf) leaves.push(leaf);
    for (const shown of [winner, ...rest]) used.set(idOf(shown.descriptor), shown);
    hidden.push(
      rest[0]
        ? { segments: repeated, end: undefined }
        : { segments: repeated, end: loser.end, deletion: { ids: [id], parent: ROOT, isMove: true } },
    );
    losers.add(loser.end);
    winners.add(winner);
  };
  const add = (leaf: Leaf, index = leaves.length): void => {
    const { descriptor, segments } = leaf;
    const own = descriptor.path.at(-1)!;
    const first = used.get(own.id);
    const isEmpty = segments.every(({ length }) => length === 0);
    const copies = first && rankCopies(first, leaf);
    if (copies) return addCopy(leaf, copies);
    if (
      own.id === FIRST_LINE &&
      first?.end &&
      first === leaves.at(-1) &&
      leaf.end &&
      [first, leaf].every(startsFirstLine)
    ) {
      // Two replicas typed into the empty page.
      hidden.push({ segments: [], end: first.end });
      used.set(
        own.id,
        (leaves[leaves.length - 1] = { ...first, segments: [...first.segments, ...segments], end: leaf.end }),
      );
      return;
    }
    // Two replicas wrote the same terminator, for example by splitting at the same place. Or one ended a line whose text another carried away.
    if (isEmpty && (first || deleted.get(own.id)?.isCarried)) return void hidden.push(leaf);
    const shown = first
      ? {
          ...leaf,
          descriptor: { ...descriptor, path: [...descriptor.path.slice(0, -1), { ...own, id: unique(own.id) }] },
        }
      : leaf;
    if (first || index >= leaves.length) leaves.push(shown);
    else leaves.splice(index, 0, shown);
    used.set(idOf(shown.descriptor), shown);
  };
  let lastLines: Map<string, StoredLine> | undefined;
  const lastLineOf = (id: string): StoredLine | undefined =>
    (lastLines ??= new Map(lines.map((other) => [ownId(other), other]))).get(id);
  const endsLater = (id: string, line: StoredLine): boolean =>
    id !== ownId(line) && (lastLineOf(id)?.at ?? -1) > line.at;
  let tableParts: Set<string> | undefined;
  let copied: Set<string> | undefined;
  /** Whether a line's own text must stay apart from that of the block `first`, which has run into it. */
  const staysApart = (first: Descriptor, own: Descriptor): boolean => {
    const cell = first.path.filter(slotOf).at(-1);
    if (cell && !own.path.some(({ id }) => id === cell.id) && (!first.joined || hasDeletedSlot(first.path, deleted)))
      return true;
    return (copied ??= copiedIds(lines)).has(idOf(own));
  };
  /** Whether a segment of another block has run into a line that is hidden with its row or column. A block whose creation was undone has no line. */
  const isInForeignCell = (segment: Segment): boolean => {
    const { id, line } = segment;
    if (id === undefined || id === ownId(line) || !hasDeletedSlot(line.descriptor.path, deleted)) return false;
    const home = lastLineOf(id);
    return home ? !hasDeletedSlot(home.descriptor.path, deleted) : segment !== line.segments.at(-1);
  };
  /** The index of the next line that has a descriptor. */
  let described = 0;
  /** By block ID. A joined block stays at the `index` of its first half. */
  const strays = new Map<string, { segments: Segment[]; index: number | undefined }>();

  for (const [number, line] of lines.entries()) {
    const { segments = [], index } = strays.get(ownId(line)) ?? {};
    strays.delete(ownId(line));
    let stray: Segment[] | undefined;
    for (const segment of line.segments) {
      const { id, descriptor } = segment;
      const isTerminated = line.terminator && (segment === line.segments.at(-1) || id === ownId(line));
      const found = isTerminated ? undefined : deletionOf(segment, deleted, lastLineOf);
      const deletion = found && (deletionBeside(segment, found, (tableParts ??= tablesAndRows(lines))) ?? found);
      if (!isTerminated && id !== undefined && endsLater(id, line)) {
        if (!strays.has(id)) strays.set(id, { segments: [], index: descriptor?.joined ? leaves.length : undefined });
        (stray = strays.get(id)!.segments).push(segment);
      } else if (stray && !isTerminated && !deletion && !lastLineOf(id!)) {
        // The segment's own block was joined to the stray one.
        stray.push(segment);
      } else if (deletion || (!descriptor && isInForeignCell(segment))) {
        const previous = leaves.at(-1);
        const after = isId(deletion?.after) ? deletion.after : previous && idOf(previous.descriptor);
        const plain = { path: [{ id: characterId(startOf(segment)), props: {} }], shared: 0, after };
        add({
          segments: [segment],
          end: undefined,
          descriptor: descriptor ?? plain,
          parent: descriptor ? undefined : deletion?.parent,
          isLeftover: true,
        });
        // The terminator stays with its deleted cell.
        if (isTerminated) segments.push(sliceSegment(segment, segment.length, segment.length));
      } else segments.push(segment);
    }
    if (segments.length === 0) continue;

    let { descriptor } = line;
    const marker = segments.find(({ id }) => id !== undefined)?.descriptor;
    if (descriptor.isLegacy) {
      for (described = Math.max(described, number); described < lines.length && !lines[described]!.terminator?.[BLOCK];)
        described += 1;
      const id = unique(ownId(line));
      const inside =
        described > number
          ? inContainerOf(schema, lines[described]?.descriptor, id, segments, leaves.at(-1))
          : undefined;
      descriptor = inside ?? withIds(schema, descriptor, id, line.terminator, leaves.at(-1));
    } else if (marker && idOf(marker) !== idOf(descriptor) && !used.has(idOf(marker))) {
      const start = segments.findIndex(({ id }) => id === ownId(line));
      if (start > 0 && staysApart(marker, descriptor))
        add({ segments: segments.splice(0, start), end: undefined, descriptor: marker }, index);
      // Concurrent splits and joins compete for one terminator, but each block has its own start. One in a deleted cell would hide the line.
      else if (!hasDeletedSlot(marker.path, deleted)) descriptor = marker;
    }
    add({ segments, end: line.terminator && line, descriptor }, index);
  }
  return { leaves, hidden, losers, winners, deleted };
}

const startsFirstLine = ({ segments: [first] }: Leaf): boolean => first?.id === FIRST_LINE && first.length > 0;

/** The IDs of the blocks that are stored more than once because of a move. */
function copiedIds(lines: readonly StoredLine[]): Set<string> {
  const [tokens, copied] = [new Map<string, string | undefined>(), new Set<string>()];
  for (const { descriptor } of lines) {
    const { id, props } = descriptor.path.at(-1)!;
    const token = moveOf(props)?.[1];
    if (tokens.has(id) && tokens.get(id) !== token) copied.add(id);
    tokens.set(id, token);
  }
  return copied;
}

/** The deletion that removed a segment's terminator. Without one, another kind of editor joined the lines on purpose. */
function deletionOf(
  { id, descriptor, pieces }: Segment,
  deleted: ReadonlyMap<string, Deletion>,
  lastLineOf: (id: string) => StoredLine | undefined,
): Deletion | undefined {
  const named = deleted.get(id ?? "") ?? deleted.get(descriptor?.joined ?? "");
  // A moved block without a terminator has lost it since the move. Only the segment's own marks then say whether it is an orphan.
  const isOutdated = named?.isMove && deleted.has(id!) && !lastLineOf(id!);
  if (!isOutdated && (named || (id !== undefined && !descriptor))) return named;
  return deletionsOn(pieces[0])[0];
}

/** The mark of a deleted row or column can also cover text that was typed beside the table. Such text must not be hidden with the cells. */
function deletionBeside(
  { id, pieces }: Segment,
  deletion: Deletion,
  tableParts: ReadonlySet<string>,
): Deletion | undefined {
  if (!tableParts.has(deletion.parent)) return undefined;
  const others = pieces.flatMap(deletionsOn).filter(({ parent }) => !tableParts.has(parent));
  // The mark on the gap before a table has no IDs. It also covers what was typed at the start of the first cell, which has a start marker.
  return others.find(({ ids }) => ids.length > 0) ?? (id === undefined ? others[0] : undefined);
}

const deletionsOn = (piece: DeltaInsert | undefined): Deletion[] => deletionsIn(piece?.attributes);

const tablesAndRows = (lines: readonly StoredLine[]): Set<string> =>
  new Set(
    lines.flatMap(({ descriptor: { path } }) => path.flatMap(({ id }, depth) => (slotOf(path[depth + 1]) ? id : []))),
  );
