/** A note on automerge-repo, with its IndexedDB and WebSocket adapters. Only the typing rows use it. */
import wasm from "@automerge/automerge/automerge.wasm?url";
import { initializeWasm, splice } from "@automerge/automerge/slim";
import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";
import { IndexedDBStorageAdapter } from "@automerge/automerge-repo-storage-indexeddb";
import { isValidAutomergeUrl, Repo } from "@automerge/automerge-repo/slim";

/** @type {import("./page.mjs").OpenNote} */
export async function openNote(name, server) {
  await initializeWasm(fetch(wasm));
  const repo = new Repo({ storage: new IndexedDBStorageAdapter(), network: [new WebSocketClientAdapter(server)] });
  const handle = isValidAutomergeUrl(name) ? await repo.find(name) : repo.create({ body: "" });
  return {
    name: handle.url,
    read: () => handle.doc(),
    insert: (at, characters) => handle.change((doc) => splice(doc, ["body"], at, 0, characters)),
    delete: (at, count) => handle.change((doc) => splice(doc, ["body"], at, count)),
    onChange: (listener) => void handle.on("change", listener),
    synced: () => repo.networkSubsystem.whenReady(),
    stored: () => repo.flush(),
  };
}
