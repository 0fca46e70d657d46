/** A TCP proxy between a device and its relay, which counts the bytes and can cut the device off. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";

/** @param {string} relay */
export async function startProxy(relay) {
  const { hostname: host, port } = new URL(relay);
  const traffic = { sentBytes: 0, receivedBytes: 0 };
  let isConnected = true;
  const server = createServer({ noDelay: true }, (device) => {
    if (!isConnected) return void device.destroy();
    const upstream = connect({ host, port: Number(port), noDelay: true });
    pipeline(device, upstream, device, () => undefined);
    device.on("data", ({ length }) => (traffic.sentBytes += length));
    upstream.on("data", ({ length }) => (traffic.receivedBytes += length));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `ws://127.0.0.1:${server.address().port}`,
    traffic,
    /** Refuses further connections. */
    disconnect: () => void (isConnected = false),
    [Symbol.dispose]: () => void server.close(),
  };
}
