/**
 * Reads lines without IDs: those of page format 1, and plain text from other editors.
 *
 * IDs are derived from the terminator's CRDT identity. Opening a page therefore writes nothing, and replicas that upgrade the same
 * line independently store the same IDs.
 */
import type { NodeType, Schema } from "prosemirror-model";

import type { Attributes } from "../types.js";
import { plainType, typeOf } from "./codec.js";
import { BLOCK, idOf, isId } from "./format.js";
import type { Descriptor, NodeRecord } from "./format.js";
import type { Leaf } from "./leaves.js";
import type { Segment } from "./lines.js";

/** In format 1, the names of the tables and rows around a line. */
const TABLE_NAMES = "block:table";

/** Gives a line the ID `id`, and its ancestors either the IDs that they have in the `previous` line or new ones. */
export function withIds(
  schema: Schema,
  descriptor: Descriptor,
  id: string,
  terminator: Attributes | undefined,
  previous: Leaf | undefined,
): Descriptor {
  const [ancestors, open] = [descriptor.path.slice(0, -1), previous?.descriptor.path.slice(0, -1) ?? []];
  const [names, openNames] = [
    tableNames(schema, ancestors, terminator),
    tableNames(schema, open, previous?.end?.terminator),
  ];
  let shared = Math.min(descriptor.shared, open.length);
  for (const [depth, name] of names)
    if (name === openNames.get(depth) || name === open[depth]?.id) shared = Math.max(shared, depth + 1);
  const path = ancestors.map(({ props }, depth) => {
    const isRenamed = names.has(depth) && openNames.has(depth) && names.get(depth) !== openNames.get(depth);
    if (depth < shared && (isRenamed || !continues(schema, open[depth]!.props, props))) shared = depth;
    return { id: depth < shared ? open[depth]!.id : (names.get(depth) ?? `${id}.${depth}`), props };
  });
  return { path: [...path, { id, props: descriptor.path.at(-1)!.props }], shared, isLegacy: true };
}

/**
 * Places a line that a plain-text editor inserted inside a container, such as between two list items. `next` is the first descriptor
 * after the line. Returns `undefined` if the line is in no container.
 */
export function inContainerOf(
  schema: Schema,
  next: Descriptor | undefined,
  id: string,
  segments: readonly Segment[],
  previous: Leaf | undefined,
): Descriptor | undefined {
  if (!next || next.isLegacy) return undefined;
  const ancestors = next.path.slice(0, -1);
  const typeAt = (depth: number): NodeType | undefined => ancestors[depth] && typeOf(schema, ancestors[depth].props);
  // The lines that the next one continued may have been deleted since. This line is then before their container, not inside it.
  const open = previous?.descriptor.path.slice(0, -1) ?? [];
  let depth = 0;
  while (depth < next.shared && open[depth] && continues(schema, open[depth]!.props, ancestors[depth]!.props))
    depth += 1;
  if (segments.some((segment) => segment.id === idOf(next))) {
    // The line was split off the next one. It becomes a sibling of that block or, in a list, of its item.
    const outer = typeAt(ancestors.length - 2);
    depth = Math.max(
      depth,
      ancestors.length - Number(outer !== undefined && !outer.contentMatch.matchType(plainType(schema))),
    );
  } else if (previous && !previous.end?.terminator?.[BLOCK] && !previous.descriptor.isLegacy && previous.end) {
    depth = Math.max(depth, previous.descriptor.path.length - 1);
  }
  // A line between two cells or rows goes into the next cell.
  while (["table", "row"].includes(typeAt(depth - 1)?.spec["tableRole"] as string) && depth < ancestors.length)
    depth += 1;
  if (depth === 0) return undefined;
  return {
    path: [...ancestors.slice(0, depth), { id, props: {} }],
    shared: Math.min(depth, next.shared),
    after: previous && idOf(previous.descriptor),
  };
}

/** A container continues under another type with compatible content, as when a bullet list is numbered concurrently. */
function continues(schema: Schema, open: Attributes, next: Attributes): boolean {
  const type = typeOf(schema, next);
  return (
    open["type"] === next["type"] || (type !== undefined && typeOf(schema, open)?.compatibleContent(type) === true)
  );
}

/** The names by depth. They are ignored if their number does not fit the ancestors. */
function tableNames(
  schema: Schema,
  ancestors: readonly NodeRecord[],
  { [TABLE_NAMES]: stored }: Attributes = {},
): Map<number, string> {
  const names = Array.isArray(stored) && stored.every(isId) ? stored : [];
  const depths = ancestors.flatMap(({ props }, depth) =>
    ["table", "row"].includes(typeOf(schema, props)?.spec["tableRole"] as string) ? depth : [],
  );
  return new Map(depths.length === names.length ? depths.map((depth, i) => [depth, names[i]!]) : []);
}
