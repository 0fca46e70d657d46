import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";

import { open, wipe, workspace } from "driftwood-sync";
import { discardAttachment } from "driftwood-sync/attachments";

import { behindProxy, historyRelay, tokenOf } from "./history-relay.js";

const relay = await historyRelay();

/** A relay whose attachment requests get no answer. `first` resolves once one has arrived. */
async function stalling() {
  const { promise: first, resolve } = Promise.withResolvers();
  const url = await behindProxy(relay.port, (request, response) => {
    request.resume();
    resolve({ ended: once(response, "close") });
  });
  return { url, first };
}

/** The client gives up a silent request after 30 seconds, so the tests of an earlier end must time out before that. */
const BEFORE_THE_CLIENT_GIVES_UP = { timeout: 25_000 };

test("closing a workspace ends the download of a file that it keeps", BEFORE_THE_CLIENT_GIVES_UP, async () => {
  const doc = await relay.join("kept/scan", "ada");
  doc.map("files").set("scan", await doc.attach(new Blob(["scan"])));
  await doc.saved("relay");
  const { url, first } = await stalling();
  const kept = await workspace("kept/", { relay: url, token: tokenOf("bob"), namespace: "bob", keepAttachments: true });
  const { ended } = await first;
  await kept.close();
  await expect(ended).resolves.toEqual([]);
});

test.each(["wipe", "discardAttachment"])("%s ends the upload of a file", BEFORE_THE_CLIENT_GIVES_UP, async (name) => {
  const { url, first } = await stalling();
  const options = { relay: url, token: tokenOf("ada"), namespace: name, storage: "memory" };
  const doc = await relay.join(name, "ada", "write", options);
  const ref = await doc.attach(new Blob(["scan"]));
  doc.map("files").set("scan", ref);
  const { ended } = await first;
  await (name === "wipe" ? wipe({ ...options, discardUnsent: true }) : discardAttachment(doc, ref));
  await expect(ended).resolves.toEqual([]);
});

test("a reference that was just copied from another document reads offline", async () => {
  const options = { relay: relay.url, token: tokenOf("ada"), namespace: "copying" };
  const [source, target] = [await open("source", options), await open("target", options)];
  onTestFinished(async () => {
    source.offline(false);
    await Promise.all([source.close(), target.close()]);
  });
  const ref = await source.attach(new Blob(["scan"]));
  source.map("files").set("scan", ref);
  await source.saved("relay");
  source.offline(true);
  target.map("files").set("scan", ref);
  expect(await (await target.attachment(ref, { wait: false })).text()).toBe("scan");
});
