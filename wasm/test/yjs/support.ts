/** Documents of both libraries for the tests of `driftwood-sync/yjs`. */
import { afterEach, expect } from "vitest";
import * as Y from "yjs";

import { type Doc, open } from "driftwood-sync";
import type { YjsProblem } from "driftwood-sync/yjs";

const opened: Doc[] = [];
let count = 0;

export async function closeDocs(): Promise<void> {
  await Promise.all(opened.splice(0).map((doc) => doc.close()));
}
afterEach(closeDocs);

/** A new replica that has merged some others. */
export async function replica(...others: Doc[]): Promise<Doc> {
  const doc = await open(`yjs-${count++}`);
  opened.push(doc);
  for (const other of others) doc.import(other.export());
  return doc;
}

/** A Yjs client that has loaded the states of some others. Its roots have no types yet. */
export function client(clientID: number, ...others: Y.Doc[]): Y.Doc {
  const ydoc = Object.assign(new Y.Doc(), { clientID });
  for (const other of others) Y.applyUpdate(ydoc, Y.encodeStateAsUpdate(other));
  return ydoc;
}

export function exchange(a: Doc, b: Doc): void {
  while (a.version().join() !== b.version().join()) {
    const [fromA, fromB] = [a.export(), b.export()];
    a.import(fromB);
    b.import(fromA);
  }
}

/** The seeds of a property test: `DRIFTWOOD_SEED` alone, or else `quick` of them, or `full` at full scale. */
export function seeds(quick: number, full: number): number[] {
  const { DRIFTWOOD_SEED: only, DRIFTWOOD_FULL_SCALE: isFull } = process.env;
  return only ? [Number(only)] : Array.from({ length: isFull === "1" ? full : quick }, (_, i) => i + 1);
}

/** Checks the problems of each history against a ceiling for each code: the most in one history, and the mean. */
export function expectFewProblems(
  histories: readonly (readonly YjsProblem[])[],
  ceilings: Record<string, [most: number, mean: number]>,
): void {
  expect(histories.flat().filter(({ code }) => !(code in ceilings))).toEqual([]);
  for (const [code, [most, mean]] of Object.entries(ceilings)) {
    const counts = histories.map((problems) => problems.filter((problem) => problem.code === code).length);
    const [total, highest] = [counts.reduce((sum, count) => sum + count, 0), Math.max(...counts)];
    console.log(`${counts.length} histories: ${total} ${code}, and at most ${highest} in one`);
    expect(highest, code).toBeLessThanOrEqual(most);
    // A few histories can exceed the mean by chance.
    expect(total, code).toBeLessThanOrEqual(most + mean * counts.length);
  }
}
