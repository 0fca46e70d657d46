import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { createCollection } from "@tanstack/db";
import { expect, onTestFinished, test, vi } from "vitest";

import { randomId, unsent, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";
import { workspaceCollectionOptions } from "driftwood-sync/tanstack";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { proxyTo } from "./proxy.js";

const relay = await historyRelay();
const eventually = (read) => expect.poll(read, { timeout: 60_000 });
const append = (text) => (doc) => doc.text("body").insert(doc.text("body").length, text);
const numbered = (prefix, count) => Array.from({ length: count }, (_, index) => prefix + index);

async function join(prefix, options) {
  const storage = fileStorage(temporaryFolder());
  const summarize = ({ body, meta }) => meta ?? body;
  const notes = await workspace(prefix, { relay: relay.url, token: tokenOf("ada"), storage, summarize, ...options });
  onTestFinished(() => notes.close());
  return notes;
}

test("calls on one name take effect in order without being awaited", async () => {
  const [notes, name] = [await join("order/"), "order/a"];
  const slow = async (doc) => {
    await new Promise((resolve) => setTimeout(resolve, 20));
    append("1")(doc);
  };
  const [, , read] = await Promise.all([
    notes.update([name], slow),
    notes.update([name], append("2")),
    notes.read(name),
    notes.update([name], append("3")),
    notes.delete(name),
  ]);
  expect([read, await notes.read(name), notes.deletedNames()]).toEqual([{ body: "12" }, { body: "123" }, [name]]);
  await Promise.all([notes.restore(name), notes.delete(name), notes.update([name], append("4"))]);
  expect([...notes.summaries()]).toEqual([[name, "1234"]]);
});

test("a function of update can await the calls on its own document that it makes at once", async () => {
  const notes = await join("nested/");
  const { failed } = await notes.update(["nested/a"], async (doc, name) => {
    append("1")(doc);
    await Promise.all([notes.update([name], append("2")), notes.delete(name)]);
  });
  expect([failed, await notes.read("nested/a"), notes.names()]).toEqual([[], { body: "12" }, []]);
});

test("calls that an asynchronous function holds up for too long fail, and change nothing", async () => {
  const [notes, name] = [await join("blocked/"), "blocked/a"];
  let proceed;
  const first = notes.update([name], async (doc) => {
    await new Promise((resolve) => {
      proceed = resolve;
    });
    append("1")(doc);
  });
  await eventually(() => proceed).toBeDefined();
  const [update, deletion] = await Promise.allSettled([
    notes.update([name, "blocked/b"], append("2")),
    notes.delete(name),
  ]);
  const error = expect.objectContaining({ code: "CALL_BLOCKED" });
  expect([update.reason.updated, update.reason.failed, deletion.reason]).toEqual([
    ["blocked/b"],
    [{ name, error }],
    error,
  ]);
  proceed();
  expect([(await first).failed, await notes.read(name), notes.has(name)]).toEqual([[], { body: "1" }, true]);
});

test.each(["has begun", "has yet to begin"])("close abandons a function that %s and never ends", async (when) => {
  const [storage, name] = [fileStorage(temporaryFolder()), "stuck/a"];
  const notes = await workspace("stuck/", { storage });
  const timers = vi.spyOn(globalThis, "setTimeout");
  onTestFinished(() => timers.mockRestore());
  let stuck;
  const updating = notes.update([name], (doc) => {
    append("1")((stuck = doc));
    return new Promise(() => undefined);
  });
  if (when === "has begun") await eventually(() => stuck).toBeDefined();
  const results = Promise.allSettled([updating, notes.close()]);
  // Runs the countdown early. Fake timers would stop the storage too.
  const countdown = () => timers.mock.calls.find(([, delayMs]) => delayMs === 10_000)?.[0];
  await eventually(countdown).toBeDefined();
  countdown()();

  const [[update, close], error] = [await results, expect.objectContaining({ code: "CALL_BLOCKED" })];
  expect([update.reason.failed, close.reason]).toEqual([[{ name, error }], error]);
  expect(() => append("2")(stuck)).toThrow(expect.objectContaining({ code: "CLOSED" }));
  expect(await (await join("stuck/", { storage, relay: undefined, token: undefined })).read(name)).toEqual({
    body: "1",
  });
});

test.each(["update", "delete", "close"])("%s waits for an asynchronous function that is running", async (call) => {
  const [storage, name] = [fileStorage(temporaryFolder()), `running-${call}/a`];
  const notes = await join(`running-${call}/`, { storage });
  let proceed;
  const first = notes.update([name], async (doc) => {
    await new Promise((resolve) => {
      proceed = resolve;
    });
    append("1")(doc);
  });
  await eventually(() => proceed).toBeDefined();
  const later = call === "update" ? notes.update([name], append("2")) : notes[call](name);
  setTimeout(() => proceed(), 50);
  await later;
  const next = await join(`running-${call}/`, { storage });
  expect([next.has(name), await next.read(name)]).toEqual([
    call !== "delete",
    { body: call === "update" ? "12" : "1" },
  ]);
  expect((await first).failed).toEqual([]);
});

test.each(["delete", "close"])("%s waits for the queued mutations of a collection", async (call) => {
  const [storage, prefix] = [fileStorage(temporaryFolder()), `queued-${call}/`];
  const notes = await join(prefix, { storage });
  const rows = createCollection(workspaceCollectionOptions({ workspace: notes, map: "meta" }));
  await rows.preload();
  await rows.insert(["a", "b"].map((id) => ({ id, done: false }))).when("settled");
  const updates = ["a", "b"].map((id) => rows.update(id, (row) => void (row.done = true)).when("settled"));
  await Promise.all([notes[call](`${prefix}b`), ...updates]);
  const next = await join(prefix, { storage });
  expect([next.has(`${prefix}b`), await next.read(`${prefix}b`)]).toEqual([call === "close", { meta: { done: true } }]);
});

test("close waits for earlier calls, and the next workspace's calls follow them", async () => {
  const [storage, names] = [fileStorage(temporaryFolder()), numbered("closing/", 100)];
  const first = await join("closing/", { storage });
  const [saving, closing] = [first.update(names, append("1")), first.close()];
  expect(first.status).toMatchObject({ closed: true, state: "offline", synced: false });
  await expect(first.update(names, append("late"))).rejects.toMatchObject({ code: "CLOSED" });
  const second = await join("closing/", { storage });
  await Promise.all([second.update(names, append("2")), closing]);
  expect(await saving).toEqual({ updated: names, failed: [] });
  expect([...second.summaries().values()]).toEqual(names.map(() => "12"));
});

test("a closed workspace is collected", async () => {
  setFlagsFromString("--expose-gc");
  const [collect, storage] = [runInNewContext("gc"), fileStorage(temporaryFolder())];
  const visit = async () => {
    const notes = await workspace("freed/", { storage, summarize: ({ body }) => body });
    await notes.update(["freed/a"], append("x"));
    const shown = new WeakRef(notes.summaries());
    await notes.close();
    return shown;
  };
  const shown = await visit();
  await visit();
  await eventually(() => (collect(), shown.deref())).toBeUndefined();
});

test("a silent network delays no new name, and an unknown name does not count as absent", async () => {
  const desk = await join("silent/");
  await desk.update(["silent/profile"], (doc) => doc.map("meta").set("budget", 5200));
  await desk.synced();
  const proxy = await proxyTo(relay);
  proxy.hold();
  const silent = { relay: proxy.url, namespace: "ada" };
  const [phone, name] = [await join("silent/", silent), `silent/${randomId()}`];
  expect(await phone.update([name], append("New"))).toEqual({ updated: [name], failed: [] });
  await expect(phone.read("silent/profile")).rejects.toMatchObject({ code: "OFFLINE" });

  const tablet = await join("silent/", silent);
  const rows = createCollection(workspaceCollectionOptions({ workspace: tablet, map: "meta" }));
  onTestFinished(() => rows.cleanup());
  await rows.preload();
  const inserting = rows.insert({ id: "profile", budget: 0 }).when("settled");
  proxy.release();
  await expect(inserting).rejects.toMatchObject({ code: "ROW_EXISTS" });
  await tablet.synced();
  expect(await tablet.read("silent/profile")).toEqual({ meta: { budget: 5200 } });
});

test("a discarded document is restored without its content", async () => {
  const notes = await join("discarded/");
  await notes.update(["discarded/a"], append("Text"));
  await notes.delete("discarded/a", { discard: true });
  await notes.restore("discarded/a");
  expect([notes.names(), await notes.read("discarded/a")]).toEqual([["discarded/a"], {}]);
});

test("while colleagues type, a reader has nothing unsent and synced resolves", async () => {
  const storage = fileStorage(temporaryFolder());
  const notes = await join("busy/", { storage });
  for (const name of numbered("busy/", 8)) {
    const doc = await relay.join(name, "bob");
    const timer = setInterval(() => append("x")(doc), 10);
    onTestFinished(() => clearInterval(timer));
  }
  const seen = new Set();
  await eventually(async () => {
    seen.add(notes.status.unsent + (await unsent({ storage })).length);
    return notes.summaries().get("busy/7")?.length ?? 0;
  }).toBeGreaterThan(200);
  expect([...seen]).toEqual([0]);

  await notes.update(["busy/mine"], append("Milk"));
  await notes.synced();
  const mine = await relay.join("busy/mine", "bob");
  await mine.synced();
  expect(mine.text("body").toString()).toBe("Milk");
});

test("while colleagues type, the status stays synced, except for an own edit or a lost connection", async () => {
  for (const name of numbered("live/", 4)) {
    const doc = await relay.join(name, "bob");
    const timer = setInterval(() => append("x")(doc), 20);
    onTestFinished(() => clearInterval(timer));
  }
  const notes = await join("live/");
  const length = () => notes.summaries().get("live/3")?.length ?? 0;
  const staysSynced = async () => {
    await eventually(() => notes.status).toMatchObject({ synced: true, stored: 4 });
    const [seen, before] = [new Set(), length()];
    await eventually(() => {
      seen.add(notes.status.synced && notes.status.progress === undefined);
      return length();
    }).toBeGreaterThan(before + 100);
    expect([...seen]).toEqual([true]);
  };
  await staysSynced();

  const doc = await notes.open("live/0");
  append("mine")(doc);
  expect(notes.status.synced).toBe(false);
  await staysSynced();

  notes.offline(true);
  await eventually(() => notes.status.synced).toBe(false);
  notes.offline(false);
  await staysSynced();
  await doc.close();
});

test("a colleague's large change shows as a download", async () => {
  const [proxy, doc] = [await proxyTo(relay), await relay.join("paste/a", "bob")];
  append("a")(doc);
  const notes = await join("paste/", { relay: proxy.url });
  await eventually(() => notes.status).toMatchObject({ synced: true, stored: 1 });
  proxy.hold();
  append(Array.from({ length: 5_000 }, randomId).join(""))(doc);
  await eventually(() => notes.status).toMatchObject({ state: "online", synced: false, progress: { total: 1 } });
  proxy.release();
  await eventually(() => notes.status).toMatchObject({ synced: true, progress: undefined });
  expect((await notes.read("paste/a")).body).toBe(doc.text("body").toString());
});

test("bulk edits reach other devices, whether they were made online, offline or unanswered", async () => {
  const [proxy, storage, names] = [await proxyTo(relay), fileStorage(temporaryFolder()), numbered("bulk/", 150)];
  const [notes, other] = [await join("bulk/", { relay: proxy.url, storage }), await join("bulk/")];
  const arrives = async (text) => {
    await notes.synced();
    expect(await unsent({ storage })).toEqual([]);
    await eventually(() => [...other.summaries().values()]).toEqual(names.map(() => text));
  };
  await notes.synced();
  await notes.update(names, append("1"));
  await arrives("1");
  for (const [text, stop, resume] of [
    ["12", () => notes.offline(true), () => notes.offline(false)],
    ["123", () => proxy.hold(), () => proxy.release()],
  ]) {
    stop();
    await notes.update(names, append(text.at(-1)));
    expect([notes.status.unsent, new Set(await unsent({ storage }))]).toEqual([150, new Set(names)]);
    resume();
    await arrives(text);
  }
});

function countingWrites(storage, add) {
  const counted = (run) => async (reader) => {
    const changes = await run(reader);
    for (const [key, value] of changes) add(key.length + (value?.length ?? 0));
    return changes;
  };
  return {
    name: `counted ${storage.name}`,
    async open(namespace) {
      const connection = await storage.open(namespace);
      return {
        epoch: connection.epoch,
        transact: (run) => connection.transact(counted(run)),
        tryLock: (name) => connection.tryLock(name),
        close: () => connection.close(),
      };
    },
  };
}

test("one edit writes as much in a large workspace as in a small one", async () => {
  const bytesOfEdit = async (count) => {
    const [prefix, files] = [`sized-${count}/`, fileStorage(temporaryFolder())];
    let bytes = 0;
    const storage = countingWrites(files, (size) => (bytes += size));
    const notes = await join(prefix, { storage });
    await notes.synced();
    await notes.update(numbered(prefix, count), append("1"));
    await notes.synced();
    // Writes that are left over from the creation can join an edit's.
    let least = Infinity;
    for (const name of numbered(prefix, 3)) {
      bytes = 0;
      await notes.update([name], append("2"));
      await notes.synced();
      // The acknowledgement is stored a moment later.
      await expect.poll(() => unsent({ storage })).toEqual([]);
      least = Math.min(least, bytes);
    }
    return least;
  };
  const small = await bytesOfEdit(200);
  expect(small).toBeGreaterThan(0);
  expect(await bytesOfEdit(1_200)).toBeLessThan(small * 1.2);
});
