/** Decodes the relay's `values=tagged` JSON, which wraps the values that plain JSON cannot hold. */

/** Returns the deeply frozen value. */
export function untag(json: unknown): unknown {
  if (typeof json !== "object" || json === null) return json;
  if (Array.isArray(json)) return Object.freeze(json.map(untag));
  const { $bytes, $int, $float, $map } = json as { $bytes?: string; $int?: string; $float?: string; $map?: object };
  if ($bytes !== undefined) return Uint8Array.from(atob($bytes), (character) => character.charCodeAt(0));
  if ($int !== undefined) return BigInt($int);
  if ($float !== undefined) return Number($float);
  return Object.freeze(Object.fromEntries(Object.entries($map ?? json).map(([key, value]) => [key, untag(value)])));
}
