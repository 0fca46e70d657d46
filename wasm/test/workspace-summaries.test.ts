import { expect, onTestFinished, test } from "vitest";

import { open, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";

const title = ({ meta }) => meta.title;

async function openIssues(options) {
  const issues = await workspace("issues/", { storage: "memory", summarize: title, ...options });
  onTestFinished(() => issues.close());
  return issues;
}

/** A storage folder with 40 issues, summarized by their titles. */
async function storedIssues() {
  const storage = fileStorage(temporaryFolder());
  const issues = await openIssues({ storage });
  await Promise.all(
    Array.from({ length: 40 }, async (_, index) => {
      const issue = await issues.open(`issues/${index}`);
      issue.map("meta").set("title", "old");
      await issue.close();
    }),
  );
  await issues.synced();
  await issues.close();
  return storage;
}

test("a local edit shows before any timer fires, in a new, a listed and a deleted document", async () => {
  const storage = fileStorage(temporaryFolder());
  const issues = await openIssues({ storage });
  const issue = await open("issues/a", { storage });
  onTestFinished(() => issue.close());
  for (const text of ["New", "Listed"]) {
    issue.map("meta").set("title", text);
    await Promise.resolve();
    expect([...issues.summaries()]).toEqual([["issues/a", text]]);
    await issues.synced();
  }
  await issues.delete("issues/a");
  issue.map("meta").set("title", "Restored");
  await Promise.resolve();
  expect([issues.names(), issues.deletedNames(), issues.summaries().get("issues/a")]).toEqual([
    ["issues/a"],
    [],
    "Restored",
  ]);
  await issues.synced();
  expect(issues.names()).toEqual(["issues/a"]);
});

test("a summary shows neither half a transaction nor an edit in another namespace", async () => {
  const issues = await openIssues();
  const [issue, other] = [
    await issues.open("issues/a"),
    await open("issues/a", { storage: "memory", namespace: "other" }),
  ];
  issue.map("meta").set("title", "First");
  await issues.synced();
  issue.transact(() => {
    issue.map("meta").set("title", "Mine");
    expect([...issues.summaries().values()]).toEqual(["First"]);
  });
  other.map("meta").set("title", "Other");
  expect([...issues.summaries().values()]).toEqual(["Mine"]);
  await Promise.all([issue.close(), other.close()]);
});

test("a deletion right after an edit is not reversed", async () => {
  const issues = await openIssues();
  const issue = await issues.open("issues/a");
  issue.map("meta").set("title", "Brief");
  await issue.close();
  await issues.delete("issues/a");
  expect(issues.names()).toEqual([]);
  await issues.synced();
  expect(issues.names()).toEqual([]);
});

test("a new function has made every summary when the call resolves", async () => {
  const issues = await openIssues({
    storage: await storedIssues(),
    summarize: ({ meta }) => meta.title.replace("old", "new"),
  });
  expect([...issues.summaries().values()]).toEqual(Array(40).fill("new"));
});
