/** The root map in which `driftwood-sync/yjs` records its imports. Snapshots and diffs leave it out. */
export const IMPORTS = "driftwood:yjs";

export function withoutHiddenRoots(content: unknown): unknown {
  if (!(IMPORTS in Object(content))) return content;
  const { [IMPORTS]: _records, ...shown } = content as Record<string, unknown>;
  return Object.freeze(shown);
}
