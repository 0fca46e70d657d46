/** A bulk edit on a disk that is full for a moment. */
import { expect, onTestFinished, test } from "vitest";

import { destroy, list, open, type StorageAdapter, unsent, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { stopClockWhenIdle } from "./idle-clock.js";
import { proxyTo } from "./proxy.js";

stopClockWhenIdle();
const relay = await historyRelay();

let isFull = false;

function sometimesFull(onWrite?: () => void): StorageAdapter {
  const files = fileStorage(temporaryFolder());
  onTestFinished(() => {
    isFull = false;
  });
  return {
    name: "sometimes full",
    async open(name) {
      const connection = await files.open(name);
      return {
        tryLock: (lock) => connection.tryLock(lock),
        close: () => connection.close(),
        transact: (run) =>
          connection.transact(async (reader) => {
            const writes = await run(reader);
            if (isFull && writes.size > 0) throw Object.assign(new Error("the disk is full"), { code: "STORAGE_FULL" });
            if (writes.size > 0) onWrite?.();
            return writes;
          }),
      };
    },
  };
}

test("the workspace is synced once the kept edit is stored, without waiting for the outbox's period of 30 seconds", async () => {
  const storage = sometimesFull();
  const notes = await workspace("full-disk/", { relay: relay.url, token: tokenOf("ada", "write"), storage });
  onTestFinished(() => notes.close());
  notes.on("error", () => undefined);
  await notes.update(["full-disk/a"], (note) => note.text("body").insert(0, "Old"));
  await notes.synced();
  expect(globalThis.hasIdleClock).toBe(true);

  const updating = notes.update(["full-disk/a"], (note) => {
    isFull = true;
    note.text("body").insert(3, " and new");
  });
  await expect(updating).rejects.toMatchObject({ failed: [{ edited: true, error: { code: "STORAGE_FULL" } }] });
  isFull = false;
  await expect.poll(() => notes.status).toMatchObject({ synced: true, unsent: 0 });
});

/** Returns a workspace whose last edit has failed on the full disk. */
async function withUnstoredEdit(prefix: string, where: "no relay" | "an unreachable relay" | "a relay") {
  const proxy = await proxyTo(relay);
  proxy.isDown = where !== "a relay";
  const login = where === "no relay" ? {} : { relay: proxy.url, token: tokenOf("ada", "write") };
  const options = { ...login, namespace: "ada", storage: sometimesFull() };
  const notes = await workspace(prefix, options);
  notes.on("error", () => undefined);
  const updating = notes.update([`${prefix}a`], (note) => {
    isFull = true;
    note.text("body").insert(0, "Work");
  });
  await expect(updating).rejects.toMatchObject({ failed: [{ edited: true }] });
  return { notes, options };
}

// A relay gets nothing either, because the full disk cannot retire the edit's replica ID.
test.each(["no relay", "an unreachable relay", "a relay"] as const)(
  "with %s, close rejects while an edit is stored nowhere, and the edit stays",
  async (where) => {
    const prefix = `with ${where}/`.replaceAll(" ", "-");
    const { notes, options } = await withUnstoredEdit(prefix, where);
    await expect(notes.close()).rejects.toMatchObject({ code: "STORAGE_FULL" });
    expect(await unsent(options)).toEqual([`${prefix}a`]);
    isFull = false;
    const note = await open(`${prefix}a`, options);
    onTestFinished(() => note.close());
    expect(note.toJSON()).toEqual({ body: "Work" });
  },
);

test("close repeats the failed write", async () => {
  const { notes } = await withUnstoredEdit("repeated/", "no relay");
  isFull = false;
  await expect(notes.close()).resolves.toBeUndefined();
});

test("destroy resolves if the disk has room only for the removal itself", async () => {
  let isLastWrite = false;
  const storage = sometimesFull(() => (isFull = isLastWrite));
  const note = await open("full-disk/destroyed", { storage });
  note.text("body").insert(0, "Old");
  await note.close();
  isLastWrite = true;
  await destroy("full-disk/destroyed", { storage, discardUnsent: true });
  expect([isFull, await list({ storage })]).toEqual([true, []]);
});
