/** Runs the benches of `benches.mjs` in rounds, and skips the slow runs that cannot change which engine leads. */
import { benches } from "./benches.mjs";
import { isUnfinished } from "./table.mjs";
import { inTurns } from "./turns.mjs";

/** A run is not repeated if it took longer than this, and {@link SLOW_FACTOR} times as long as the quickest engine's. */
const SLOW_MS = 5_000;
const SLOW_FACTOR = 3;
/** A start-up is short, and varies the most. */
const START_UP_FACTOR = 4;

/**
 * Returns a function that measures one bench with all engines.
 * @param {string[]} engines @param {number} rounds
 * @param {(engine: string, bench: string) => Promise<Record<string, number | string>>} once
 */
export function benchRunner(engines, rounds, once) {
  /** @type {Record<string, Record<string, Record<string, (number | string)[]>>>} */
  const results = {};
  return async (/** @type {string} */ bench) => {
    /** @type {Record<string, number>} */
    const tookMs = {};
    return (results[bench] = await inTurns(
      engines,
      bench === "start-up" ? START_UP_FACTOR * rounds : rounds,
      async (engine) => {
        const [row, samples] = Object.entries(results[benches[bench]?.includes]?.[engine] ?? {})[0] ?? [];
        if (samples?.some(isUnfinished)) return { [row]: "not finished even once" };
        if (tookMs[engine] > Math.max(SLOW_MS, SLOW_FACTOR * Math.min(...Object.values(tookMs)))) return {};
        const startMs = performance.now();
        const rows = await once(engine, bench);
        tookMs[engine] = performance.now() - startMs;
        return rows;
      },
    ));
  };
}
