const ID = /[\da-f]{32}/g;
const RECENT_MAX = 4_096;

const recent = new Set<string>();

/**
 * A random ID for a record or a document: 32 hexadecimal digits.
 *
 * Unlike `crypto.randomUUID`, it also works on a page that is served over plain HTTP.
 */
export function randomId(): string {
  const id = Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => (byte % 16).toString(16)).join("");
  if (recent.size === RECENT_MAX) recent.clear();
  recent.add(id);
  return id;
}

/** Whether a name ends with an ID that this page has just made, so that no other device can have used it. */
export function isMadeUp(name: string): boolean {
  return recent.has(name.match(ID)?.at(-1) ?? "");
}
