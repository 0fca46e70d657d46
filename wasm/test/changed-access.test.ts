/** A user's rights change while a device holds documents. */
import { expect, onTestFinished, test } from "vitest";

import { type OpenOptions, type Workspace, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { tokenOf } from "./history-relay.js";
import { ruledRelay } from "./ruled-relay.js";

const { device, issue, content } = await ruledRelay();

const stored = (): OpenOptions => ({ storage: fileStorage(temporaryFolder()) });

async function started(prefix: string, options: OpenOptions): Promise<Workspace> {
  const all = await workspace(prefix, options);
  onTestFinished(() => all.close().catch(() => undefined));
  return all;
}

test("the rights of a listing hold offline only for a token with the same grants", async () => {
  const { name } = await issue("issues/rights/");
  const reader = device("ben", { ...stored(), token: tokenOf("ben", "read") });
  const finish = (all: Workspace) => all.update([name], (doc) => doc.map("meta").set("state", "done"));
  const refusal = { failed: [{ error: { code: "FORBIDDEN" } }] };
  const first = await started("issues/rights/", reader);
  await first.synced();
  first.offline(true);
  await first.close();

  const renewed = await started("issues/rights/", { ...reader, token: tokenOf("ben", "read", { jti: "2" }) });
  await expect(finish(renewed)).rejects.toMatchObject(refusal);
  await renewed.close();

  const editor = await started("issues/rights/", { ...reader, token: tokenOf("ben") });
  await finish(editor);
  editor.offline(false);
  await editor.synced();
  expect(await content(name)).toMatchObject({ meta: { state: "done" } });
});

test("a reader who gets an editor's token while offline can edit at once", async () => {
  const { name } = await issue("issues/promoted/");
  const all = await started("issues/promoted/", device("ben", { ...stored(), token: tokenOf("ben", "read") }));
  const doc = await all.open(name);
  await doc.synced();
  all.offline(true);
  expect(doc.status.access).toBe("read");
  all.setToken(tokenOf("ben"));
  await expect.poll(() => doc.status.access).toBe("unknown");
  await doc.close();
  await all.update([name], (it) => it.map("meta").set("state", "done"));
  all.offline(false);
  await all.synced();
});
