/** The browser side of the records benchmark: a board that shows how many records have each state. */
import { HocuspocusProvider } from "@hocuspocus/provider";
import { createCollection } from "@tanstack/db";
import { IndexeddbPersistence } from "y-indexeddb";
import * as Y from "yjs";
import { workspace } from "../../../wasm/dist/index.js";
import { workspaceCollectionOptions } from "../../../wasm/dist/tanstack.js";
import { idOf, PREFIX } from "./records.mjs";
import { yjsCollectionOptions } from "./yjs-collection.mjs";

/**
 * @typedef {{ states: () => Iterable<string>, setState: (names: string[], state: string) => Promise<void>, settled: () => Promise<unknown> }} Board
 * @typedef {Board & { onChange: (listener: () => void) => void, collectionOptions: () => object }} Stack
 * @type {Record<string, (url: string) => Promise<Stack>>}
 */
const stacks = {
  async driftwood(url) {
    const issues = await workspace(PREFIX, { relay: url, summarize: ({ fields }) => fields });
    return {
      onChange: (listener) => issues.on("change", listener),
      collectionOptions: () => workspaceCollectionOptions({ workspace: issues, map: "fields" }),
      states: () => Array.from(issues.summaries().values(), ({ state }) => state),
      async setState(names, state) {
        const { failed } = await issues.update(names, (issue) => issue.map("fields").set("state", state));
        if (failed.length > 0) throw failed[0].error;
      },
      settled: () => issues.synced(),
    };
  },
  async yjs(url) {
    const document = new Y.Doc();
    const { db } = await new IndexeddbPersistence("board", document).whenSynced;
    const provider = new HocuspocusProvider({ url, name: "board", document, awareness: null });
    const synced = new Promise((resolve) => {
      provider.on("synced", resolve);
    });
    const issues = document.getMap("issues");
    // A transaction waits for the earlier writes.
    const stored = () =>
      new Promise((resolve) => {
        db.transaction("updates").objectStore("updates").count().onsuccess = resolve;
      });
    return {
      onChange: (listener) => issues.observeDeep(listener),
      collectionOptions: () => yjsCollectionOptions(issues),
      states: () => Array.from(issues.values(), (issue) => issue.get("state")),
      async setState(names, state) {
        document.transact(() => {
          for (const name of names) issues.get(name).set("state", state);
        });
        await stored();
      },
      settled: () => synced.then(stored),
    };
  },
};

/** A board that reads and writes through a TanStack DB collection. @param {Stack} stack @returns {Promise<Board>} */
async function collectionBoard({ collectionOptions, settled }) {
  const issues = createCollection(collectionOptions());
  await issues.preload();
  // The board keeps its counts from the changes, as a live query would.
  const states = new Map();
  issues.subscribeChanges(
    (changes) => {
      for (const { type, key, value } of changes) {
        if (type === "delete") states.delete(key);
        else states.set(key, value.state);
      }
      render();
    },
    { includeInitialState: true },
  );
  return {
    states: () => states.values(),
    setState: (names, state) =>
      issues
        .update(names.map(idOf), (drafts) => {
          for (const draft of drafts) draft.state = state;
        })
        .when("settled"),
    settled,
  };
}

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
const painted = (condition) =>
  new Promise((resolve) => {
    onPaint = () => {
      if (condition()) resolve(now());
    };
  });

globalThis.bench = {
  /** Returns the times from the start of the navigation. @param {{ stack: string, url: string, count: number, view?: "tanstack" }} job */
  async open({ stack, url, count, view }) {
    const complete = painted(() => Object.values(shown).reduce((sum, records) => sum + records, 0) === count);
    const source = await stacks[stack](url);
    if (view !== "tanstack") source.onChange(render);
    board = view === "tanstack" ? await collectionBoard(source) : source;
    render();
    const paintMs = (await complete) - performance.timeOrigin;
    await board.settled();
    return { paintMs, settledMs: performance.now() };
  },

  /** Sets `bench.arrival` to the time at which the board shows an edit. @param {{ names: string[], state: string }} edit */
  expect({ names, state }) {
    globalThis.bench.arrival = painted(() => shown[state] === names.length);
  },

  /** Returns the times at which the edit began and was stored. @param {{ names: string[], state: string }} edit */
  async edit({ names, state }) {
    const start = now();
    await board.setState(names, state);
    return { start, stored: now() };
  },

  settled: () => board.settled(),
  wasmBytes: () => wasmMemory?.buffer.byteLength ?? 0,

  takeLongestTask() {
    const ms = longestTaskMs;
    longestTaskMs = 0;
    return ms;
  },
};
