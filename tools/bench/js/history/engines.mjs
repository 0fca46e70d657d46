/** Each function records the parts of a trace as versions, and returns the means to read them. */
import * as A from "@automerge/automerge";
import { LoroDoc } from "loro-crdt";
import { mkdtempSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { history } from "../../../../wasm/dist/history.js";
import { open } from "../../../../wasm/dist/index.node.js";
import { startRelay, stopServer } from "../servers.mjs";

/**
 * @typedef {[at: number, deleted: number, inserted: string][][]} Parts
 * @typedef {object} Recording
 * @property {number} bytes The stored size of the history.
 * @property {number} clientBytes The size of the document on a client.
 * @property {() => Promise<void> | void} reset Returns to the present, before each measurement.
 * @property {(version: number) => Promise<string> | string} read
 * @property {(from: number, to: number) => Promise<readonly unknown[]> | unknown[]} diff
 * @property {() => Promise<void> | void} close
 */

/** @param {Parts} parts @param {string} scratch @returns {Promise<Recording>} */
export async function driftwood(parts, scratch) {
  const options = { data: mkdtempSync(join(scratch, "relay-")), flags: ["--history", "*"] };
  const relay = await startRelay(scratch, options);
  const doc = await open("trace", { relay, storage: "memory" });
  const [past, text, ids] = [history(doc), doc.text("text"), []];
  for (const part of parts) {
    doc.transact(() => {
      for (const [at, deleted, inserted] of part) {
        if (deleted) text.delete(at, deleted);
        if (inserted) text.insert(at, inserted);
      }
    });
    await doc.saved("relay");
    ids.push((await past.list({ limit: 1 }))[0].id);
  }
  const files = readdirSync(join(options.data, "history"), { recursive: true }).map((name) =>
    statSync(join(options.data, "history", name)),
  );
  return {
    bytes: files.reduce((sum, file) => sum + (file.isFile() ? file.size : 0), 0),
    clientBytes: doc.export().length,
    reset() {},
    read: async (version) => (await past.read(ids[version])).text("text").toString(),
    diff: (from, to) => past.diff(ids[from], ids[to]),
    close: () => doc.close().then(() => stopServer(relay)),
  };
}

/** @param {Parts} parts @returns {Recording} */
export function loro(parts) {
  const doc = new LoroDoc();
  const text = doc.getText("text");
  const frontiers = parts.map((part) => {
    for (const [at, deleted, inserted] of part) text.splice(at, deleted, inserted);
    doc.commit();
    return doc.frontiers();
  });
  const bytes = doc.export({ mode: "snapshot" }).length;
  return {
    bytes,
    clientBytes: bytes,
    reset: () => doc.checkoutToLatest(),
    read(version) {
      doc.checkout(frontiers[version]);
      return text.toString();
    },
    diff: (from, to) => doc.diff(frontiers[from], frontiers[to]),
    close: () => doc.free(),
  };
}

/** @param {Parts} parts @returns {Recording} */
export function automerge(parts) {
  let doc = A.from({ text: "" });
  const heads = parts.map((part) => {
    doc = A.change(doc, (draft) => {
      for (const [at, deleted, inserted] of part) A.splice(draft, ["text"], at, deleted, inserted);
    });
    return A.getHeads(doc);
  });
  const bytes = A.save(doc).length;
  return {
    bytes,
    clientBytes: bytes,
    reset() {},
    read: (version) => A.view(doc, heads[version]).text,
    diff: (from, to) => A.diff(doc, heads[from], heads[to]),
    close: () => A.free(doc),
  };
}
