// Relays with their own stores handle encrypted documents without a key.
import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { reseal } from "../../wasm/dist/encryption.js";
import {
  countsALargeDiscard,
  EXPIRE,
  freesAFullQuota,
  freesOnlyDiscardedFiles,
  letters,
  listed,
  logsNoFailure,
  NAME,
  newVault,
  openOn,
  QUOTA,
  refusalOf,
  retiresAKey,
  SCOPE,
  staysSmallWhileThreeUsersType,
  storesNoMarker,
} from "./encryption.mjs";
import { deleteNote, expired, hasFile } from "./expiry.mjs";
import { routes } from "./history.mjs";
import { prints, refusesToStart, send, within } from "./postgres/support.mjs";
import { FULL_SCALE, scratch, service, signingKey, startRelay, until } from "./support.mjs";

/** Two linked relays, one on each backend. @param {import("./support.mjs").Test} t @param {string[]} flags */
async function mesh(t, flags = []) {
  const first = await startRelay(t, flags);
  return [first, await startRelay(t, [...flags, "--store", "redb", "--peer", first.url])];
}

await describe("encrypted documents", { concurrency: 4 }, () => {
  void it("a document stays small while three users type", async (t) =>
    staysSmallWhileThreeUsersType(t, await mesh(t)));
  void it("the new key alone suffices soon after a reseal", async (t) => retiresAKey(t, await mesh(t)));
  void it("expiry frees only the files of a discarded document", async (t) => {
    // In a mesh, each expiry waits until the peer has been heard again.
    await freesOnlyDiscardedFiles(t, FULL_SCALE ? await mesh(t, EXPIRE) : [await startRelay(t, EXPIRE)]);
  });
  void it("a discard frees a full quota", async (t) => freesAFullQuota(t, await mesh(t, QUOTA)));
  void it("a discard that stays large still counts", (t) => countsALargeDiscard(t, ["--data", scratch()]));

  void it("neither the folder nor its backup holds content, and the backup restores", async (t) => {
    const [data, copy] = [scratch(), scratch()];
    const files = () =>
      readdirSync(data, { recursive: true })
        .map((name) => join(data, name))
        .filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile());
    const relay = await startRelay(t, ["--data", data, "--history", SCOPE]);
    const backup = await storesNoMarker(t, relay, ["--data", data], (text) =>
      files().some((path) => readFileSync(path).includes(text)),
    );
    await prints(["restore", backup.file, "--data", copy], /2 documents/);
    const restored = await startRelay(t, ["--data", copy, "--history", SCOPE]);
    await backup.isWholeOn(restored);
    await prints(["doctor", "--data", copy, "--history", SCOPE], /every history has room/);
    logsNoFailure([relay, restored]);
  });

  void it("JSON and history are refused, while listing, webhooks and purge work", async (t) => {
    const hook = await service(t);
    const relay = await startRelay(t, [
      "--history",
      "*",
      "--webhook",
      hook.url,
      "--webhook-key",
      scratch(JSON.stringify({ kty: "oct", alg: "HS256", k: "A".repeat(43) })),
    ]);
    await (await openOn(t, relay, { vault: newVault() })).text("body").insert(0, "Milk").saved("relay");
    for (const name of [NAME, `${SCOPE}unknown`]) {
      for (const { status, text } of [await relay.read(name), await relay.write(name, 1)])
        assert.deepEqual([status, text.includes("--plain-prefix")], [409, true]);
      const { status, code } = await routes(relay, "", name).call("GET", "");
      assert.deepEqual([status, code], [501, "HISTORY_UNSUPPORTED"]);
    }
    assert.equal((await listed(relay)).damaged, false);
    await until("the webhook", () => hook.requests.some(({ body }) => body.includes(NAME)));
    assert.ok([200, 202].includes((await send(relay, "DELETE", `/api/documents/${NAME}`)).status));
    assert.equal(await listed(relay), undefined);
  });

  void it("the key grants no rights", async (t) => {
    const [key, vault] = [signingKey(), newVault()];
    const relay = await startRelay(t, ["--auth-key", key.file]);
    const as = (/** @type {string} */ right, prefix = SCOPE) =>
      openOn(t, relay, { vault, token: key.token({ sub: right, docs: [{ prefix, right }] }) });
    await (await as("write")).text("body").insert(0, "Milk").saved("relay");
    assert.match(await refusalOf(await as("read"), "No "), /FORBIDDEN/);
    await assert.rejects(as("write", "other/"), { code: /FORBIDDEN/ });
    assert.equal((await as("admin")).text("body").toString(), "Milk");
  });

  void it("a document at its size limit refuses more, and accepts a state that shrinks it", async (t) => {
    const relay = await startRelay(t, ["--max-document-bytes", "256KiB"]);
    const doc = await openOn(t, relay, { vault: newVault() });
    await doc.text("body").insert(0, letters(200_000)).saved("relay");
    await doc.text("body").delete(0, 200_000).saved("relay");
    await within("the state", doc.text("body").insert(0, letters(150_000)).saved("relay"));
    await within("the reseal", reseal(doc));
    assert.equal(await refusalOf(doc, letters(150_000)), "LIMIT_DOCUMENT_SIZE");
    await until("the checkpoint", async () => (await listed(relay)).bytes < 160_000);
  });

  void it("a plain document with a reserved name stays whole until --plain-prefix serves it again", async (t) => {
    const flags = ["--data", scratch(), "--history", SCOPE];
    const before = await startRelay(t, [...flags, "--plain-prefix", SCOPE]);
    const doc = await openOn(t, before, { plain: true });
    const ref = await doc.attach(new Blob(["photo"]));
    await doc.map("m").set("value", ref).saved("relay");
    await until("the file is stored", () => hasFile(before, NAME, ref));
    await routes(before, "", NAME).name("with the photo");
    // Only the history refers to the file from here on.
    await before.write(NAME, "kept");
    await before.stop();

    const without = await startRelay(t, [...flags, ...EXPIRE, "--history-drop"]);
    await until("the warning", () => /does not sync.*--plain-prefix/.test(without.log()));
    await prints(["doctor", ...flags], /WRONG +`team.e2ee\/plan` is plain.*--plain-prefix.*`plain`/, false);
    assert.equal((await without.read(NAME)).status, 409);
    await assert.rejects(openOn(t, without, { vault: newVault() }), { code: "DECRYPTION_FAILED" });
    for (const name of ["notes/first", "notes/second"]) {
      await deleteNote(t, without, name);
      await expired(without, name);
    }
    await without.stop();
    assert.equal(readFileSync(join(flags[1], "FORMAT"), "utf8"), "driftwood-store 8\n");

    const after = await startRelay(t, flags, { DRIFTWOOD_PLAIN_PREFIX: `other.e2ee/;${SCOPE}` });
    await prints(
      ["doctor", ...flags, "--config", scratch(`plain-prefix = ["${SCOPE}"]`)],
      /ok +`team.e2ee\/plan` is plain/,
    );
    assert.equal((await openOn(t, after, { plain: true })).map("m").get("value"), "kept");
    assert.ok((await routes(after, "", NAME).list()).some(({ label }) => label === "with the photo"));
    assert.ok(await hasFile(after, NAME, ref));
    await refusesToStart(t, ["--plain-prefix", "*"], /--plain-prefix.*start of a name/);
  });

  void it("a --plain-prefix that covers an encrypted document is refused", async (t) => {
    const [flags, vault] = [["--data", scratch()], newVault()];
    const before = await startRelay(t, flags);
    const doc = await openOn(t, before, { vault });
    const ref = await doc.attach(new Blob(["photo"]));
    await doc.map("m").set("value", ref).saved("relay");
    await until("the file is stored", () => hasFile(before, NAME, ref));
    await before.stop();
    await refusesToStart(
      t,
      [...flags, "--plain-prefix", "old/", "--plain-prefix", "team"],
      /--plain-prefix.*`team.e2ee\/plan` is encrypted/,
    );
    await prints(["doctor", ...flags, "--plain-prefix", SCOPE], /WRONG +`team.e2ee\/plan` is encrypted/, false);
    assert.deepEqual((await openOn(t, await startRelay(t, flags), { vault })).map("m").get("value"), ref);
  });
});
