// The relay reviews large documents in the background, so that its metric and their logs follow restarts and deletions.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, noise, reports } from "./history-limits.mjs";
import { scratch, startRelay, until } from "./support.mjs";

await test("a document near its decoded limit counts after a restart, and no longer once its content is deleted", async (t) => {
  const flags = ["--memory", "64MiB", "--data", scratch()];
  const first = await startRelay(t, flags);
  const doc = await connect(t, first);
  for (let part = 0; part < 10; part++) await doc.text("body").insert(0, noise(1_000).repeat(500)).saved("relay");
  await first.stop();
  const second = await startRelay(t, [...flags, "--listen", first.host]);
  const counts = (count) => reports(second, 'documents_near_limit{kind="size"}', count);
  await counts(1);
  await doc
    .text("body")
    .delete(10, doc.text("body").length - 10)
    .saved("relay");
  await counts(0);
});

await test("a large document that is far from its limit is merged once most of it is deleted", async (t) => {
  const relay = await startRelay(t, ["--memory", "256MiB"]);
  const doc = await connect(t, relay);
  const stored = async () =>
    JSON.parse((await relay.request("/api/documents?prefix=notes/&deleted=show")).text).documents[0].bytes;
  await doc.text("body").insert(0, noise(1_000).repeat(5_000)).saved("relay");
  assert.ok((await stored()) > 500_000);
  await doc
    .text("body")
    .delete(10, doc.text("body").length - 10)
    .saved("relay");
  await until("the checkpoint", async () => (await stored()) < 50_000);
});
