/** The browser side of the first-sync benchmark. */
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { IndexeddbPersistence } from "y-indexeddb";
import * as Y from "yjs";
import { open, unsent, workspace } from "../../../../wasm/dist/index.js";
import { forEachNote, nameOf, textOf } from "./notes.mjs";

const CHECKED_NOTES = 50;
let storedNotes = 0;

/**
 * @typedef {{ url: string, count: number, width: number }} Job
 * @type {Record<string, { sync: (job: Job) => Promise<void>, read: (name: string) => Promise<string> }>}
 */
const stacks = {
  driftwood: {
    async sync({ url }) {
      const notes = await workspace("notes/", { relay: url, keep: "all" });
      notes.on("status", ({ stored }) => {
        storedNotes = stored;
      });
      await notes.synced();
      storedNotes = notes.status.stored;
    },
    read: async (name) => (await open(name)).text("body").toString(),
  },
  yjs: {
    async sync({ url, count, width }) {
      const websocketProvider = new HocuspocusProviderWebsocket({ url });
      await forEachNote(count, width, async (index) => {
        const [name, document] = [nameOf(index), new Y.Doc()];
        const provider = new HocuspocusProvider({ websocketProvider, name, document, awareness: null });
        await new Promise((resolve) => {
          provider.on("synced", resolve);
          provider.attach();
        });
        provider.destroy();
        // Created after the download, it stores the note with one write instead of two.
        const persistence = await new IndexeddbPersistence(name, document).whenSynced;
        // `whenSynced` precedes the commit. A later transaction waits for it.
        await new Promise((resolve) => {
          persistence.db.transaction("updates").objectStore("updates").count().onsuccess = resolve;
        });
        document.destroy();
        storedNotes += 1;
      });
    },
    async read(name) {
      const { doc } = await new IndexeddbPersistence(name, new Y.Doc()).whenSynced;
      return doc.getText("body").toJSON();
    },
  },
};

globalThis.bench = {
  /** @param {Job & { stack: string, limitMs: number }} job */
  async measure({ stack, limitMs, ...job }) {
    const tasks = [];
    const observer = new PerformanceObserver((list) => tasks.push(...list.getEntries()));
    observer.observe({ type: "longtask" });
    const start = performance.now();
    await Promise.race([
      stacks[stack].sync(job),
      new Promise((resolve) => {
        setTimeout(resolve, limitMs);
      }),
    ]);
    const result = { ms: performance.now() - start, storedNotes };
    // The last task is reported only after it has ended.
    await new Promise((resolve) => {
      setTimeout(resolve);
    });
    return { ...result, longTasks: [...tasks, ...observer.takeRecords()].map(({ duration }) => duration) };
  },

  download: stacks.driftwood.sync,

  /** Opens one empty document, without a workspace, and waits until nothing is unsent. @param {{ url: string, expectsLoss: boolean }} job */
  async reconnect({ url, expectsLoss }) {
    const pause = (/** @type {number} */ ms) =>
      new Promise((resolve) => {
        setTimeout(resolve, ms);
      });
    const start = performance.now();
    const home = await open("home", { relay: url });
    await home.synced();
    if (expectsLoss) while ((await unsent()).length === 0) await pause(5);
    else await pause(2_000);
    // During a refill, `unsent()` reads the metadata of every note. It is therefore called only when the traffic pauses.
    for (let before = -1; ; await pause(100)) {
      const { sentBytes, receivedBytes } = home.stats().traffic.relay;
      const [bytes, ms] = [sentBytes + receivedBytes, performance.now() - start];
      if (bytes === before && (await unsent()).length === 0) return { bytes, ms };
      before = bytes;
    }
  },

  /** Reads a sample of the notes from IndexedDB, without a server. @param {{ stack: string, count: number }} job */
  async check({ stack, count }) {
    for (let index = count - 1; index >= 0; index -= Math.ceil(count / CHECKED_NOTES)) {
      if ((await stacks[stack].read(nameOf(index))) !== textOf(index))
        throw new Error(`${stack} did not store ${nameOf(index)}`);
    }
  },
};
