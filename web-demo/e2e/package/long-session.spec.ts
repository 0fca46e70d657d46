/** The memory of an app that stays open for a long time. */
import { FULL_SCALE } from "../support/scale";
import { expect, test } from "./fixtures";
import { runScript } from "./node-script";

test.skip(!FULL_SCALE, "a soak of several minutes");
test.use({ hasRealClock: true });

/** Makes the module's memory the global `moduleMemory`. */
function exposeMemory() {
  const note = (result) => {
    globalThis.moduleMemory = (result.instance ?? result).exports.memory;
    return result;
  };
  for (const name of ["instantiate", "instantiateStreaming"]) {
    const original = WebAssembly[name];
    WebAssembly[name] = (...input) => original(...input).then(note);
  }
  WebAssembly.Instance = new Proxy(WebAssembly.Instance, { construct: (Real, input) => note(new Real(...input)) });
}

/** Does a fifth of the work. */
async function work(dw, options, fifth) {
  const jobs = (globalThis.queue ??= await dw.open("jobs", options)).map("jobs");
  for (let round = fifth * 100; round < (fifth + 1) * 100; round++) {
    const names = Array.from({ length: 40 }, (_, index) => `team ${round}/${index}`);
    const edit = async (name) => {
      const doc = await dw.open(name, options);
      await doc.text("body").insert(0, name.repeat(20)).saved("relay");
      await doc.close();
    };
    await Promise.all(names.map(edit));
    const notes = await dw.workspace(`team ${round}/`, { ...options, summarize: ({ body }) => body });
    await notes.synced();
    await notes.update(names.slice(0, 5), (doc) => doc.text("body").insert(0, "Draft: "));
    await notes.synced();
    await notes.close();
    for (let job = round * 200; job < (round + 1) * 200; job++) {
      jobs.map(`job ${job}`).assign({ title: "Print", done: false });
      jobs.delete(`job ${job - 50}`);
    }
    await queue.saved("relay");
  }
}

function expectLevel(first, last) {
  console.log(`heap and module in bytes: ${first.join(", ")} after a fifth, and ${last.join(", ")} at the end`);
  expect(last[0], "the JavaScript heap").toBeLessThan(1.25 * first[0]);
  expect(last[1], "the module's memory").toBeLessThan(1.25 * first[1]);
}

test("memory levels off in Node @full", async ({ relay }) => {
  test.setTimeout(600_000);
  const sizes = await runScript(
    { relay: relay.url },
    `(await import("node:v8")).setFlagsFromString("--expose-gc");
    const collect = (await import("node:vm")).runInNewContext("gc");
    (${exposeMemory.toString()})();
    for (let fifth = 0; fifth < 5; fifth++) {
      await (${work.toString()})(dw, options, fifth);
      if (fifth % 4 > 0) continue;
      for (let round = 0; round < 4; round++) await new Promise((done) => setTimeout(done, 50)).then(collect);
      print([process.memoryUsage().heapUsed, moduleMemory.buffer.byteLength]);
    }
    await queue.close();`,
  );
  expectLevel(...sizes);
});

test("memory levels off in Chromium @full", async ({ tab, relay }) => {
  test.setTimeout(1_200_000);
  const [session, sizes] = [await tab.page.context().newCDPSession(tab.page), []];
  await tab.run(exposeMemory);
  for (let fifth = 0; fifth < 5; fifth++) {
    await tab.run(`(${work.toString()})(dw, ${JSON.stringify({ relay: relay.url })}, ${fifth})`);
    if (fifth % 4 > 0) continue;
    for (let round = 0; round < 4; round++) await session.send("HeapProfiler.collectGarbage");
    const { usedSize } = await session.send("Runtime.getHeapUsage");
    sizes.push([usedSize, await tab.run(() => moduleMemory.buffer.byteLength)]);
  }
  expectLevel(...sizes);
});
