/** The same page on Yjs, with y-indexeddb and y-websocket. */
import { IndexeddbPersistence } from "y-indexeddb";
import { WebsocketProvider } from "y-websocket";
import * as Y from "yjs";

/** @type {import("./page.mjs").OpenNote} */
export async function openNote(name, server) {
  const doc = new Y.Doc();
  const provider = new WebsocketProvider(server, name, doc);
  const persistence = await new IndexeddbPersistence(name, doc).whenSynced;
  const [text, fields] = [doc.getText("body"), doc.getMap("fields")];
  return {
    name,
    read: () => ({ title: fields.get("title"), body: text.toJSON() }),
    setTitle: (title) => void fields.set("title", title),
    append: (characters) => text.insert(text.length, characters),
    insert: (at, characters) => text.insert(at, characters),
    delete: (at, count) => text.delete(at, count),
    onChange: (listener) => text.observe(listener),
    synced: () =>
      new Promise((resolve) => {
        if (provider.synced) resolve();
        else provider.once("sync", resolve);
      }),
    // A later transaction waits for the writes.
    stored: () =>
      new Promise((resolve) => {
        persistence.db.transaction("updates").objectStore("updates").count().onsuccess = () => resolve();
      }),
  };
}
