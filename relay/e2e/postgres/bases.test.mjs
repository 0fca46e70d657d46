// HTTP writes against a base that was read from another relay of the database.
import assert from "node:assert/strict";
import {
  appliesEachRequestOnce,
  boundsTheHolds,
  FLAGS,
  judgesTheMergedResult,
  keepsTypingAcrossCheckpoints,
  LOW_MEMORY,
  script,
  yieldsToRemovals,
} from "../bases.mjs";
import { until } from "../support.mjs";
import { readyRelays, suite } from "./support.mjs";

await suite("writes against a base across relays", 3, (test) => {
  for (const [title, body] of Object.entries({
    "keep the typing of several checkpoints": keepsTypingAcrossCheckpoints,
    "take effect once, and merge with each other": appliesEachRequestOnce,
    "are judged as merged": judgesTheMergedResult,
  }))
    test(title, async (t, server) =>
      body(t, ...(await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...FLAGS]))),
    );

  test("have bounded holds", async (t, server) =>
    boundsTheHolds(t, ...(await readyRelays(t, 2, [...(await server.createDatabase()).flags, ...LOW_MEMORY]))));

  test("yield to removals, which also delete the held states", async (t, server) => {
    const database = await server.createDatabase();
    const [first, second] = await readyRelays(t, 2, [...database.flags, ...FLAGS]);
    await yieldsToRemovals(t, first, second);
    assert.equal(await database.rows("holds", "notes/purged"), 0);
    assert.equal((await script(first, "notes/erased").get("?hold=1s")).status, 200);
    // The rows that stay are those of the deleted note, and of the erased one after its erasure.
    await until("the sweep", async () => (await database.sql("SELECT count(*) FROM driftwood.holds")) === "2");
    assert.equal(await database.rows("holds", "notes/discarded"), 0);
  });
});
