/** The browser side of the encryption benchmark. */
import { Vault } from "../../../../wasm/dist/encryption.js";
import { open, workspace } from "../../../../wasm/dist/index.js";
import { textOf } from "../first-sync/notes.mjs";

/** @typedef {{ relay: string, prefix: string, key: string | undefined }} Place */

/** @param {Place} place */
const optionsOf = ({ relay, prefix, key }) => ({ relay, ...(key && { vault: new Vault(prefix, [key]) }) });

/** @type {import("../../../../wasm/dist/index.js").Doc} */
let note;

globalThis.bench = {
  /** @param {Place & { name: string, text: string }} job */
  async begin({ name, text, ...place }) {
    note = await open(name, optionsOf(place));
    await note.text("body").insert(0, text).saved("relay");
  },

  /** @param {string} letters */
  async type(letters) {
    const [text, before, start] = [note.text("body"), note.stats().traffic.relay, performance.now()];
    for (const letter of letters) await text.insert(text.length, letter).saved("relay");
    return { ms: performance.now() - start, bytes: note.stats().traffic.relay.sentBytes - before.sentBytes };
  },

  /** @param {Place & { count: number }} job */
  async sync({ count, ...place }) {
    const start = performance.now();
    const notes = await workspace(place.prefix, optionsOf(place));
    await notes.synced();
    const ms = performance.now() - start;
    notes.offline(true);
    const bytes = (await notes.open(`${place.prefix}0`)).stats().traffic.relay.receivedBytes;
    await Promise.all(
      Array.from({ length: count }, async (_, index) => {
        if ((await notes.read(place.prefix + index))?.body !== textOf(index))
          throw new Error(`${place.prefix}${index} was not stored`);
      }),
    );
    return { ms, bytes };
  },
};
