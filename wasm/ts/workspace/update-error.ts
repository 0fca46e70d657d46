/** Turns the failures of `workspace.update()` into its rejection. */
import { DriftwoodError } from "../error.js";
import type { UpdateResult } from "./types.js";

/** The rejection of `workspace.update()`, with the code `UPDATE_FAILED`. Its `cause` is the first document's error. */
export class UpdateError extends DriftwoodError implements UpdateResult {
  readonly updated: UpdateResult["updated"];
  readonly failed: UpdateResult["failed"];

  constructor({ updated, failed }: UpdateResult) {
    const [first, total] = [failed[0], updated.length + failed.length];
    super(
      "UPDATE_FAILED",
      `the update failed for ${failed.length} of ${total} documents, such as "${first?.name}": ${first?.error.message}`,
      { cause: first?.error },
    );
    [this.updated, this.failed] = [updated, failed];
  }
}

/** Throws unless each document was edited, or was left out because the app has aborted the update. */
export function checkedResult(result: UpdateResult, signal: AbortSignal | undefined): UpdateResult {
  const isAborted = (error: Error): boolean => error instanceof DriftwoodError && error.code === "ABORTED";
  if (result.failed.every(({ error }) => signal?.aborted && isAborted(error))) return result;
  throw new UpdateError(result);
}

/** Returns a promise that settles as `update` does. If the app ignores it, `report` gets the failure instead of the host. */
export function reportedUnlessAwaited(
  update: Promise<UpdateResult>,
  report: (error: UpdateError) => void,
): Promise<UpdateResult> {
  const watched: WatchedPromise<UpdateResult> = new WatchedPromise((resolve, reject) => {
    update.then(resolve, (error: unknown) => {
      if (error instanceof UpdateError && !watched.isAwaited) {
        void Promise.prototype.then.call(watched, undefined, () => undefined);
        setTimeout(() => watched.isAwaited || report(error));
      }
      reject(error);
    });
  });
  return watched;
}

/** `await` calls the `then` of a subclass, and so do `catch`, `finally` and `Promise.all`. */
class WatchedPromise<T> extends Promise<T> {
  isAwaited = false;

  // oxlint-disable-next-line unicorn/no-thenable -- This class is a promise.
  override then<A = T, B = never>(
    onValue?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    this.isAwaited = true;
    return super.then(onValue, onError);
  }
}
