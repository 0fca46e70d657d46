/** Driftwood, by its npm package as built: documents in memory, without a relay. */
import { open } from "driftwood-sync";

let number = 0;

/** Documents are opened ahead of the time that is taken, since opening answers later; the module is there then. */
const opened = [];
export async function prepare(copies) {
  while (opened.length < copies) opened.push(await open(`bench-${++number}`, { storage: "memory" }));
}

class Copy {
  constructor(onDelta, { hasTurns = false } = {}) {
    this.doc = opened.pop();
    if (!this.doc) throw new Error("too few documents were prepared");
    this.text = this.doc.text("text");
    this.list = this.doc.list("list");
    this.map = this.doc.map("map");
    // Without a transaction there would be one delta for all that a task writes.
    this.write = onDelta && !hasTurns ? (edit) => this.doc.transact(edit) : (edit) => edit();
    if (onDelta) this.doc.on("delta", onDelta);
  }
  insert(at, text) { this.write(() => this.text.insert(at, text)); }
  delete(at, count) { this.write(() => this.text.delete(at, count)); }
  put(at, number) { this.write(() => this.list.insert(at, number)); }
  set(key, value) { this.write(() => this.map.set(key, value)); }
  fill(texts) {
    this.doc.list("page").insertMaps(0, texts.map((text) => ({ kind: "p", text })), { texts: ["text"] });
  }
  type(block, text) { this.doc.list("page").map(block).text("text").insert(0, text); }
  page() { return this.doc.list("page").toJSON(); }
  merge(delta) { this.doc.import(delta); }
  version() { return this.doc.version(); }
  since(version) { return this.doc.export({ since: version }); }
  save() { return this.doc.export(); }
  read() { return [this.text.toJSON(), this.list.toJSON(), this.map.toJSON()]; }
}

export const create = (_client, onDelta, options) => new Copy(onDelta, options);

export function load(_client, saved) {
  const copy = new Copy();
  copy.merge(saved);
  return copy;
}
