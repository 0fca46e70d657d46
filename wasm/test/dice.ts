/** The seed of the latest `dice`, which `setup.ts` adds to a failure. */
export const latest: { seed: number | undefined } = { seed: undefined };

/** Numbers below `n`, the same for a seed. */
export function dice(seed: number): (n: number) => number {
  latest.seed = seed;
  let state = seed;
  return (n) => {
    state = (Math.imul(state ^ (state >>> 15), 0x2c1b3c6d) + 0x9e3779b9) | 0;
    return ((state ^ (state >>> 13)) >>> 0) % n;
  };
}
