/** A TCP proxy that can forget its connections without telling the client, as a mobile network does. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

export class Line {
  /** The number of WebSockets that clients have opened. */
  sockets = 0;
  readonly #uplinks = new Map<Socket, Socket>();
  readonly #server = createServer((client) => {
    const uplink = connect(this.port, "127.0.0.1");
    this.#uplinks.set(client, uplink);
    client.once("data", (bytes) => {
      this.sockets += Number(/upgrade: websocket/i.test(bytes.toString()));
    });
    client.on("error", () => undefined).on("data", (bytes) => uplink.destroyed || uplink.write(bytes));
    uplink.on("error", () => undefined).on("data", (bytes) => client.write(bytes));
  });

  constructor(private readonly port: number) {}

  /** Returns the relay's address through this line. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1").unref(), "listening");
    return `ws://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Delays the relay's data on the present connections, until the returned function is called. */
  hold(): () => void {
    for (const uplink of this.#uplinks.values()) uplink.pause();
    return () => this.#uplinks.forEach((uplink) => uplink.resume());
  }

  /** Discards all further data on the present connections. */
  forget(): void {
    for (const uplink of this.#uplinks.values()) uplink.destroy();
  }

  /** Closes the present connections, which saves waiting for their timeout. */
  reset(): void {
    this.forget();
    for (const client of this.#uplinks.keys()) client.destroy();
  }
}
