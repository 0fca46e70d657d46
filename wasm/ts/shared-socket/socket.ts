/**
 * One relay connection for all tabs of a namespace.
 *
 * The tab that holds a Web Lock, the leader, opens the WebSocket. Each other tab, a follower, runs its own protocol session
 * over that socket. A change of leader ends every session like a lost connection, so the protocol recovers whatever was in
 * flight, and two leaders are harmless.
 */
import { Batcher } from "./batches.js";
import { closeEarlySocket, takeEarlySocket } from "./early-socket.js";
import { type FollowerMessage, type GroupMessage, type LeaderMessage, PREFIX, uniqueName } from "./messages.js";
import { Multiplexer } from "./multiplexer.js";

/** A follower pings the leader at this interval. Browsers lengthen it in hidden tabs. */
const PING_MS = 250;
/** A follower takes the lock after this many unanswered pings. Counting pings, not time, tolerates its own long tasks. */
const UNANSWERED_MAX = 2;
/** Handovers count as recent for this long. */
const RECENT_MS = 30_000;

/** When recent handovers ended a session of this tab, by group. */
const handovers = new Map<string, number[]>();

const recentHandovers = (group: string): number[] =>
  (handovers.get(group) ?? []).filter((at) => performance.now() - at < RECENT_MS);

/** On an overloaded device every leader seems frozen, and each takeover adds load. The limit therefore doubles after repeated handovers. */
const unansweredMax = (group: string): number => UNANSWERED_MAX * 2 ** Math.max(0, recentHandovers(group).length - 2);

/** Details of the `close` event, which `net/socket.rs` reads. */
interface Ending {
  /** The leader has changed, so the next attempt needs no backoff. */
  readonly isHandover?: boolean;
  /** The error that the `WebSocket` constructor threw. */
  readonly thrown?: unknown;
}

export const canShareSockets = (): boolean =>
  typeof indexedDB === "object" && typeof BroadcastChannel === "function" && globalThis.navigator?.locks !== undefined;

/** The name of the channel and of the leader's lock. */
export const groupName = (url: string, database: string): string => `${PREFIX}\n${url}\n${database}`;

/** Starts a connection attempt that the tabs of `database` share. Returns `undefined` where there are no tabs or no Web Locks. */
export function openSharedSocket(url: string, database: string): EventTarget | undefined {
  return canShareSockets() ? new SharedSocket(url, groupName(url, database)) : undefined;
}

/** The part of the `WebSocket` interface that `net/socket.rs` uses. */
class SharedSocket extends EventTarget {
  readonly #group: BroadcastChannel;
  readonly #pings: ReturnType<typeof setInterval>;
  readonly #closing = new AbortController();
  /** Aborting it withdraws the request for the leader's lock, or releases the lock. */
  #candidacy = new AbortController();
  #unanswered = 0;
  #wasOpen = false;
  /** Set in a leader, and in a tab that cannot follow. */
  #socket: WebSocket | undefined;
  #batcher: Batcher | undefined;
  #multiplexer: Multiplexer | undefined;
  /** Set in a follower: its channel to the leader. */
  #leader: BroadcastChannel | undefined;
  #leaderBufferedAmount = 0;

  constructor(
    private readonly url: string,
    private readonly name: string,
  ) {
    super();
    this.#group = new BroadcastChannel(name);
    this.#group.onmessage = ({ data }: MessageEvent<GroupMessage>) => this.#onGroupMessage(data);
    this.#pings = setInterval(() => this.#ping(), PING_MS);
    this.#compete(false);
    this.#ping();
  }

  get bufferedAmount(): number {
    return (this.#socket?.bufferedAmount ?? this.#leaderBufferedAmount) + (this.#batcher?.queuedBytes ?? 0);
  }

  send(frame: Uint8Array<ArrayBuffer>): void {
    this.#batcher?.send(frame);
    this.#post(frame);
  }

  close(code?: number, reason?: string): void {
    this.#batcher?.flush();
    // This throws for a code that scripts may not send, and the caller then tries without one.
    this.#socket?.close(code, reason);
    this.#release("handover");
  }

  #compete(steal: boolean): void {
    this.#candidacy.abort();
    const { signal } = (this.#candidacy = new AbortController());
    const lead = async (): Promise<void> => {
      if (signal.aborted) return;
      // A follower's session ended with its leader. Releasing the lock again tells the next follower.
      if (this.#leader) return this.#end({ isHandover: true });
      const socket = this.#connect();
      if (!socket) return;
      this.#multiplexer = new Multiplexer(socket, (message) => this.#broadcast(message));
      await aborted(signal);
    };
    navigator.locks.request(this.name, steal ? { steal } : { signal }, lead).catch((error: unknown) => {
      if (signal.aborted) return;
      // Either another tab took the lock, or this context may not use locks.
      if ((error as Error).name === "AbortError") this.#end({ isHandover: true });
      else this.#connectAlone();
    });
  }

  #ping(): void {
    if (this.#unanswered++ >= unansweredMax(this.name)) {
      this.#unanswered = 0;
      this.#compete(true);
    } else if (this.#leader) {
      this.#post("ping");
    } else {
      this.#broadcast({ kind: "ask" });
    }
  }

  #onGroupMessage(message: GroupMessage): void {
    if (this.#socket) return this.#multiplexer?.onGroupMessage(message);
    if (this.#leader) {
      if (message.kind === "elected") this.#end({ isHandover: true });
      return;
    }
    if (message.kind === "elected" || message.kind === "offer") this.#unanswered = 0;
    if (message.kind !== "offer") return;
    if (message.vacancy === "open") this.#follow(message.leader);
    else if (message.vacancy === "closed") this.#connectAlone();
  }

  #follow(leader: string): void {
    closeEarlySocket(this.name);
    const follower = uniqueName();
    this.#leader = new BroadcastChannel(follower);
    this.#leader.onmessage = ({ data }: MessageEvent<LeaderMessage>) => {
      this.#unanswered = 0;
      if (typeof data === "number") this.#leaderBufferedAmount = data;
      else if (typeof data !== "string") this.dispatchEvent(new MessageEvent("message", { data }));
      else if (data === "open") this.#opened();
      else this.#end({ isHandover: data === "handover" });
    };
    const { signal } = this.#closing;
    const join = async (): Promise<void> => {
      if (signal.aborted) return;
      this.#broadcast({ kind: "join", leader, follower });
      await aborted(signal);
    };
    navigator.locks.request(follower, join).catch(() => this.#end({}));
  }

  #connectAlone(): void {
    this.#candidacy.abort();
    if (this.#leader) this.#end({});
    else this.#connect();
  }

  #connect(): WebSocket | undefined {
    clearInterval(this.#pings);
    let socket: WebSocket;
    try {
      socket = this.#socket = takeEarlySocket(this.name) ?? new WebSocket(this.url);
    } catch (thrown) {
      this.#end({ thrown });
      return undefined;
    }
    const batcher = (this.#batcher = new Batcher(socket));
    socket.binaryType = "arraybuffer";
    socket.addEventListener("open", () => this.#opened());
    socket.addEventListener("close", () => this.#end({}));
    socket.addEventListener("message", ({ data }: MessageEvent<unknown>) => {
      for (const message of data instanceof ArrayBuffer ? batcher.unpack(data) : [data]) {
        if (this.#closing.signal.aborted || (message instanceof ArrayBuffer && this.#multiplexer?.route(message)))
          return;
        this.dispatchEvent(new MessageEvent("message", { data: message }));
      }
    });
    return socket;
  }

  #opened(): void {
    this.#wasOpen = true;
    this.dispatchEvent(new Event("open"));
  }

  #end(ending: Ending): void {
    if (this.#closing.signal.aborted) return;
    if (ending.isHandover && this.#wasOpen)
      handovers.set(this.name, [...recentHandovers(this.name), performance.now()]);
    this.#socket?.close();
    this.#release(ending.isHandover ? "handover" : "close");
    this.dispatchEvent(Object.assign(new Event("close"), ending));
  }

  /** Frees every lock, channel and timer, so that the page may enter the back/forward cache. */
  #release(reason: "close" | "handover"): void {
    if (this.#closing.signal.aborted) return;
    clearInterval(this.#pings);
    closeEarlySocket(this.name);
    this.#multiplexer?.close(reason);
    this.#post("close");
    this.#leader?.close();
    this.#leader = undefined;
    this.#group.close();
    this.#candidacy.abort();
    this.#closing.abort();
  }

  #broadcast(message: GroupMessage): void {
    this.#group.postMessage(message);
  }

  #post(message: FollowerMessage): void {
    this.#leader?.postMessage(message);
  }
}

const aborted = (signal: AbortSignal): Promise<unknown> =>
  new Promise((resolve) => signal.addEventListener("abort", resolve));
