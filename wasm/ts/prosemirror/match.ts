/**
 * Writing, step 1: decides which characters, terminators and blocks of the page an edited document keeps.
 *
 * A block's identity follows its first surviving character, and its terminator follows the last. Enter at either end of a block therefore
 * inserts a whole line and leaves the block untouched.
 */
import { oldPosition } from "./align.js";
import { endOffset, startOffset } from "./blocks.js";
import type { Block, Blocks } from "./blocks.js";
import { plainType } from "./codec.js";
import { matchRuns, storedRuns } from "./runs.js";
import type { Run, StoredRun } from "./runs.js";
import { mergedCells } from "./table-merges.js";
import type { Change } from "./table-moves.js";
import { roleOf } from "./tables.js";

export interface Matching {
  /** For each new block, the old one whose identity it keeps. */
  readonly old: Map<Block, Block>;
  /** For each new line, the old one whose terminator it keeps. */
  readonly terminators: Map<Block, Block>;
  /** For each new block that is a copy of a deleted one, that block. */
  readonly moved: Map<Block, Block>;
  /** For each old cell that was merged with others, the new cell. */
  merged: ReadonlyMap<Block, Block>;
  /** The content of the new and the old lines that changed. */
  readonly edited: Map<Block, Run[]>;
  readonly replaced: Map<Block, StoredRun[]>;
}

/** `discarded` lines are written anew instead of being kept. */
export function match(
  before: Blocks,
  after: Blocks,
  hunks: readonly Change[],
  discarded: ReadonlySet<Block>,
): Matching {
  const matching: Matching = {
    old: new Map([[after.root, before.root]]),
    terminators: new Map(),
    moved: new Map(),
    merged: new Map(),
    edited: new Map(),
    replaced: new Map(),
  };
  const { old, terminators, edited, replaced } = matching;
  const lastToken = ({ pos, node }: Block): number => pos + node.nodeSize - 1;
  const byToken = new Map<number | undefined, Block>();
  for (const block of before.all) if (!discarded.has(block)) byToken.set(block.pos, block).set(lastToken(block), block);
  const opened = (block: Block): Block | undefined => byToken.get(oldPosition(hunks, block.pos));
  const closed = (block: Block): Block | undefined => byToken.get(oldPosition(hunks, lastToken(block)));
  const taken = new Set<Block>();
  const keep = (line: Block, other: Block | undefined): boolean => {
    if (!other || taken.has(other) || other.children.length > 0) return false;
    if (other.node.type !== line.node.type && !(other.node.inlineContent && line.node.inlineContent)) return false;
    old.set(line, other);
    terminators.set(line, other);
    taken.add(other);
    return true;
  };

  const changed = after.lines.filter((line) => {
    const other = opened(line);
    return !(other === closed(line) && other?.node.content.eq(line.node.content) && keep(line, other));
  });
  for (const line of before.lines) if (!taken.has(line)) replaced.set(line, storedRuns(line));
  const stored = [...replaced].flatMap(([line, runs]) => (discarded.has(line) ? [] : runs));
  for (const line of changed) edited.set(line, matchRuns(line, hunks, stored));
  releaseScattered(before, edited);

  const { sources, users } = contributions(edited);
  for (const line of users.keys()) taken.add(line);
  const written = new Map(
    [...sources].flatMap(([{ node }, from]) =>
      from.length === 0 && node.childCount > 0 ? [[node.textContent, node] as const] : [],
    ),
  );
  // An editor may leave an empty paragraph in the place of a block that it moves. The block keeps its identity, and that paragraph is new.
  const unlessMoved = (line: Block, other: Block | undefined): Block | undefined =>
    line.node.childCount === 0 && other && written.get(other.node.textContent)?.eq(other.node) ? undefined : other;
  for (const [line, from] of sources) {
    const [first, last] = [from[0], from.at(-1)];
    if (first && users.get(first)![0] === line) old.set(line, first);
    if (last && users.get(last)!.at(-1) === line) terminators.set(line, last);
    if (!first && !keep(line, unlessMoved(line, opened(line)))) keep(line, unlessMoved(line, closed(line)));
  }
  matchContainers(after, old, opened);
  matching.merged = mergedCells(after, old);
  matchMoves(
    before,
    after,
    hunks,
    matching,
    new Set([...taken, ...sources.keys()].filter((line) => taken.has(line) || sources.get(line)!.length > 0)),
  );
  return matching;
}

/** The old lines from which each new line keeps characters, and the reverse. */
function contributions(edited: Matching["edited"]): { sources: Map<Block, Block[]>; users: Map<Block, Block[]> } {
  const [sources, users] = [new Map<Block, Block[]>(), new Map<Block, Block[]>()];
  for (const [line, runs] of edited) {
    const from: Block[] = [];
    for (const { kept } of runs) if (kept && kept.source.line !== from.at(-1)) from.push(kept.source.line);
    sources.set(line, from);
    for (const source of from) if (!users.get(source)?.push(line)) users.set(source, [line]);
  }
  return { sources, users };
}

/** A split or join needs its characters to be contiguous in the text. Those stored elsewhere are written anew. */
function releaseScattered(before: Blocks, edited: Matching["edited"]): void {
  const { sources, users } = contributions(edited);
  const restructured = [...sources].filter(
    ([, from]) => from.length > 1 || (from[0] && users.get(from[0])!.length > 1),
  );
  if (restructured.length === 0) return;
  const stretches = new Map<Block, number>();
  let [stretch, end] = [0, 0];
  for (const line of before.lines) {
    if (!line.extent) continue;
    stretches.set(line, startOffset(line.extent) === end ? stretch : (stretch += 1));
    end = endOffset(line.extent);
  }
  for (const [line, [first]] of restructured) {
    for (const run of edited.get(line)!) {
      const { kept } = run;
      if (
        kept &&
        (stretches.get(kept.source.line) !== stretches.get(first!) || kept.at < startOffset(kept.source.line.extent!))
      )
        [run.kept, run.copied] = [undefined, kept];
    }
  }
}

/** Pairs each wholly new block with an equal block that was wholly deleted. `keeping` are the lines, old and new, that share characters. */
function matchMoves(
  before: Blocks,
  after: Blocks,
  hunks: readonly Change[],
  { old, moved, merged, replaced }: Matching,
  keeping: ReadonlySet<Block>,
): void {
  if ([...replaced.keys()].every((line) => keeping.has(line))) return;
  const busy = new Set<Block>();
  const occupy = (block: Block | undefined): void => {
    for (; block && !busy.has(block); block = block.parent) busy.add(block);
  };
  for (const block of [...keeping, ...old.keys(), ...old.values()]) occupy(block);
  const keyOf = ({ node }: Block): string => `${node.type.name} ${node.nodeSize} ${node.textContent}`;
  // A cell and its content move only with their row or column, or into a merged cell.
  const isInRow = ({ parent }: Block): boolean =>
    parent !== undefined && (roleOf(parent.node.type) === "row" || isInRow(parent));
  const isCandidate = (block: Block): boolean => !busy.has(block) && !isInRow(block);
  const deleted = new Map<string, Block[]>();
  for (const block of before.all)
    if (isCandidate(block) && block.source?.stored && !deleted.get(keyOf(block))?.push(block))
      deleted.set(keyOf(block), [block]);
  const pair = (block: Block, other: Block): void => {
    moved.set(block, other);
    occupy(other);
    busy.add(block);
    block.children.forEach((child, i) => pair(child, other.children[i]!));
  };
  // One empty paragraph without an ID is like any other.
  const isEmpty = ({ node }: Block): boolean =>
    node.childCount === 0 && node.type === plainType(node.type.schema) && typeof node.attrs["id"] !== "string";
  for (const [cell, { children: copies }] of merged) {
    for (const other of cell.children) {
      const copy =
        other.source?.stored &&
        !busy.has(other) &&
        !isEmpty(other) &&
        copies.find((block) => !busy.has(block) && block.node.eq(other.node));
      if (copy) pair(copy, other);
    }
  }
  const origins = new Map(
    hunks.flatMap(({ fromB, origin }) => (origin === undefined ? [] : [[fromB, origin] as const])),
  );
  const byPosition = new Map<number | undefined, Block>(
    origins.size > 0 ? before.all.map((block) => [block.pos, block]) : [],
  );
  for (const block of after.all) {
    const origin = byPosition.get(origins.get(block.pos));
    if (origin?.source?.stored) pair(block, origin);
    if (!isCandidate(block) || isEmpty(block)) continue;
    const other = deleted.get(keyOf(block))?.find((one) => !busy.has(one) && one.node.eq(block.node));
    if (other) pair(block, other);
  }
}

function matchContainers(after: Blocks, old: Map<Block, Block>, opened: (block: Block) => Block | undefined): void {
  const containers = after.all.filter(({ children }) => children.length > 0);
  const taken = new Set<Block>();
  const keep = (block: Block, other: Block | undefined): void => {
    if (old.has(block) || !other?.parent || other.children.length === 0 || taken.has(other)) return;
    const [a, b] = [block.node.type, other.node.type];
    if (a.spec.content !== b.spec.content || roleOf(a) !== roleOf(b)) return;
    old.set(block, other);
    taken.add(other);
  };
  const keepsLineOf = (block: Block, other: Block): boolean => {
    if (block.children.length > 0) return block.children.some((child) => keepsLineOf(child, other));
    const pos = old.get(block)?.pos ?? -1;
    return other.pos < pos && pos < other.pos + other.node.nodeSize;
  };
  const followChildren = (block: Block): void => {
    for (const child of block.children) {
      followChildren(child);
      keep(block, old.get(child)?.parent);
    }
  };
  // The opening token alone is the weakest evidence: Enter at the start of a list item leaves it with the new, empty item.
  for (const block of containers) {
    const other = opened(block);
    if (other && keepsLineOf(block, other)) keep(block, other);
  }
  followChildren(after.root);
  for (const block of containers) keep(block, opened(block));
}
