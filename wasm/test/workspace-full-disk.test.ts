/** A bulk edit on a disk that is full for a moment. */
import { expect, onTestFinished, test } from "vitest";

import { type StorageAdapter, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";
import { stopClockWhenIdle } from "./idle-clock.js";

stopClockWhenIdle();
const relay = await historyRelay();

test("the workspace is synced once the kept edit is stored, without waiting for the outbox's period of 30 seconds", async () => {
  const files = fileStorage(temporaryFolder());
  let isFull = false;
  const storage: StorageAdapter = {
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
            return writes;
          }),
      };
    },
  };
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
