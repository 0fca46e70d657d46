/** Removes from an edit what a document cannot store, so that the rest of it is kept. */
import { Fragment } from "prosemirror-model";
import type { Node } from "prosemirror-model";
import { Transform } from "prosemirror-transform";

import { DriftwoodError, asDriftwoodError } from "../error.js";
import type { Hunk } from "../text-diff.js";
import { changedRange, oldPosition } from "./align.js";
import { LONE_SURROGATE, VALUE_BYTES_MAX, asValue, checkSize } from "./values.js";

/** Leaves room in a descriptor for IDs and ancestors. */
const NODE_BYTES_MAX = VALUE_BYTES_MAX - 2_048;

/** Returns the steps that make `doc` storable, and calls `report` for each loss. `hunks` relate `doc` to `before`. */
export function sanitize(
  before: Node,
  doc: Node,
  hunks: readonly Hunk[],
  report: (error: DriftwoodError) => void,
): Transform {
  const fixes = new Transform(doc);
  const rejects = (value: unknown, what: string): boolean => {
    const problem = problemWith(value);
    if (problem) report(new DriftwoodError(problem.code, `${what} was not stored: ${problem.message}`));
    return problem !== undefined;
  };
  for (const [name, value] of Object.entries(doc.attrs)) {
    if (value !== before.attrs[name] && rejects(value, `page attribute "${name}"`))
      fixes.setDocAttribute(name, before.attrs[name]);
  }
  const { fromB, toB } = changedRange(before, doc, 0, Object.is);
  const replacements: [from: number, to: number, content: Fragment | Node][] = [];
  doc.nodesBetween(fromB, toB, (node, pos) => {
    const end = pos + node.nodeSize;
    for (const mark of node.marks) {
      if (!rejects(mark.attrs, `mark "${mark.type.name}"`)) continue;
      if (node.isText) fixes.removeMark(pos, end, mark);
      else fixes.removeNodeMark(pos, mark);
    }
    if (node.isText) {
      if (!LONE_SURROGATE.test(node.text!)) return false;
      report(new DriftwoodError("SPLIT_SURROGATE", "half a surrogate pair was replaced with U+FFFD"));
      replacements.push([
        pos,
        end,
        node.type.schema.text(
          node.text!.replace(new RegExp(LONE_SURROGATE, "gu"), "\ufffd"),
          fixes.doc.nodeAt(pos)!.marks,
        ),
      ]);
      return false;
    }
    const value: unknown = node.isInline ? [node.attrs, node.content.toJSON()] : node.attrs;
    if (!problemWith(value)) return node.isBlock;
    const was = oldPosition(hunks, pos);
    const old = was !== undefined && before.nodeAt(was)?.type === node.type ? before.nodeAt(was) : undefined;
    if (node.isInline ? old?.eq(node) : old?.sameMarkup(node)) return node.isBlock;
    if (node.isInline || node.isLeaf) {
      rejects(value, `${old ? "a change to node" : "node"} "${node.type.name}"`);
      replacements.push([pos, end, old ?? Fragment.empty]);
      return false;
    }
    for (const [name, attribute] of Object.entries(node.attrs)) {
      if (rejects(attribute, `attribute "${name}" of node "${node.type.name}"`))
        fixes.setNodeAttribute(pos, name, old?.attrs[name] ?? node.type.spec.attrs?.[name]?.default ?? null);
    }
    return true;
  });
  for (const replacement of replacements.reverse()) fixes.replaceWith(...replacement);
  return fixes;
}

function problemWith(value: unknown): DriftwoodError | undefined {
  try {
    checkSize(asValue(value), NODE_BYTES_MAX);
    return undefined;
  } catch (error) {
    return asDriftwoodError(error);
  }
}
