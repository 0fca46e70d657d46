/** The apps on Driftwood. The package's main entry is a separate chunk, so that a preview can appear before it. */
import url from "driftwood-sync/core.wasm?url";
import { preview } from "driftwood-sync/preview";

const wasm = WebAssembly.compileStreaming(fetch(url));
const load = () => import("./driftwood-main.mjs");

/** @type {import("./page.mjs").Stack["previewNote"]} */
export const previewNote = async (name, relay) => (await preview(name, { relay, fromRelay: false }))?.value.body;

/** @type {import("./page.mjs").Stack["openNote"]} */
export async function openNote(name, relay, view = false) {
  const doc = await (await load()).open(name, { relay, wasm, view });
  const text = doc.text("body");
  return {
    name,
    settled: () => doc.synced().then(() => doc.saved("relay")),
    read: () => text.toString(),
    edit(patches) {
      for (const [at, deleted, inserted] of patches) {
        if (deleted > 0) text.delete(at, deleted);
        if (inserted) text.insert(at, inserted);
      }
    },
    binding: async () => (await import("driftwood-sync/codemirror")).driftwood(doc, text),
  };
}

/** @type {import("./page.mjs").Stack["openCanvas"]} */
export async function openCanvas(name, relay) {
  const doc = await (await load()).open(name, { relay, wasm });
  const shapes = doc.map("shapes");
  return {
    name,
    settled: () => doc.synced().then(() => doc.saved("relay")),
    read: () => Object.entries(shapes.toJSON()),
    add: (records) => shapes.assign(Object.fromEntries(records), { depth: 1 }),
    set: (ids, fields) =>
      doc.transact(() => {
        for (const id of ids) for (const key in fields) shapes.map(id).set(key, fields[key]);
      }),
    onChange: (listener) =>
      shapes.observe(({ changes }) => {
        for (const id of new Set(changes.map(({ path }) => path[0]))) listener(id, shapes.map(id).toJSON());
      }),
  };
}

/** @type {import("./page.mjs").Stack["openRecords"]} */
export async function openRecords(name, relay) {
  const prefix = `${name}/`;
  const issues = await (await load()).workspace(prefix, { relay, wasm, summarize: ({ fields }) => fields });
  /** @param {string[]} ids @param {(id: string) => import("./page.mjs").Fields} fieldsOf */
  async function update(ids, fieldsOf) {
    await issues.update(
      ids.map((id) => prefix + id),
      (issue) => {
        for (const [key, value] of Object.entries(fieldsOf(issue.name.slice(prefix.length))))
          issue.map("fields").set(key, value);
      },
    );
  }
  return {
    name,
    settled: () => issues.synced(),
    read: () => Array.from(issues.summaries(), ([key, fields]) => [key.slice(prefix.length), fields]),
    add(records) {
      const all = new Map(records);
      return update([...all.keys()], (id) => all.get(id));
    },
    set: (ids, fields) => update(ids, () => fields),
    onChange: (listener) =>
      issues.on("change", ({ created, changed }) => {
        const summaries = issues.summaries();
        for (const key of [...created, ...changed]) {
          const fields = summaries.get(key);
          if (fields) listener(key.slice(prefix.length), fields);
        }
      }),
  };
}
