/** Finds the map keys that hold different concurrent values. */
import type { Doc, Value } from "../types.js";

/** The encoded version of an empty document. */
const EMPTY_VERSION = Uint8Array.of(0);

interface ConflictValue {
  readonly text: string;
  readonly replica: string;
  readonly shown: boolean;
}

export interface KeyConflict {
  readonly path: string;
  readonly values: readonly ConflictValue[];
}

/** Reads the whole document. */
export function findConflicts(doc: Doc): KeyConflict[] {
  return doc.changesSince(EMPTY_VERSION).containers.flatMap(({ path, differences }) => {
    const writes = differences.filter((difference) => difference.type === "set");
    const byKey = new Map<string, ConflictValue[]>(writes.filter(({ shown }) => !shown).map(({ key }) => [key, []]));
    for (const { key, value, replica, shown } of writes)
      byKey.get(key)?.push({ text: formatValue(value), replica, shown });
    return [...byKey]
      .filter(([, values]) => new Set(values.map(({ text }) => text)).size > 1)
      .map(([key, values]) => ({ path: [...path, key].join("."), values }));
  });
}

function formatValue(value: Value | undefined): string {
  if (value === undefined) return "(container)";
  if (typeof value === "number" || typeof value === "bigint") return String(value);
  return JSON.stringify(value, (_, part: unknown) =>
    typeof part === "bigint" ? `${part}n` : part instanceof Uint8Array ? [...part] : part,
  );
}
