// What a relay with the embedded store shows and refuses under default settings.
import assert from "node:assert/strict";
import { cpSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { open } from "../../wasm/dist/index.node.js";
import * as checks from "./defaults.mjs";
import { scratch, startRelay, until } from "./support.mjs";

const AUTH = ["--auth-key", checks.key.file];

await test("a new reader receives no deleted content", async (t) =>
  checks.sendsNewReadersNoDeletedContent(t, await startRelay(t)));

await test("readers get only the files that the document or its history refers to", async (t) =>
  checks.servesOnlyReferencedFiles(t, await startRelay(t, [...AUTH, "--history", "kept/"])));

await test("the HTTP API hides deleted documents", async (t) => checks.hidesDeletedDocuments(t, await startRelay(t)));

await test("a document without free replica IDs can be deleted, restored and discarded", async (t) =>
  checks.deletesAFullDocument(t, await startRelay(t)));

await test("text offsets behind an emoji need a unit", async (t) =>
  checks.refusesAmbiguousOffsets(await startRelay(t, ["--history", "*"])));

await test("a relay without keys refuses a request for another host", async (t) =>
  checks.refusesForeignHostsWithoutKeys(await startRelay(t)));

await test("a revoked user's token without iat is refused", async (t) =>
  checks.refusesRevokedTokensWithoutIssueTime(await startRelay(t, AUTH)));

for (const isRunning of [false, true]) {
  await test(`a device refills the disk snapshot of a ${isRunning ? "running" : "stopped"} relay`, async (t) => {
    const [data, copy] = [scratch(), scratch()];
    const first = await startRelay(t, ["--data", data]);
    let relay = first;
    const restart = async (meanwhile) => {
      process.kill(relay.pid, "SIGTERM");
      await until("the relay exits", relay.hasExited);
      meanwhile();
      relay = await startRelay(t, ["--data", data, "--listen", first.host]);
    };
    // No copy keeps the creation time of `identity` as a snapshot does, so that file stays in place.
    const take = () => cpSync(data, copy, { recursive: true, filter: (path) => !/identity$|\.sock$/.test(path) });
    await checks.refillsARestoredSnapshot(t, first, async () => {
      await (isRunning ? take() : restart(take));
      return () =>
        restart(() => {
          for (const name of readdirSync(data)) if (name !== "identity") rmSync(join(data, name), { recursive: true });
          cpSync(copy, data, { recursive: true });
        });
    });
  });
}

await test("an attachment's blob never has a type that can run scripts", async (t) => {
  const doc = await open("types", { storage: "memory" });
  t.after(() => doc.close());
  const ref = await doc.attach(new Blob(["<script></script>"]));
  const typeOf = async (type) => (await doc.attachment({ ...ref, type })).type;
  const active = ["text/html", "TEXT/HTML; charset=utf-8", " text/html", "image/svg+xml", "application/xhtml+xml"];
  for (const type of [...active, "text/xml", "image/png,text/html", "multipart/x-mixed-replace", "*/*", ""])
    assert.equal(await typeOf(type), "application/octet-stream", type);
  const office = "application/vnd.openxmlformats-officedocument.wordprocessingml.document";
  for (const type of ["image/png", "text/plain;charset=utf-8", "application/pdf", office])
    assert.equal(await typeOf(type), type);
});
