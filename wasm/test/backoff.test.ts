/** A call that needs a relay does not take the delay before a reconnect for an outage. */
import { expect, onTestFinished, test, vi } from "vitest";

import { open, wipe, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";

const relay = await historyRelay();

const realNow = performance.now.bind(performance);
let skippedMs = 0;
performance.now = () => realNow() + skippedMs;

/** A device whose connection has just failed. The pause after that failure is over, and the reconnect timer has not fired. */
async function inBackoff(prefix: string) {
  const proxy = await proxyTo(relay);
  const storage = fileStorage(temporaryFolder());
  const options = { relay: proxy.url, token: tokenOf("ada"), namespace: "ada", storage };
  const notes = await workspace(prefix, options);
  const home = await open(`home-of-${prefix}`, options);
  onTestFinished(async () => {
    await Promise.all([notes.close(), home.close()]);
  });
  proxy.goDown();
  await vi.waitUntil(() => home.status.state === "offline");
  const writer = await relay.join(`${prefix}a`, "ada");
  await writer.text("body").insert(0, "Real").saved("relay");
  const attempts = proxy.attempts;
  await vi.waitUntil(() => proxy.attempts > attempts + 1, { interval: 5, timeout: 20_000 });
  await new Promise((resolve) => setTimeout(resolve, 50));
  skippedMs += 1_000;
  return { proxy, options, notes, home };
}

test("open downloads a document", async () => {
  const { proxy, options } = await inBackoff("open/");
  proxy.isDown = false;
  const doc = await open("open/a", options);
  onTestFinished(() => doc.close());
  expect(doc.toJSON()).toEqual({ body: "Real" });
});

test("update does not take an existing name for a new one", async () => {
  const { proxy, notes } = await inBackoff("update/");
  proxy.isDown = false;
  const seen: unknown[] = [];
  await notes.update(["update/a"], (doc) => seen.push(doc.toJSON()));
  expect(seen).toEqual([{ body: "Real" }]);
});

test("wipe uploads", async () => {
  const { proxy, options, home } = await inBackoff("wipe/");
  proxy.isDown = false;
  home.on("error", () => undefined);
  home.text("body").insert(0, "Work");
  await wipe(options);
  expect((await relay.join(home.name, "ada")).toJSON()).toEqual({ body: "Work" });
});

test("many calls in an outage share their attempts, and the offline switch allows none", async () => {
  const { proxy, options, home } = await inBackoff("outage/");
  const visitAll = async (): Promise<void> => {
    for (let index = 0; index < 40; index++) await (await open(`unknown/${index}`, options)).close();
  };
  const [before, startMs] = [proxy.attempts, performance.now()];
  await visitAll();
  expect(proxy.attempts - before).toBeLessThanOrEqual(3 + (2 * (performance.now() - startMs)) / 1_000);

  home.offline(true);
  proxy.isDown = false;
  skippedMs += 1_000;
  const doc = await open("outage/a", options);
  onTestFinished(() => doc.close());
  expect(doc.status).toMatchObject({ state: "offline", loaded: false });
});
