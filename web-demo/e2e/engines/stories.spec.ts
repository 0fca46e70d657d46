/** Random stories of typing, reloads, links, Back and killed processes in the tabs of one profile. */
import { FULL_SCALE } from "../support/scale";
import { test } from "./harness/test";
import { Player } from "./stories/player";
import { describe, generate } from "./stories/story";

const { DRIFTWOOD_SEED: firstSeed, DRIFTWOOD_STORIES: count } = process.env;
const FIRST_SEED = Number(firstSeed ?? 1);
const STORIES = Number(count ?? (firstSeed === undefined ? (FULL_SCALE ? 100 : 2) : 1));

for (let seed = FIRST_SEED; seed < FIRST_SEED + STORIES; seed++) {
  test(`story ${seed}`, async ({ engine, device, newTab, startRelay }) => {
    const { tabs, hasRelay, options, steps } = generate(seed, engine === "webkit");
    const player = new Player(device, newTab, { ...options, ...(hasRelay && { relay: (await startRelay()).url }) });
    const played = [`${tabs} tabs open the document with ${JSON.stringify({ ...options, relay: hasRelay })}`];
    try {
      await player.start(tabs);
      for (const step of steps) {
        played.push(describe(step));
        await player.play(step);
      }
      played.push("each tab saves a word and follows a link, and one page reads the document");
      await player.finish();
    } catch (cause) {
      const replay = `DRIFTWOOD_SEED=${seed} npm run test:engines --workspace web-demo -- --project ${engine}-stories`;
      throw new Error(
        `story ${seed} failed in its last step:\n${played.map((line) => `  ${line}\n`).join("")}replay: ${replay}\n\n${String(cause)}`,
      );
    }
  });
}
