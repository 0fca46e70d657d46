import type { Publisher } from "./publisher.js";

/** What `driftwood-sync/tanstack` and `driftwood-sync/encryption` need of a workspace beyond its public interface. */
export interface WorkspaceInternals {
  readonly publisher: Publisher;
  readonly isEncrypted: boolean;
  readonly summarize: ((content: never, name: string) => unknown) | undefined;
  /** One entry of `summaries()`, which would copy all of them after each change. */
  readonly summary: (name: string) => unknown;
  /** As `has`, but without the delay of the events. */
  readonly isLive: (name: string) => boolean;
}

export const internals = new WeakMap<object, WorkspaceInternals>();
