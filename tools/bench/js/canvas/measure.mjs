/** Measures one engine on one board, and prints its rows as JSON: `node --expose-gc measure.mjs ENGINE SHAPES FRAMES`. */
import assert from "node:assert/strict";
import { engines } from "./engines.mjs";
import { newShape, random, randomId } from "./shapes.mjs";

const [engine = "", ...numbers] = process.argv.slice(2);
const [count = 0, frames = 0] = numbers.map(Number);
const GROUP = 100;
/** Each row of moves is the median of this many batches. The first ones also warm up the compiler. */
const BATCHES = 9;

/**
 * @param {() => unknown} work
 * @returns {Promise<number>} CPU milliseconds of the process, including what the engine defers to the end of the task.
 */
async function timed(work) {
  const before = process.cpuUsage();
  await work();
  await new Promise(setImmediate);
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1000;
}

/** @param {number[]} values @returns {number} */
const median = (values) => values.sort((a, b) => a - b)[values.length >> 1] ?? NaN;

/** @type {Record<string, number>} */
const rows = {};
const shapes = Array.from({ length: count }, () => /** @type {const} */ ([randomId(), newShape()]));
const ids = shapes.map(([id]) => id);
const [writer, reader] = [await engines[engine](), await engines[engine]()];
let saved = new Uint8Array();

globalThis.gc();
rows["create (ms)"] = await timed(() => writer.add(shapes));
rows["save (ms)"] = await timed(() => (saved = writer.save()));
rows["saved (bytes)"] = saved.length;
globalThis.gc();
rows["load and read one shape (ms)"] = await timed(() => [reader.merge(saved), reader.shape(ids[0])]);
rows["then read all shapes (ms)"] = await timed(() => reader.all());

/** @type {Uint8Array[]} */
const deltas = [];
writer.onDelta((delta) => deltas.push(delta));
let heard = 0;
const listener = () => void (heard += 1);

/**
 * Drags some shapes, with a turn for each frame, and then merges the frames one by one.
 * @param {number} size @param {number} length @param {boolean} listens
 * @returns {Promise<{ local: number, remote: number, bytes: number }>} Microseconds and bytes for each frame.
 */
async function drag(size, length, listens) {
  const stops = listens ? [writer.listen(listener), reader.listen(listener)] : [];
  const [local, remote, bytes] = [[], [], []];
  heard = 0;
  globalThis.gc();
  for (let batch = 0; batch < BATCHES; batch++) {
    const first = Math.floor(random() * (count - size));
    const dragged = ids.slice(first, first + size);
    local.push(
      await timed(async () => {
        for (let frame = 0; frame < length; frame++)
          await Promise.resolve(writer.move(dragged, random() * 5000, random() * 5000));
      }),
    );
    assert.equal(deltas.length, length, "each frame has one delta");
    bytes.push(deltas.reduce((sum, delta) => sum + delta.length, 0));
    remote.push(
      await timed(async () => {
        for (const delta of deltas.splice(0)) await Promise.resolve(reader.merge(delta));
      }),
    );
  }
  assert.equal(heard, listens ? 4 * size * length * BATCHES : 0, "both listeners hear both fields of each move");
  for (const stop of stops) stop();
  return {
    local: (1000 * median(local)) / length,
    remote: (1000 * median(remote)) / length,
    bytes: median(bytes) / length,
  };
}

const silent = await drag(1, frames, false);
const one = await drag(1, frames, true);
const group = await drag(GROUP, Math.ceil(frames / 20), true);
Object.assign(rows, {
  "local move with a listener (µs)": one.local,
  "remote move with a listener (µs)": one.remote,
  "remote move without a listener (µs)": silent.remote,
  "drag of 100 shapes, local frame (µs)": group.local,
  "drag of 100 shapes, remote frame (µs)": group.remote,
  "frame of one shape (bytes)": one.bytes,
  "frame of 100 shapes (bytes)": group.bytes,
  "growth by all these frames (bytes)": writer.save().length - saved.length,
});
assert.deepEqual(reader.all(), writer.all());
process.stdout.write(`\n${JSON.stringify(rows)}\n`, () => process.exit(0));
