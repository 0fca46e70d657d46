/** Packs a burst of small messages into one WebSocket frame; see "Batches" in docs/reference/protocol.md. */

const BATCH = 0x83;
const LENGTH_BYTES = 2;
const BATCH_BYTES_MAX = 32 << 10;
const MESSAGE_BYTES_MAX = 4 << 10;
/** Fewer messages than this, as in the sync of a single document, are sent as they are. */
const BURST_MESSAGES = 6;

export class Batcher {
  /** The size of the batch that the queued messages would make, without its tag. */
  queuedBytes = 0;
  #queue: Uint8Array<ArrayBuffer>[] = [];
  /** Unknown until the relay's `Hello` has arrived. */
  #isSupported: boolean | undefined;

  constructor(private readonly socket: WebSocket) {}

  /** Sends a message in the next microtask at the latest. */
  send(message: Uint8Array<ArrayBuffer>): void {
    const isQueued = this.#isSupported === true && message.length <= MESSAGE_BYTES_MAX;
    if (!isQueued || this.queuedBytes + LENGTH_BYTES + message.length >= BATCH_BYTES_MAX) this.flush();
    if (!isQueued) return this.socket.send(message);
    this.queuedBytes += LENGTH_BYTES + message.length;
    if (this.#queue.push(message) === 1) queueMicrotask(() => this.flush());
  }

  flush(): void {
    const [messages, bytes] = [this.#queue, this.queuedBytes];
    [this.#queue, this.queuedBytes] = [[], 0];
    if (messages.length < BURST_MESSAGES) return messages.forEach((message) => this.socket.send(message));
    const frame = new Uint8Array(1 + bytes);
    frame[0] = BATCH;
    let offset = 1;
    for (const message of messages) {
      frame.set([message.length & 0xff, message.length >> 8], offset);
      frame.set(message, offset + LENGTH_BYTES);
      offset += LENGTH_BYTES + message.length;
    }
    this.socket.send(frame);
  }

  /** The messages in a frame of the relay. An invalid batch is returned whole, and the module rejects it as an unknown message. */
  unpack(frame: ArrayBuffer): ArrayBuffer[] {
    this.#isSupported ??= new TextDecoder().decode(frame).includes(" batch/1 ");
    const [view, messages] = [new DataView(frame), [] as ArrayBuffer[]];
    if (frame.byteLength === 0 || view.getUint8(0) !== BATCH) return [frame];
    let offset = 1;
    while (offset + LENGTH_BYTES < frame.byteLength) {
      const start = offset + LENGTH_BYTES;
      offset = start + view.getUint16(offset, true);
      messages.push(frame.slice(start, offset));
    }
    return offset === frame.byteLength && messages.length > 0 ? messages : [frame];
  }
}
