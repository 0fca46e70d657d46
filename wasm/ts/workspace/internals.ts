/** What `driftwood-sync/tanstack` needs of a workspace beyond its public interface. */
export interface WorkspaceInternals {
  readonly summarize: ((content: never, name: string) => unknown) | undefined;
  /** One entry of `summaries()`, which would copy all of them after each change. */
  readonly summary: (name: string) => unknown;
}

export const internals = new WeakMap<object, WorkspaceInternals>();
