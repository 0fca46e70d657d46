// HTTP writes against a base, on the embedded store.
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import {
  appliesEachRequestOnce,
  boundsTheHolds,
  FLAGS,
  GONE,
  insert,
  judgesTheMergedResult,
  keepsTypingAcrossCheckpoints,
  LOW_MEMORY,
  outcome,
  script,
  yieldsToRemovals,
} from "./bases.mjs";
import { scratch, startRelay } from "./support.mjs";

await describe("writes against a base", { concurrency: 3 }, () => {
  for (const [title, test] of Object.entries({
    "keep the typing of several checkpoints": keepsTypingAcrossCheckpoints,
    "take effect once, and merge with each other": appliesEachRequestOnce,
    "are judged as merged": judgesTheMergedResult,
    "yield to an erasure, a deletion, a discard and a purge": yieldsToRemovals,
  }))
    void it(title, async (t) => {
      const relay = await startRelay(t, FLAGS);
      await test(t, relay, relay);
    });

  void it("have bounded holds", async (t) => {
    const relay = await startRelay(t, LOW_MEMORY);
    await boundsTheHolds(t, relay, relay);
  });

  void it("refuse a possible repeat after a restart", async (t) => {
    const flags = [...FLAGS, "--data", scratch()];
    const relay = await startRelay(t, flags);
    const { tag: old } = await script(relay, "plan").post(undefined, insert(0, "a"));
    const { tag: recent } = await script(relay, "plan").post(old, insert(1, "b"));
    await script(relay, "plan").post(undefined, insert(0, "<"));
    await relay.stop();
    const { get, post } = script(await startRelay(t, flags), "plan");
    assert.deepEqual(outcome(await post(old, insert(1, "b"))), GONE);
    assert.equal((await post(recent, insert(2, "c"))).status, 200);
    assert.equal((await get()).body, "<abc");
  });
});
