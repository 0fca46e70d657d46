/** A notes page on Driftwood, with IndexedDB and a relay. */
import { open } from "driftwood-sync";

/** @type {import("./page.mjs").OpenNote} */
export async function openNote(name, relay, options) {
  const doc = await open(name, { relay, ...options });
  const [text, fields] = [doc.text("body"), doc.map("fields")];
  return {
    name,
    read: () => ({ title: fields.get("title"), body: text.toString() }),
    setTitle: (title) => void fields.set("title", title),
    append: (characters) => void text.insert(text.length, characters),
    insert: (at, characters) => void text.insert(at, characters),
    delete: (at, count) => void text.delete(at, count),
    onChange: (listener) => void text.subscribe(listener),
    synced: () => doc.synced(),
    stored: () => doc.saved("local"),
  };
}
