// The tests of encrypted documents that run in a mesh and on PostgreSQL.
import assert from "node:assert/strict";
import { randomBytes, randomInt, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { crc32 } from "node:zlib";
import { generateKey, reseal, Vault } from "../../wasm/dist/encryption.js";
import { open, workspace } from "../../wasm/dist/index.node.js";
import { deleteNote, expired, hasFile } from "./expiry.mjs";
import { prints, startBalancer, within } from "./postgres/support.mjs";
import { FULL_SCALE, run, scratch, startRelay, until } from "./support.mjs";
import { closeLosingEdits } from "./teardown.mjs";

/** @typedef {import("./support.mjs").Test} Test */
/** @typedef {import("./support.mjs").Relay} Relay */

export const SCOPE = "team.e2ee/";
export const NAME = `${SCOPE}plan`;
export const EXPIRE = ["--expire", ":deleted=1s,attachments=1s"];
export const QUOTA = ["--quota", `${SCOPE}:bytes=300KiB`];
export const newVault = () => new Vault(SCOPE, [generateKey()]);
/** @param {number} length */
export const letters = (length) => randomBytes(length).toString("base64").slice(0, length);

/** Opens a document on a new device. @param {Test} t @param {{ url: string }} relay @param {object} options */
export async function openOn(t, relay, options, name = NAME) {
  const doc = await open(name, { relay: relay.url, namespace: randomUUID(), storage: "memory", ...options });
  t.after(() => {
    // Otherwise a document in memory would wait for its upload.
    doc.offline(true);
    return closeLosingEdits(doc);
  });
  await within(`${name} is synced`, doc.synced());
  return doc;
}

/** @param {Test} t @param {Relay} relay @param {Vault} vault */
async function workspaceOn(t, relay, vault) {
  const notes = await workspace(vault.scope, { relay: relay.url, namespace: randomUUID(), storage: "memory", vault });
  t.after(() => closeLosingEdits(notes));
  await within("the workspace is synced", notes.synced());
  return notes;
}

/** A document's entry in the listing. @param {Relay} relay @returns {Promise<{ bytes: number, version: string, damaged: boolean } | undefined>} */
export async function listed(relay, name = NAME) {
  return JSON.parse((await relay.request(`/api/documents?prefix=${name}&deleted=show`)).text).documents[0];
}

/** Inserts a text, and returns the code with which the relay refuses it. @param {Awaited<ReturnType<typeof openOn>>} doc @param {string} text */
export function refusalOf(doc, text) {
  /** @type {string | undefined} */
  let code;
  doc.on("error", (error) => (code = error.code));
  doc.text("body").insert(0, text);
  return until("the refusal", () => code);
}

/** @param {Relay[]} relays */
export function logsNoFailure(relays) {
  for (const relay of relays)
    assert.doesNotMatch(relay.log(), /ERROR|damaged|set aside|failed|cannot (check|record|review)/);
}

/** @param {Test} t @param {Relay[]} relays */
export async function staysSmallWhileThreeUsersType(t, relays) {
  const [vault, each] = [newVault(), FULL_SCALE ? 33_334 : 700];
  let received = 0;
  const reader = await openOn(t, await startBalancer(t, [relays[1]], (bytes) => (received += bytes.length)), { vault });
  const typed = await Promise.all(
    [0, 1, 2].map(async (user) => {
      const text = (await openOn(t, relays[user % 2], { vault })).text(`text${user}`);
      for (let index = 0; index < each; index++) {
        const change = text.insert(index, String.fromCharCode(randomInt(97, 123)));
        await (index % 10 === 0 ? change.saved("relay") : setImmediate());
      }
      return text.toString();
    }),
  );
  for (const doc of [reader, await openOn(t, relays[0], { vault }), await openOn(t, relays[1], { vault })]) {
    await until("all texts arrive", () => typed.every((text, user) => doc.text(`text${user}`).toString() === text));
  }
  // Without compaction, a keystroke takes over 100 bytes.
  const bytesMax = (FULL_SCALE ? 700 : 150) * 1024;
  for (const relay of relays)
    await until(`the document takes under ${bytesMax} bytes`, async () => (await listed(relay)).bytes < bytesMax);
  const [sizes, perKeystroke] = [
    await Promise.all(relays.map(async (relay) => (await listed(relay)).bytes)),
    Math.round(received / (3 * each)),
  ];
  t.diagnostic(`${3 * each} keystrokes: ${sizes.join(" and ")} bytes stored, ${perKeystroke} bytes received for each`);
  // Fewer bytes would mean that keystrokes shared records, which is an easier case.
  assert.ok(perKeystroke > 80 && perKeystroke < 400);
  logsNoFailure(relays);
}

/** @param {Test} t @param {Relay[]} relays */
export async function retiresAKey(t, relays) {
  const vault = newVault();
  const doc = await openOn(t, relays[0], { vault });
  for (let index = 0; index < 20; index++) await doc.text("body").insert(index, "x").saved("relay");
  // The second state arrives while the relay rests from the first one's checkpoint.
  for (let round = 0; round < 2; round++) {
    vault.setKeys([generateKey(), ...vault.keys]);
    await within("the reseal", reseal(doc));
  }
  const { version } = await listed(relays[0]);
  const newest = new Vault(SCOPE, [vault.keys[0]]);
  for (const relay of relays) {
    await until("only the state is left", () => listed(relay).then((it) => it?.version === version && it.bytes < 300));
  }
  for (const relay of relays) {
    assert.equal((await openOn(t, relay, { vault: newest })).text("body").length, 20);
    assert.equal((await (await workspaceOn(t, relay, newest)).read(NAME)).body.length, 20);
  }
  logsNoFailure(relays);
}

/** The relays need {@link EXPIRE}. @param {Test} t @param {Relay[]} relays */
export async function freesOnlyDiscardedFiles(t, relays) {
  const vault = newVault();
  const notes = await workspaceOn(t, relays[0], vault);
  const [live, deleted, discarded] = await Promise.all(
    ["live", "deleted", "discarded"].map(async (title) => {
      const note = await notes.open(SCOPE + title);
      const ref = await note.attach(new Blob([title]));
      await note.map("files").set("file", ref).saved("relay");
      for (const relay of relays) await until("the file is stored", () => hasFile(relay, note.name, ref));
      await note.close();
      return { name: SCOPE + title, title, ref };
    }),
  );
  await notes.delete(deleted.name);
  await notes.synced();
  const { version } = await listed(relays[0], deleted.name);
  // A period has ended once a later deletion has expired.
  await deleteNote(t, relays[0]);
  await expired(relays[0], "notes/old");
  await notes.delete(discarded.name, { discard: true });
  for (const relay of relays) {
    await until("the discarded file is gone", async () => !(await hasFile(relay, discarded.name, discarded.ref)));
    assert.equal((await listed(relay, deleted.name)).version, version);
    for (const { name, title, ref } of [live, deleted]) {
      assert.ok(await hasFile(relay, name, ref));
      const doc = await openOn(t, relay, { vault }, name);
      assert.equal(await (await doc.attachment(doc.map("files").get("file"))).text(), title);
    }
  }
  logsNoFailure(relays);
}

/** The relays need {@link QUOTA}. @param {Test} t @param {Relay[]} relays */
export async function freesAFullQuota(t, relays) {
  const vault = newVault();
  const notes = await workspaceOn(t, relays[0], vault);
  const old = await notes.open(NAME);
  await old.text("body").insert(0, letters(200_000)).saved("relay");
  // A state needs no room beside the records that it replaces.
  await within("the reseal", reseal(old));
  await old.close();
  await until("the document arrives", async () => (await listed(relays[1]))?.bytes > 200_000);
  const refused = await openOn(t, relays[1], { vault }, `${SCOPE}refused`);
  assert.equal(await refusalOf(refused, letters(200_000)), "QUOTA_BYTES");
  refused.offline(true);
  await notes.delete(NAME, { discard: true });
  for (const relay of relays) await until("the content is gone", async () => (await listed(relay)).bytes < 1000);
  refused.offline(false);
  await within("the refused edit is stored", refused.saved("relay"));
  logsNoFailure(relays);
}

/** A relay cannot check that a discard is empty, so it goes by the size. @param {Test} t @param {string[]} flags They select an empty store. */
export async function countsALargeDiscard(t, flags) {
  const [data, file, prefixes] = [scratch(), scratch(), ["large/", "small/"]];
  const source = await startRelay(t, ["--data", data]);
  for (const prefix of prefixes) {
    const notes = await workspaceOn(t, source, new Vault(prefix + SCOPE, [generateKey()]));
    const note = await notes.open(prefix + NAME);
    await note.text("body").insert(0, "Milk").saved("relay");
    await note.close();
    await notes.delete(prefix + NAME, { discard: true });
    await notes.synced();
  }
  await prints(["backup", file, "--data", data], /2 documents/);
  // No client writes such a discard, so this lengthens the backup's first record. Its length and checksum follow the first line.
  const backup = readFileSync(file);
  const end = 27 + backup.readUInt32LE(19);
  const body = Buffer.concat([backup.subarray(27, end), randomBytes(100_000)]);
  backup.writeUInt32LE(body.length, 19);
  backup.writeUInt32LE(crc32(body), 23);
  await prints(
    ["restore", scratch(Buffer.concat([backup.subarray(0, 27), body, backup.subarray(end)])), ...flags],
    /2 documents/,
  );
  const relay = await startRelay(t, [
    ...flags,
    ...EXPIRE,
    ...prefixes.flatMap((prefix) => ["--quota", `${prefix}:documents=1`]),
  ]);
  await until("the small discard leaves its quota", async () => (await relay.write("small/next", 1)).status === 200);
  assert.match((await relay.write("large/next", 1)).text, /QUOTA_DOCUMENTS/);
}

/**
 * Writes a marker everywhere in a document, and checks the store and its backup. Returns a check for a restored relay.
 * @param {Test} t @param {Relay} relay @param {string[]} flags They select the store. @param {(text: string) => Promise<boolean> | boolean} holds
 */
export async function storesNoMarker(t, relay, flags, holds, env = {}) {
  const [vault, marker, control, file] = [newVault(), letters(24), letters(24), scratch()];
  const doc = await openOn(t, relay, { vault, presence: { name: marker } });
  const ref = await doc.attach(new File([marker], marker));
  await doc.text("body").insert(0, marker).saved("relay");
  doc.text("body").mark(0, 5, "link", marker);
  await doc.map("m").set(marker, ref).saved("relay");
  await until("the file is stored", () => hasFile(relay, NAME, ref));
  await relay.write("zoo", control);
  assert.deepEqual([await holds(marker), await holds(control)], [false, true]);
  await reseal(doc);
  await doc.text("body").insert(0, marker).saved("relay");
  assert.equal(await holds(marker), false);

  assert.match(
    (await run(["verify", ...flags], env)).output,
    /2 documents in \d+ deltas, 0 damaged\n1 attachments, 0 damaged/,
  );
  assert.match((await run(["backup", file, ...flags], env)).output, /2 documents/);
  const backup = readFileSync(file);
  assert.equal(backup.toString("latin1", 0, 19), "driftwood-backup 7\n");
  assert.deepEqual(
    [backup.includes(marker), backup.includes(control), relay.log().includes(marker)],
    [false, true, false],
  );
  // Compression could hide the marker, so every record must have the sealed form, which is never compressed.
  const [start, forms] = [`\0${String.fromCharCode(NAME.length)}${NAME}`, new Set()];
  for (const record of backup.toString("latin1").split(start).slice(1)) forms.add(record.charCodeAt(0));
  assert.deepEqual([...forms], [0x21]);
  return {
    file,
    /** @param {Relay} restored */
    async isWholeOn(restored) {
      const copy = await openOn(t, restored, { vault });
      assert.deepEqual(
        [copy.text("body").toString(), await (await copy.attachment(ref)).text()],
        [marker + marker, marker],
      );
    },
  };
}
