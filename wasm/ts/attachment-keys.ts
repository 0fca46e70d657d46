/** The format of the key in an encrypted file's reference. */

/** The `key` of a reference ends with the start of the file's hash, because a partial update can leave it beside the hash of a plain file. */
export const referenceKey = (secret: string, sha256: string): string => secret + sha256.slice(0, 16);

/** The secret in a reference's `key`: 32 bytes in base64url. Apps may use a field of this name for other values. */
export function secretOf({ key, sha256 }: { readonly key?: unknown; readonly sha256: string }): string | undefined {
  const secret = typeof key === "string" ? /^[\w-]{43}/.exec(key)?.[0] : undefined;
  return secret !== undefined && key === referenceKey(secret, sha256) ? secret : undefined;
}
