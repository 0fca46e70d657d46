/** `driftwood-sync/history`: the versions and authors that a relay keeps for a document. The relay needs `--history`. */
import { historyOf } from "./history/client.js";
import type { History } from "./history/types.js";
import type { Doc } from "./types.js";

export type * from "./history/types.js";

/**
 * The shared history of an open document. Each call with the same document returns the same object.
 *
 * ```js
 * const past = history(doc);
 * const [now, before] = await past.list();
 * for (const { kind, user } of await past.diff(before.id, now.id)) console.log(kind, user);
 * await past.restore(before.id);
 * ```
 */
export function history<S, P>(doc: Doc<S, P>): History<S> {
  return historyOf(doc) as unknown as History<S>;
}
