import type { Doc } from "../types.js";
import type { Publisher } from "./publisher.js";
import type { UpdateResult } from "./types.js";

/** Calls that have their turns already, and are made later. The workspace stays open until `end`. */
export interface Reservation {
  update(edit: (document: Doc, name: string) => unknown): Promise<UpdateResult>;
  delete(name: string): Promise<unknown>;
  restore(name: string): Promise<void>;
  end(): void;
}

/** What `driftwood-sync/tanstack` and `driftwood-sync/encryption` need of a workspace beyond its public interface. */
export interface WorkspaceInternals {
  readonly publisher: Publisher;
  readonly isEncrypted: boolean;
  readonly summarize: ((content: never, name: string) => unknown) | undefined;
  /** One entry of `summaries()`, which would copy all of them after each change. */
  readonly summary: (name: string) => unknown;
  /** As `has`, but without the delay of the events. */
  readonly isLive: (name: string) => boolean;
  readonly reserve: (edited: string[], deleted: string[]) => Reservation;
}

export const internals = new WeakMap<object, WorkspaceInternals>();
