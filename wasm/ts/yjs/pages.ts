/** The part of `driftwood-sync/yjs` that needs ProseMirror. It is loaded on demand. */
import type { Schema } from "prosemirror-model";

import { DriftwoodError } from "../error.js";
import { Page } from "../prosemirror/page.js";
import { tidy } from "../prosemirror/tidy.js";
import type { TextNode } from "../text.js";
import type { DocText } from "../types.js";
import { locateOriginals } from "./copies.js";
import { followBlocks } from "./pages/copies.js";
import { readGrid } from "./pages/grid.js";
import { PageMerger } from "./pages/merge.js";
import { Moves } from "./pages/moves.js";
import { emptyOutline, readOutline } from "./pages/outline.js";
import { shapePage } from "./pages/shape.js";
import { storePage, withStored } from "./pages/store.js";
import type { Run } from "./run.js";
import type { Shared } from "./source.js";
import type { PageSchema, YjsPath } from "./types.js";

export { exportPage } from "./pages/export.js";

/** Merges an XML fragment of y-prosemirror into a page. `text` belongs to a draft. */
export function mergePage(run: Run, fragment: Shared, text: DocText, schema: PageSchema, path: YjsPath): void {
  const page = new Page(schema as Schema, text);
  (text as TextNode).watchPatches((patches) => page.invalidate(patches));
  tidy(page);
  const stored = readOutline(run, page);
  // An exact pass builds the page as a first import does, and then keeps what the stored page has of it.
  const outline = run.isExact ? emptyOutline(page) : stored;
  locateOriginals(run, outline.glyphs);
  const merger = new PageMerger(run, outline);
  merger.mergeFragment(fragment, path);
  const grids = new Map([...merger.tables].map(([table, element]) => [table, readGrid(run, outline, table, element)]));
  followBlocks(run, outline, new Moves(run, outline, grids, path), path);
  if (text.length === 0 && !outline.root.blocks.next && !outline.root.glyphs.next) return;
  try {
    const shape = shapePage(run, outline.root, grids, path);
    const located = run.isExact ? { ...withStored(shape, stored, merger.replaced), block: stored.root.block } : shape;
    storePage(run, page, located, path);
  } catch (cause) {
    if (!(cause instanceof DriftwoodError) || cause.code === "PANIC") throw cause;
    throw new DriftwoodError(
      cause.code,
      `the page ${JSON.stringify(path)} could not be stored, so nothing was imported: ${cause.message}`,
      { cause },
    );
  }
}

export const positionAt = (schema: PageSchema, text: DocText, offset: number): number =>
  new Page(schema as Schema, text).positionAt(offset);
