/** A workspace's stored summaries are a cache, which must never show or keep what the documents no longer hold. */
import { beforeAll, expect, onTestFinished, test } from "vitest";

import { destroy, open, type StorageAdapter, workspace } from "driftwood-sync";

import { withInflatedRows } from "./stored-rows.js";

const NAMES = Array.from({ length: 1_000 }, (_, index) => `issues/${index}`);

let stores = 0;

/** An adapter on a map. */
function mapStore(values = new Map<string, Uint8Array>()) {
  const reader = {
    keys: async (first: string, last: string) => [...values.keys()].filter((key) => first <= key && key <= last).sort(),
    get: async (key: string) => values.get(key),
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
  return { storage, values, text: () => withInflatedRows(Buffer.concat([...values.values()])).toString() };
}

let summarized = 0;

const openIssues = (storage: StorageAdapter) =>
  workspace("issues/", { storage, summarize: ({ title }: { title?: string }) => (summarized++, title) });

/** Opens the workspace, and returns the summaries that it starts with, and how many of them it had to compute. */
async function visit(storage: StorageAdapter): Promise<[ReadonlyMap<string, unknown>, number]> {
  summarized = 0;
  const issues = await openIssues(storage);
  const summaries = issues.summaries();
  await issues.synced();
  await issues.close();
  return [summaries, summarized];
}

const filled = mapStore();
const titles = new Map(NAMES.toSorted().map((name) => [name, `Title of ${name}.`]));

beforeAll(async () => {
  const issues = await openIssues(filled.storage);
  await issues.update(NAMES, (issue, name) => issue.text("title").insert(0, `Title of ${name}.`));
  await issues.synced();
  await issues.close();
});

test("a thousand documents take a few rows", () => {
  expect(filled.values.size).toBeLessThan(NAMES.length / 10);
});

test("a reload computes no summary, and still notices an edit that was made without a workspace", async () => {
  const { storage, text } = mapStore(new Map(filled.values));
  expect(await visit(storage)).toEqual([titles, 0]);
  expect(text()).toContain("Title of issues/7.");
  const issue = await open("issues/7", { storage });
  issue.text("title").erase(0, "Title of ".length);
  await issue.close();
  expect(text()).not.toContain("Title of issues/7.");
  expect(await visit(storage)).toEqual([new Map(titles).set("issues/7", "issues/7."), 1]);
  expect((await visit(storage))[1]).toBe(0);
});

test("an open workspace removes erased text from the stored summaries", async () => {
  const { storage, text } = mapStore(new Map(filled.values));
  const issues = await openIssues(storage);
  onTestFinished(() => issues.close());
  const before = issues.summaries();
  await issues.update(["issues/7"], (issue) => issue.text("title").erase(0, "Title of ".length));
  await expect.poll(text, { timeout: 100_000 }).not.toContain("Title of issues/7.");
  expect([[...before], [...issues.summaries()]]).toEqual([
    [...titles],
    [...new Map(titles).set("issues/7", "issues/7.")],
  ]);
});

test("a removal takes the summary along, and outdates no other", async () => {
  const { storage, text } = mapStore(new Map(filled.values));
  await destroy("issues/7", { storage, discardUnsent: true });
  expect(text()).not.toContain("issues/7.");
  const [summaries, computed] = await visit(storage);
  expect([summaries.size, computed]).toEqual([NAMES.length - 1, 0]);
});
