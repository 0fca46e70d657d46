/**
 * Asks the relay what it stores under a prefix, over a connection of its own and without a key.
 *
 * The package never hands out ciphertext, so this module speaks the few messages itself; see docs/reference/protocol.md.
 */
import { Store } from "../store";

export interface RelayCopy {
  /** The size in bytes of each listed document, or `undefined` until the listing arrives. */
  readonly sizes?: ReadonlyMap<string, number>;
  /** The stored records of the selected document, oldest first. The relay omits those of a large document. */
  readonly records?: readonly Uint8Array[] | undefined;
  readonly hasFailed?: boolean;
}

const PROTOCOL_VERSION = 9;
const TAG = {
  hello: 0x01,
  error: 0x07,
  ping: 0x0b,
  pong: 0x0c,
  subscribe: 0x19,
  listing: 0x1b,
  fetch: 0x1c,
  documents: 0x1d,
};
const [CLIENT_ROLE, REQUEST, LISTING_CURRENT, SUMMARY_EXISTS, BUNDLE] = [0, 1, 1, 4, 0x22];
const U64_BYTES = 8;

export class RelayObserver extends Store<RelayCopy> {
  readonly #socket: WebSocket;
  #selected = "";
  /** The document of each unanswered `Fetch`, in order. */
  readonly #fetching: string[] = [];

  constructor(
    relay: string,
    private readonly prefix: string,
    token: string | undefined,
  ) {
    super({});
    const url = new URL(relay.replace(/^http/, "ws"));
    if (url.pathname === "/") url.pathname = "/sync";
    const socket = (this.#socket = new WebSocket(url));
    socket.binaryType = "arraybuffer";
    socket.onopen = () =>
      this.#send(
        TAG.hello,
        PROTOCOL_VERSION,
        PROTOCOL_VERSION,
        CLIENT_ROLE,
        ...randomU64(),
        ...(token ? [1, ...string(token)] : [0]),
        ...string("driftwood-demo"),
      );
    socket.onclose = () => this.set({ hasFailed: true });
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
      try {
        this.#receive(new Reader(new Uint8Array(data)));
      } catch {
        // The panel reports a closed connection.
        this.close();
      }
    };
  }

  select(name: string): void {
    this.#selected = name;
    this.set({ ...this.get(), records: undefined });
    if (this.get().sizes?.has(name)) this.#fetch();
  }

  close(): void {
    this.#socket.close();
  }

  #receive(message: Reader): void {
    switch (message.byte()) {
      case TAG.hello:
        // Without a sketch and a cursor, the relay lists every document.
        return this.#send(TAG.subscribe, REQUEST, ...string(this.prefix), ...randomU64(), 0, 0);
      case TAG.ping:
        return this.#send(TAG.pong, ...varint(message.varint()));
      case TAG.listing:
        return this.#readListing(message);
      case TAG.documents:
        return this.#readDocuments(message);
      case TAG.error:
        return this.close();
    }
  }

  #readListing(message: Reader): void {
    if (message.varint() !== REQUEST || message.byte() > LISTING_CURRENT) return this.close();
    message.take(U64_BYTES * message.varint());
    const sizes = new Map(this.get().sizes);
    for (let count = message.varint(); count > 0; count--) {
      const name = new TextDecoder().decode(message.bytes());
      if (message.byte() & SUMMARY_EXISTS) {
        message.take(U64_BYTES);
        sizes.set(name, message.varint());
        if (name === this.#selected) this.#fetch();
      } else sizes.delete(name);
    }
    this.set({ ...this.get(), sizes });
  }

  #readDocuments(message: Reader): void {
    if (this.#fetching.shift() !== this.#selected || message.varint() !== REQUEST) return;
    const [document] = message.list(() => ({ name: message.bytes(), deltas: message.list(() => message.bytes()) }));
    this.set({ ...this.get(), records: document?.deltas.flatMap(unbundle) ?? [] });
  }

  #fetch(): void {
    this.#fetching.push(this.#selected);
    this.#send(TAG.fetch, REQUEST, 1, ...string(this.#selected));
  }

  #send(...bytes: number[]): void {
    this.#socket.send(Uint8Array.from(bytes));
  }
}

function unbundle(delta: Uint8Array): Uint8Array[] {
  const reader = new Reader(delta);
  return reader.byte() === BUNDLE ? reader.list(() => reader.bytes()) : [delta];
}

const randomU64 = (): Uint8Array => crypto.getRandomValues(new Uint8Array(U64_BYTES));
const varint = (value: number): number[] =>
  value < 128 ? [value] : [128 + (value % 128), ...varint(Math.floor(value / 128))];

function string(text: string): number[] {
  const bytes = new TextEncoder().encode(text);
  return [...varint(bytes.length), ...bytes];
}

class Reader {
  #offset = 0;

  constructor(private readonly input: Uint8Array) {}

  take(length: number): Uint8Array {
    if (this.#offset + length > this.input.length) throw new RangeError("the relay's message is truncated");
    return this.input.subarray(this.#offset, (this.#offset += length));
  }

  byte(): number {
    return this.take(1)[0]!;
  }

  varint(): number {
    const byte = this.byte();
    return byte < 128 ? byte : byte - 128 + 128 * this.varint();
  }

  bytes(): Uint8Array {
    return this.take(this.varint());
  }

  list<T>(readItem: () => T): T[] {
    const items: T[] = [];
    for (let count = this.varint(); count > 0; count--) items.push(readItem());
    return items;
  }
}
