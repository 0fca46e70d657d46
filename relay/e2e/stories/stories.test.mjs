// Random stories of edits and faults, played on the npm package, the Rust client and relay processes. See CONTRIBUTING.md.
import { after, describe, it } from "node:test";
import { FULL_SCALE, needsPostgres, startServer } from "../postgres/support.mjs";
import { chromiumPath, installed, missing } from "../support.mjs";
import { generate } from "./story.mjs";
import { World } from "./world.mjs";

const { DRIFTWOOD_SEED, DRIFTWOOD_STORIES } = process.env;
const count = Number(DRIFTWOOD_STORIES ?? (DRIFTWOOD_SEED ? 1 : FULL_SCALE ? 200 : 12));
const stories = Array.from({ length: count }, (_, index) => generate(Number(DRIFTWOOD_SEED ?? 0) + index));
const skip = missing({ chromium: chromiumPath, "prlimit (util-linux)": installed("--version", "prlimit") });

/** @param {import("../support.mjs").Test} t @param {import("./story.mjs").Story} story @param {import("../postgres/support.mjs").Server} [server] */
async function play(t, story, server) {
  const world = new World();
  try {
    await world.play(t, story, server);
  } catch (error) {
    t.diagnostic([...world.trace, error.message, ...world.relayLogs(), `replay: DRIFTWOOD_SEED=${story.seed} cargo xtask test --just stories`].join("\n"));
    throw error;
  }
}

await describe("the promises hold in random stories", { concurrency: true, skip }, () => {
  for (const store of new Set(stories.map((story) => story.store))) {
    // The stories of one store run in turn, because a story may crash the database server.
    void describe(store, { concurrency: 1, skip: store === "postgres" && needsPostgres() }, () => {
      let [server, stopServer] = [undefined, () => {}];
      after(() => stopServer());
      for (const story of stories.filter((story) => story.store === store)) {
        void it(`seed ${story.seed}`, async (t) => {
          if (store === "postgres") server ??= await startServer({ after: (stop) => (stopServer = stop) });
          await play(t, story, server);
        });
      }
    });
  }
});
