/** `driftwood-sync/changes`: follows the relay's change feed over HTTP. It does not load the WebAssembly module. */
import { type Page, PageReader } from "./changes/page-reader.js";
import type { ChangesOptions, FeedChange } from "./changes/types.js";
import { checkedCharacters, checkedFlag, checkedFunction, checkedText, checkOptions } from "./check.js";
import type { DriftwoodError } from "./error.js";
import { untag } from "./history/tagged.js";
import type { DocSnapshot } from "./types.js";

export type { ChangesOptions, FeedChange } from "./changes/types.js";
// This entry has its own copy of the class.
export { DriftwoodError } from "./error.js";

const FIRST_RETRY_MS = 100;
const RETRY_MAX_MS = 10_000;

/**
 * Yields the latest state of each readable document under a prefix, at least once, and then waits for further changes.
 *
 * ```ts
 * for await (const change of changes("issues/", { relay, token, after: await loadCursor(), onReset: clearIndex })) {
 *   await updateIndex(change);
 *   await saveCursor(change.cursor);
 * }
 * ```
 *
 * It retries while the relay is unreachable or overloaded. It rejects with `UNAUTHENTICATED`, `FORBIDDEN` or `CHANGES_UNSUPPORTED`.
 */
export function changes<F = DocSnapshot>(prefix: string, options: ChangesOptions): AsyncGenerator<FeedChange<F>, void> {
  checkOptions("changes", options, ["relay", "token", "after", "follow", "signal", "onReset", "onRetry"]);
  const { relay, token, after, follow = true, onReset, onRetry } = Object(options) as ChangesOptions;
  if (token !== undefined && typeof token !== "function") checkedText(token, "token, unless it is a function,");
  if (onReset !== undefined) checkedFunction(onReset, "onReset");
  if (onRetry !== undefined) checkedFunction(onRetry, "onRetry");
  const reader = new PageReader(relay, checkedCharacters(prefix, "the prefix"), token, checkedFlag(follow, "follow"));
  return readFeed<F>(reader, checkedText(after ?? "", "after"), options);
}

async function* readFeed<F>(
  reader: PageReader,
  after: string,
  { follow = true, signal, onReset, onRetry }: ChangesOptions,
): AsyncGenerator<FeedChange<F>, void> {
  /** Whether the last request has failed. An outage is logged only once. */
  let [isFailing, failures] = [false, 0];
  while (!signal?.aborted) {
    const answer = await reader.read(after, signal);
    if (signal?.aborted) return;
    if ("page" in answer) {
      for (const change of changesOf<F>(answer.page, after)) {
        yield change;
        if (signal?.aborted) return;
      }
      if (!follow && !answer.page.more) return;
      // Behind a balancer, linked relays refuse each other's cursors. Only an accepted cursor therefore ends the backoff.
      if (after !== "") failures = 0;
      [after, isFailing] = [answer.page.next, false];
      continue;
    }
    const { error, retryAfterMs } = answer;
    if (error.code === "CURSOR_GONE") {
      if (onReset === undefined) warn(error, "reading every document again; pass onReset to drop those that are gone");
      await onReset?.();
      after = "";
    } else {
      if (onRetry === undefined && !isFailing) warn(error, "retrying");
      await onRetry?.(error);
      isFailing = true;
    }
    const backoffMs = Math.min(FIRST_RETRY_MS * 2 ** failures++, RETRY_MAX_MS) * (0.5 + Math.random() / 2);
    await pause(Math.max(backoffMs, retryAfterMs), signal);
  }
}

/** The relay has a cursor only for the end of a page. The earlier changes carry that of its start, so resuming repeats the page. */
function changesOf<F>(page: Page, start: string): FeedChange<F>[] {
  return page.changes.map(({ name, version, state, fields, omitted }, index) => ({
    name,
    state,
    version: version ?? undefined,
    fields: untag(fields) as Partial<F> | undefined,
    ...(omitted && { omitted }),
    cursor: index === page.changes.length - 1 ? page.next : start,
  }));
}

function warn({ code, message }: DriftwoodError, consequence: string): void {
  console.warn(`driftwood-sync/changes: ${message} (${code}); ${consequence}`);
}

/** Ends early if the signal aborts. */
function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", end);
  });
}
