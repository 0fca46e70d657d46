/** Records a document's recent changes as ranges of sequence numbers, which can be compared with the saved versions. */
import type { DocChange, Level } from "../types.js";
import type { VersionVector } from "./version.js";

const ENTRIES_MAX = 500;

/** The version that is saved at each level. */
export type SavedVersions = Readonly<Record<Level, VersionVector>>;

/** Consecutive changes of one replica. */
interface Entry {
  readonly replica: string;
  readonly first: number;
  readonly last: number;
  /** The names of the root containers that changed. */
  readonly roots: string;
}

export interface ChangeRange extends Entry {
  readonly level: Level | "memory";
}

export class ChangeLog {
  readonly #roots = { local: new Set<string>(), remote: new Set<string>() };
  /** Newest first. */
  #entries: Entry[] = [];
  #version: VersionVector = new Map();

  /** Remembers which containers changed, for the next call of `advance`. */
  observe({ origin, paths }: DocChange): void {
    for (const [root] of paths) this.#roots[origin].add(String(root));
  }

  /** Adds an entry for each replica that has advanced. The first call covers the document's existing content. */
  advance(version: VersionVector, ownReplica: string): void {
    const added: Entry[] = [];
    for (const [replica, last] of version) {
      const first = (this.#version.get(replica) ?? 0) + 1;
      const roots = this.#roots[replica === ownReplica ? "local" : "remote"];
      if (first <= last) added.push({ replica, first, last, roots: [...roots].sort().join(", ") });
    }
    // discardUnsent() moves the version backwards.
    const kept = this.#entries.filter(({ replica, last }) => last <= (version.get(replica) ?? 0));
    this.#entries = [...added, ...kept].slice(0, ENTRIES_MAX);
    this.#version = version;
    for (const roots of Object.values(this.#roots)) roots.clear();
  }

  /** The changes, newest first, split and joined so that each range is saved at exactly one level. */
  ranges(saved: SavedVersions): ChangeRange[] {
    const ranges: ChangeRange[] = [];
    for (const range of this.#entries.flatMap((entry) => splitByLevel(entry, saved))) {
      const newer = ranges.at(-1);
      const continues = newer?.replica === range.replica && newer.level === range.level && newer.roots === range.roots;
      if (continues) ranges[ranges.length - 1] = { ...newer, first: range.first };
      else ranges.push(range);
    }
    return ranges;
  }
}

function splitByLevel(entry: Entry, saved: SavedVersions): ChangeRange[] {
  const ranges: ChangeRange[] = [];
  let { first } = entry;
  for (const level of ["replicated", "relay", "local", "memory"] as const) {
    const last = level === "memory" ? entry.last : Math.min(entry.last, saved[level].get(entry.replica) ?? 0);
    if (last < first) continue;
    ranges.unshift({ ...entry, first, last, level });
    first = last + 1;
  }
  return ranges;
}
