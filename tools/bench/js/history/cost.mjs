/** The relay's CPU time for each change, with history on and off. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { history } from "../../../../wasm/dist/history.js";
import { open } from "../../../../wasm/dist/index.node.js";
import { cpuSecondsOf } from "../cpu.mjs";
import { processOf, RELAY, startRelay } from "../servers.mjs";

const WRITERS = 10;
const BURSTS = 4;
const IDLE_MS = 3000;
const FIRST_TEXT = "A paragraph of the note, written before the measurement begins.\n".repeat(300);

/** @param {string} scratch @param {string} key @param {string[]} flags */
async function startWriters(scratch, key, flags) {
  const relay = await startRelay(scratch, { flags: ["--auth-key", key, ...flags] });
  const docs = [];
  for (let i = 0; i < WRITERS; i++) {
    const token = execFileSync(RELAY, ["token", "--key", key, "--sub", `user-${i}`, "--doc", `note-${i}:write`], {
      encoding: "utf8",
      stdio: "pipe",
    }).trim();
    docs.push(await open(`note-${i}`, { relay, token, namespace: `${relay}/${i}`, storage: "memory" }));
    await docs[i].text("body").insert(0, FIRST_TEXT).saved("relay");
  }
  return { docs, cpuSeconds: () => cpuSecondsOf(processOf(relay)) };
}

/** Returns a Markdown table. @param {string} scratch @param {number} keystrokes The changes in each version. */
export async function measureCost(scratch, keystrokes) {
  const key = join(scratch, "relay.key");
  execFileSync(RELAY, ["token", "--new-key", "eddsa", key], { stdio: "pipe" });
  const relays = [
    await startWriters(scratch, key, []),
    await startWriters(scratch, key, ["--history", "*", "--history-idle", `${IDLE_MS / 1000}s`]),
  ];
  await sleep(2 * IDLE_MS);
  const before = relays.map((relay) => relay.cpuSeconds());
  for (let burst = 0; burst < BURSTS; burst++) {
    for (let i = 0; i < keystrokes; i++) {
      // The relays take turns, so that other load on the machine affects both alike.
      for (const { docs } of i % 2 ? relays : relays.toReversed())
        await Promise.all(
          docs.map((doc) =>
            doc
              .text("body")
              .insert(1000 * burst + i, "x")
              .saved("relay"),
          ),
        );
    }
    await sleep(2 * IDLE_MS);
  }
  const [off, on] = relays.map(
    (relay, i) => ((relay.cpuSeconds() - before[i]) * 1e6) / (WRITERS * BURSTS * keystrokes),
  );
  assert.ok(
    (await history(relays[1].docs[0]).list()).length > BURSTS,
    "the relay has not recorded a version for each burst",
  );
  await Promise.all(relays.flatMap(({ docs }) => docs.map((doc) => doc.close())));
  return [
    `### The relay's CPU time, ${keystrokes} changes in each version`,
    "",
    "| measure | history off | history on | on / off |",
    "| :- | -: | -: | -: |",
    `| for each change (µs) | ${off.toFixed(0)} | ${on.toFixed(0)} | ${(on / off).toFixed(2)}x |`,
    "",
  ].join("\n");
}
