/** Computes what a document would contain after a write, without making the write. */
import type { AnyNode } from "../node.js";
import type { DocSnapshot, TreeNode } from "../types.js";
import type { Path } from "./validator.js";

export interface Prediction<T = DocSnapshot> {
  readonly content: T;
  /** Where the changed container is in `content`. */
  readonly path: Path;
}

/** `content` with `snapshot` in the place of a container. It is `undefined` if the container's list element or tree node was deleted. */
export function predict(
  content: DocSnapshot,
  node: AnyNode,
  snapshot: unknown,
  path: Path = [],
): Prediction | undefined {
  const { outer, key = "" } = node;
  if (outer === undefined) return { content: { ...content, [key]: snapshot } as DocSnapshot, path: [key, ...path] };
  if (outer.kind === "map") return predict(content, outer, { ...outer.toJSON(), [key]: snapshot }, [key, ...path]);
  if (outer.kind === "list") {
    const { index } = node;
    return index < 0
      ? undefined
      : predict(content, outer, withElement(outer.toJSON(), index, snapshot), [index, ...path]);
  }
  const tree = withData(outer.toJSON(), key, snapshot);
  return tree && predict(content, outer, tree.content, [...tree.path, ...path]);
}

/** A value as the document returns it, in which a `bigint` of the safe range is a number. The write itself refuses a circular value. */
export function asStored(value: unknown, ancestors: readonly unknown[] = []): unknown {
  if (typeof value === "bigint") return Number.isSafeInteger(Number(value)) ? Number(value) : value;
  if (typeof value !== "object" || value === null || ancestors.includes(value)) return value;
  const convert = (part: unknown): unknown => asStored(part, [...ancestors, value]);
  if (Array.isArray(value)) return value.map(convert);
  return Object.getPrototypeOf(value) === Object.prototype
    ? Object.fromEntries(Object.entries(value).map(([key, part]) => [key, convert(part)]))
    : value;
}

function withElement<T>(list: readonly T[], index: number, element: T): T[] {
  return list.map((old, at) => (at === index ? element : old));
}

function withData(
  nodes: readonly TreeNode<unknown>[],
  id: string,
  data: unknown,
): Prediction<TreeNode<unknown>[]> | undefined {
  for (const [index, node] of nodes.entries()) {
    if (node.id === id) return { content: withElement(nodes, index, { ...node, data }), path: [index, "data"] };
    const inner = withData(node.children, id, data);
    if (inner)
      return {
        content: withElement(nodes, index, { ...node, children: inner.content }),
        path: [index, "children", ...inner.path],
      };
  }
  return undefined;
}
