/** Typing in a page with storage and a server, while a second device follows. NOTES.md describes the method. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { bundle } from "../bundle.mjs";
import { startRelay, startServer } from "../servers.mjs";
import { table } from "../table.mjs";
import { readTrace } from "../trace.mjs";
import { inTurns } from "../turns.mjs";
import { textAfter } from "../typing.mjs";
import { serveSite } from "./site.mjs";

/** @typedef {import("playwright-core").BrowserContext} Profile */

/** @param {string} file */
const here = (file) => fileURLToPath(new URL(file, import.meta.url));

/** The other libraries have no usual persistence for a browser. @type {Record<string, (scratch: string) => Promise<string>>} */
const SERVERS = {
  driftwood: startRelay,
  yjs: () => startServer(process.execPath, [here("y-websocket.mjs")]),
  automerge: () => startServer(process.execPath, [here("automerge-server.mjs")]),
};
const MAIN = `import { typeInTurns } from ${JSON.stringify(here("../typing.mjs"))}; import { openNote } from "./engine.js";
  Object.assign(globalThis, { openNote, typeInTurns });`;
/** Long enough for each keystroke to be stored and sent by itself. */
const PAUSE_MS = 30;
/** automerge-repo has no event for the arrival of a new document on its server. */
const UPLOAD_MS = 500;

/** @param {Profile} profile @param {string} site @param {string} server @param {string} name */
async function openPage(profile, site, server, name) {
  const page = await profile.newPage();
  await page.goto(site);
  await page.evaluate(
    async (args) => {
      globalThis.note = await openNote(...args);
      note.onChange(() => undefined);
      await note.synced();
    },
    [name, server],
  );
  return page;
}

/**
 * Resolves with the time until the edits are stored and on the other device, and the CPU time of the writer's main thread.
 * It resolves with `undefined` if that takes longer than `limitMs`.
 * @param {Profile} profile @param {{ sites: string[], server: string }} stack @param {import("../typing.mjs").Patch[]} patches
 * @param {number} pauseMs @param {number} limitMs
 */
async function type(profile, { sites, server }, patches, pauseMs, limitMs) {
  const writer = await openPage(profile, sites[0], server, crypto.randomUUID());
  await sleep(UPLOAD_MS);
  const reader = await openPage(profile, sites[1], server, await writer.evaluate(() => note.name));
  await writer.evaluate((json) => {
    globalThis.patches = JSON.parse(json);
  }, JSON.stringify(patches));
  const session = await profile.newCDPSession(writer);
  await session.send("Performance.enable");
  const cpuMs = async () =>
    1000 * (await session.send("Performance.getMetrics")).metrics.find(({ name }) => name === "ThreadTime").value;
  const [expected, cpuBeforeMs, startMs] = [textAfter(patches), await cpuMs(), performance.now()];
  const finish = async () => {
    await writer.evaluate(
      (pause) => typeInTurns(note, globalThis.patches, () => false, pause).then(note.stored),
      pauseMs,
    );
    await reader.evaluate(
      (text) =>
        new Promise((resolve) => {
          setInterval(() => note.read().body === text && resolve(), 5);
        }),
      expected,
    );
    return { ms: performance.now() - startMs, cpuMs: (await cpuMs()) - cpuBeforeMs };
  };
  return Promise.race([finish(), sleep(limitMs, undefined, { ref: false })]).finally(() =>
    Promise.all([writer.close(), reader.close()]),
  );
}

/** @param {Profile} profile @param {{ engines: string[], scratch: string, trace: string, seconds: number, quick: boolean }} options */
export async function measureTyping(profile, { engines, scratch, trace, seconds, quick }) {
  const [names, stacks, { patches }] = [engines.filter((name) => name in SERVERS), {}, readTrace(trace)];
  for (const name of names) {
    const built = await bundle(
      name,
      `export * from ${JSON.stringify(here(`${name}.mjs`))};`,
      mkdtempSync(join(scratch, "site-")),
      MAIN,
    );
    // Two origins share no storage and no channel, so they are like two devices.
    stacks[name] = {
      sites: [(await serveSite(built)).url, (await serveSite(built)).url],
      server: await SERVERS[name](scratch),
    };
  }
  const [edits, keystrokes, unfinished] = [quick ? 100 : 1_000, quick ? 20 : 150, `not finished in ${seconds} s`];
  return table(
    "web-app: typing with storage and a server",
    names,
    await inTurns(names, quick ? 1 : 2, async (name) => {
      const paced = await type(profile, stacks[name], patches.slice(0, keystrokes), PAUSE_MS, seconds * 1000);
      const burst = await type(profile, stacks[name], patches.slice(0, edits), 0, seconds * 1000);
      return {
        [`${edits} edits with a turn each, until stored and on another device (ms)`]: burst?.ms ?? unfinished,
        [`main thread for each keystroke, ${PAUSE_MS} ms apart (ms)`]: paced ? paced.cpuMs / keystrokes : unfinished,
      };
    }),
  );
}
