import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";

import { type Doc, type DocSnapshot, type UpdateError, type Workspace, destroy, wipe, workspace } from "driftwood-sync";
import { fileStorage } from "driftwood-sync/node";

import { temporaryFolder } from "./folders.js";

type Issue = { meta: { state: string } };

const numbered = (count: number): string[] => Array.from({ length: count }, (_, index) => `issues/${index}`);
const close = (doc: Doc<Issue>): void => void doc.map("meta").set("state", "closed");

async function openIssues(folder = temporaryFolder()): Promise<Workspace<Issue, string | undefined>> {
  const issues = await workspace("issues/", {
    storage: fileStorage(folder),
    summarize: (issue: Partial<Issue>) => issue.meta?.state,
  });
  onTestFinished(() => issues.close());
  return issues;
}

test("update edits each name once, reports progress, and stores the edits and their summaries", async () => {
  const [folder, names, progress] = [temporaryFolder(), numbered(150), [] as unknown[]];
  const issues = await openIssues(folder);
  const result = await issues.update([...names, ...names].values(), close, {
    onProgress: (step) => progress.push(step),
  });
  expect(result).toEqual({ updated: names, failed: [] });
  expect(progress).toEqual(names.map((_, index) => ({ done: index + 1, total: 150 })));
  expect([...issues.summaries().values()]).toEqual(names.map(() => "closed"));
  await issues.synced();
  await issues.close();

  const reopened = await openIssues(folder);
  expect([...reopened.summaries().values()]).toEqual(names.map(() => "closed"));
  expect(await reopened.read("issues/149")).toEqual({ meta: { state: "closed" } });
});

test.each(["destroy", "wipe"])(
  "update reports a document as failed if %s removes it during its edit",
  async (removal) => {
    const storage = fileStorage(temporaryFolder());
    const issues = await workspace<Issue>("issues/", { storage });
    onTestFinished(() => issues.close());
    const updating = issues.update(["issues/0"], async (doc, name) => {
      close(doc);
      await (removal === "wipe"
        ? wipe({ storage, discardUnsent: true })
        : destroy(name, { storage, discardUnsent: true }));
    });
    await expect(updating).rejects.toMatchObject({
      updated: [],
      failed: [{ name: "issues/0", error: { code: "DESTROYED" } }],
    });
  },
);

test("update keeps at most 256 documents in memory", async () => {
  const issues = await openIssues();
  let [edited, finished, mostOpen] = [0, 0, 0];
  const edit = (doc: Doc<Issue>): void => {
    close(doc);
    mostOpen = Math.max(mostOpen, ++edited - finished);
  };
  await issues.update(numbered(1000), edit, {
    onProgress: ({ done }) => {
      finished = done;
    },
  });
  expect(mostOpen).toBeLessThanOrEqual(256);
  expect(finished).toBe(1000);
});

test("callbacks that wait do not hold up the other documents", async () => {
  const [issues, names] = [await openIssues(), numbered(100)];
  let onLast = (): void => undefined;
  const last = new Promise<void>((resolve) => {
    onLast = resolve;
  });
  const { updated } = await issues.update(names, async (doc, name) => {
    close(doc);
    if (name === names.at(-1)) onLast();
    if (names.indexOf(name) < 40) await last;
  });
  expect(updated).toEqual(names);
});

test("a failure affects only its own document, which stays unchanged", async () => {
  const [issues, thrown] = [await openIssues(), new RangeError("no such state")];
  await issues.update(["issues/2"], (doc) => doc.map("meta").set("state", "open"));
  const { updated, failed } = await issues
    .update(["issues/0", "other/1", "issues/2", "issues/3"], (doc, name) => {
      close(doc);
      if (name === "issues/2") throw thrown;
    })
    .catch((error: UpdateError) => error);
  expect(updated).toEqual(["issues/0", "issues/3"]);
  expect(failed).toEqual([
    { name: "other/1", error: expect.objectContaining({ code: "INVALID_ARGUMENT" }) },
    { name: "issues/2", error: thrown },
  ]);
  expect(await issues.read("issues/2")).toEqual({ meta: { state: "open" } });
});

test("a schema refuses the same writes as in an open document", async () => {
  const meta = z.object({ name: z.string(), stock: z.number().min(0), note: z.string().max(3) });
  const items = await workspace("items/", { storage: fileStorage(temporaryFolder()), schema: z.object({ meta }) });
  onTestFinished(() => items.close());
  const edits: Record<string, (doc: Doc) => unknown> = {
    "items/counter": (doc) => doc.map("meta").counter("stock").add(-5),
    "items/key": (doc) => doc.map("meta").delete("name"),
    "items/text": (doc) => doc.map("meta").text("note").insert(0, "too long"),
  };
  const names = Object.keys(edits);
  const created = await items.update<DocSnapshot>(names, (doc) => {
    doc.map("meta").set("name", "Bolt");
    doc.map("meta").counter("stock").add(1);
    doc.map("meta").text("note").insert(0, "M4");
  });
  expect(created.failed).toEqual([]);
  await expect(items.update<DocSnapshot>(names, (doc, name) => edits[name]!(doc))).rejects.toMatchObject({
    updated: [],
    failed: names.map((name) => ({ name, error: { code: "INVALID_EDIT" } })),
  });
  for (const name of names) expect(await items.read(name)).toEqual({ meta: { name: "Bolt", stock: 1, note: "M4" } });
});

test("an aborted update lists exactly the unedited documents as failed", async () => {
  const [issues, controller] = [await openIssues(), new AbortController()];
  // At most 256 documents are edited before the first one is stored, so some are left.
  const { updated, failed } = await issues.update(numbered(400), close, {
    signal: controller.signal,
    onProgress: () => controller.abort(),
  });
  expect(issues.names()).toEqual([...updated].sort());
  expect(updated.length + failed.length).toBe(400);
  expect(new Set(failed.map(({ error }) => (error as { code?: string }).code))).toEqual(new Set(["ABORTED"]));
});

test("an exception in onProgress becomes one error event, and the update continues", async () => {
  const [issues, codes] = [await openIssues(), [] as string[]];
  issues.on("error", ({ code }) => codes.push(code));
  const { updated } = await issues.update(numbered(3), close, {
    onProgress() {
      throw new Error("closed pipe");
    },
  });
  await expect.poll(() => [updated.length, codes]).toEqual([3, ["PROGRESS_FAILED"]]);
});

test("an exception in onProgress is logged if the workspace has no error listener", async () => {
  const [issues, log] = [await openIssues(), vi.spyOn(console, "error").mockImplementation(() => undefined)];
  onTestFinished(() => log.mockRestore());
  await issues.update(numbered(3), close, {
    onProgress() {
      throw new Error("closed pipe");
    },
  });
  expect(log.mock.calls).toMatchObject([[{ code: "PROGRESS_FAILED" }]]);
});

test("update stores a document that the app has open, and leaves it open", async () => {
  const issues = await openIssues();
  const doc = await issues.open("issues/0");
  await issues.update(["issues/0"], close);
  expect([doc.toJSON(), doc.status.saved.local]).toEqual([{ meta: { state: "closed" } }, true]);
  doc.map("meta").set("state", "reopened");
  await doc.close();
});

test("update rejects invalid arguments and a closed workspace", async () => {
  const issues = await openIssues();
  await expect(issues.update("issues/0", close)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  await expect(issues.update([], undefined as never)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  await expect(issues.update([], close, { progress: close } as never)).rejects.toMatchObject({
    code: "INVALID_ARGUMENT",
  });
  await issues.close();
  await expect(issues.update(["issues/0"], close)).rejects.toMatchObject({ code: "CLOSED" });
});
