import { type FollowerMessage, type GroupMessage, type LeaderMessage, uniqueName, type Vacancy } from "./messages.js";

// The frames and limits of "Multiplexing" in docs/reference/protocol.md.
const [ATTACH, CARRY, DETACH] = [0x80, 0x81, 0x82];
const HEADER_BYTES = 3;
const SUBLINKS_MAX = 64;
const NUMBER_MAX = 0xffff;
const HELLO_SUFFIX = " multiplex/1";

/** How long a follower's last messages may arrive after its lock is released. */
const LINGER_MS = 250;

/** The leader's side: carries each follower's messages over the leader's WebSocket, as a sublink. */
export class Multiplexer {
  readonly #name = uniqueName();
  /** The channels to the followers, by sublink number. */
  readonly #followers = new Map<number, BroadcastChannel>();
  readonly #closing = new AbortController();
  #lastNumber = 0;
  /** Unknown until the relay's `Hello` has arrived. */
  #isSupported: boolean | undefined;

  constructor(
    private readonly socket: WebSocket,
    private readonly broadcast: (message: GroupMessage) => void,
  ) {
    broadcast({ kind: "elected" });
  }

  onGroupMessage(message: GroupMessage): void {
    if (message.kind === "ask") this.#offer();
    else if (message.kind === "join" && message.leader === this.#name) this.#attach(message.follower);
  }

  /** Passes a frame of the relay to its follower. Returns false if the frame is the leader's own. */
  route(frame: ArrayBuffer): boolean {
    if (this.#isSupported === undefined) {
      this.#isSupported = new TextDecoder().decode(frame.slice(-HELLO_SUFFIX.length)) === HELLO_SUFFIX;
      this.#offer();
    }
    if (this.#lastNumber === 0 || frame.byteLength < HEADER_BYTES) return false;
    const header = new DataView(frame);
    const [tag, number] = [header.getUint8(0), header.getUint16(1, true)];
    if (tag === CARRY) this.#post(number, frame.slice(HEADER_BYTES));
    else if (tag === DETACH) this.#dismiss(number, "close");
    return tag === CARRY || tag === DETACH;
  }

  /** Ends all sublinks. After a handover the followers reconnect at once, and otherwise with their backoff. */
  close(reason: "close" | "handover"): void {
    this.#closing.abort();
    for (const number of this.#followers.keys()) this.#dismiss(number, reason);
  }

  #vacancy(): Vacancy {
    if (this.#isSupported === undefined) return "connecting";
    return this.#isSupported && this.#followers.size < SUBLINKS_MAX && this.#lastNumber < NUMBER_MAX
      ? "open"
      : "closed";
  }

  #offer(): void {
    this.broadcast({ kind: "offer", leader: this.#name, vacancy: this.#vacancy() });
  }

  #attach(follower: string): void {
    const channel = new BroadcastChannel(follower);
    if (this.#vacancy() !== "open") {
      channel.postMessage("handover" satisfies LeaderMessage);
      return channel.close();
    }
    const number = ++this.#lastNumber;
    this.#followers.set(number, channel);
    channel.onmessage = ({ data }: MessageEvent<FollowerMessage>) => {
      if (data === "ping") this.#post(number, this.socket.bufferedAmount);
      else if (data === "close") this.#detach(number);
      else this.#send(CARRY, number, data);
    };
    this.#send(ATTACH, number);
    this.#post(number, "open");
    // The follower holds this lock, so the request is granted when its tab crashes. It rejects only when it is aborted.
    navigator.locks
      .request(follower, { signal: this.#closing.signal }, () => void setTimeout(() => this.#detach(number), LINGER_MS))
      .catch(() => undefined);
  }

  #detach(number: number): void {
    if (!this.#followers.has(number)) return;
    this.#send(DETACH, number);
    this.#dismiss(number, "close");
  }

  #dismiss(number: number, reason: "close" | "handover"): void {
    this.#post(number, reason);
    this.#followers.get(number)?.close();
    this.#followers.delete(number);
  }

  #post(number: number, message: LeaderMessage): void {
    this.#followers.get(number)?.postMessage(message);
  }

  #send(tag: number, number: number, message: Uint8Array = new Uint8Array()): void {
    const frame = new Uint8Array(HEADER_BYTES + message.length);
    frame.set([tag, number & 0xff, number >> 8]);
    frame.set(message, HEADER_BYTES);
    this.socket.send(frame);
  }
}
