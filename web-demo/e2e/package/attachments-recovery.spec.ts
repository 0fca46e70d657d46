/** One large attachment goes from Node through two relays to a browser, while connections and a relay fail. */
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFile, rm, writeFile } from "node:fs/promises";
import { connect, createServer, type Socket } from "node:net";
import { FULL_SCALE } from "../support/scale";
import { expect, test } from "./fixtures";
import { runScript } from "./node-script";

const MIB = 1 << 20;
const SIZE = (FULL_SCALE ? 200 : 18) * MIB;

/** A TCP proxy that counts bytes. Each time that another third of the file has passed, it cuts all connections and runs the next fault. */
async function faultyProxy(port: number, faults: (() => Promise<unknown>)[]) {
  const sockets = new Set<Socket>();
  const running: Promise<unknown>[] = [];
  let [bytes, isDown] = [0, false];
  const count = (chunk: Buffer): void => {
    bytes += chunk.length;
    if (running.length === faults.length || bytes < (running.length + 1.1) * (SIZE / 3)) return;
    for (const socket of sockets) socket.destroy();
    isDown = true;
    running.push(
      faults[running.length]().finally(() => {
        isDown = false;
      }),
    );
  };
  const server = createServer((client) => {
    if (isDown) return void client.destroy();
    const upstream = connect(port, "127.0.0.1");
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ]) {
      sockets.add(from);
      from
        .on("data", count)
        .on("error", () => to.destroy())
        .setNoDelay()
        .pipe(to);
    }
  }).unref();
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `ws://127.0.0.1:${server.address().port}`,
    async close(): Promise<number> {
      server.close();
      expect(await Promise.all(running)).toHaveLength(faults.length);
      return bytes;
    },
  };
}

/** The current (`VmRSS`) or peak (`VmHWM`) resident memory of a process, in MB. */
async function memoryMb(pid: number, field: string): Promise<number> {
  return (
    (Number(new RegExp(`${field}:\\s+(\\d+)`).exec(await readFile(`/proc/${pid}/status`, "utf8"))![1]) * 1024) / 1e6
  );
}

test("a large attachment survives cut connections and a killed relay, and arrives through a second relay", async ({
  startRelay,
  tab,
}, info) => {
  test.skip(process.platform !== "linux", "it reads the relays' memory use from /proc; run it on Linux");
  if (FULL_SCALE) test.setTimeout(900_000);
  const first = await startRelay();
  const second = await startRelay({ peers: [first] });
  const baseline = Math.min(await memoryMb(first.process.pid, "VmRSS"), await memoryMb(second.process.pid, "VmRSS"));
  const growth: number[] = [];
  const measure = async (pid: number): Promise<unknown> =>
    growth.push(Math.ceil((await memoryMb(pid, "VmHWM")) - baseline));
  const [path, folder, content] = [info.outputPath("file"), info.outputPath("data"), randomBytes(SIZE)];
  await writeFile(path, content);

  const cutOnly = (): Promise<void> => Promise.resolve();
  const up = await faultyProxy(first.port, [
    cutOnly,
    () =>
      measure(first.process.pid)
        .then(() => first.kill())
        .then(() => first.restart()),
  ]);
  await runScript(
    { folder, relay: up.url },
    `const doc = await dw.open("note", options), { openAsBlob } = await import("node:fs");
    await doc.map("files").set("video", await doc.attach(await openAsBlob(${JSON.stringify(path)}))).saved("replicated");
    await doc.close();`,
  );
  await measure(first.process.pid);
  await first.kill();

  const down = await faultyProxy(second.port, [cutOnly]);
  await tab.run(() => import("/attachments.js").then(() => undefined));
  await tab.open("note", { relay: down.url });
  await tab.synced();
  const received = await tab.run(async () => {
    const blob = await doc.attachment(doc.map("files").get("video"));
    return [...new Uint8Array(await crypto.subtle.digest("SHA-256", await blob.arrayBuffer()))];
  });
  await measure(second.process.pid);
  const transferred = [await up.close(), await down.close()];
  console.log(
    `${SIZE} bytes; up and down: ${transferred.join(", ")}; growth of the relays in MB: ${growth.join(", ")}`,
  );

  expect(Buffer.from(received)).toEqual(createHash("sha256").update(content).digest());
  expect(Math.max(...transferred), "a transfer resumes where it was cut").toBeLessThan(SIZE + 3 * MIB);
  expect(Math.max(...growth)).toBeLessThan(50);
  for (const scratch of [path, folder]) await rm(scratch, { recursive: true });
});
