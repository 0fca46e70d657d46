/**
 * What people tell each other while they are here. In the notebook: who they are and which note they are in; in a
 * note: who they are, and the editor adds where their cursor is. Nothing of it is stored.
 */
import { readIdentity } from "./identity";
import type { Identity } from "./identity";

/** Somebody else in the notebook. */
export interface Visitor extends Identity {
  /** Which tab or terminal. */
  readonly peer: string;
  /** The note they have open, or null. */
  readonly note: string | null;
}

export function notebookPresence(self: Identity, note: string | null): object {
  return { ...self, note };
}

/** Half of a character would be no link. */
const isName = (note: unknown): note is string => typeof note === "string" && !/\p{Surrogate}/u.test(note);

/** Those in the notebook, in a steady order. */
export function visitorsOf(others: ReadonlyMap<string, unknown>): Visitor[] {
  const visitors: Visitor[] = [];
  for (const [peer, state] of others) {
    const identity = readIdentity(state);
    if (!identity) continue;
    const { note } = state as { note?: unknown };
    visitors.push({ ...identity, peer, note: isName(note) ? note : null });
  }
  return visitors.sort((a, b) => a.name.localeCompare(b.name) || (a.peer < b.peer ? -1 : 1));
}
