/** Deletes the imported content of a container that was deleted in Yjs. Driftwood's edits in it stay, as after any concurrent deletion. */
import type { Container, DocList, DocMap } from "../types.js";
import { charactersOf, deleteCharacters, type Dot, elementDot, itemAt, valuesAt } from "./target.js";

type Test = (dot: Dot) => boolean;

/** Deletes what `isDeleted` selects, and returns whether the container is then empty. */
function prune(container: Container, isDeleted: Test): boolean {
  switch (container.kind) {
    case "map":
      for (const key of container.keys()) pruneKey(container, key, isDeleted);
      return container.size === 0;
    case "list":
      for (let index = container.length - 1; index >= 0; index -= 1)
        if (isDeleted(elementDot(container, index))) pruneElement(container, index, isDeleted);
      return container.length === 0;
    case "text":
      deleteCharacters(container, charactersOf(container).filter(isDeleted));
      return container.length === 0;
    default:
      return false;
  }
}

export function pruneKey(map: DocMap, key: string, isDeleted: Test): void {
  const container = itemAt(map, key)?.container;
  if (container ? prune(container, isDeleted) : valuesAt(map, key).every(isDeleted)) map.delete(key);
}

export function pruneElement(list: DocList, index: number, isDeleted: Test): void {
  const [{ length }, container] = [list, itemAt(list, index)?.container];
  // An element that only concurrent edits kept alive disappears with them.
  if ((!container || prune(container, isDeleted)) && list.length === length) list.delete(index);
}
