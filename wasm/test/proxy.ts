import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { onTestFinished } from "vitest";

/** A proxy that refuses connections while `isDown`, and holds back the requests of those that `hold` selects by number. It delays each request by `delayMs`. */
export async function proxyTo(target: { port: number }) {
  const [waiting, sockets]: [(() => unknown)[], Socket[]] = [[], []];
  let isHeld: (number: number) => boolean = () => false;
  const server = createServer((socket) => {
    proxy.attempts += 1;
    if (proxy.isDown) return socket.destroy();
    const [number, upstream] = [sockets.push(socket), connect(target.port, "127.0.0.1")];
    socket.on("data", (bytes) => {
      const send = () => upstream.write(bytes);
      if (isHeld(number)) waiting.push(send);
      else if (proxy.delayMs > 0) setTimeout(send, proxy.delayMs);
      else send();
    });
    socket.on("error", () => undefined).on("close", () => upstream.destroy());
    upstream.on("error", () => socket.destroy()).pipe(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    server.close();
  });
  const proxy = {
    url: `ws://127.0.0.1:${(server.address() as AddressInfo).port}`,
    isDown: false,
    attempts: 0,
    delayMs: 0,
    hold: (selects: typeof isHeld = () => true) => {
      isHeld = selects;
    },
    goDown() {
      proxy.isDown = true;
      for (const socket of sockets) socket.destroy();
    },
    release() {
      isHeld = () => false;
      for (const send of waiting.splice(0)) send();
    },
  };
  return proxy;
}
