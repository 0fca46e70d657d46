/** Applies a diff to a document's JSON, as the history guide specifies it. It also checks all content that the diff says is removed. */
import { expect } from "vitest";

import type { VersionChange } from "driftwood-sync/history";

/** Unlike `structuredClone`, it separates the objects that a snapshot shares. */
function copy(value) {
  if (Array.isArray(value)) return value.map(copy);
  return value?.constructor === Object
    ? Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, copy(inner)]))
    : value;
}

export function applyChanges(json: object, changes: readonly VersionChange[]): object {
  const top = { root: copy(json) };
  /** The list elements and tree nodes that have left their place, by ID. */
  const detached = new Map();
  const detachedNodes = [];
  const find = (nodes, id: string) => {
    for (const [index, node] of nodes.entries()) {
      const found = node.id === id ? { node, siblings: nodes, index } : find(node.children, id);
      if (found) return found;
    }
  };
  const findNode = (tree, id: string) => find(tree, id) ?? find(detachedNodes, id);

  for (const change of copy(changes)) {
    let [holder, key] = [top, "root"];
    for (const step of change.path) {
      const container = holder[key];
      [holder, key] =
        Array.isArray(container) && typeof step === "string"
          ? [findNode(container, step).node, "data"]
          : [container, step];
    }
    const container = holder[key];
    const { start, value, removed, id } = change;
    switch (`${change.container} ${change.kind}`) {
      case "map set":
      case "map delete":
        expect(container[change.key]).toEqual(removed);
        if (change.kind === "set") container[change.key] = value;
        else delete container[change.key];
        break;
      case "text insert":
        holder[key] = container.slice(0, start) + value + container.slice(start);
        break;
      case "text remove":
        expect(container.slice(start, start + removed.length)).toBe(removed);
        holder[key] = container.slice(0, start) + container.slice(start + removed.length);
        break;
      case "text format":
        expect(change.end).toBeLessThanOrEqual(container.length);
        break;
      case "list insert":
      case "set insert":
        container.splice(start, 0, ...value);
        break;
      case "list remove":
      case "set remove":
        expect(container.splice(start, removed.length)).toEqual(removed);
        break;
      case "list moveFrom":
        detached.set(id, container.splice(start, 1)[0]);
        break;
      case "list moveTo":
        container.splice(start, 0, detached.get(id));
        break;
      case "tree remove":
      case "tree moveFrom": {
        const { node, siblings, index } = findNode(container, id);
        if (change.kind === "remove") expect(node.data).toEqual(removed);
        detachedNodes.push(...siblings.splice(index, 1));
        break;
      }
      case "tree insert":
      case "tree moveTo": {
        const node =
          change.kind === "insert"
            ? { id, data: {}, children: [] }
            : detachedNodes.splice(
                detachedNodes.findIndex((other) => other.id === id),
                1,
              )[0];
        (change.parent === null ? container : findNode(container, change.parent).node.children).splice(start, 0, node);
        break;
      }
      case "counter add":
        holder[key] += value;
        break;
      default:
        throw new Error(`unknown change: ${change.container} ${change.kind}`);
    }
  }
  return top.root;
}
