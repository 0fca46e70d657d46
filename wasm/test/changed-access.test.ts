/** A user's rights change while a device holds documents. */
import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";

import "driftwood-sync/attachments";
import {
  type Doc,
  list,
  onRefused,
  open,
  type OpenOptions,
  type Refused,
  refused,
  unsent,
  type Workspace,
  workspace,
} from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";
import { ruledRelay } from "./ruled-relay.js";

const relay = await ruledRelay();
const { device, issue, opened, content } = relay;
const WITHOUT_ACCESS = tokenOf("ben", "write", { docs: [] });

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

const errorOf = (doc: Doc): Promise<unknown> => new Promise((resolve) => doc.on("error", resolve));

test.each(["stored", "memory"])(
  "a %s document closes when its access ends, and its unsent work can be retried",
  async (kind) => {
    const { name } = await issue();
    const options = device("ben", kind === "stored" ? stored() : { storage: "memory" });
    const ben = await opened(name, options);
    ben.offline(true);
    const write = ben.text("body").insert(0, "Unsent");
    const [closing, saving] = [errorOf(ben), write.saved("relay").catch((error: unknown) => error)];
    ben.setToken(WITHOUT_ACCESS);
    ben.offline(false);
    expect([await closing, await saving]).toMatchObject([{ code: "FORBIDDEN" }, { code: "FORBIDDEN" }]);
    expect(ben.toJSON()).toEqual({});
    expect(() => ben.text("body").insert(0, "Late")).toThrow(expect.objectContaining({ code: "CLOSED" }));

    const [denied] = await refused({ ...options, token: WITHOUT_ACCESS });
    expect(denied).toMatchObject({ name, code: "FORBIDDEN", applied: false });
    expect(JSON.stringify(denied!.changes)).toMatch(/^(?!.*Ferry).*Unsent/);
    await expect(denied!.retry()).rejects.toMatchObject({ code: "FORBIDDEN" });
    await (await refused(options))[0]!.retry();
    await expect.poll(() => content(name)).toEqual({ meta: { author: "ada", title: "Ferry" }, body: "Unsent" });
  },
);

test.each(Array.from({ length: 12 }, (_, index) => index + 1))(
  "a copy is removed and its work announced if the app closes it during transaction %i after the denial",
  async (count) => {
    const prefix = `issues/closing-${count}/`;
    const { name } = await issue(prefix);
    const files = fileStorage(temporaryFolder());
    let onTransaction = () => Promise.resolve();
    const connect: typeof files.open = async (namespace) => {
      const connection = await files.open(namespace);
      const transact: typeof connection.transact = async (run) => {
        await onTransaction();
        await connection.transact(run);
      };
      return { ...connection, transact };
    };
    const all = await started(prefix, device("ben", { storage: { name: files.name, open: connect } }));
    const doc = await all.open(name);
    await all.synced();
    all.offline(true);
    await doc.text("body").insert(0, "Unsent").saved("local");
    let shown: readonly Refused[] | undefined;
    let left = count;
    const announced: Refused[] = [];
    onTestFinished(onRefused(all, (entries) => (shown = entries)));
    all.on("refused", (entry) => announced.push(entry));
    all.on("error", () => undefined);
    doc.on("error", () => undefined);
    await expect.poll(() => shown).toEqual([]);
    onTransaction = async () => {
      if (doc.status.access === "none" && --left === 0) void doc.close();
      await setImmediate();
    };
    all.setToken(WITHOUT_ACCESS);
    all.offline(false);
    await expect.poll(() => shown).toMatchObject([{ name, code: "FORBIDDEN", applied: false }]);
    expect(announced.filter((it) => !it.applied)).toHaveLength(1);
  },
);

test("a document that is opening gets the workspace's new token", async () => {
  const prefix = "issues/opening/";
  const [denied, granted] = [await issue(prefix), await issue(prefix)];
  const all = await started(prefix, device("ben", { ...stored(), keep: "opened" }));
  all.on("error", () => undefined);
  const openings = [all.open(denied.name), all.open(granted.name)] as const;
  all.setToken(tokenOf("ben", "write", { docs: [{ name: granted.name, right: "read" }] }));
  const [empty, first, second] = await Promise.all([...openings, all.open(granted.name)]);
  for (const doc of [empty, first, second]) onTestFinished(() => doc.close());
  await expect(empty.synced()).rejects.toMatchObject({ code: "FORBIDDEN" });
  expect(empty.toJSON()).toEqual({});
  expect(first).toBe(second);
  expect(first.status.access).toBe("read");
});

test("a denied prefix leaves only the refused work and its file, and both upload after a retry", async () => {
  const prefix = "issues/denied/";
  const [edited, other] = [await issue(prefix), await issue(prefix)];
  const options = device("ben", stored());
  const all = await started(prefix, options);
  await all.synced();
  all.offline(true);
  const doc = await all.open(edited.name);
  const file = await doc.attach(new Blob(["Pier 3"]));
  doc.map("files").set("plan", file);
  await doc.close();
  await all.update([`${prefix}new`], (it) => it.map("meta").set("author", "ben"));
  all.on("error", () => undefined);
  all.setToken(WITHOUT_ACCESS);
  all.offline(false);

  // The relay has never accepted the new document, so it stays.
  await expect.poll(() => list(options)).toEqual([`${prefix}new`]);
  await expect
    .poll(async () => Object.fromEntries((await all.refused()).map((it) => [it.name, it.applied])))
    .toEqual({ [edited.name]: false, [`${prefix}new`]: true });
  await expect(all.update([other.name], (it) => it.map("meta").set("state", "done"))).rejects.toMatchObject({
    failed: [{ error: { code: "FORBIDDEN" } }],
  });

  all.setToken(tokenOf("ben"));
  await (await all.refused()).find((it) => !it.applied)!.retry();
  await all.synced();
  expect([all.status.stored, await all.refused(), await unsent(options)]).toEqual([3, [], []]);
  expect(await (await edited.attachment(file)).text()).toBe("Pier 3");
});

test("dropping the work of a revoked document deletes its unsent file", async () => {
  const { name } = await issue();
  const options = device("ben", stored());
  const ben = await opened(name, options);
  ben.offline(true);
  ben.map("files").set("plan", await ben.attach(new Blob(["Pier 3"])));
  ben.setToken(WITHOUT_ACCESS);
  ben.offline(false);
  // The file's own refusal can be the first error.
  await new Promise<void>((resolve) => ben.on("error", () => Object.keys(ben.toJSON()).length === 0 && resolve()));
  await (await refused({ ...options, token: WITHOUT_ACCESS }))[0]!.drop();
  expect([await list(options), await unsent(options)]).toEqual([[], []]);
});

test("an expired token, a guest and one denial among two relays remove nothing", async () => {
  const { name } = await issue();
  const options = device("ben", stored());
  await (await open(name, options)).close();
  // The second relay is a proxy that refuses connections.
  const unreachable = await proxyTo(relay);
  unreachable.goDown();
  const { token: _, ...guest } = options;
  const ways: OpenOptions[] = [
    // With the first token's grants it could join that token's closing connection, which a server refuses.
    { token: tokenOf("ben", "admin", { exp: 1 }) },
    {},
    { token: WITHOUT_ACCESS, relay: [relay.url, unreachable.url] },
  ];
  for (const way of ways) {
    const doc = await open(name, { ...guest, ...way });
    await errorOf(doc);
    await doc.refused();
    expect([doc.map("meta").get("title"), await list(options)]).toEqual(["Ferry", [name]]);
    await doc.close();
  }
});
