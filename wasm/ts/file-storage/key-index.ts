import { type Frame, HEADER_BYTES, type Location, type Provenance } from "./log-file.js";

/** The locations of all live values, as of the frames applied so far. */
export class KeyIndex {
  readonly locations = new Map<string, Location>();
  /** The offset and the provenance that the last frame left. */
  end: number = HEADER_BYTES;
  provenance: Provenance | undefined;
  /** The approximate size of the log after a compaction. */
  liveBytes = 0;
  /** Built at the first query, so that replaying a log sorts once. */
  #sorted: string[] | undefined;

  constructor(readonly generation: number) {}

  apply({ changes, end, provenance }: Frame): void {
    for (const [key, location] of changes) {
      const previous = this.locations.get(key);
      this.liveBytes += logBytes(key, location) - logBytes(key, previous);
      if (location === undefined) {
        if (this.locations.delete(key)) this.#sorted?.splice(lowerBound(this.#sorted, key), 1);
      } else {
        this.locations.set(key, location);
        if (previous === undefined) this.#sorted?.splice(lowerBound(this.#sorted, key), 0, key);
      }
    }
    this.end = end;
    this.provenance = provenance;
  }

  keys(first: string, last: string): string[] {
    const sorted = (this.#sorted ??= [...this.locations.keys()].sort());
    return sorted.slice(lowerBound(sorted, first), lowerBound(sorted, `${last}\0`));
  }
}

const ENTRY_OVERHEAD_BYTES = 10;

export function logBytes(key: string, location: Location | undefined): number {
  return location === undefined
    ? 0
    : ENTRY_OVERHEAD_BYTES + key.length + (typeof location === "string" ? location.length : location.size);
}

/** The index of the first element that is not less than `key`. */
function lowerBound(sorted: readonly string[], key: string): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
