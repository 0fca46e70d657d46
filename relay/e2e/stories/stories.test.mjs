// Random stories of edits and faults, played on the npm package, the Rust client and relay processes. See docs/internals/testing.md.
import { after, describe, it } from "node:test";
import { FULL_SCALE, needsPostgres, startServer } from "../postgres/support.mjs";
import { chromiumPath, installed, missing } from "../support.mjs";
import { generate, SHARED } from "./story.mjs";
import { World } from "./world.mjs";

const { DRIFTWOOD_SEED, DRIFTWOOD_STORIES } = process.env;
const count = Number(DRIFTWOOD_STORIES ?? (DRIFTWOOD_SEED ? 1 : FULL_SCALE ? 200 : 3));
const stories = Array.from({ length: count }, (_, index) => generate(Number(DRIFTWOOD_SEED ?? 0) + index));
const skip = missing({ chromium: chromiumPath, "prlimit (util-linux)": installed("--version", "prlimit") });

const STORIES_PER_SERVER = 8;

/** @param {import("../support.mjs").Test} t @param {import("./story.mjs").Story} story @param {import("../postgres/support.mjs").Server} [server] */
async function play(t, story, server) {
  const world = new World();
  try {
    await world.play(t, story, server);
  } catch (error) {
    t.diagnostic(
      [
        ...world.trace,
        error.message,
        ...world.relayLogs(),
        `replay: DRIFTWOOD_SEED=${story.seed} cargo xtask test --just stories`,
      ].join("\n"),
    );
    throw error;
  }
}

await it("the promises hold for a device that first hears of a note after its deletion", { skip }, (t) => {
  const [writer, late, name] = [0, 2, SHARED[0]];
  const steps = [
    { op: "kill", device: late },
    ...["write", "saved", "delete", "synced"].map((op) => ({ op, device: writer, name })),
    { op: "start", device: late },
  ];
  return play(t, { ...generate(0), steps });
});

await describe("the promises hold in random stories", { concurrency: true, skip }, () => {
  for (const store of new Set(stories.map((story) => story.store))) {
    // The stories of one store run in turn, because a story may crash the database server.
    void describe(store, { concurrency: 1, skip: store === "postgres" && needsPostgres() }, () => {
      let [server, stopServer] = [undefined, async () => {}];
      after(() => stopServer());
      for (const [index, story] of stories.filter((it) => it.store === store).entries()) {
        void it(`seed ${story.seed}`, async (t) => {
          // Recovery from a crash flushes the files of every earlier story's database, so the server is replaced now and then.
          if (index % STORIES_PER_SERVER === 0) {
            await stopServer();
            server = undefined;
          }
          if (store === "postgres") server ??= await startServer({ after: (stop) => (stopServer = stop) });
          await play(t, story, server);
        });
      }
    });
  }
});
