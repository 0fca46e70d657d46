import type { Synchronizer } from "./synchronizer.js";

/** What `driftwood-sync/tanstack` and `driftwood-sync/encryption` need of a workspace beyond its public interface. */
export interface WorkspaceInternals {
  readonly synchronizer: Synchronizer;
  readonly isEncrypted: boolean;
  readonly summarize: ((content: never, name: string) => unknown) | undefined;
  /** One entry of `summaries()`, which would copy all of them after each change. */
  readonly summary: (name: string) => unknown;
}

export const internals = new WeakMap<object, WorkspaceInternals>();
