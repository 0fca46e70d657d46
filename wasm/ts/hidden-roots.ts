/** The root map in which `driftwood-sync/yjs` records its imports. */
export const IMPORTS = "driftwood:yjs";
/** The root map in which `driftwood-sync/suggestions` records accepts. */
export const ACCEPTS = "driftwood:suggestions";

/** Whether snapshots and diffs leave a root out. */
export const isHiddenRoot = (name: unknown): boolean => name === IMPORTS || name === ACCEPTS;

export function withoutHiddenRoots(content: unknown): unknown {
  if (!Object.keys(Object(content)).some(isHiddenRoot)) return content;
  return Object.freeze(Object.fromEntries(Object.entries(content as object).filter(([name]) => !isHiddenRoot(name))));
}
