/** Limits how long a workspace's `close` waits for the asynchronous functions of `update`. */
import { DriftwoodError } from "../error.js";

const PATIENCE_MS = 10_000;

export class RunningFunctions {
  /** The error of the first function that was abandoned. */
  error: DriftwoodError | undefined;
  /** Each starts the countdown of one function. */
  readonly #countdowns = new Set<() => void>();
  #isClosing = false;

  /** Settles as a function's `result` does, unless that holds up `close` for too long. It then calls `onAbandoned`, and rejects. */
  watch(name: string, result: unknown, onAbandoned: (error: DriftwoodError) => void): Promise<unknown> {
    return new Promise((resolve, reject) => {
      let timer: ReturnType<typeof setTimeout> | undefined;
      const abandon = (): void => {
        const error = new DriftwoodError(
          "CALL_BLOCKED",
          `close() has waited ten seconds for the update() function of "${name}", and has closed the document with the edits so far; await that update first, and do not close the workspace inside its function`,
        );
        this.error ??= error;
        onAbandoned(error);
        reject(error);
      };
      const countDown = (): void => {
        timer = setTimeout(abandon, PATIENCE_MS);
      };
      if (this.#isClosing) countDown();
      else this.#countdowns.add(countDown);
      void Promise.resolve(result)
        .then(resolve, reject)
        .finally(() => {
          clearTimeout(timer);
          this.#countdowns.delete(countDown);
        });
    });
  }

  close(): void {
    this.#isClosing = true;
    for (const countDown of this.#countdowns) countDown();
    this.#countdowns.clear();
  }
}
