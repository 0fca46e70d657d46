// A purge waits for the peers of a relay that has been stopped since they were linked.
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { run, scratch, startRelay, until } from "./support.mjs";

/** Replicates a document between two relays, and stops both. */
async function stoppedPair(t) {
  const [called, calling] = [{ DRIFTWOOD_DATA: scratch() }, { DRIFTWOOD_DATA: scratch() }];
  const first = await startRelay(t, [], called);
  const address = `ws://${first.host}`;
  const second = await startRelay(t, ["--peer", address], calling);
  await first.write("trip", 1);
  await until("the replication", async () => (await second.read("trip")).status === 200);
  await until("the record of the peer", () => existsSync(join(called.DRIFTWOOD_DATA, "expiry-clock.json")));
  await Promise.all([first.stop(), second.stop()]);
  return { called, calling, address };
}

const purge = (env, ...flags) => run(["purge", "trip", "--wait", "0", ...flags], env);

async function waitsUntilGone(env, peer) {
  assert.equal((await purge(env)).ok, false);
  await until("the purge without that peer", async () => (await purge(env, "--gone", peer)).ok);
  assert.equal((await purge(env)).ok, false);
  assert.match((await purge(env, "--lift")).output, /the purge was not lifted/);
}

for (const state of ["stopped", "restarted"]) {
  await test(`a ${state} relay waits for one that has connected to it`, async (t) => {
    const { called } = await stoppedPair(t);
    if (state === "restarted") await startRelay(t, [], called);
    const [, id] = /not reached yet +relay (\w+) +not linked/.exec((await purge(called)).output);
    await waitsUntilGone(called, id);
  });

  await test(`a ${state} relay waits for its --peer`, async (t) => {
    const { calling, address } = await stoppedPair(t);
    if (state === "restarted") await startRelay(t, ["--peer", address], calling);
    await waitsUntilGone(calling, address);
  });
}
