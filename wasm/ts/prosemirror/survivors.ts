import type { TextNode } from "../text.js";
import type { TextPatch } from "../types.js";
import { pathOf, tokenOf } from "./blocks.js";
import type { Block } from "./blocks.js";
import { Edits } from "./edits.js";
import { BLOCK, DELETED_IDS_MAX, ROOT } from "./format.js";
import { startOf } from "./lines.js";
import type { StoredLine } from "./lines.js";
import type { Page } from "./page.js";
import { roleOf } from "./tables.js";

/** The lines of a page before an undo. */
export interface FormerLines {
  readonly lines: readonly Block[];
  /** The line that held the character which is now at an offset. */
  readonly lineAt: (offset: number) => Block | undefined;
}

/** Runs an undo or a redo, and remembers the lines that the page had before it. */
export function traceLines(
  { blocks: { lines }, text, arrangement }: Page,
  revert: () => boolean,
): FormerLines & { isDone: boolean } {
  const ranges = lines.flatMap(
    (line) => line.extent?.segments.map((segment) => ({ line, at: startOf(segment), length: segment.length })) ?? [],
  );
  let patches: TextPatch[] | undefined = [];
  const stop = (text as TextNode).watchPatches((more) => void (patches = more && patches?.concat(more)));
  const lineAt = (offset: number): Block | undefined => {
    const old =
      patches?.reduceRight(
        (index, { at, deleted, inserted }) =>
          index < at ? index : index < at + inserted.length ? -1 : index - inserted.length + deleted,
        offset,
      ) ?? -1;
    const shown = old < 0 ? old : (arrangement?.toShown(old, "right") ?? old);
    return ranges.find(({ at, length }) => at <= shown && shown < at + length)?.line;
  };
  try {
    return { lines, lineAt, isDone: revert() };
  } finally {
    stop();
  }
}

/**
 * Whether a redo has deleted a block again, with its table or from the top level. The text that is left in `line` is then displayed as after
 * the first deletion. A terminator would hide it in a deleted cell, or bring back its deleted containers.
 */
function staysOrphan({ byId }: Page, old: Block, line: StoredLine): boolean {
  const hasLostTable = pathOf(old).some(({ id, node }) => roleOf(node.type) === "table" && !byId.has(id));
  return line.deletions.some(
    ({ ids, parent, isMove }) =>
      !isMove && (hasLostTable || parent === ROOT) && (ids.includes(old.id) || ids.length === DELETED_IDS_MAX),
  );
}

/**
 * Undoing the creation of a block removes its terminator, but not the text that others, or the app, have put in it since. That text
 * would run into the next block, so it gets its terminator back.
 */
export function keepSurvivors(page: Page, { lines: before, lineAt }: FormerLines): void {
  const indices = new Map(before.map(({ id }, index) => [id, index]));
  const edits = new Edits(page.schema, page.text);
  for (const { extent, source } of page.blocks.lines) {
    extent?.segments.forEach((segment, i) => {
      const next = extent.segments[i + 1];
      if (next ? next.line !== segment.line : extent.end) return;
      // Text that has no marker and cannot be traced is from the block before the next one.
      const traced = segment.id === undefined && segment.length > 0 ? lineAt(startOf(segment)) : undefined;
      const old =
        traced ?? before[indices.get(segment.id!) ?? (next ? (indices.get(next.id!) ?? 0) : before.length) - 1];
      const descriptor = old?.extent?.end?.terminator?.[BLOCK];
      if (!descriptor || (next && !indices.has(next.id!))) return;
      if (source?.leaf?.isLeftover && staysOrphan(page, old, segment.line)) return;
      const present = page.byId.get(old.id);
      if (!present || tokenOf(present) !== tokenOf(old))
        edits.insert(startOf(segment) + segment.length, "\n", { [BLOCK]: descriptor });
    });
  }
  edits.apply();
}
