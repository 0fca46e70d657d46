/**
 * Runs `once` for each engine in turns, so that whatever else the machine does meets all alike; the values of each row, by
 * engine. Who did not finish is not asked again.
 */
export async function inTurns(engines, rounds, once) {
  const results = {};
  for (let round = 0; round < rounds; round++) {
    for (const engine of engines) {
      const slow = Object.values(results[engine] ?? {}).some(([first]) => typeof first === "string");
      if (slow) continue;
      for (const [row, value] of Object.entries(await once(engine))) ((results[engine] ??= {})[row] ??= []).push(value);
    }
  }
  return results;
}
