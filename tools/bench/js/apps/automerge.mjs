/** The apps on automerge-repo, with its IndexedDB and WebSocket adapters. */
import wasm from "@automerge/automerge/automerge.wasm?url";
import { ImmutableString, initializeWasm, splice } from "@automerge/automerge/slim";
import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";
import { IndexedDBStorageAdapter } from "@automerge/automerge-repo-storage-indexeddb";
import { isValidAutomergeUrl, Repo } from "@automerge/automerge-repo/slim";

/** @param {string} name @param {string} server @param {object} initial */
async function open(name, server, initial) {
  await initializeWasm(fetch(wasm));
  const repo = new Repo({ storage: new IndexedDBStorageAdapter(), network: [new WebSocketClientAdapter(server)] });
  const handle = isValidAutomergeUrl(name) ? await repo.find(name) : repo.create(initial);
  const settled = () => repo.networkSubsystem.whenReady().then(() => repo.flush());
  return { handle, shared: { name: handle.url, settled } };
}

/** @type {import("./page.mjs").Stack["openNote"]} */
export async function openNote(name, server) {
  const { handle, shared } = await open(name, server, { body: "" });
  return {
    ...shared,
    read: () => handle.doc().body,
    edit: (patches) =>
      handle.change((doc) => {
        for (const [at, deleted, inserted] of patches) splice(doc, ["body"], at, deleted, inserted);
      }),
    binding: async () =>
      (await import("@automerge/automerge-codemirror")).automergeSyncPlugin({ handle, path: ["body"] }),
  };
}

/** @param {object} fields @param {(value: unknown) => unknown} convert */
const mapValues = (fields, convert) =>
  Object.fromEntries(Object.entries(fields).map(([key, value]) => [key, convert(value)]));
/** A plain string would become a text, which costs far more. @param {object} fields */
const toStored = (fields) =>
  mapValues(fields, (value) => (typeof value === "string" ? new ImmutableString(value) : value));
/** @param {object} fields */
const toPlain = (fields) => mapValues(fields, (value) => value?.val ?? value);

/** @type {import("./page.mjs").Stack["openCanvas"]} */
export async function openCanvas(name, server) {
  const { handle, shared } = await open(name, server, { records: {} });
  return {
    ...shared,
    read: () => Object.entries(mapValues(handle.doc().records, toPlain)),
    add: (all) =>
      handle.change(({ records }) => {
        for (const [id, fields] of all) records[id] = toStored(fields);
      }),
    set: (ids, fields) =>
      handle.change(({ records }) => {
        for (const id of ids) Object.assign(records[id], toStored(fields));
      }),
    onChange: (listener) =>
      handle.on("change", ({ doc, patches }) => {
        for (const id of new Set(patches.map(({ path }) => path[1]))) if (id) listener(id, toPlain(doc.records[id]));
      }),
  };
}

export const openRecords = openCanvas;
