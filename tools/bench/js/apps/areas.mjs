/**
 * What is measured in each app. An area prepares one contender's data, and returns the function that measures a round.
 *
 * @typedef {import("./device.mjs").Device} Device
 * @typedef {import("playwright-core").Page} Page
 * @typedef {{ writer: Device, reader: Device, served: () => { brotli: number, gzip: number } }} Contender
 * @typedef {{ scale: number, patches: import("../typing.mjs").Patch[], count: number, canThrottle: boolean }} Workload
 * @typedef {(contender: Contender, workload: Workload) => Promise<() => Promise<Record<string, number>>>} Area
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { newShape, randomId } from "../canvas/shapes.mjs";
import { textOf } from "../first-sync/notes.mjs";
import { textAfter } from "../typing.mjs";
import { mainThreadMs, megabytes } from "./device.mjs";
import { median } from "./report.mjs";

/** The time for work that follows an action and has no event, such as compaction or a deferred write. */
const SETTLE_MS = 2_500;
/** The pause before an edit of records. It outlasts the intervals at which a relay and a workspace combine changes. */
const PAUSE_MS = 400;
const KEYSTROKE_MS = 100;

/** @param {Page} page */
const settled = (page) => page.evaluate(() => app.shared.settled());

/** Makes a new document with one call for each batch, and returns its name. @param {Device} device @param {string} kind @param {unknown[][]} batches */
async function create(device, kind, batches) {
  const page = await device.visit(kind, crypto.randomUUID());
  await settled(page);
  for (const batch of batches) {
    await page.evaluate(async (json) => {
      await (app.shared.edit ?? app.shared.add)(JSON.parse(json));
    }, JSON.stringify(batch));
    await settled(page);
  }
  await sleep(SETTLE_MS);
  const name = await page.evaluate(() => app.shared.name);
  await page.close();
  return name;
}

/** Returns the milliseconds from the navigation to the frame that shows so many records. @param {Page} page @param {number} count @param {object} [fields] */
const drawnMs = (page, count, fields) =>
  page.evaluate(async (args) => (await app.drawn(...args)) - performance.timeOrigin, [count, fields]);

/** @type {Area} */
async function start({ writer, served }, { scale, patches, canThrottle }) {
  const paragraphs = Array.from({ length: 50 }, (_, index) => [[0, 0, textOf(index)]]);
  const edits = patches.slice(0, 100_000 * scale);
  const sittings = Array.from({ length: 100 }, (_, index) =>
    edits.slice((index * edits.length) / 100, ((index + 1) * edits.length) / 100),
  );
  const [note, edited] = [await create(writer, "note", paragraphs), await create(writer, "note", sittings)];
  const previewed = await create(writer, "preview", paragraphs);
  const bytes = served();
  /** @param {string} name @param {import("../typing.mjs").Patch[]} all @param {{ isCold: boolean }} [options] */
  async function visit(name, all, options) {
    const page = await writer.visit(name === previewed ? "preview" : "note", name, options);
    const { shownMs, liveMs, text } = await page.evaluate(() => ({
      shownMs: app.shownMs,
      liveMs: app.liveMs,
      text: app.shown(),
    }));
    assert.ok(text === textAfter(all), "the page shows the stored note");
    const syncedMs = await page.evaluate(() => app.syncedMs);
    await page.close();
    return { shownMs, liveMs, syncedMs };
  }
  return async () => {
    const cold = canThrottle && (await visit(note, paragraphs.flat(), { isCold: true }));
    const [visits, long, previews] = [[], [], []];
    while (visits.length < 3) {
      visits.push(await visit(note, paragraphs.flat()));
      long.push((await visit(edited, edits)).liveMs);
      previews.push((await visit(previewed, paragraphs.flat())).shownMs);
    }
    return {
      "Download with Brotli (KB)": bytes.brotli / 1e3,
      "Download with gzip (KB)": bytes.gzip / 1e3,
      ...(cold && { "Cold visit, until live (ms)": cold.liveMs, "Cold visit, until synced (ms)": cold.syncedMs }),
      "Returning visit, until live (ms)": median(visits.map(({ liveMs }) => liveMs)),
      "The same for a long-edited note (ms)": median(long),
      "Returning visit with a preview, until that appears (ms)": median(previews),
    };
  };
}

/** @type {Area} */
async function typing({ writer, reader }, { scale }) {
  const [initial, warmUp] = [textOf(0), "a".repeat(20 * scale)];
  const name = await create(writer, "note", [[[0, 0, initial]]]);
  const typed = "the quick brown fox ".repeat(Math.ceil(3 * scale));
  return async () => {
    const [there, here] = [await reader.visit("editor", name), await writer.visit("editor", name)];
    const length = (await here.evaluate(() => app.shown().length)) + warmUp.length;
    await there.waitForFunction((wanted) => app.shown().length === wanted, length - warmUp.length);
    await here.keyboard.type(warmUp, { delay: KEYSTROKE_MS });
    const [cpuMs] = await mainThreadMs([here], async () => {
      await here.keyboard.type(typed, { delay: KEYSTROKE_MS });
      await settled(here);
    });
    await there.waitForFunction((text) => app.shown() === text, await here.evaluate(() => app.shown()));
    const [keystrokes, lengths] = [await here.evaluate(() => app.keystrokes), await there.evaluate(() => app.lengths)];
    const delays = keystrokes
      .slice(warmUp.length)
      .map((time, index) => lengths.find(([size]) => size > length + index)[1] - time);
    return {
      "A stored keystroke in CodeMirror, main thread (ms)": cpuMs / typed.length,
      "Its delay to another device (ms)": median(delays),
    };
  };
}

const SHAPES = Array.from({ length: 5_000 }, () => [randomId(), newShape()]);

/** @type {Area} */
async function canvas({ writer, reader }, { scale }) {
  const shapes = SHAPES.slice(0, SHAPES.length * scale);
  const name = await create(writer, "canvas", [shapes]);
  let x = 0.5;
  return async () => {
    const there = await reader.visit("canvas", name);
    await drawnMs(there, shapes.length);
    await settled(there);
    const here = await writer.visit("canvas", name);
    const rows = { "Load and draw 5,000 shapes (ms)": await drawnMs(here, shapes.length) };
    await settled(here);
    for (const [what, count, frames] of [
      ["one shape", 1, 120],
      ["100 shapes", 100, 40],
    ]) {
      const ids = shapes.slice(0, count).map(([id]) => id);
      /** @param {number} length */
      async function drag(length) {
        x += 1_000;
        await here.evaluate((args) => app.drag(...args).then(app.shared.settled), [ids, length, x]);
        await drawnMs(there, count, { x });
        await settled(there);
      }
      const measured = Math.ceil(frames * scale);
      await drag(Math.ceil(measured / 4));
      const [localMs, remoteMs] = await mainThreadMs([here, there], () => drag(measured));
      rows[`A frame of a drag of ${what}, main thread (ms)`] = localMs / measured;
      rows[`That frame of ${what} on another device (ms)`] = remoteMs / measured;
    }
    const { memory, disk } = await megabytes(here);
    return { ...rows, "Memory of the canvas (MB)": memory, "Disk of the canvas (MB)": disk };
  };
}

/** @type {Area} */
async function records({ writer, reader }, { scale, count }) {
  const ids = Array.from({ length: count * scale }, (_, index) => String(index));
  const fieldsOf = (/** @type {string} */ id) => ({
    title: `Issue ${id} of the tracker`,
    state: "open",
    assignee: `user-${id % 20}`,
    priority: id % 5,
  });
  /** Returns so many IDs, at equal distances. @param {number} wanted */
  const spread = (wanted) => ids.filter((id) => id % Math.floor(count / wanted) === 0);
  const name = await create(writer, "records", [ids.map((id) => [id, fieldsOf(id)])]);
  return async () => {
    await reader.forget();
    let there = await reader.visit("records", name);
    await drawnMs(there, ids.length);
    const firstSyncMs = await there.evaluate(() => app.shared.settled().then(() => performance.now()));
    await there.close();
    there = await reader.visit("records", name);
    const paintMs = await drawnMs(there, ids.length);
    const here = await writer.visit("records", name);
    await drawnMs(here, ids.length);
    /** Returns the time until the other device has drawn an edit. @param {string[]} some */
    async function edit(some) {
      const fields = { state: crypto.randomUUID() };
      for (const page of [here, there]) await settled(page);
      await sleep(PAUSE_MS);
      await there.evaluate((args) => void (app.arrival = app.drawn(...args)), [some.length, fields]);
      const begun = await here.evaluate(async (args) => [app.now(), await app.shared.set(...args)][0], [some, fields]);
      return (await there.evaluate(() => app.arrival)) - begun;
    }
    const single = [];
    for (const id of ids.slice(0, 5)) single.push(await edit([id]));
    const bulkMs = await edit(spread(500));
    await settled(there);
    await there.close();
    const [missed, fields] = [spread(1_000), { state: crypto.randomUUID() }];
    for (let day = 0; day < 5; day++) {
      await here.evaluate(
        async (args) => {
          await app.shared.set(...args);
        },
        [missed.filter((_, index) => index % 5 === day), fields],
      );
      await settled(here);
    }
    await sleep(PAUSE_MS);
    there = await reader.visit("records", name);
    const catchUpMs = await drawnMs(there, missed.length, fields);
    await settled(there);
    const { memory, disk } = await megabytes(there);
    return {
      [`First sync of ${count.toLocaleString("en")} records (ms)`]: firstSyncMs,
      "First paint after a reload (ms)": paintMs,
      "One edit, until another device draws it (ms)": median(single),
      "The same for 500 edits (ms)": bulkMs,
      "Catch-up on 1,000 edits after a week offline (ms)": catchUpMs,
      "Memory of the records (MB)": memory,
      "Disk of the records (MB)": disk,
    };
  };
}

/** `start` comes first, because it counts the files that its site has served. @type {Record<string, Area>} */
export const AREAS = { start, typing, canvas, records };
