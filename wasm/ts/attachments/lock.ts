/**
 * Lets one tab at a time upload a file. The lock only saves bandwidth, because the relay accepts concurrent uploads of a file.
 *
 * A frozen tab keeps its Web Locks. A waiting tab therefore pings the holder, and takes the lock if it gets no answer.
 */

const PING_MS = 1_000;
/** Counting pings, not time, tolerates the waiting tab's own long tasks. */
const UNANSWERED_MAX = 2;

export async function inOneTab(name: string, task: () => Promise<void>): Promise<void> {
  const locks = (globalThis.navigator as Navigator | undefined)?.locks;
  // Node has Web Locks but no tabs. There, the lock would make unrelated clients of one process wait for each other.
  if (!locks || !("indexedDB" in globalThis) || typeof BroadcastChannel !== "function") return task();
  const [channel, queued] = [new BroadcastChannel(name), new AbortController()];
  let result: Promise<void> | undefined;
  let unanswered = 0;
  const run = (): Promise<void> => (result ??= task());
  channel.onmessage = ({ data }: MessageEvent<"ping" | "alive">) => {
    if (data === "alive") unanswered = 0;
    else if (result !== undefined) channel.postMessage("alive");
  };
  const pings = setInterval(() => {
    if (result !== undefined) clearInterval(pings);
    else if (unanswered++ < UNANSWERED_MAX) channel.postMessage("ping");
    else queued.abort();
  }, PING_MS);
  // A request also rejects if a sandboxed frame refuses locks, or if another tab takes the lock. The task runs in either case.
  await locks.request(name, { signal: queued.signal }, run).catch(() => undefined);
  clearInterval(pings);
  if (result === undefined && queued.signal.aborted) {
    // Other waiting tabs must not take the lock from this one.
    channel.postMessage("alive");
    await locks.request(name, { steal: true }, run).catch(() => undefined);
  }
  await run().finally(() => channel.close());
}
