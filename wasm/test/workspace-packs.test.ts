/** The packed index rows of a large workspace are a cache, which must never show or keep what the documents no longer hold. */
import { beforeAll, expect, onTestFinished, test } from "vitest";

import { destroy, open, type StorageAdapter, workspace } from "driftwood-sync";

const NAMES = Array.from({ length: 1_000 }, (_, index) => `issues/${index}`);

let stores = 0;

/** An adapter on a map, which counts the index rows that are read from it. */
function countingStore(values = new Map<string, Uint8Array>()) {
  const reads = { rows: 0 };
  const reader = {
    keys: async (first: string, last: string) => [...values.keys()].filter((key) => first <= key && key <= last).sort(),
    async get(key: string) {
      reads.rows += Number(key.startsWith("$idx!"));
      return values.get(key);
    },
  };
  const storage: StorageAdapter = {
    name: `store ${stores++}`,
    open: async () => ({
      async transact(run) {
        for (const [key, value] of await run(reader)) {
          if (value === undefined) values.delete(key);
          else values.set(key, value);
        }
      },
      tryLock: async () => () => undefined,
      close: async () => undefined,
    }),
  };
  const packs = () => [...values].filter(([key]) => key.startsWith("$pack!"));
  return {
    storage,
    values,
    reads,
    packs,
    packedText: () =>
      packs()
        .map(([, value]) => new TextDecoder().decode(value))
        .join(),
  };
}

const openIssues = (storage: StorageAdapter) =>
  workspace("issues/", { storage, summarize: ({ title }: { title?: string }) => title });

/** Opens the workspace, and returns the summaries that it starts with. */
async function visit(storage: StorageAdapter): Promise<ReadonlyMap<string, unknown>> {
  const issues = await openIssues(storage);
  const summaries = issues.summaries();
  await issues.synced();
  await issues.close();
  return summaries;
}

const filled = countingStore();
const titles = new Map(NAMES.map((name) => [name, `Title of ${name}.`]));

beforeAll(async () => {
  const issues = await openIssues(filled.storage);
  await issues.update(NAMES, (issue, name) => issue.text("title").insert(0, `Title of ${name}.`));
  await issues.synced();
  await issues.close();
});

test("a reload reads no index row, and still notices an edit that was made without a workspace", async () => {
  const { storage, reads, packedText } = countingStore(new Map(filled.values));
  expect([await visit(storage), reads.rows]).toEqual([titles, 0]);
  const issue = await open("issues/7", { storage });
  issue.text("title").erase(0, "Title of ".length);
  await issue.close();
  expect([await visit(storage), reads.rows]).toEqual([new Map(titles).set("issues/7", "issues/7."), 1]);
  expect(packedText()).not.toContain("Title of issues/7.");
  await visit(storage);
  expect(reads.rows).toBe(1);
});

test("an open workspace removes erased text from the packs", async () => {
  const { storage, packedText } = countingStore(new Map(filled.values));
  const issues = await openIssues(storage);
  onTestFinished(() => issues.close());
  const before = issues.summaries();
  await issues.update(["issues/7"], (issue) => issue.text("title").erase(0, "Title of ".length));
  await expect.poll(packedText, { timeout: 100_000 }).not.toContain("Title of issues/7.");
  expect([[...before], [...issues.summaries()]]).toEqual(
    [titles, new Map(titles).set("issues/7", "issues/7.")].map((all) => [...all].sort(([a], [b]) => (a < b ? -1 : 1))),
  );
});

test("a removal deletes the packs, and those that an earlier release has left are replaced", async () => {
  const { storage, values, reads, packs, packedText } = countingStore(new Map(filled.values));
  const old = packs();
  await destroy("issues/7", { storage, discardUnsent: true });
  expect(packs()).toEqual([]);
  for (const [key, value] of old) values.set(key, value);
  expect([(await visit(storage)).size, reads.rows]).toEqual([NAMES.length - 1, NAMES.length - 1]);
  expect(packedText()).not.toContain("issues/7.");
});

test("a damaged pack costs only the reads of its rows", async () => {
  const { storage, values, reads, packs } = countingStore(new Map(filled.values));
  values.set(packs()[0]![0], Uint8Array.of(1, 2, 3));
  expect(await visit(storage)).toEqual(titles);
  expect(reads.rows).toBeLessThan(NAMES.length / 16);
});
