/**
 * Driftwood attributes each change to a replica ID. The map "authors" in each note gives those IDs a name.
 * Writers choose their own names, so this is a courtesy and not an audit trail. The version history names signed-in users instead.
 */
import type { Doc, Unsubscribe } from "driftwood-sync";
import { readIdentity } from "../identity";
import type { Identity } from "../identity";

export function authorOf(doc: Doc, replica: string): Identity | null {
  return readIdentity(doc.map("authors").toJSON()[replica]);
}

/** Records the user's name with their first edit. A user who only reads writes nothing. */
export function signChanges(doc: Doc, self: () => Identity): Unsubscribe {
  return doc.on("change", ({ origin, paths }) => {
    if (origin !== "local" || paths.every(([root]) => root === "authors")) return;
    if (authorOf(doc, doc.replica)?.name !== self().name) doc.map("authors").set(doc.replica, { ...self() });
  });
}

/** Runs a restore, and puts back the names of later authors, which it removes with the rest of their edits. */
export async function keepingAuthors(doc: Doc, restore: () => unknown): Promise<void> {
  const authors = doc.map("authors");
  const known = authors.toJSON();
  await restore();
  for (const [replica, author] of Object.entries(known)) if (!authors.has(replica)) authors.set(replica, author);
}
