/**
 * Knows what each row holds while TanStack DB does not.
 *
 * As long as one transaction of a collection is persisting, TanStack DB holds back the source's changes. A mutation's `original` is then
 * the row from before that time, with any optimistic changes on top. It can include a refused change, or lack a stored one.
 */
import { DriftwoodError } from "../error.js";
import { type Fields, own } from "../assign.js";
import type { Mutation } from "./records.js";

/** The parts of TanStack DB's `Transaction` that are needed here. */
export interface Transaction {
  readonly mutations: readonly Mutation[];
  readonly state?: string;
}

/** The rows of overlapping transactions, as the first one saw them and with the mutations that were written since. */
export class Ledger {
  readonly #rows = new Map<string, Fields | "absent" | "deleted">();
  readonly #transactions = new Set<Transaction>();

  /** Returns the ledger for a transaction that has just begun. */
  join(transaction: Transaction): Ledger {
    for (const earlier of this.#transactions) {
      if (earlier.state === "persisting") break;
      this.#transactions.delete(earlier);
    }
    const ledger = this.#transactions.size > 0 ? this : new Ledger();
    ledger.#transactions.add(transaction);
    return ledger;
  }

  /** Gives mutations their true `original`. Call it after all earlier mutations are written or refused. */
  correct(mutations: readonly Mutation[], storedRow: (key: string) => object | undefined): Mutation[] {
    for (const { type, key, original } of mutations) {
      if (!this.#rows.has(key)) this.#rows.set(key, type === "insert" ? "absent" : (original as Fields));
    }
    return mutations.map((mutation) => {
      const { type, key } = mutation;
      const known = this.#rows.get(key);
      if (type === "insert" || (type === "delete" && known === "deleted")) return mutation;
      const original = typeof known === "string" ? storedRow(key) : known;
      if (original !== undefined) return { ...mutation, original };
      throw new DriftwoodError(
        "ROW_MISSING",
        `row "${key}" does not exist, because ${known === "absent" ? "its insertion failed" : "it was deleted"}`,
      );
    });
  }

  /** Records that a corrected mutation was written. */
  record({ type, key, original, modified, changes }: Mutation): void {
    const assigned = Object.fromEntries(Object.keys(changes).map((field) => [field, own(modified as Fields, field)]));
    this.#rows.set(
      key,
      type === "delete" ? "deleted" : type === "insert" ? (modified as Fields) : { ...original, ...assigned },
    );
  }
}
