/** The wrapper's state at the first write of a transaction. `src/runtime/document/savepoint.rs` keeps the module's state. */
export class Savepoint {
  #failure: unknown;

  constructor(
    readonly outer: Savepoint | undefined,
    /** The number of batches that waited for delivery. */
    readonly batches: number,
    /** Drops the notifications of all later writes. */
    private readonly restore: () => void,
  ) {}

  /** The error that has rolled back this transaction or an enclosing one. */
  get failure(): unknown {
    return this.#failure ?? this.outer?.failure;
  }

  fail(error: unknown): void {
    this.#failure = error ?? new Error("the transaction was rolled back");
    this.restore();
  }
}
