/** Seeded Yjs documents of nested types. `DRIFTWOOD_SEED=N` replays one. */
import { expect, test } from "vitest";

import { exportYjs, importYjs, type YjsProblem } from "driftwood-sync/yjs";

import { Author, contentOf, tokensOf } from "./yjs/nested.js";
import { client, closeDocs, exchange, expectFewProblems, replica, seeds } from "./yjs/support.js";

const SEEDS = seeds(3, 1000);

function property(name: string, check: (author: Author) => Promise<void>, finish?: () => void): void {
  test(`${name} (${SEEDS.length} seeds)`, { timeout: 120_000 + 3_000 * SEEDS.length }, async () => {
    for (const seed of SEEDS) {
      await check(new Author(seed)).catch((error: Error) =>
        Promise.reject(Object.assign(error, { message: `DRIFTWOOD_SEED=${seed}: ${error.message}` })),
      );
      await closeDocs();
    }
    finish?.();
  });
}

const isReported = (token: string, problems: readonly YjsProblem[]): boolean =>
  problems.some(
    ({ code, value }) =>
      ["CONFLICT", "POSSIBLE_COPY"].includes(code) &&
      JSON.stringify(value ?? null).includes(token.slice(token.indexOf("=") + 1).replace(/^"|"$/g, "")),
  );

property("a document imports equal and once, and exports equal", async (author) => {
  const [ydoc, first, second] = [author.history(), await replica(), await replica()];
  const stop = new AbortController();
  const interrupted = importYjs(first, ydoc, { signal: stop.signal });
  stop.abort();
  await expect(interrupted).rejects.toBe(stop.signal.reason);
  expect(first.toJSON()).toEqual({});

  expect((await importYjs(first, ydoc)).problems).toEqual([]);
  await importYjs(second, client(1, ydoc));
  const merged = await replica(first, second);
  expect(contentOf(merged)).toEqual(contentOf(ydoc));
  expect(first.toJSON()).toEqual(merged.toJSON());
  const version = merged.version();
  expect(await importYjs(merged, ydoc)).toMatchObject({ changed: false, problems: [] });
  expect(merged.version()).toEqual(version);
  expect(contentOf(client(1, await exportYjs(merged)))).toEqual(contentOf(ydoc));
});

property("earlier states change nothing", async (author) => {
  const [earlier, doc] = [author.history(), await replica()];
  const later = author.editYjs(client(40, earlier), 20);
  await importYjs(doc, later);
  expect(await importYjs(doc, earlier)).toMatchObject({ changed: false, problems: [] });
  expect(doc.toJSON()).toEqual((await replica(doc)).toJSON());
});

const reports: (readonly YjsProblem[])[] = [];

property(
  "late edits arrive once beside Driftwood's edits",
  async (author) => {
    const [ydoc, doc] = [author.history(), await replica()];
    await importYjs(doc, ydoc);
    author.editDriftwood(doc, 12);
    const late = author.editYjs(client(40, ydoc), 15);
    const [base, ours, theirs] = [ydoc, doc, late].map((side) => tokensOf(contentOf(side))) as [
      string[],
      string[],
      string[],
    ];

    // This process ends before its upload, which arrives only after the next run.
    const interrupted = await replica(doc);
    await importYjs(interrupted, late);
    const { problems } = await importYjs(doc, client(1, late));
    const merged = await replica(doc, interrupted);
    const tokens = tokensOf(contentOf(merged));
    const added = theirs.filter(
      (token) => !base.includes(token) && (tokens.includes(token) || !isReported(token, problems)),
    );
    const kept = ours.filter((token) => !base.includes(token) || theirs.includes(token));
    expect([...tokens].sort()).toEqual([...kept, ...added].sort());
    expect(tokens.filter((token) => kept.includes(token))).toEqual(kept);
    expect(tokens.filter((token) => theirs.includes(token))).toEqual(theirs.filter((token) => tokens.includes(token)));
    expect((await importYjs(merged, late)).changed).toBe(false);
    reports.push(problems);
  },
  () => expectFewProblems(reports, { CONFLICT: [5, 0.8], POSSIBLE_COPY: [10, 1.4] }),
);

property("devices that missed each other's edits lose none", async (author) => {
  const [base, doc] = [author.history(), await replica()];
  const states = [40, 5, 50].map((id) => author.editYjs(client(id, base), 10));
  const problems: YjsProblem[] = [];
  for (const state of states) problems.push(...(await importYjs(doc, state)).problems);
  const [union, tokens] = [client(1, ...states), tokensOf(contentOf(doc))];
  expect(tokensOf(contentOf(union)).filter((token) => !tokens.includes(token) && !isReported(token, problems))).toEqual(
    [],
  );
  expect(new Set(tokens).size).toBe(tokens.length);
  problems.push(...(await importYjs(doc, union)).problems);
  const [all, wanted] = [tokensOf(contentOf(doc)), tokensOf(contentOf(union))];
  expect(all.sort()).toEqual(wanted.filter((token) => all.includes(token) || !isReported(token, problems)).sort());
});

property("concurrent imports of an earlier and a later state give the later one", async (author) => {
  const [base, a] = [author.history(), await replica()];
  if (author.random(2)) await importYjs(a, base);
  const [b, earlier] = [await replica(a), author.editYjs(client(40, base), 10)];
  const later = author.editYjs(client(50, earlier), 5);
  await importYjs(a, earlier);
  await importYjs(b, later);
  exchange(a, b);
  expect(tokensOf(contentOf(a))).toEqual(tokensOf(contentOf(later)));
});
