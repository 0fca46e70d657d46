import type { DriftwoodError } from "../error.js";
import type { DocSnapshot, TokenProvider } from "../types.js";

/** The options of `changes`. */
export interface ChangesOptions {
  /** The address of one relay, or of relays that share a database. A linked relay has cursors of its own. */
  readonly relay: string;
  /** A function is called again before its token expires, and when the relay refuses it. */
  readonly token?: string | TokenProvider | undefined;
  /** The `cursor` of the last change that was handled, under the same prefix. Without it, the feed starts with every document. */
  readonly after?: string | null | undefined;
  /** With `false`, the loop ends when it has caught up, instead of waiting for changes. */
  readonly follow?: boolean;
  /** Ends the loop, without an error. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Called and awaited when the relay no longer knows the cursor, as after a restore. The feed then starts again with every document.
   * It cannot name those that no longer exist, so drop the stored cursor and all that was derived from the feed. The default logs a warning.
   */
  readonly onReset?: () => unknown;
  /** Called and awaited before each retry. To give up, throw. The default logs a warning once for each outage. */
  readonly onRetry?: (error: DriftwoodError) => unknown;
}

/** The latest state of one document. `F` is the type of its content. */
export interface FeedChange<F = DocSnapshot> {
  readonly name: string;
  readonly state: "live" | "deleted" | "purged";
  /** An opaque string that changes with the document. A purged one has none. */
  readonly version: string | undefined;
  /** The roots that the rules file lists in `summary`. It is `undefined` without such a list, and for a purged, encrypted or oversized document. */
  readonly fields: Partial<F> | undefined;
  /** The roots that `fields` lacks because they exceed 1 MiB. */
  readonly omitted?: readonly string[];
  /** Store it after handling this change, and resume with it as `after`. That skips nothing, but may repeat changes. It can be empty. */
  readonly cursor: string;
}
