import { isWorkerd } from "./workerd.js";
import { nextTask } from "./workspace/scheduling.js";

const ID = /[\da-f]{32}/g;

/**
 * The IDs that the running task has made, each with the names that have been used with it. In a later task, a backend or another
 * device may have received the ID and created its document.
 */
const fresh = new Map<string, Set<string> | undefined>();

/**
 * A random ID for a record or a document: 32 hexadecimal digits.
 *
 * Unlike `crypto.randomUUID`, it also works on a page that is served over plain HTTP. A name that is used in the task that has made
 * its ID counts as new, so that use does not wait for a relay.
 */
export function randomId(): string {
  const id = Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => (byte % 16).toString(16)).join("");
  // A Worker's request can end before the next task, and the ID would stay fresh.
  if (isWorkerd) return id;
  if (fresh.size === 0) void nextTask().then(() => fresh.clear());
  fresh.set(id, undefined);
  return id;
}

/** Records a use of a name. Returns whether it is the first, and the running task has made its last ID, so that no relay can have it. */
export function claimFreshName(name: string): boolean {
  const id = fresh.size > 0 && typeof name === "string" ? name.match(ID)?.at(-1) : undefined;
  if (id === undefined || !fresh.has(id) || fresh.get(id)?.has(name)) return false;
  fresh.set(id, (fresh.get(id) ?? new Set<string>()).add(name));
  return true;
}
