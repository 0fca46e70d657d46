/** Node has some globals of a browser, but is not one. The module reads them once, so this file has its own process. */
import { expect, test, vi } from "vitest";

import { type StorageAdapter, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";
import { historyRelay, tokenOf } from "./history-relay.js";

const relay = await historyRelay();

test("a server leaves localStorage alone, because Node warns about its use", async () => {
  const get = vi.fn();
  Object.defineProperty(globalThis, "localStorage", { get });
  const files = fileStorage(temporaryFolder());
  // Without an epoch, the client decides from its host how far to trust stored replica IDs.
  const storage: StorageAdapter = {
    name: "without an epoch",
    async open(name) {
      const connection = await files.open(name);
      return {
        transact: (run) => connection.transact(run),
        tryLock: (lock) => connection.tryLock(lock),
        close: () => connection.close(),
      };
    },
  };
  const notes = await workspace("notes/", { relay: relay.url, token: tokenOf("ada", "write"), storage });
  await notes.update(["notes/a"], (note) => note.text("body").insert(0, "High tide"));
  await notes.synced();
  await notes.close();
  expect(get).not.toHaveBeenCalled();
});
