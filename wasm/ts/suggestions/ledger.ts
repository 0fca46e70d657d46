/**
 * What a page's document records about its suggestions: which were accepted, and which accepted characters were deleted. It holds only IDs.
 *
 * These facts decide what writers do to the page, so they cannot live in the companion, which a suggester can write.
 */
import { ACCEPTS } from "../hidden-roots.js";
import { DotMap, formatRuns, parseRuns, plus } from "../prosemirror/dots.js";
import type { DotRun } from "../prosemirror/dots.js";
import type { Doc, DocMap } from "../types.js";

export interface Records {
  /** The accepted revisions, by the ID of their suggestion. */
  readonly revisions: ReadonlyMap<string, ReadonlySet<string>>;
  /** The invented originals that accepts have used. */
  readonly accepted: DotMap<DotRun>;
  readonly deleted: DotMap<DotRun>;
}

/** The parts of some runs that a map has, or those that it lacks. */
export function partsIn(runs: readonly DotRun[], map: DotMap<unknown>, isInside = true): DotRun[] {
  return runs.flatMap((run) => {
    const parts: DotRun[] = [];
    for (let done = 0, count = 0; done < run.count; done += count) {
      const start = plus(run, done);
      count = map.uniform({ ...start, count: run.count - done });
      if (map.find(start).length > 0 === isInside) parts.push({ ...start, count });
    }
    return parts;
  });
}

export class Ledger {
  readonly map: DocMap;
  private known: { readonly snapshot: object; readonly records: Records } | undefined;

  constructor(private readonly doc: Doc) {
    this.map = doc.map(ACCEPTS);
  }

  /** The same object until the ledger changes. */
  get records(): Records {
    const snapshot = this.map.toJSON();
    if (this.known?.snapshot === snapshot) return this.known.records;
    const [revisions, accepted, deleted] = [new Map<string, Set<string>>(), [] as DotRun[][], [] as DotRun[][]];
    for (const [key, value] of Object.entries(snapshot)) {
      const [kind, id = "", revision = ""] = key.split(" ");
      if (kind === "deleted") deleted.push(parseRuns(value));
      if (kind !== "accepted") continue;
      accepted.push(parseRuns(value));
      revisions.set(id, (revisions.get(id) ?? new Set<string>()).add(revision));
    }
    const mapOf = (runs: DotRun[][]): DotMap<DotRun> => new DotMap(runs.flat(), (run) => run);
    this.known = { snapshot, records: { revisions, accepted: mapOf(accepted), deleted: mapOf(deleted) } };
    return this.known.records;
  }

  recordAccept(id: string, revision: string, originals: readonly DotRun[]): void {
    this.write(`accepted ${id} ${revision}`, originals);
  }

  /** Ignores originals whose accept the document lacks, as it does after `discardUnsent` or a restore. */
  recordDeletion(originals: readonly DotRun[]): void {
    const { accepted, deleted } = this.records;
    const fresh = partsIn(partsIn(originals, accepted), deleted, false);
    for (const origin of new Set(fresh.map(({ replica }) => replica))) {
      // Each replica has its own key, so concurrent deletions do not overwrite each other.
      const key = `deleted ${origin} ${this.doc.replica}`;
      const runs = [...parseRuns(this.map.get(key)), ...fresh.filter(({ replica }) => replica === origin)];
      this.write(
        key,
        runs.sort((a, b) => a.seq - b.seq),
      );
    }
  }

  private write(key: string, runs: readonly DotRun[]): void {
    this.doc.transact(() => this.map.set(key, formatRuns(runs)), { undo: false });
  }
}
