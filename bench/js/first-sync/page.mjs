/** The browser side of the first-sync benchmark. */
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { IndexeddbPersistence } from "y-indexeddb";
import * as Y from "yjs";
import { open, workspace } from "../../../wasm/dist/index.js";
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
      notes.on("status", ({ stored }) => { storedNotes = stored; });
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
        await new Promise((resolve) => { persistence.db.transaction("updates").objectStore("updates").count().onsuccess = resolve; });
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
    await Promise.race([stacks[stack].sync(job), new Promise((resolve) => { setTimeout(resolve, limitMs); })]);
    const result = { ms: performance.now() - start, storedNotes };
    // The last task is reported only after it has ended.
    await new Promise((resolve) => { setTimeout(resolve); });
    return { ...result, longTasks: [...tasks, ...observer.takeRecords()].map(({ duration }) => duration) };
  },

  /** Reads a sample of the notes from IndexedDB, without a server. @param {{ stack: string, count: number }} job */
  async check({ stack, count }) {
    for (let index = count - 1; index >= 0; index -= Math.ceil(count / CHECKED_NOTES)) {
      if ((await stacks[stack].read(nameOf(index))) !== textOf(index)) throw new Error(`${stack} did not store ${nameOf(index)}`);
    }
  },
};
