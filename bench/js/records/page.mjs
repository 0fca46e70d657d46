/** The browser side of the records benchmark: a board that shows how many records have each state. */
import { HocuspocusProvider } from "@hocuspocus/provider";
import { IndexeddbPersistence } from "y-indexeddb";
import * as Y from "yjs";
import { workspace } from "../../../wasm/dist/index.js";

/**
 * @typedef {{ states: () => Iterable<string>, setState: (names: string[], state: string) => Promise<void>, settled: () => Promise<unknown> }} Board
 * @type {Record<string, (url: string, onChange: () => void) => Promise<Board>>}
 */
const stacks = {
  async driftwood(url, onChange) {
    const issues = await workspace("issues/", { relay: url, summarize: ({ fields }) => fields });
    issues.on("change", onChange);
    return {
      states: () => Array.from(issues.summaries().values(), ({ state }) => state),
      async setState(names, state) {
        const { failed } = await issues.update(names, (issue) => issue.map("fields").set("state", state));
        if (failed.length > 0) throw failed[0].error;
      },
      settled: () => issues.synced(),
    };
  },
  async yjs(url, onChange) {
    const document = new Y.Doc();
    const { db } = await new IndexeddbPersistence("board", document).whenSynced;
    const provider = new HocuspocusProvider({ url, name: "board", document, awareness: null });
    const synced = new Promise((resolve) => { provider.on("synced", resolve); });
    const issues = document.getMap("issues");
    issues.observeDeep(onChange);
    // A transaction waits for the earlier writes.
    const stored = () => new Promise((resolve) => { db.transaction("updates").objectStore("updates").count().onsuccess = resolve; });
    return {
      states: () => Array.from(issues.values(), (issue) => issue.get("state")),
      async setState(names, state) {
        document.transact(() => { for (const name of names) issues.get(name).set("state", state); });
        await stored();
      },
      settled: () => synced.then(stored),
    };
  },
};

/** A time that two browsers on one machine can compare. */
const now = () => performance.timeOrigin + performance.now();

/** @type {Board} */
let board;
/** @type {Record<string, number>} */
let shown = {};
/** @type {(() => void) | undefined} */
let onPaint;
let isFrameRequested = false;
let longestTaskMs = 0;
/** @type {WebAssembly.Memory | undefined} */
let wasmMemory;

new PerformanceObserver((list) => {
  for (const { duration } of list.getEntries()) longestTaskMs = Math.max(longestTaskMs, duration);
}).observe({ type: "longtask" });

for (const method of ["instantiate", "instantiateStreaming"]) {
  const instantiate = WebAssembly[method];
  WebAssembly[method] = async (/** @type {unknown[]} */ ...args) => {
    const result = await instantiate(...args);
    wasmMemory = (result.instance ?? result).exports.memory ?? wasmMemory;
    return result;
  };
}

function render() {
  if (isFrameRequested) return;
  isFrameRequested = true;
  requestAnimationFrame(() => {
    [isFrameRequested, shown] = [false, {}];
    for (const state of board.states()) shown[state] = (shown[state] ?? 0) + 1;
    document.documentElement.textContent = JSON.stringify(shown);
    onPaint?.();
  });
}

/** The time of the first frame that meets a condition. @param {() => boolean} condition @returns {Promise<number>} */
const painted = (condition) => new Promise((resolve) => {
  onPaint = () => { if (condition()) resolve(now()); };
});

globalThis.bench = {
  /** Returns the times from the start of the navigation. @param {{ stack: string, url: string, count: number }} job */
  async open({ stack, url, count }) {
    const complete = painted(() => Object.values(shown).reduce((sum, records) => sum + records, 0) === count);
    board = await stacks[stack](url, render);
    render();
    const paintMs = (await complete) - performance.timeOrigin;
    await board.settled();
    return { paintMs, settledMs: performance.now() };
  },

  /** Sets `bench.arrival` to the time at which the board shows an edit. @param {{ names: string[], state: string }} edit */
  expect({ names, state }) {
    globalThis.bench.arrival = painted(() => shown[state] === names.length);
  },

  /** Returns the time at which the edit began. @param {{ names: string[], state: string }} edit */
  async edit({ names, state }) {
    const start = now();
    await board.setState(names, state);
    return start;
  },

  settled: () => board.settled(),
  wasmBytes: () => wasmMemory?.buffer.byteLength ?? 0,

  takeLongestTask() {
    const ms = longestTaskMs;
    longestTaskMs = 0;
    return ms;
  },
};
