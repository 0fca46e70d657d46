/**
 * Tells a call of `open` or `workspace` of a `wipe` that ends while the call waits for its module or token.
 *
 * No client exists yet that the wipe could end. The call would sign in with a token from before the sign-out, and download the
 * account again.
 */
import { DriftwoodError } from "./error.js";

const CHANNEL = "dw-wipes";

/** The namespace and storage that were wiped, the time, and the sending page. */
type Message = [database: string, timeMs: number, page: number];

const page = Math.random();
const watches = new Set<WipeWatch>();
/** It is open only while a call waits, because in Node it keeps the process alive. */
let channel: BroadcastChannel | undefined;

const openChannel = (): BroadcastChannel | undefined =>
  typeof indexedDB === "object" && typeof BroadcastChannel === "function" ? new BroadcastChannel(CHANNEL) : undefined;

function onMessage({ data: [database, timeMs, sender] }: MessageEvent<Message>): void {
  // A message can arrive after a later call has begun.
  for (const watch of watches)
    watch.isWiped ||= sender !== page && watch.database === database && watch.startMs < timeMs;
}

export class WipeWatch {
  readonly startMs = Date.now();
  isWiped = false;

  /** The caller must {@link end} it. */
  constructor(readonly database: string) {
    watches.add(this);
    channel ??= openChannel();
    if (channel) channel.onmessage = onMessage;
  }

  check(): void {
    if (this.isWiped)
      throw new DriftwoodError(
        "DESTROYED",
        "the namespace was wiped while this call waited; sign in and call it again",
      );
  }

  end(): void {
    watches.delete(this);
    if (watches.size > 0) return;
    channel?.close();
    channel = undefined;
  }
}

/** Call it when a wipe is called. The result reports its success to the calls that had begun earlier, and to other tabs. */
export function beginWipe(database: string): () => void {
  const earlier = [...watches].filter((watch) => watch.database === database);
  return () => {
    for (const watch of earlier) watch.isWiped = true;
    const sender = openChannel();
    sender?.postMessage([database, Date.now(), page] satisfies Message);
    sender?.close();
  };
}
