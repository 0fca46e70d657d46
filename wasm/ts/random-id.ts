/**
 * A random ID for a record or a document: 32 hexadecimal digits.
 *
 * Unlike `crypto.randomUUID`, it also works on a page that is served over plain HTTP.
 */
export function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(32)), (byte) => (byte % 16).toString(16)).join("");
}
