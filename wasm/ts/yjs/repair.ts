/** The state of one pass of `reconcile.ts`. It tells the duplicates that a user deleted from those that an earlier pass deleted. */
import { type Clients, type Id, IdSet, idsOf } from "./ids.js";
import type { Ledger } from "./ledger.js";
import { Run } from "./run.js";
import type { Dot } from "./target.js";
import type { YjsPath } from "./types.js";

export class Repair extends Run {
  /** For each item that several imports wrote, whether each import's copy is still there. Repaired copies are left out. */
  readonly #writers = new Map<Id | undefined, Map<string, boolean>>();

  constructor(clients: Clients, ledger: Ledger, dots: readonly Dot[]) {
    super({ clients, roots: new Map(), known: new IdSet(), deleted: new IdSet(), hasPending: false }, ledger);
    const records = [...ledger.records];
    // An item that a later import has moved has lost its first dot without any deletion.
    const moved = records.map(([, { links, written }]) =>
      new IdSet(links.map(({ id, length }) => [id, id + length])).difference(written),
    );
    for (const [replica, { written }] of records) {
      const others = IdSet.union(records.flatMap(([other, record]) => (other === replica ? [] : record.written)));
      const settled = IdSet.union([
        ledger.deleted,
        ledger.declined,
        ...moved,
        ...records.flatMap(([, { retired }]) => retired.get(replica) ?? []),
      ]);
      for (const id of idsOf(written.intersection(others).difference(settled).ranges))
        this.#writers.set(id, (this.#writers.get(id) ?? new Map<string, boolean>()).set(replica, false));
    }
    for (const dot of dots) this.#writers.get(ledger.idAt(dot))?.set(dot.replica, true);
  }

  /** The other imports that wrote the item of a dot. */
  rivalsOf(dot: Dot): [replica: string, isPresent: boolean][] {
    return [...(this.#writers.get(this.ledger.idAt(dot)) ?? [])].filter(([replica]) => replica !== dot.replica);
  }

  /** A user who deletes a whole copy may mean the content, or only the duplicate. */
  reportIfDeleted(dot: Dot, path: () => YjsPath): void {
    if (this.rivalsOf(dot).every(([, isPresent]) => isPresent)) return;
    this.report(
      path(),
      "DUPLICATE",
      "two imports wrote this at once, and only one copy was deleted or replaced; check whether the other should stay",
    );
  }

  /** Records the copies that are gone after this pass, for the items that are left. */
  retireAllBut(dots: readonly Dot[]): void {
    const kept = new Set(dots.map((dot) => `${dot.replica}:${this.ledger.idAt(dot)}`));
    for (const dot of dots) {
      const id = this.ledger.idAt(dot)!;
      for (const [replica] of this.rivalsOf(dot))
        if (!kept.has(`${replica}:${id}`) && !this.retired.get(replica)?.push(id)) this.retired.set(replica, [id]);
    }
  }
}

/** For each Yjs item, the index of its best copy: that from the latest Yjs state. */
export function bestCopies(ledger: Ledger, dots: readonly Dot[]): Map<Id | undefined, number> {
  const weight = ({ replica }: Dot): number => ledger.records.get(replica)?.weight ?? Infinity;
  const best = new Map<Id | undefined, number>();
  dots.forEach((dot, index) => {
    const id = ledger.idAt(dot);
    const other = dots[best.get(id) ?? -1];
    if (
      id !== undefined &&
      (!other || (weight(dot) === weight(other) ? dot.replica > other.replica : weight(dot) > weight(other)))
    )
      best.set(id, index);
  });
  return best;
}
