/** A relay refuses work, and the app lists, retries and drops it. */
import { describe, expect, onTestFinished, test, vi } from "vitest";

import {
  destroy,
  type Doc,
  list,
  onRefused,
  open,
  type OpenOptions,
  type Refused,
  refused,
  type StorageAdapter,
  unsent,
  wipe,
  type Workspace,
  workspace,
} from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { dump, released, temporaryFolder } from "./folders.js";
import { settle, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";
import { AUTHOR_REFUSAL, commit, ruledRelay, scratch } from "./ruled-relay.js";

const relay = await ruledRelay("--quota", "issues/small/:bytes=8KiB", "--max-document-bytes", "1MiB");
const { device, opened, issue, content } = relay;

const STORAGES = {
  "in a folder": (): OpenOptions => ({ storage: fileStorage(temporaryFolder()) }),
  "in memory": (): OpenOptions => ({ storage: "memory" }),
};
const stored = STORAGES["in a folder"];

/** Waits until there is exactly one entry. */
const onlyEntry = (source: Pick<Doc, "refused">): Promise<Refused> =>
  vi.waitUntil(() => source.refused().then((all) => all.length === 1 && all[0]), { interval: 10 });

/** Text that does not compress. */
const noise = (length: number): string =>
  Buffer.concat(Array.from({ length: Math.ceil(length / 750) }, () => crypto.getRandomValues(new Uint8Array(750))))
    .toString("base64")
    .slice(0, length);

/** Makes three offline transactions, of which a rule forbids the second. A repeated one would show in the counter or the text. */
async function threeTransactions(doc: Doc) {
  doc.offline(true);
  const step = (key: string, value: string) =>
    commit(doc, () => {
      doc.counter("edits").add(1);
      doc.text(key).insert(0, value);
      return doc.map("meta").set(key, value);
    });
  return [await step("title", "Book"), await step("author", "ben"), await step("state", "done")] as const;
}
const WITHOUT_SECOND = {
  edits: 2,
  meta: { author: "ada", state: "done", title: "Book" },
  state: "done",
  title: "Book",
};

async function issues(options: OpenOptions): Promise<Workspace> {
  const all = await workspace("issues/", { ...options, keep: "opened" });
  onTestFinished(async () => {
    for (const entry of await all.refused()) if (!entry.applied) await entry.drop();
    await all.close();
  });
  return all;
}

describe.each(Object.entries(STORAGES))("%s", (_, storage) => {
  test("the second of three offline transactions is set aside, and each wait learns its own outcome", async () => {
    const ada = await issue();
    const options = device("ben", storage());
    const ben = await open(ada.name, options);
    const [meta, undo, events] = [ben.map("meta"), ben.undoManager(), [] as Refused[]];
    ben.on("refused", (entry) => events.push(entry));
    ben.presence.set("Ben");
    const writes = await threeTransactions(ben);
    const waits = Promise.allSettled([...writes.map((write) => write.saved("relay")), ben.saved("relay")]);
    ben.offline(false);

    const [saved, rejected] = [{ status: "fulfilled" }, { reason: expect.objectContaining(AUTHOR_REFUSAL) }];
    expect(await waits).toMatchObject([saved, rejected, saved, rejected]);
    await expect(writes[1].saved("relay")).rejects.toMatchObject(AUTHOR_REFUSAL);
    await ben.synced();
    await settle(ada, ben);
    expect([ada.toJSON(), ben.toJSON(), await content(ada.name)]).toEqual(Array(3).fill(WITHOUT_SECOND));
    expect([undo.canUndo, ben.status.state]).toEqual([false, "online"]);
    await expect.poll(() => [...ada.presence.others.values()]).toEqual(["Ben"]);
    const entry = { ...AUTHOR_REFUSAL, name: ada.name, paths: ["meta.author"], action: "edit", applied: false };
    expect(events).toMatchObject([entry]);
    expect(events[0]!.changes).toContainEqual({
      path: ["meta"],
      container: "map",
      kind: "set",
      key: "author",
      value: "ben",
    });

    await meta.set("title", "Booked").saved("relay");
    ben.offline(true);
    const closing = await ben.close().then(
      () => "closed",
      (error) => error.code,
    );
    expect(closing).toBe(options.storage === "memory" ? "UNSENT_CHANGES" : "closed");
    const listed = await refused(options);
    expect(listed).toMatchObject([{ ...entry, changes: events[0]!.changes }]);
    await listed[0]!.drop();
    expect(await refused(options)).toEqual([]);
  });

  test("a retry writes the work again, once the rules allow it", async () => {
    const ada = await issue();
    const ben = await opened(ada.name, device("ben", storage()));
    const lists: number[] = [];
    onTestFinished(onRefused(ben, (entries) => lists.push(entries.length)));
    await ada.text("body").insert(0, "SP").saved("relay");
    await ben.synced();
    await expect(ben.text("body").insert(2, "AM").saved("relay")).rejects.toMatchObject({ message: "No spam." });

    const first = await onlyEntry(ben);
    await first.retry();
    await expect(ben.saved("relay")).rejects.toMatchObject({ message: "No spam." });
    await expect(first.retry()).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });

    await ben.text("body").insert(1, "TE").saved("relay");
    await (await onlyEntry(ben)).retry();
    await ben.text("body").insert(6, "!").saved("relay");
    expect([(await content(ada.name))["body"], await ben.refused()]).toEqual(["STEPAM!", []]);
    expect(lists).toContain(1);
    await expect.poll(() => lists.at(-1)).toBe(0);
  });

  test("keystrokes that were refused one by one are retried once, and in order", async () => {
    const ada = await issue();
    await ada.text("body").insert(0, "SPA").saved("relay");
    const ben = await opened(ada.name, device("ben", storage()));
    for (const typed of ["M1", "M2", "M3"]) {
      await expect(ben.text("body").insert(3, typed).saved("relay")).rejects.toMatchObject({ message: "No spam." });
    }
    await ben.text("body").insert(1, "TE").saved("relay");
    const entries = await ben.refused();
    const results = await Promise.allSettled([...entries, entries[0]!].map((entry) => entry.retry()));
    expect(results.map((result) => result.status)).toEqual(["fulfilled", "fulfilled", "fulfilled", "rejected"]);
    await ben.saved("relay");
    expect((await content(ada.name))["body"]).toBe("STEPAM1M2M3");
  });

  test("a commit that a later one corrects is uploaded, although its batch is refused", async () => {
    const ada = await issue();
    const ben = await opened(ada.name, device("ben", storage()));
    ben.offline(true);
    const paste = await commit(ben, () => ben.text("body").insert(0, "Eggs, SPAM"));
    await commit(ben, () => ben.text("body").delete(4, 6));
    await commit(ben, () => ben.map("meta").set("author", "ben"));
    ben.offline(false);
    await paste.saved("relay");
    expect(await onlyEntry(ben)).toMatchObject({ ...AUTHOR_REFUSAL, changes: [{ key: "author" }] });
    expect((await content(ada.name))["body"]).toBe("Eggs");
  });

  test("a commit that a later one fails to correct is set aside with its own reason", async () => {
    const ada = await issue();
    const ben = await opened(ada.name, device("ben", storage()));
    ben.offline(true);
    await commit(ben, () => ben.text("body").insert(0, "SPAM!"));
    await commit(ben, () => ben.map("meta").set("author", "ben"));
    await commit(ben, () => ben.text("body").delete(4, 1));
    const last = await commit(ben, () => ben.map("meta").set("title", "Later"));
    ben.offline(false);
    await last.saved("relay");
    expect((await ben.refused()).map((entry: Refused) => entry.message)).toEqual(["No spam.", AUTHOR_REFUSAL.message]);
  });

  test("all commits of a document whose creation is refused make one entry", async () => {
    const ben = await opened(`${(await issue()).name}-new`, device("ben", storage()));
    ben.offline(true);
    await commit(ben, () => ben.map("meta").set("author", "ada"));
    const report = await commit(ben, () => ben.text("body").insert(0, "Report"));
    ben.offline(false);
    await expect(report.saved("relay")).rejects.toMatchObject({ message: "Create issues under your own name." });
    expect((await onlyEntry(ben)).changes).toContainEqual(expect.objectContaining({ value: "Report" }));
  });

  test("a refused creation leaves the workspace's list, and a refused deletion returns to it", async () => {
    const ada = await issue();
    const all = await issues(device("ben", storage()));
    const [events, forged] = [[] as Refused[], `${ada.name}-forged`];
    all.on("refused", (entry) => events.push(entry));
    await all.read(ada.name);
    all.offline(true);
    await all.update([forged], (doc) => doc.map("meta").set("author", "ada"));
    await all.delete(ada.name);
    expect([all.has(forged), all.has(ada.name)]).toEqual([true, false]);

    const syncing = all.synced();
    all.offline(false);
    await expect(syncing).rejects.toMatchObject({ code: "RULE_REFUSED" });
    await expect.poll(() => events.length).toBe(2);
    await all.synced();
    expect([all.has(forged), all.has(ada.name), all.status.unsent]).toEqual([false, true, 0]);
    expect((await all.refused()).sort((a, b) => a.name.length - b.name.length)).toMatchObject([
      { name: ada.name, action: "delete", message: "Only the author can delete an issue.", changes: [] },
      { name: forged, action: "edit", message: "Create issues under your own name." },
    ]);
  });

  test("wipe and destroy keep refused work, and close nothing, until the app gives it up", async () => {
    const ada = await issue();
    const options = device("ben", storage());
    const ben = await opened(ada.name, options);
    await expect(ben.map("meta").set("author", "ben").saved("relay")).rejects.toMatchObject(AUTHOR_REFUSAL);
    const error = { code: "UNSENT_CHANGES", names: [ada.name], message: expect.stringContaining("refused()") };
    await expect(wipe(options)).rejects.toMatchObject(error);
    await expect(destroy(ada.name, options)).rejects.toMatchObject(error);
    await ben.map("meta").set("title", "Still open").saved("relay");
    expect([await unsent(options), (await refused(options)).length]).toEqual([[], 1]);
    await wipe({ ...options, discardUnsent: true });
    expect(await refused(options)).toEqual([]);
  });
});

test("without storage, closing fails if the last edit is refused", async () => {
  const ada = await issue();
  const options = device("ben", { storage: "memory" });
  const error = { code: "UNSENT_CHANGES", message: expect.stringContaining(AUTHOR_REFUSAL.message) };
  const ben = await open(ada.name, options);
  ben.map("meta").set("author", "ben");
  await expect(ben.close()).rejects.toMatchObject(error);
  await (await refused(options))[0]!.drop();

  const all = await workspace("issues/", { ...options, keep: "opened" });
  await all.update([ada.name], (doc) => doc.map("meta").set("author", "ben"));
  await expect(all.close()).rejects.toMatchObject(error);
  await (await refused(options))[0]!.drop();
});

test("the work of a closed document is retried through its namespace, with nothing open", async () => {
  const ada = await issue();
  await ada.text("body").insert(0, "SP").saved("relay");
  const options = device("ben", stored());
  const ben = await open(ada.name, options);
  await expect(ben.text("body").insert(2, "AM").saved("relay")).rejects.toMatchObject({ message: "No spam." });
  await ben.close();
  await ada.text("body").insert(1, "TE").saved("relay");
  await (await refused(options))[0]!.retry();
  await expect.poll(() => ada.text("body").toString()).toBe("STEPAM");
});

test("a pending synced() rejects with the refusal, and a later one resolves", async () => {
  const ada = await issue();
  const ben = await opened(ada.name, device("ben", stored()));
  const rejected = new Promise((resolve) => {
    // Each call waits for a round trip, so one of them is pending when the commit is set aside.
    const again = (): void => void ben.synced().then(again, resolve);
    again();
  });
  ben.map("meta").set("author", "ben");
  expect(await rejected).toMatchObject(AUTHOR_REFUSAL);
  await ben.synced();
});

test("a refused edit's wait rejects while an earlier edit still waits for its level", async () => {
  const peer = await proxyTo(relay);
  peer.isDown = true;
  const ada = await (await ruledRelay("--peer", peer.url, "--peer-token", scratch(tokenOf("peer")))).issue();
  const earlier = ada.map("meta").set("title", "Book").saved("replicated");
  earlier.catch(() => undefined);
  await ada.saved("relay");
  await expect(ada.map("meta").set("author", "ben").saved("replicated")).rejects.toMatchObject(AUTHOR_REFUSAL);
});

test("a wipe leaves nothing of refused work on the disk", async () => {
  const [ada, folder] = [await issue(), temporaryFolder()];
  const options = device("ben", { storage: fileStorage(folder) });
  const ben = await open(ada.name, options);
  await expect(ben.map("meta").set("author", "Mallory").saved("relay")).rejects.toMatchObject(AUTHOR_REFUSAL);
  await ben.close();
  await released(folder);
  expect(dump(folder)).toContain("Mallory");
  await wipe({ ...options, discardUnsent: true });
  expect(await list(options)).toEqual([]);
  await released(folder);
  expect(dump(folder)).not.toContain("Mallory");
});

/** A store that outlives its processes. Each process gets an adapter, which stops forever once `isKilled` says so. */
function survivingStore(): (isKilled: () => boolean) => StorageAdapter {
  const rows = new Map<string, Uint8Array>();
  return (isKilled) => {
    const locks = new Set<string>();
    let last: Promise<unknown> = Promise.resolve();
    const reader = {
      keys: async (from: string, to: string) => [...rows.keys()].filter((key) => key >= from && key <= to).sort(),
      get: async (key: string) => rows.get(key),
    };
    return {
      name: crypto.randomUUID(),
      open: async () => ({
        epoch: "constant",
        close: async () => undefined,
        tryLock: async (name) => (locks.size < locks.add(name).size ? () => void locks.delete(name) : undefined),
        transact(run) {
          const done = last.then(async () => {
            const changes = await run(reader);
            if (changes.size > 0 && isKilled()) await new Promise(() => {});
            for (const [key, value] of changes) {
              if (value) rows.set(key, value.slice());
              else rows.delete(key);
            }
          });
          last = done.catch(() => undefined);
          return done;
        },
      }),
    };
  };
}

test("a kill before any write or request loses and doubles nothing", async () => {
  for (let lastStep = 0, wasKilled = true; wasKilled; lastStep++) {
    const [ada, proxy, start] = [await issue(), await proxyTo(relay), survivingStore()];
    let kill: (wasKilled: true) => void;
    const killing = new Promise<boolean>((resolve) => {
      kill = resolve;
    });
    let stepsLeft = Infinity;
    const isKilled = (): boolean => {
      if (stepsLeft-- <= 0) kill(true);
      return stepsLeft < 0;
    };
    const options = device("ben", { relay: proxy.url });
    const killed = await open(ada.name, { ...options, storage: start(isKilled) });
    const [, , third] = await threeTransactions(killed);
    stepsLeft = lastStep;
    proxy.hold(isKilled);
    killed.offline(false);
    const finished = third.saved("relay").then(() => killed.synced().catch(() => undefined));
    wasKilled = await Promise.race([killing, finished.then(() => false)]);
    stepsLeft = -1;
    killed.offline(true);
    proxy.hold(() => false);

    const ben = await open(ada.name, { ...options, storage: start(() => false) });
    const step = `killed before step ${lastStep}`;
    expect(await onlyEntry(ben), step).toMatchObject(AUTHOR_REFUSAL);
    await settle(ada, ben);
    expect([ada.toJSON(), ben.toJSON(), (await ben.refused()).length], step).toEqual([
      WITHOUT_SECOND,
      WITHOUT_SECOND,
      1,
    ]);
    await ben.close();
    if (!wasKilled) expect(lastStep).toBeGreaterThan(5);
  }
});

test.each<[string, (doc: Doc) => unknown, string | undefined]>([
  ["write", (doc) => doc.map("meta").set("title", "Ada's"), "Ada's"],
  ["deletion", (doc) => doc.map("meta").delete("title"), undefined],
])("a refused write does not defeat a concurrent %s", async (_, edit, title) => {
  const ada = await issue();
  const ben = await opened(ada.name, device("ben", stored()));
  ben.offline(true);
  edit(ada);
  await ada.saved("relay");
  await commit(ben, () => ben.map("meta").assign({ title: "Ben's", author: "ben" }));
  await commit(ben, () => ben.map("meta").set("state", "done"));
  ben.offline(false);
  await onlyEntry(ben);
  await settle(ada, ben);
  for (const doc of [ada, ben]) expect(doc.toJSON()).toEqual({ meta: { author: "ada", state: "done", title } });
});

test("a journal keeps its named versions", async () => {
  const ada = await issue();
  const ben: Doc = await opened(ada.name, device("ben", { ...stored(), journal: true }));
  ben.journal.name("Downloaded");
  const [, , third] = await threeTransactions(ben);
  ben.offline(false);
  await third.saved("relay");
  ben.journal.name("Replayed");
  expect(ben.journal.names().map(({ label }) => ben.journal.at(label))).toEqual([
    { meta: { author: "ada", title: "Ferry" } },
    WITHOUT_SECOND,
  ]);
});

test("a refused commit's file is there for its retry", async () => {
  const ada = await issue();
  await ada.text("body").insert(0, "SP").saved("relay");
  const ben = await opened(ada.name, device("ben", stored()));
  ben.offline(true);
  const plan = await ben.attach(new Blob(["Pier 3"]));
  await commit(ben, () => [ben.map("files").set("plan", plan), ben.text("body").insert(2, "AM")]);
  ben.offline(false);
  const entry = await onlyEntry(ben);
  await ben.text("body").insert(1, "TE").saved("relay");
  await entry.retry();
  await settle(ada, ben);
  expect(await (await ada.attachment(ada.map("files").get("plan") as typeof plan)).text()).toBe("Pier 3");
});

describe("work that stays in the document", () => {
  test("can be dropped after the user has become a reader", async () => {
    const ada = await issue();
    const ben = await opened(ada.name, device("ben", stored()));
    ben.offline(true);
    await commit(ben, () => ben.text("body").insert(0, "Unsent"));
    ben.setToken(tokenOf("ben", "read"));
    ben.offline(false);
    const entry = await onlyEntry(ben);
    const changes = [
      { kind: "set", key: "body" },
      { path: ["body"], kind: "insert", value: "Unsent" },
    ];
    expect(entry).toMatchObject({ code: "FORBIDDEN", applied: true, changes });
    expect(ben.text("body").toString()).toBe("Unsent");

    await entry.setAside();
    const kept = await onlyEntry(ben);
    expect([kept, ben.text("body").toString()]).toMatchObject([{ applied: false, changes }, ""]);
    await kept.drop();
    await ben.synced();
    expect([await ben.refused(), ben.status.unsaved, ben.toJSON()]).toEqual([[], 0, ada.toJSON()]);
  });

  test.each(["dropped", "uploaded"])(
    "of a closed document leaves the list when it is %s after a loss of the right to write",
    async (end) => {
      const ada = await issue();
      const options = device("ben", stored());
      const all = await issues(options);
      await all.read(ada.name);
      all.offline(true);
      await all.update([ada.name], (doc) => doc.text("body").insert(0, "Unsent"));
      all.setToken(tokenOf("ben", "read"));
      all.offline(false);
      const entry = await onlyEntry(all);
      expect(entry).toMatchObject({ name: ada.name, code: "FORBIDDEN", applied: true });
      let listed: readonly Refused[] = [];
      onTestFinished(onRefused(all, (entries) => (listed = entries)));
      await expect.poll(() => listed).toHaveLength(1);
      if (end === "dropped") await entry.drop();
      else all.setToken(tokenOf("ben"));
      await expect.poll(() => listed).toEqual([]);
      await all.synced();
      expect([await all.refused(), all.status.refused, await unsent(options)]).toEqual([[], [], []]);
    },
  );

  test.each([
    ["QUOTA_BYTES", "issues/small/", 30_000],
    ["LIMIT_DOCUMENT_SIZE", "issues/", 1_600_000],
  ])("is listed after %s, and later edits upload once it is dropped", async (code, prefix, length) => {
    const ada = await issue(prefix);
    const ben = await opened(ada.name, device("ben", stored()));
    ben.offline(true);
    await commit(ben, () => ben.text("paste").insert(0, noise(length)));
    const later = await commit(ben, () => ben.map("meta").set("title", "Later"));
    ben.offline(false);
    const entry = await onlyEntry(ben);
    expect(entry).toMatchObject({ code, applied: true });
    expect(entry.changes).toContainEqual(expect.objectContaining({ path: ["paste"], kind: "insert" }));

    ben.offline(true);
    await expect(entry.drop()).rejects.toMatchObject({ code: "OFFLINE" });
    ben.offline(false);
    await entry.drop();
    await Promise.all([later.saved("relay"), ben.synced()]);
    expect([await ben.refused(), await content(ada.name)]).toEqual([[], { meta: { author: "ada", title: "Later" } }]);
  });

  test("keeps the content of a purged document", async () => {
    const ada = await issue();
    const ben = await opened(ada.name, device("ben", stored()));
    ben.offline(true);
    await commit(ben, () => ben.map("meta").set("state", "done"));
    const headers = { authorization: `Bearer ${relay.admin}` };
    await fetch(`http://${relay.host}/api/documents/${ada.name}`, { method: "DELETE", headers });
    ben.offline(false);
    const entry = await onlyEntry(ben);
    expect(entry).toMatchObject({ code: "PURGED", applied: true });
    await entry.setAside();
    const values = (await onlyEntry(ben)).changes.map((change) => "value" in change && change.value);
    expect([values, ben.toJSON()]).toEqual([expect.arrayContaining(["Ferry", "done"]), {}]);
  });

  test("is listed and dropped through its namespace, with nothing open", async () => {
    const ada = await issue();
    const options = device("ben", { ...stored(), token: () => tokenOf("ben", "read") });
    const ben = await open(ada.name, options);
    ben.text("body").insert(0, "Unsent");
    await onlyEntry(ben);
    await ben.close();
    const { namespace, storage } = options;
    const entry = { name: ada.name, code: "FORBIDDEN", applied: true };
    const withoutRelay = await refused({ namespace, storage } as OpenOptions);
    expect(withoutRelay).toMatchObject([entry]);
    await expect(withoutRelay[0]!.drop()).rejects.toMatchObject({ code: "OFFLINE" });
    await (await onlyEntry({ refused: () => refused(options) })).drop();
    expect([await refused(options), await unsent(options)]).toEqual([[], []]);
  });

  test("takes its unsent file along when it is dropped", async () => {
    const ada = await issue();
    const options = device("ben", { ...stored(), token: tokenOf("ben", "read") });
    const ben = await opened(ada.name, options);
    ben.map("files").set("plan", await ben.attach(new Blob(["Pier 3"])));
    await (await onlyEntry(ben)).drop();
    await ben.saved("relay");
    expect(await unsent(options)).toEqual([]);
  });

  test("leaves the list when a later session uploads it", async () => {
    const [ada, options] = [await issue(), device("ben", stored())];
    const first = await opened(ada.name, { ...options, token: tokenOf("ben", "read") });
    first.text("body").insert(0, "Patient");
    await onlyEntry(first);
    await first.close();
    let signIn!: (token: string) => void;
    const token = new Promise<string>((resolve) => {
      signIn = resolve;
    });
    const ben = await opened(ada.name, { ...options, token: () => token });
    let listed: readonly Refused[] = [];
    onTestFinished(onRefused(ben, (entries) => (listed = entries)));
    await expect.poll(() => listed).toHaveLength(1);
    signIn(tokenOf("ben"));
    await expect.poll(() => listed).toEqual([]);
  });

  test("leaves the list once the relay accepts it", async () => {
    const ada = await issue();
    const ben = await opened(ada.name, device("ben", { ...stored(), token: tokenOf("ben", "read") }));
    const write = ben.text("body").insert(0, "Patient");
    expect(await onlyEntry(ben)).toMatchObject({ code: "FORBIDDEN", applied: true });
    ben.setToken(tokenOf("ben"));
    await write.saved("relay", { rejectOnRefusal: false });
    expect(await ben.refused()).toEqual([]);
  });
});

test("a reader keeps an issue that the relay has lost and a rule refuses from it, also after a restart", async () => {
  const [ada, target, folder] = [await issue("issues/lost/"), { port: relay.port }, temporaryFolder()];
  const options = device("ben", { storage: fileStorage(folder), relay: (await proxyTo(target)).url });
  await (await open(ada.name, options)).close();
  await released(folder);
  target.port = (await ruledRelay()).port;

  for (const visit of ["first", "second"]) {
    const ben = await open(ada.name, options);
    await new Promise((resolve) => ben.on("error", resolve));
    expect(await onlyEntry(ben), visit).toMatchObject({ code: "RULE_REFUSED", applied: true });
    expect(ben.map("meta").get("title"), visit).toBe("Ferry");
    await ben.close();
    await released(folder);
  }
});

test("edits after a refused deletion and its undoing are uploaded", async () => {
  const ada = await issue();
  const all = await issues(device("ben", stored()));
  await all.read(ada.name);
  all.offline(true);
  await all.delete(ada.name);
  await all.restore(ada.name);
  await all.update([ada.name], (doc) => doc.text("body").insert(0, "Pier 3"));
  await all.update([ada.name], (doc) => doc.map("meta").set("title", "Boat"));
  all.offline(false);
  expect(await onlyEntry(all)).toMatchObject({ action: "delete", changes: [] });
  await all.synced();
  expect(await content(ada.name)).toMatchObject({ body: "Pier 3", meta: { title: "Boat" } });
});
