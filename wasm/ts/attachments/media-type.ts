/** The type of a downloaded file's blob. Any writer chooses a reference's type, and a `blob:` URL has the app's origin. */

/** One type with simple parameters. Of a list with commas, a browser uses the last. */
const SINGLE_TYPE = /^([\w.+-]+\/[\w.+-]+)(?: *;[\w .+=;"-]*)?$/;

/** The types that a browser shows as a page with scripts, or for which it guesses a type from the content. */
const ACTIVE_TYPE = /html|[/+]xml$|\/xsl|^multipart\/|^message\/|unknown/i;

/** Returns `type`, unless a blob of that type could run scripts. */
export function inertType(type: unknown): string {
  const match = typeof type === "string" ? SINGLE_TYPE.exec(type) : null;
  return match === null || ACTIVE_TYPE.test(match[1]!) ? "application/octet-stream" : match[0];
}
