/** Yjs item IDs as single numbers, and sets of them. */

/** A client's index in a {@link Clients} table and a clock. Consecutive clocks give consecutive numbers. */
export type Id = number;
export type IdRange = readonly [start: Id, end: Id];

const CLOCKS = 2 ** 32;

/** The lowest client ID that stands for a Driftwood replica. Yjs clients use that range too, so only the ledger tells them apart. */
const CARRIED = 2 ** 48;

export const clockOf = (id: Id): number => id % CLOCKS;

export class Clients {
  readonly #indexes = new Map<number, number>();
  readonly #clients: number[] = [];

  id(client: number, clock: number): Id {
    if (!this.#indexes.has(client)) this.#indexes.set(client, this.#clients.push(client) - 1);
    return this.#indexes.get(client)! * CLOCKS + clock;
  }

  /** An ID for a character of Driftwood that an import moves, so that concurrent moves are recognised as duplicates. */
  carried({ replica, seq }: { replica: string; seq: number }): Id {
    return this.id(CARRIED + parseInt(replica.slice(-12), 16), 2 * seq);
  }

  clientOf(id: Id): number {
    return this.#clients[Math.floor(id / CLOCKS)]!;
  }
}

/** Joins consecutive IDs, and keeps their order. */
export function rangesOf(ids: Iterable<Id>): IdRange[] {
  const ranges: [Id, Id][] = [];
  for (const id of ids) {
    const last = ranges.at(-1);
    if (last?.[1] === id) last[1] += 1;
    else ranges.push([id, id + 1]);
  }
  return ranges;
}

export const idsOf = (ranges: readonly IdRange[]): Id[] =>
  ranges.flatMap(([start, end]) => Array.from({ length: end - start }, (_, i) => start + i));

/** An immutable set, held as sorted ranges. */
export class IdSet {
  readonly ranges: readonly IdRange[];

  constructor(ranges: readonly IdRange[] = []) {
    const merged: [Id, Id][] = [];
    for (const [start, end] of [...ranges].sort((a, b) => a[0] - b[0])) {
      const last = merged.at(-1);
      if (last && start <= last[1]) last[1] = Math.max(last[1], end);
      else if (start < end) merged.push([start, end]);
    }
    this.ranges = merged;
  }

  static union(sets: readonly IdSet[]): IdSet {
    return new IdSet(sets.flatMap(({ ranges }) => ranges));
  }

  get size(): number {
    return this.ranges.reduce((sum, [start, end]) => sum + end - start, 0);
  }

  has(id: Id | undefined): boolean {
    return id !== undefined && (this.ranges[this.#firstEndingAfter(id)]?.[0] ?? Infinity) <= id;
  }

  /** The parts of the set that lie in a range. */
  within([start, end]: IdRange): IdRange[] {
    const parts: IdRange[] = [];
    for (let i = this.#firstEndingAfter(start); (this.ranges[i]?.[0] ?? Infinity) < end; i += 1) {
      parts.push([Math.max(start, this.ranges[i]![0]), Math.min(end, this.ranges[i]![1])]);
    }
    return parts;
  }

  /** The members that lie in a range, in order. */
  idsIn(range: IdRange): Id[] {
    return idsOf(this.within(range));
  }

  intersection(other: IdSet): IdSet {
    return new IdSet(other.ranges.flatMap((range) => this.within(range)));
  }

  difference(other: IdSet): IdSet {
    return new IdSet(
      this.ranges.flatMap((range) => {
        const holes = other.within(range);
        return [range[0], ...holes.map(([, end]) => end)].map((start, i): IdRange => [
          start,
          holes[i]?.[0] ?? range[1],
        ]);
      }),
    );
  }

  #firstEndingAfter(id: Id): number {
    let [low, high] = [0, this.ranges.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.ranges[middle]![1] > id) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}
