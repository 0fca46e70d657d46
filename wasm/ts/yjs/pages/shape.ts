/** Importing a page, step 3: drops what Yjs has deleted, and makes the rest fit the schema without losing text. */
import { type ContentMatch, Fragment } from "prosemirror-model";

import { roleOf } from "../../prosemirror/tables.js";
import type { Id } from "../ids.js";
import type { Run } from "../run.js";
import type { YjsPath } from "../types.js";
import type { Grid } from "./grid.js";
import type { Branch } from "./outline.js";
import { alignColumns } from "./table-layout.js";
import { joinCells } from "./tables.js";
import { filler, hasContent, type Shape } from "./tree.js";

export function shapePage(run: Run, root: Branch, grids: ReadonlyMap<Branch, Grid>, path: YjsPath): Shape {
  const [page] = prune(run, root, undefined, grids, path);
  const misfits = fit(run, page, path);
  for (let misfit = misfits.shift(); misfit; misfit = misfits.shift()) {
    const host = page.children.at(-1);
    if (host?.children.length && fitting(host.markup.type.contentMatch, misfit)) {
      host.children.push(misfit);
      if (fit(run, host, path).length === 0) continue;
    }
    if (misfit.children.length === 0)
      run.report(
        misfit.path ?? path,
        "NOT_IN_SCHEMA",
        `the schema has no place for this "${misfit.markup.type.name}", so it was left out`,
      );
    page.children.push(...misfit.children);
    misfits.unshift(...fit(run, page, path));
  }
  return page;
}

/** Returns a branch without its deleted content, and whether it has lost any. A deleted block stays if it holds Driftwood's edits. */
function prune(
  run: Run,
  branch: Branch,
  id: Id | undefined,
  grids: ReadonlyMap<Branch, Grid>,
  pagePath: YjsPath,
): [shape: Shape, hasLost: boolean] {
  const { markup, block, path } = branch;
  const all = branch.glyphs.slots();
  // A moved block survives its deletion, unless Yjs has copied its text.
  const survives = branch.wasMoved && run.removed.has(id) && !all.some((slot) => run.matched.has(slot.id));
  const isDeleted = (item: Id | undefined): boolean => (!survives && run.removed.has(item)) || run.withheld.has(item);
  const [glyphs, children] = [all.filter((slot) => !isDeleted(slot.id) && !slot.value.isDropped), [] as Shape[]];
  let hasLost = glyphs.length < all.length;
  let previous: Branch | undefined;
  for (const slot of branch.blocks.slots()) {
    const [child, hasChildLost] = prune(run, slot.value, slot.id, grids, pagePath);
    hasLost ||= hasChildLost || child.isRemoved === true;
    const isEmpty = child.markup.isLeaf || !(hasContent(child) || holdsLiveElement(child));
    const isGone = (child.isRemoved && isEmpty) || (hasChildLost && isHollow(child));
    if (previous?.successor === slot.value) children.push(joinCells(run, children.pop()!, child));
    else if (!isGone || roleOf(child.markup.type) === "cell") children.push(child);
    previous = slot.value;
  }
  if (survives && glyphs.length > 0) {
    run.report(
      pagePath,
      "CONFLICT",
      `the "${markup.type.name}" at position ${block!.pos} was deleted in Yjs, but stays because it was moved in Driftwood`,
    );
  } else if (run.removed.has(id) && glyphs.length > 0 && !hasLost && run.erased.size > 0)
    run.reportSkippedDeletion(pagePath);
  // A split or a wrap in Driftwood puts imported content into a block that Yjs does not know.
  const isRemoved =
    run.removed.has(id) ||
    run.withheld.has(id) ||
    (hasLost && (id === undefined ? roleOf(markup.type) !== "cell" : run.source.deleted.has(id))) ||
    (run.added.has(id) && glyphs.length === 0 && all.some((slot) => run.withheld.has(slot.id)));
  const shape: Shape = { markup, children, glyphs, id, block, path, isRemoved };
  if (roleOf(markup.type) === "table") alignColumns(run, shape, grids.get(branch), path ?? pagePath);
  return [shape, hasLost];
}

/** Whether the deletions of both sides together have left a container without the children that it needs. */
function isHollow({ markup: { type }, children }: Shape): boolean {
  if (roleOf(type) === "table") return children.every((row) => row.children.length === 0);
  return !type.inlineContent && children.length === 0 && !type.contentMatch.validEnd;
}

const holdsLiveElement = ({ children }: Shape): boolean =>
  children.some((child) => child.path !== undefined || holdsLiveElement(child));

/** Makes the content of a shape valid, and returns the blocks that have no place in it. Its parent takes them next. */
function fit(run: Run, shape: Shape, pagePath: YjsPath): Shape[] {
  const { type } = shape.markup;
  let match = type.contentMatch;
  if (type.inlineContent) {
    shape.glyphs = shape.glyphs.filter(({ isNew, value: { insert } }, i, all) => {
      const own = typeof insert === "string" ? type.schema.nodes["text"]! : insert.type;
      const next =
        match.matchType(own) ??
        (own.isText && match !== type.contentMatch && typeof all[i - 1]?.value.insert === "string" ? match : null);
      if (!next && isNew)
        run.report(
          shape.path ?? pagePath,
          "NOT_IN_SCHEMA",
          `a "${type.name}" cannot hold a "${own.name}", so that was left out`,
        );
      match = next ?? match;
      return next !== null || !isNew;
    });
    return [];
  }
  const [pending, children, misfits]: [Shape[], Shape[], Shape[]] = [shape.children.reverse(), [], []];
  for (let child = pending.pop(); child; child = pending.pop()) {
    const [last, fits] = [children.at(-1), match.matchType(child.markup.type) !== null];
    if (!fits && !shape.block && shape.path)
      run.report(
        child.path ?? pagePath,
        "NOT_IN_SCHEMA",
        `the schema allows no "${child.markup.type.name}" here, so it was moved or wrapped`,
      );
    if (!fits && last?.markup.type === child.markup.type && child.children.length > 0) {
      last.children.push(...child.children);
      pending.push(...fit(run, last, pagePath).reverse());
      continue;
    }
    // Wrapping a paragraph in a cell would change the table's grid.
    const placed = fits ? [child] : ["table", "row"].includes(roleOf(type)!) ? undefined : fitting(match, child);
    if (!placed) misfits.push(child);
    for (const part of placed ?? []) {
      children.push(part);
      match = match.matchType(part.markup.type)!;
      pending.push(...fit(run, part, pagePath).reverse());
    }
  }
  shape.children = [...children, ...(match.fillBefore(Fragment.empty, true)?.content.map(filler) ?? [])];
  return misfits;
}

/** A block with the siblings before it, or else the wrappers, that it needs at `match`. */
function fitting(match: ContentMatch, shape: Shape): Shape[] | undefined {
  const before = match.fillBefore(Fragment.from(shape.markup));
  if (before) return [...before.content.map(filler), shape];
  const wrapped = match
    .findWrapping(shape.markup.type)
    ?.reduceRight<Shape>((inner, type) => ({ markup: type.create(), children: [inner], glyphs: [] }), shape);
  return wrapped && [wrapped];
}
