/**
 * Turns the changes of a page's text into decorations of the newer page. Deleted content is taken from the older page, so that it
 * keeps its formatting. A moved block is a deletion and an insertion, as it is in the text.
 */
import { Fragment, type Node } from "prosemirror-model";
import { Decoration } from "prosemirror-view";

import { DriftwoodError } from "../error.js";
import { bisect, type Block, pathOf } from "../prosemirror/blocks.js";
import { BLOCK, COPY, DELETED, parseRegisterName, START, VERBATIM } from "../prosemirror/format.js";
import { startOf } from "../prosemirror/lines.js";
import { within } from "../prosemirror/pairing.js";
import { Page, positionIn } from "../prosemirror/page.js";
import type { DocText } from "../types.js";
import { contentWidget } from "./content-widget.js";
import { appearanceOf, type DiffOptions, elementOf, PILCROW, type TextVersionChange } from "./text-changes.js";

/** The options of `showDiff` for a page. */
export interface PageDiffOptions extends DiffOptions {
  /** The text in the version `from`. It is `undefined` if the changes start at an empty document. */
  readonly before: DocText | undefined;
}

/** The part of a line that a range of the text covers, as document positions. */
interface Part {
  readonly line: Block;
  from: number;
  to: number;
  hasTerminator: boolean;
}

/** Finds the displayed lines that hold a range of the text. After merges, their order may differ from the text's. */
class LineIndex {
  /** A run of a line's characters, or its terminator. `inLine` counts the line's characters before it. */
  readonly #spans: { start: number; end: number; line: Block; inLine: number; isTerminator: boolean }[] = [];

  constructor(readonly page: Page) {
    for (const line of page.blocks.lines) {
      let inLine = 0;
      for (const segment of line.extent?.segments ?? []) {
        if (segment.length > 0)
          this.#spans.push({
            start: startOf(segment),
            end: startOf(segment) + segment.length,
            line,
            inLine,
            isTerminator: false,
          });
        inLine += segment.length;
      }
      const last = line.extent?.end;
      if (last)
        this.#spans.push({
          start: last.at + last.length - 1,
          end: last.at + last.length,
          line,
          inLine,
          isTerminator: true,
        });
    }
    const stored = page.arrangement?.pairs;
    const shown = stored ? this.#spans.splice(0) : [];
    for (const span of shown) {
      for (const { a, b, length } of within(stored!, span.start, span.end))
        this.#spans.push({ ...span, start: b, end: b + length, inLine: span.inLine + a - span.start });
    }
    this.#spans.sort((a, b) => a.start - b.start);
  }

  parts(from: number, to: number): Part[] {
    const parts: Part[] = [];
    for (
      let i = bisect(this.#spans, ({ end }) => end > from);
      i < this.#spans.length && this.#spans[i]!.start < to;
      i++
    ) {
      const { start, end, line, inLine, isTerminator } = this.#spans[i]!;
      const position = (offset: number): number => positionIn(line, inLine + (isTerminator ? 0 : offset - start));
      const part = {
        line,
        from: position(Math.max(from, start)),
        to: position(Math.min(to, end)),
        hasTerminator: isTerminator,
      };
      const previous = parts.at(-1);
      if (previous?.line === line && previous.to === part.from)
        Object.assign(previous, { to: part.to, hasTerminator: isTerminator });
      else parts.push(part);
    }
    return parts;
  }
}

export function decoratePage(
  page: Page,
  changes: readonly TextVersionChange[],
  options: PageDiffOptions,
): Decoration[] {
  const lines = new LineIndex(page);
  const oldLines = options.before && new LineIndex(new Page(page.schema, options.before));
  const oldContent = options.before?.toString();
  /** The offset in the newer text minus that in the older one. */
  let shift = 0;
  /** Orders the widgets at one position. A negative side puts them before inserted text. */
  let side = Number.MIN_SAFE_INTEGER;
  const formatted = new Set<string>();
  return changes.flatMap((change) => {
    const appearance = appearanceOf(change, options);
    const inline = ({ from, to }: Part): Decoration =>
      Decoration.inline(from, to, { nodeName: appearance.nodeName, ...appearance.attributes });
    const pilcrow = (position: number): Decoration =>
      Decoration.widget(position, (view) => elementOf(view.dom.ownerDocument, appearance, PILCROW), {
        side: side++,
        marks: [],
      });
    const { start } = change;

    if (change.kind === "format") {
      // The change of a block is reported for its terminator.
      const whole = ({ line, ...part }: Part): Part => ({
        ...part,
        line,
        from: line.pos + 1,
        to: line.pos + line.node.nodeSize - 1,
      });
      const parts = lines
        .parts(start, change.end)
        .map((part) => (change.name === BLOCK ? whole(part) : part))
        .filter((part) => part.to > part.from && isVisibleFormat(change.name, part.line, oldLines?.page));
      // One edit may change several marks of the same range.
      return parts
        .filter(({ from, to }) => !formatted.has(`${from} ${to}`) && formatted.add(`${from} ${to}`))
        .map(inline);
    }

    if (change.kind === "insert") {
      shift += change.value.length;
      const parts = lines.parts(start, start + change.value.length);
      const marked = parts.flatMap((part) => {
        const { pos, node } = part.line;
        if (node.isLeaf) return Decoration.node(pos, pos + node.nodeSize, { ...appearance.attributes });
        return part.to > part.from ? inline(part) : [];
      });
      return marked.length > 0 ? marked : parts.map(({ from }) => pilcrow(from));
    }

    const oldStart = start - shift;
    shift -= change.removed.length;
    if (!oldLines || !oldContent?.startsWith(change.removed, oldStart)) {
      throw new DriftwoodError(
        "INVALID_ARGUMENT",
        "the changes do not start at this text; take `before` from the version that diff() got as `from`",
      );
    }
    const parts = oldLines.parts(oldStart, oldStart + change.removed.length);
    const pieces = deletedPieces(parts, oldLines.page.doc);
    const position = page.positionAt(start);
    if (pieces.length === 0) return parts.length > 0 ? pilcrow(position) : [];
    return pieces.map((piece, index) => {
      const [hasTextBefore, hasTextAfter] = [
        index > 0 && pieces[0] instanceof Fragment,
        index < pieces.length - 1 && pieces.at(-1) instanceof Fragment,
      ];
      const at =
        piece instanceof Fragment
          ? position
          : placeBlock(page.doc, position, piece, {
              before: !hasTextBefore && start < options.after.length,
              after: !hasTextAfter,
            });
      return contentWidget(at, piece, appearance, { side: side++ });
    });
  });
}

/** Whether a changed mark changes the display. Splits and joins change descriptors too, and an older relay reports every structural mark. */
function isVisibleFormat(name: string, line: Block, old: Page | undefined): boolean {
  if (name === START || name === COPY || name === VERBATIM || name.startsWith(DELETED)) return false;
  if (name !== BLOCK && !parseRegisterName(name)) return true;
  const before = old?.byId.get(line.id);
  if (before === undefined) return false;
  const [was, is] = [pathOf(before), pathOf(line)];
  return was.length !== is.length || was.some(({ node }, depth) => !node.sameMarkup(is[depth]!.node));
}

/** The deleted content: the outermost blocks that were deleted whole, and fragments of the other lines. */
function deletedPieces(parts: readonly Part[], doc: Node): (Node | Fragment)[] {
  const whole = new Set<Block>();
  for (const [index, { line, from, to, hasTerminator }] of parts.entries()) {
    // A deletion of lines takes either their own terminators, or those before them.
    if (line.parent && to - from === line.node.content.size && (hasTerminator || index > 0)) whole.add(line);
  }
  // The loop also visits the parents that it adds.
  for (const { parent } of whole)
    if (parent?.parent && !whole.has(parent) && parent.children.every((child) => whole.has(child))) whole.add(parent);
  const pieces = new Set<Block | Fragment>();
  for (const { line, from, to } of parts) {
    if (whole.has(line)) pieces.add(pathOf(line).find((block) => whole.has(block))!);
    else if (to > from) pieces.add(doc.slice(from, to).content);
  }
  return [...pieces].map((piece) => (piece instanceof Fragment ? piece : piece.node));
}

/** Moves a position at the edge of a textblock outwards, to the first parent in which `block` can stand. */
function placeBlock(doc: Node, position: number, block: Node, allowed: { before: boolean; after: boolean }): number {
  const $position = doc.resolve(position);
  if (!$position.parent.inlineContent || $position.depth === 0) return position;
  const isBefore = allowed.before && $position.parentOffset === 0;
  if (!isBefore && !(allowed.after && $position.parentOffset === $position.parent.content.size)) return position;
  const beside = (depth: number): number => (isBefore ? $position.before(depth) : $position.after(depth));
  for (let depth = $position.depth; depth > 0; depth--) {
    const [parent, index] = [$position.node(depth - 1), $position.index(depth - 1) + Number(!isBefore)];
    if (parent.canReplaceWith(index, index, block.type)) return beside(depth);
    if (index !== (isBefore ? 0 : parent.childCount)) break;
  }
  return beside($position.depth);
}
