/** A large workspace on a new device. `DRIFTWOOD_FULL_SCALE=1` runs it with 10,000 notes. Times are printed, not asserted. */
import { createHash } from "node:crypto";
import { open } from "driftwood-sync";
import { FULL_SCALE } from "../support/scale";
import { expect, test } from "./fixtures";
import { call, openWorkspace, status, synced } from "./workspace-helpers";

// The module divides long work into tasks by its clock.
test.use({ hasRealClock: true });

const NOTES = FULL_SCALE ? 10_000 : 1_000;
const NOTE_BYTES = 2_048;

const nameOf = (i) => `notes/${i}`;
const bodyOf = (i) =>
  `Note ${i}\n${createHash("shake256", { outputLength: NOTE_BYTES }).update(String(i)).digest("base64")}`.slice(
    0,
    NOTE_BYTES,
  );
const spread = (count) => Array.from({ length: count }, (_, i) => i * (NOTES / count));

async function prependOnRelay(relay, numbers, textOf) {
  const queue = numbers.values();
  await Promise.all(
    Array.from({ length: 100 }, async () => {
      for (const i of queue) {
        const note = await open(nameOf(i), { relay: relay.url, storage: "memory" });
        await note.synced();
        await note.text("body").insert(0, textOf(i)).saved("relay");
        await note.close();
      }
    }),
  );
}

/** Records the WebAssembly memory, the WebSocket traffic and the long tasks of a page. */
function instrument() {
  Object.assign(window, { traffic: 0, longTasks: [] });
  const instantiate = WebAssembly.instantiateStreaming;
  WebAssembly.instantiateStreaming = async (...args) => {
    const result = await instantiate(...args);
    window.wasmMemory = Object.values(result.instance.exports).find((value) => value instanceof WebAssembly.Memory);
    return result;
  };
  window.WebSocket = class extends window.WebSocket {
    constructor(url) {
      super(url);
      this.addEventListener("message", ({ data }) => {
        window.traffic += data.byteLength;
      });
    }

    send(data) {
      window.traffic += data.byteLength;
      super.send(data);
    }
  };
  new PerformanceObserver((list) => longTasks.push(...list.getEntries().map(({ duration }) => duration))).observe({
    type: "longtask",
  });
}

async function memoryOf(tab) {
  const session = await tab.page.context().newCDPSession(tab.page);
  await session.send("HeapProfiler.collectGarbage");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  return { heap: usedSize, wasm: await tab.run(() => wasmMemory.buffer.byteLength) };
}

/** Reloads the page, runs `work` and returns how much memory that added. */
async function measure(label, tab, work) {
  await tab.reload();
  await tab.run(async () => (await dw.open("warm-up", { storage: "memory" })).close());
  const [before, start] = [await memoryOf(tab), performance.now()];
  await tab.run(() => longTasks.splice(0));
  await work();
  const [ms, tasks, after] = [performance.now() - start, await tab.run(() => longTasks), await memoryOf(tab)];
  const growth = { heap: after.heap - before.heap, wasm: after.wasm - before.wasm };
  console.log(
    `${label}, ${NOTES} notes: ${Math.round(ms)} ms, tasks over 50 ms ${JSON.stringify(tasks)}, bytes added ${JSON.stringify(growth)}`,
  );
  return growth;
}

test("a new device keeps a large workspace offline and catches up cheaply", async ({ tab, relay, browserName }) => {
  test.skip(browserName !== "chromium", "measuring memory needs Chromium");
  test.slow();
  await prependOnRelay(relay, spread(NOTES), bodyOf);
  await tab.page.addInitScript(instrument);
  const downloaded = await measure("first sync", tab, async () => {
    await openWorkspace(tab, { relay: relay.url });
    await synced(tab);
  });
  expect(await status(tab)).toMatchObject({ documents: NOTES, stored: NOTES });

  await relay.kill();
  const reloaded = await measure("offline reload", tab, () => openWorkspace(tab, { relay: relay.url }));
  expect(await tab.run(() => [ws.summaries().size, summarized])).toEqual([NOTES, 0]);
  const budget = 600_000 + NOTES * 600;
  expect(reloaded.heap + reloaded.wasm).toBeLessThan(budget);
  expect(downloaded.heap).toBeLessThan(budget);
  // WebAssembly memory never shrinks, so it still has room for the download window.
  expect(downloaded.wasm).toBeLessThan(budget + 2_048 * NOTE_BYTES);
  expect(await tab.call("list")).toHaveLength(NOTES);
  const bodies = await tab.run(
    (names) =>
      Promise.all(
        names.map(async (name) => {
          const note = await ws.open(name);
          const body = note.status.loaded && note.text("body").toString();
          await note.close();
          return body;
        }),
      ),
    spread(100).map(nameOf),
  );
  expect(bodies).toEqual(spread(100).map(bodyOf));

  await call(tab, "offline", true);
  await relay.restart();
  for (const round of ["reconnect", "relay restart"]) {
    await prependOnRelay(relay, spread(10), () => `${round}\n`);
    if (round === "relay restart") {
      await relay.kill();
      await relay.restart();
    }
    await tab.run(() => {
      window.traffic = 0;
    });
    await call(tab, "offline", false);
    await synced(tab);
    expect(await tab.run((title) => [...ws.summaries().values()].filter((each) => each === title).length, round)).toBe(
      10,
    );
    const bytes = await tab.run(() => window.traffic);
    console.log(`${round} after 10 changes: ${bytes} bytes`);
    expect(bytes).toBeLessThan(20_000);
    await call(tab, "offline", true);
  }
  expect(await tab.codes()).toEqual([]);
});
