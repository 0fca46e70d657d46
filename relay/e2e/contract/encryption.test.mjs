// The npm package and the Rust client read each other's encrypted documents, files and blobs.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { becomes, noise, startSite } from "./support.mjs";

const SCOPE = "notes/caf\u00e9.e2ee/";
const NOTE = `${SCOPE}plan`;
const PASSPHRASE = "cr\u00e8me br\u00fbl\u00e9e";

/** @typedef {import("../stories/story.mjs").Profile} Profile */

/** @param {import("./support.mjs").Site} site Its default client writes. @param {Profile} client The reader. */
async function exchange(site, client) {
  const writer = await site.device({ vault: { scope: SCOPE } });
  const file = noise(60_000);
  await writer.write(NOTE, "one", file);
  await writer.synced();

  const blob = await writer.call("wrap", { passphrase: PASSPHRASE });
  const reader = await site.device({ client, vault: { scope: SCOPE, blob, passphrase: PASSPHRASE.normalize("NFD") } });
  await reader.synced();
  assert.deepEqual(await reader.texts(NOTE), ["one"]);
  const reference = await reader.call("reference", { name: NOTE, key: "one" });
  assert.equal(reference.size, 1 + file.length + 2 * 16);
  assert.ok((await reader.call("fetch", { name: NOTE, reference })) === file, "the file has other content");
  assert.deepEqual(await reader.call("share", { name: NOTE }), await writer.call("share", { name: NOTE }));

  const keys = await writer.call("rotate");
  await writer.write(NOTE, "two ");
  await writer.call("reseal", { name: NOTE });
  await becomes(() => reader.synced().catch(({ code }) => code), "KEY_MISSING");
  await reader.call("setKeys", { keys: keys.slice(0, 1) });
  await reader.synced();
  await reader.write(NOTE, "three ");
  await reader.synced();
  await becomes(() => writer.texts(NOTE), ["three two one"]);
  assert.deepEqual(writer.errors(), []);
}

await describe("encryption between the clients", { concurrency: true, timeout: 180_000 }, () => {
  void it("Rust reads what Node has written", async (t) => exchange(await startSite(t, "node", []), "rust"));
  void it("Node reads what Rust has written", async (t) => exchange(await startSite(t, "rust", []), "node"));
});
