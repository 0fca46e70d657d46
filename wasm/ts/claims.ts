/** The unverified claims of a JSON Web Token; none for any other string. */
export function claimsOf(token: string): Record<string, unknown> {
  try {
    const payload = atob((token.split(".")[1] ?? "").replaceAll("-", "+").replaceAll("_", "/"));
    const bytes = Uint8Array.from(payload, (character) => character.charCodeAt(0));
    return { ...(JSON.parse(new TextDecoder().decode(bytes)) as Record<string, unknown>) };
  } catch {
    return {};
  }
}
