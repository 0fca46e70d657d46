const ID = /[\da-f]{32}/g;
const RECENT_MAX = 4_096;
/** An older ID may have been passed to another device or a backend, which has created the document. */
const FRESH_MS = 5_000;

/** The recent IDs, each with its time and the names that have been used with it. */
const recent = new Map<string, { readonly madeMs: number; used?: Set<string> }>();

/**
 * A random ID for a record or a document: 32 hexadecimal digits.
 *
 * Unlike `crypto.randomUUID`, it also works on a page that is served over plain HTTP. A name with an ID that has just been made
 * counts as new, so its first use does not wait for a relay.
 */
export function randomId(): string {
  const id = Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => (byte % 16).toString(16)).join("");
  if (recent.size === RECENT_MAX) recent.clear();
  recent.set(id, { madeMs: performance.now() });
  return id;
}

/** Records a use of a name. Returns whether it is the first, and this page has just made its last ID, so that no relay can have it. */
export function claimFreshName(name: string): boolean {
  const id = recent.size > 0 && typeof name === "string" ? recent.get(name.match(ID)?.at(-1) ?? "") : undefined;
  if (id === undefined || id.used?.has(name) || performance.now() - id.madeMs > FRESH_MS) return false;
  (id.used ??= new Set()).add(name);
  return true;
}
