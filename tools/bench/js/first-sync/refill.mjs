/** Measures how a device that stores many notes reconnects to its relay, and how it refills an emptied one. */
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { open } from "../../../../wasm/dist/index.node.js";
import { startRelay, stopServer } from "../servers.mjs";
import { forEachNote, nameOf, textOf } from "./notes.mjs";

/**
 * @param {import("playwright-core").Page} page A page whose profile stores all notes of the relay.
 * @param {{ url: string, count: number, data: string, scratch: string }} relay
 * @returns {Promise<Record<string, number>>}
 */
export async function measureRefill(page, { url, count, data, scratch }) {
  /** @param {string} folder */
  async function restartWith(folder) {
    await page.reload();
    await stopServer(url);
    await startRelay(scratch, { listen: new URL(url).host, data: folder });
  }
  await restartWith(data);
  const reconnect = await page.evaluate((given) => globalThis.bench.reconnect(given), { url, expectsLoss: false });
  await restartWith(mkdtempSync(join(scratch, "empty-")));
  const refill = await page.evaluate((given) => globalThis.bench.reconnect(given), { url, expectsLoss: true });
  await forEachNote(count, 64, async (index) => {
    const doc = await open(nameOf(index), { relay: url, storage: "memory" });
    await doc.synced();
    if (doc.text("body").toString() !== textOf(index)) throw new Error(`the relay did not get ${nameOf(index)} back`);
    await doc.close();
  });
  return {
    "reconnect, nothing lost (bytes)": reconnect.bytes,
    "refill of an emptied relay (ms)": refill.ms,
    "refill of an emptied relay (bytes)": refill.bytes,
  };
}
