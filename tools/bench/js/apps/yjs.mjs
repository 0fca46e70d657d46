/** The apps on Yjs, with y-indexeddb and y-websocket. */
import { IndexeddbPersistence } from "y-indexeddb";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";

/** @param {string} name @param {string} server */
async function open(name, server) {
  const doc = new Y.Doc();
  const provider = new WebsocketProvider(server, name, doc);
  const synced = new Promise((resolve) => {
    provider.once("sync", resolve);
  });
  const { db } = await new IndexeddbPersistence(name, doc).whenSynced;
  // A transaction waits for the earlier writes.
  const stored = () =>
    new Promise((resolve) => {
      db.transaction("updates").objectStore("updates").count().onsuccess = resolve;
    });
  return { doc, awareness: provider.awareness, shared: { name, settled: () => synced.then(stored) } };
}

/** @type {import("./page.mjs").Stack["openNote"]} */
export async function openNote(name, server) {
  const { doc, awareness, shared } = await open(name, server);
  const text = doc.getText("body");
  return {
    ...shared,
    read: () => text.toJSON(),
    edit: (patches) =>
      doc.transact(() => {
        for (const [at, deleted, inserted] of patches) {
          if (deleted > 0) text.delete(at, deleted);
          if (inserted) text.insert(at, inserted);
        }
      }),
    binding: async () => (await import("y-codemirror.next")).yCollab(text, awareness),
  };
}

/** @type {import("./page.mjs").Stack["openCanvas"]} */
export async function openCanvas(name, server) {
  const { doc, shared } = await open(name, server);
  const records = doc.getMap("records");
  return {
    ...shared,
    read: () => Object.entries(records.toJSON()),
    add: (all) =>
      doc.transact(() => {
        for (const [id, fields] of all) records.set(id, new Y.Map(Object.entries(fields)));
      }),
    set: (ids, fields) =>
      doc.transact(() => {
        for (const id of ids) for (const key in fields) records.get(id).set(key, fields[key]);
      }),
    onChange: (listener) =>
      records.observeDeep((events) => {
        for (const { path, keysChanged } of events)
          for (const id of path.length > 0 ? path : keysChanged) listener(id, records.get(id).toJSON());
      }),
  };
}

export const openRecords = openCanvas;
